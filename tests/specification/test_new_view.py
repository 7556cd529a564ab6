"""`compute_new_view` chooses what rules A and B of the specification allow, on generated VIEW-CHANGEs."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from random import Random

import pytest

from mutants.catalogue import named
from mutants.mutation import mutated
from quorate.core.new_view import Undecided, choose_checkpoint, compute_new_view, impossibility
from quorate.core.quorum import quorums_of
from quorate.messages.digests import NULL_DIGEST
from quorate.messages.protocol import CheckpointClaim, PreparedClaim, PrePreparedClaim, ViewChange
from specification import agreement
from specification.logic import DIGEST, VIEW
from specification.run import Refused, Run

NEW_VIEW, INTERVAL, WINDOW = 3, 1, 2
DIGESTS = (NULL_DIGEST, b"d" * 32, b"e" * 32)
CASES = 1000
REFUSED = [
    "a new view forgets what prepared",
    "null without looking at P",
    "A1 dropped: later views do not matter",
    "A2 dropped: one claim is enough",
    "null though some forgot the number (no guard h < n)",
]


def draw_view_change(random: Random, replica: int) -> ViewChange:
    """Any that VC-3 accepts, so it may be a lie."""
    low = int(random.random() < 0.15)
    numbers = range(low + 1, low + WINDOW + 1)
    p = [PreparedClaim(n, random.choice(DIGESTS), random.randrange(NEW_VIEW)) for n in numbers if random.random() < 0.4]
    q = [PrePreparedClaim(n, d, random.randrange(NEW_VIEW)) for n in numbers for d in DIGESTS if random.random() < 0.6]
    message = ViewChange(NEW_VIEW, low, (CheckpointClaim(low, bytes([low]) * 32),), tuple(p), tuple(q), replica, 0)
    assert impossibility(message, WINDOW, INTERVAL) is None
    return message


def allowed_at(number: int, messages: Sequence[ViewChange], replicas: int) -> tuple[set[bytes], bool]:
    """The digests that rule A allows, and whether rule B holds."""
    run = Run(replicas, (), {VIEW: range(NEW_VIEW + 1), DIGEST: DIGESTS})
    for message in (one for one in messages if one.low_watermark < number):
        for fact, claims in (agreement.in_p, message.prepared), (agreement.in_q, message.pre_prepared):
            own = (claim for claim in claims if claim.sequence_number == number)
            run.facts[fact] |= {(message.replica, NEW_VIEW, claim.view, claim.digest) for claim in own}
        if all(claim.sequence_number != number for claim in message.prepared):
            run.facts[agreement.p_is_empty].add((message.replica, NEW_VIEW))
    candidates = {(w, d) for _, _, w, d in run.facts[agreement.in_p]}
    by_a = {d for w, d in candidates if run.take_if_allowed(agreement.choose_by_rule_a, NEW_VIEW, w, d)}
    return by_a, run.take_if_allowed(agreement.choose_by_rule_b, NEW_VIEW)


def compare(seed: int) -> list[str]:
    """Return the rules by which the core has chosen. Raises Refused."""
    random = Random(seed)
    quorums = quorums_of(replicas := random.choice([4, 4, 5, 7]))
    messages = [draw_view_change(random, one) for one in range(random.randint(quorums.quorum, replicas))]
    if (checkpoint := choose_checkpoint(messages, quorums)) is None:
        return []
    numbers = range(checkpoint.sequence_number + 1, checkpoint.sequence_number + WINDOW + 1)
    allowed = {number: allowed_at(number, messages, replicas) for number in numbers}
    choice = compute_new_view(messages, quorums, WINDOW)
    if isinstance(choice, Undecided):
        if all(by_a or by_b for by_a, by_b in allowed.values()):
            raise Refused(f"seed {seed}: the rules determine every number, but the core waits")
        return ["undecided"]
    chosen, rules = {one.sequence_number: one.digest for one in choice.chosen}, []
    for number, (by_a, by_b) in allowed.items():
        digest = chosen.get(number)  # a number above the choice is free, so only rule B may leave it out
        if digest not in by_a and not (by_b and digest in (None, NULL_DIGEST)):
            raise Refused(f"seed {seed}: neither rule A nor rule B allows the choice at {number}")
        rules.append("A" if digest in by_a else "B")
    return rules


def compare_all() -> Counter[str]:
    return Counter(rule for seed in range(CASES) for rule in compare(seed))


def test_the_core_chooses_by_the_rules() -> None:
    rules = compare_all()
    assert min(rules["A"], rules["B"], rules["undecided"]) > CASES // 10


@pytest.mark.parametrize("name", REFUSED)
def test_a_mutant_is_refused(name: str) -> None:
    with mutated(named(name)), pytest.raises(Refused):
        compare_all()
