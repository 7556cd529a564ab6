"""The explorer finds what is wrong: with more traitors than are tolerated, and with rules of the core weakened."""

from __future__ import annotations

import pytest

from quorate.lab.small_worlds.bounds import Bounds
from quorate.lab.small_worlds.narration import Counterexample, tell
from quorate.lab.small_worlds.search import Limits
from quorate.lab.small_worlds.weakened import WEAKENED
from support.samples import long_except

LIMITS = Limits(depth=14, states=60_000)
BROKEN = {
    "f+1-commits": {"survival", "agreement", "the core's own invariants"},
    "2f-quorums": {"prepared uniqueness", "agreement"},
    "any-prepares": {"prepared uniqueness"},
    "second-proposal": {"prepared uniqueness"},
    "no-prepared-set": {"survival", "agreement", "the core's own invariants"},
    "trusted-new-view": {"survival", "agreement", "the core's own invariants", "prepared uniqueness"},
    "one-decided": {"agreement"},
    "proposal-counts": {"decidability"},
}
"""Each weakened rule, and which rules may break then."""


@pytest.mark.parametrize(
    "name", long_except(WEAKENED, ["2f-quorums", "second-proposal", "one-decided", "proposal-counts"])
)
def test_a_weakened_rule_is_found(name: str) -> None:
    weakened = WEAKENED[name]
    is_early = weakened.is_of_early_proposals

    with weakened.applied():
        story = tell(Bounds(traitors=(weakened.traitor,), early_proposals=is_early, power_cuts=is_early), LIMITS)

    assert story is not None
    print_story(story)
    assert story.verdict.rule in BROKEN[name]
    assert story.is_real


@pytest.mark.parametrize("traitors", [(0, 1), (0, 2), (0, 3), (1, 2), (1, 3), (2, 3)])
def test_two_traitors_of_four_break_safety(traitors: tuple[int, ...]) -> None:
    story = tell(Bounds(traitors=traitors), LIMITS)

    assert story is not None
    print_story(story)
    assert story.verdict.rule == "agreement"
    assert story.is_real


def print_story(story: Counterexample) -> None:
    """Shown when the test fails, or with -s."""
    print(story.verdict)
    print("\n".join(story.lines))
