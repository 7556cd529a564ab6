"""An exhaustive model of one sequence number over several views, with four replicas of which one lies.

The correct replicas are the real rules: what one does with a NEW-VIEW, and what it says in a VIEW-CHANGE, is asked of a
real core and remembered. The model has every course of events up to its last view. It is harsher than reality in three
ways, so that few views are enough:

- Q keeps only its newest digests, fewer than a real replica does. It forgets after one view, not after four.
- The liar leads every view, and signs any number of NEW-VIEWs for it. It gives them to whom it likes, at once or in any
  later view. They may choose anything at all, unless something has committed.
- The liar votes for everything.

In every state two things are checked. Safety: with any VIEW-CHANGE that the liar can sign, any quorum chooses what has
committed. That is why the NEW-VIEWs above are all that a liar can make. Liveness: once the liar is silent and the
network works, the second view change determines a choice at the latest.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import cache
from itertools import combinations, permutations, product
from typing import NamedTuple

import pytest

from quorate.core import admission, past_views, view_change
from quorate.core.context import Core
from quorate.core.effects import Send
from quorate.core.log import OpenBatch
from quorate.core.new_view import Choice, compute_new_view
from quorate.core.quorum import quorums_of
from quorate.core.state import Mode
from quorate.messages.protocol import (
    CheckpointClaim,
    Chosen,
    NewView,
    PreparedClaim,
    PrePreparedClaim,
    ViewChange,
)
from support.core.group import Group

QUORUMS = quorums_of(4)
NUMBER = 1
"""The sequence number that the model is about."""
ZERO = CheckpointClaim(0, b"0" * 32)
LIAR = 3
LATER = 100
"""A view above all of the model."""

Claim = tuple[bytes, int]
"""A digest and a view."""
Begun = tuple[bytes, int]
"""What a NEW-VIEW chose, which is empty if it chose nothing, and its view."""


class Local(NamedTuple):
    """What a correct replica knows of the number. An empty tuple: nothing."""

    prepared: Claim | tuple[()] = ()
    pre_prepared: tuple[Claim, ...] = ()
    entered: Begun = (b"", 0)
    on_disk: Claim | tuple[()] = ()
    """P as a restart finds it: with a claim that was struck."""


State = tuple[tuple[Local, ...], Claim | tuple[()]]
"""The three correct replicas, and what has committed."""


class Rules:
    """Asks a real core, and remembers its answers."""

    def __init__(self, digests: list[bytes], remembered: int) -> None:
        self.group, self.digests, self.remembered = Group(4), digests, remembered
        self.says, self.learns, self.answers = cache(self._says), cache(self._learns), cache(self._answers)

    def core(self, local: Local) -> Core:
        """A core that changes its view, and knows this."""
        core = self.group.restart(0, []).core
        core.mode, core.views.view = Mode.VIEW_CHANGE, LATER
        if local.entered[1]:
            core.views.new_view_frame = self.group.authenticators[local.entered[1] % 4].seal(new_view(local.entered))
        if local.prepared:
            core.log.prepared_claims[NUMBER] = PreparedClaim(NUMBER, *local.prepared)
        core.log.pre_prepared_claims[NUMBER] = dict(local.pre_prepared)
        for digest in self.digests:
            core.log.hold(OpenBatch(digest, 0, (), (), 0), NUMBER)
        return core

    def local(self, core: Core, before: Local) -> Local:
        claim = core.log.prepared_claims.get(NUMBER)
        named = tuple(core.log.pre_prepared_claims[NUMBER].items())[-self.remembered :]
        return before._replace(prepared=(claim.digest, claim.view) if claim else (), pre_prepared=named)

    def _says(self, local: Local) -> Local:
        """The replica after it has sent a VIEW-CHANGE."""
        core = self.core(local)
        view_change.start(core, LATER + 1, "the model wants it")
        return self.local(core, local)

    def _learns(self, local: Local, begun: Begun) -> Local:
        """The replica after it got a valid NEW-VIEW of a past view."""
        core = self.core(local)
        if admission.accept_new_view(core, new_view(begun)) is None:
            past_views.learn(core, new_view(begun))
        return self.local(core, local)

    def _answers(self, local: Local, peer: Local) -> bool:
        """Whether the replica answers a peer's VIEW-CHANGE with a NEW-VIEW."""
        core = self.core(local)
        past_views.answer(core, said(1, peer.prepared, peer.pre_prepared))
        return any(isinstance(effect, Send) for effect in core.outbox)


@cache
def new_view(begun: Begun) -> NewView:
    digest, view = begun
    sealers = Group(4).authenticators
    frames = tuple(sealers[sender].seal(said(sender, (), ())) for sender in range(3))
    return NewView(view, frames, ZERO, (Chosen(NUMBER, digest),) if digest else (), view % 4, 0)


def said(sender: int, prepared: Claim | tuple[()], pre_prepared: Iterable[Claim]) -> ViewChange:
    claims = (PreparedClaim(NUMBER, *prepared),) if prepared else ()
    return ViewChange(LATER, 0, (ZERO,), claims, tuple(PrePreparedClaim(NUMBER, *q) for q in pre_prepared), sender, 0)


def choice_of(view_changes: list[ViewChange]) -> bytes | None:
    """What is chosen for the number. Empty: nothing. None: it is not determined."""
    choice = compute_new_view(view_changes, QUORUMS, 2)
    return b"".join(entry.digest for entry in choice.chosen) if isinstance(choice, Choice) else None


class Model:
    """All states, view after view."""

    def __init__(self, digests: int, remembered: int) -> None:
        self.digests = [bytes([65 + one]) * 32 for one in range(digests)]
        self.rules = Rules(self.digests, remembered)
        self.is_safe, self.renamed, self.between = cache(self._is_safe), cache(self._renamed), cache(self._between)

    def run(self, views: int) -> int:
        """Check all states after each view. Returns how many there were after the last one."""
        states: set[State] = {((Local(),) * 3, ())}
        for view in range(views):
            states = self.distinct(after for state in states for after in self.live(state, view))
            for replica in range(3):
                states = {
                    ((*replicas[:replica], local, *replicas[replica + 1 :]), committed)
                    for replicas, committed in states
                    for local in self.between(replicas[replica], committed, view)
                }
            states = self.distinct(states)
            for state in states:
                self.check(state, view)
        return len(states)

    def choices(self, committed: Claim | tuple[()], view: int) -> list[bytes]:
        """What a valid NEW-VIEW for this view may choose."""
        if view == 0:
            return [b""]
        return [committed[0]] if committed and committed[1] < view else [b"", *self.digests]

    def live(self, state: State, view: int) -> Iterator[State]:
        """One view: each replica enters it or not, pre-prepares or not, and prepares or not."""
        replicas, committed = state
        for outcome in product(*(self.enter(local, committed, view) for local in replicas)):
            voted = [local.pre_prepared[-1] for local in outcome if local.pre_prepared[-1:] != ()]
            claim = next((one for one in voted if one[1] == view and voted.count(one) >= QUORUMS.weak), None)
            yield outcome, committed
            voters = [at for at, local in enumerate(outcome) if local.pre_prepared[-1:] == (claim,)]
            for count in range(1, len(voters) + 1):
                for some in combinations(voters, count):
                    after = [
                        one._replace(prepared=claim, on_disk=claim) if at in some else one
                        for at, one in enumerate(outcome)
                    ]
                    yield tuple(after), committed or (claim if count >= QUORUMS.weak else ())

    def enter(self, local: Local, committed: Claim | tuple[()], view: int) -> list[Local]:
        outcomes = [local]
        for chosen in self.choices(committed, view):
            entered = local._replace(entered=(chosen, view))
            outcomes.append(entered)
            for digest in [chosen] if chosen else self.digests:
                named = (*(one for one in local.pre_prepared if one[0] != digest), (digest, view))
                outcomes.append(entered._replace(pre_prepared=named[-self.rules.remembered :]))
        return outcomes

    def _between(self, local: Local, committed: Claim | tuple[()], view: int) -> set[Local]:
        """What a replica may say in its next VIEW-CHANGE: after a restart or not, and any NEW-VIEW of the past."""
        begun = [(chosen, past) for past in range(1, view + 1) for chosen in self.choices(committed, past)]
        lives = {local, local._replace(prepared=local.on_disk)}
        return {self.rules.says(one) for life in lives for one in (life, *(self.rules.learns(life, b) for b in begun))}

    def distinct(self, states: Iterable[State]) -> set[State]:
        """The states that differ in more than the order of the replicas and the names of the digests."""
        return {
            min(
                (tuple(sorted(self.renamed(local, names) for local in replicas)), self.claim(committed, names))
                for names in permutations(self.digests)
            )
            for replicas, committed in {(tuple(sorted(replicas)), committed) for replicas, committed in states}
        }

    def claim(self, claim: Claim | tuple[()], names: tuple[bytes, ...]) -> Claim | tuple[()]:
        return (names[self.digests.index(claim[0])], claim[1]) if claim and claim[0] else claim

    def _renamed(self, local: Local, names: tuple[bytes, ...]) -> Local:
        prepared, entered, on_disk = (self.claim(one, names) for one in (local.prepared, local.entered, local.on_disk))
        return Local(prepared, tuple(self.claim(one, names) for one in local.pre_prepared), entered, on_disk)

    def check(self, state: State, view: int) -> None:
        replicas, committed = state
        told = tuple((local.prepared, local.pre_prepared) for local in replicas)
        assert not committed or self.is_safe(told, committed[0], view), f"what committed is lost: {state}"
        healed = []
        for local in replicas:
            for peer in replicas:
                if self.rules.answers(peer, local):
                    local = self.rules.learns(local, peer.entered)
            healed.append(said(len(healed), local.prepared, local.pre_prepared))
        assert choice_of(healed) is not None, f"halted: {state}"

    def _is_safe(self, told: tuple, digest: bytes, view: int) -> bool:
        correct = [said(sender, *claims) for sender, claims in enumerate(told)]
        quorums = [correct]
        for lie in self.lies(view):
            quorums += [[*some, lie] for count in (2, 3) for some in combinations(correct, count)]
        return all(choice_of(quorum) in (None, digest) for quorum in quorums)

    def lies(self, view: int) -> Iterator[ViewChange]:
        """Every VIEW-CHANGE that the liar can sign, as far as rules A and B tell them apart. Its Q matters only as a
        supporter for the digest that is chosen, so it names one digest in the latest view, or none."""
        claims = [(), *product(self.digests, range(view + 1))]
        for prepared, named in product(claims, [(), *([(digest, view)] for digest in self.digests)]):
            yield said(LIAR, prepared, named)
        yield ViewChange(LATER, 128, (CheckpointClaim(128, ZERO.digest),), (), (), LIAR, 0)  # it remembers nothing


def test_nv_8_whatever_a_liar_signs_nothing_is_lost_and_the_group_gets_on() -> None:
    assert Model(digests=2, remembered=1).run(views=3) > 1000


def test_nv_9_without_answers_the_group_can_halt(monkeypatch: pytest.MonkeyPatch) -> None:
    """The model finds what it is there for: one replica forgot a digest, and another one still has it in P."""
    monkeypatch.setattr(past_views, "answer", lambda core, message: None)
    with pytest.raises(AssertionError, match="halted"):
        Model(digests=2, remembered=1).run(views=3)


def test_nv_9_with_one_new_view_for_each_view_the_group_can_halt(monkeypatch: pytest.MonkeyPatch) -> None:
    accept = admission.accept_new_view

    def accept_newer(core: Core, message: NewView) -> admission.Reason:
        known = past_views.last_entered(core)
        return admission.LEFT if known is not None and message.view <= known.view else accept(core, message)

    monkeypatch.setattr(admission, "accept_new_view", accept_newer)
    with pytest.raises(AssertionError, match="halted"):
        Model(digests=2, remembered=1).run(views=3)


def test_nv_8_a_rule_that_strikes_too_much_loses_what_committed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(past_views, "refuted", lambda claims, message: [claim.sequence_number for claim in claims])
    with pytest.raises(AssertionError, match="is lost"):
        Model(digests=2, remembered=1).run(views=3)
