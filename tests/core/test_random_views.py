"""A random model of one sequence number, for larger groups and more views than `test_model_of_views.py` can exhaust.

Correct replicas live through views on a bad network, and f liars who know everything say whatever helps them. In the
end the network heals and the liars fall silent: then the correct replicas have to get on (liveness), with what may have
committed (safety).
"""

from __future__ import annotations

from random import Random

import pytest

from quorate.core.log import MessageLog
from quorate.core.new_view import Choice, Undecided, compute_new_view, is_refuted
from quorate.core.quorum import quorums_of
from quorate.messages.protocol import CheckpointClaim, PreparedClaim, PrePreparedClaim, ViewChange
from support.samples import short_and_long

ZERO = CheckpointClaim(0, b"0" * 32)
NUMBER = 1
"""The sequence number that the model is about."""
WINDOW = 2


class Replica:
    """A correct one: its P and Q for the number, and the NEW-VIEW by which it last entered a view."""

    def __init__(self, number: int, replica_count: int) -> None:
        self.number = number
        self.log = MessageLog(WINDOW, quorums_of(replica_count))
        self.begun, self.choice = 0, Choice(ZERO, ())

    def learn(self, view: int, choice: Choice) -> None:
        claims = self.log.prepared_claims
        if NUMBER in claims and is_refuted(claims[NUMBER], view, choice):
            del claims[NUMBER]

    def says(self, view: int) -> ViewChange:
        """Its VIEW-CHANGE, after what `past_views.revise` does."""
        self.learn(self.begun, self.choice)
        for entry in self.choice.chosen:
            if self.log.pre_prepared_claims.get(NUMBER, {}).get(entry.digest, -1) < self.begun:
                self.log.note_pre_prepared(NUMBER, entry.digest, self.begun)
        named = self.log.pre_prepared_claims.get(NUMBER, {})
        return view_change(view, self.number, self.log.prepared_claims.get(NUMBER), named)


def view_change(view: int, sender: int, claim: PreparedClaim | None, named: dict[bytes, int]) -> ViewChange:
    prepared = () if claim is None else (claim,)
    return ViewChange(
        view, 0, (ZERO,), prepared, tuple(PrePreparedClaim(NUMBER, d, v) for d, v in named.items()), sender, 0
    )


class Model:
    """The whole group. `is_told` says whether correct replicas send each other NEW-VIEWs (NV-9)."""

    def __init__(self, seed: int, replica_count: int, is_told: bool = True) -> None:
        self.random = Random(seed)
        self.quorums = quorums_of(replica_count)
        faults = self.quorums.faults
        self.correct = [Replica(number, replica_count) for number in range(replica_count - faults)]
        self.liars = range(replica_count - faults, replica_count)
        self.digests: list[bytes] = []
        self.committed: bytes | None = None
        self.is_told = is_told
        self.votes = self.random.random()
        """How many replicas a certificate reaches; a low number makes many that only one replica knows of."""
        first = {one.number: self.random.randint(1, 6) for one in self.random.sample(self.correct, faults)}
        self.away = {number: range(begin, begin + self.random.randint(2, 14)) for number, begin in first.items()}

    def lie(self, sender: int, view: int) -> ViewChange:
        """Nothing at all, or claims of true digests in views of the liar's choice."""
        if self.random.random() < 0.5 or not self.digests:
            return view_change(view, sender, None, {})
        claim = PreparedClaim(NUMBER, self.random.choice(self.digests), self.random.randrange(view), ())
        names = self.random.sample(self.digests, min(4, len(self.digests)))
        return view_change(view, sender, claim, {digest: self.random.randrange(view) for digest in names})

    def begin(self, view: int) -> tuple[Choice, list[Replica]] | None:
        """A NEW-VIEW that some set of VIEW-CHANGEs allows, and who enters by it. None: the view never begins."""
        present = [one for one in self.correct if view not in self.away.get(one.number, ())]
        least = min(self.quorums.quorum - self.quorums.faults, len(present))
        heard = self.random.sample(present, self.random.randint(least, len(present)))
        said = [one.says(view) for one in heard] + [self.lie(liar, view) for liar in self.liars]
        choice = compute_new_view(said, self.quorums, WINDOW)
        if len(said) < self.quorums.quorum or isinstance(choice, Undecided):
            return None
        self.check(choice)
        few = self.random.random() < 0.5  # a liar may send it to one replica alone
        return choice, [one for one in present if self.random.random() < (0.3 if few else 0.9)]

    def live(self, view: int) -> None:
        """One view: enter it, propose, prepare and commit, each at whom chance likes."""
        tries = [(Choice(ZERO, ()), self.correct)] if view == 0 else [self.begin(view), self.begin(view)]
        entered = {one: begun[0] for begun in tries if begun is not None for one in begun[1]}  # a liar signs two
        fresh = [b"%016d%016d" % (view, which) for which in range(2)]  # the primary may propose two things
        self.digests += fresh if any(not choice.chosen for choice in entered.values()) else []
        accepted: dict[bytes, list[Replica]] = {}
        for one, choice in entered.items():
            one.begun, one.choice = view, choice
            proposals = [entry.digest for entry in choice.chosen] or fresh
            if self.random.random() < 0.8:
                digest = self.random.choice(proposals[: self.random.randint(1, 2)])
                accepted.setdefault(digest, []).append(one)
                one.log.note_pre_prepared(NUMBER, digest, view)
        for digest, voters in accepted.items():
            if len(voters) + self.quorums.faults < self.quorums.quorum:
                continue
            most = len(voters) if self.random.random() < self.votes else 1
            prepared = self.random.sample(voters, self.random.randint(0, most))
            for one in prepared:
                one.log.prepared_claims[NUMBER] = PreparedClaim(NUMBER, digest, view, ())
            if len(prepared) + self.quorums.faults >= self.quorums.quorum:
                self.committed = digest

    def heal(self, view: int) -> None:
        """All correct replicas hear each other, and the liars are silent: now a choice has to follow."""
        for one in self.correct if self.is_told else ():
            for other in self.correct:
                one.learn(other.begun, other.choice)
        choice = compute_new_view([one.says(view) for one in self.correct], self.quorums, WINDOW)
        assert isinstance(choice, Choice), f"halted in view {view}"
        self.check(choice)

    def check(self, choice: Choice) -> None:
        """What committed is chosen."""
        assert self.committed in (None, *(entry.digest for entry in choice.chosen)), "what committed is lost"


def run(seed: int, replica_count: int, is_told: bool = True) -> None:
    model = Model(seed, replica_count, is_told)
    last = model.random.randint(3, 24)
    for view in range(last):
        model.live(view)
    model.heal(last)


def test_nv_8_without_new_views_of_others_a_group_can_halt() -> None:
    """The model finds what it is there for: here one replica forgot a digest and another one still has it in P."""
    with pytest.raises(AssertionError, match="halted"):
        run(162, 4, is_told=False)
    run(162, 4)


@pytest.mark.parametrize(("replica_count", "runs"), [(4, 2000), (5, 500), (7, 1000), (10, 300)])
@pytest.mark.parametrize("divisor", short_and_long(4, 1))
def test_nv_8_the_group_gets_on_whatever_was_forgotten(replica_count: int, runs: int, divisor: int) -> None:
    for seed in range(runs // divisor):
        run(seed, replica_count)
