"""The safety and liveness properties that the model checker verifies for correct replicas."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from msgspec.structs import replace

from quorate.core.new_view import Choice, compute_new_view
from quorate.core.quorum import quorums_of
from quorate.lab.small_worlds.behaviour import BROKEN, NO_VIEW, Fact, State
from quorate.lab.small_worlds.bounds import REPLICAS, SETTINGS
from quorate.messages.digests import NULL_DIGEST


class Verdict(NamedTuple):
    """A rule that was broken, and the facts that break it."""

    rule: str
    text: str


_QUORUMS: Final = quorums_of(REPLICAS)
FINAL: Final = frozenset({"committed", "decided", "executed"})
"""The kinds of fact that fix a sequence number's digest for good."""


def conflict(one: State, other: State) -> Verdict | None:
    """Return the first rule jointly violated by two states, of one correct replica or of two."""
    for fact in sorted(one.facts | other.facts):
        if fact.what == BROKEN:
            return Verdict("the core's own invariants", fact.text)
    for fact in sorted(one.facts):
        for against in sorted(other.facts):
            rule = broken_by(fact, against) or broken_by(against, fact)
            if rule is not None:
                return Verdict(rule, f"{describe(fact)}; {describe(against)}")
    return None


def deadlock(states: Sequence[State]) -> Verdict | None:
    """Return a violation if a quorum of correct replicas' VIEW-CHANGEs for one view determines no NEW-VIEW.

    A Byzantine replica could then halt the group for good by staying silent.
    """
    messages = [state.view_change for state in states if state.view_change is not None]
    if len(messages) < _QUORUMS.quorum or len({message.view for message in messages}) > 1:
        return None
    distinct = [replace(message, replica=at) for at, message in enumerate(messages)]  # copies share an id
    if isinstance(compute_new_view(distinct, _QUORUMS, SETTINGS.window), Choice):
        return None
    return Verdict("decidability", f"the VIEW-CHANGEs of all correct replicas determine no view {messages[0].view}")


def broken_by(fact: Fact, against: Fact) -> str | None:
    """Return the name of the safety property that two protocol steps jointly violate, or None.

    - agreement: one digest is committed, decided and executed for a sequence number;
    - prepared uniqueness: one digest is prepared for a view and sequence number (facts 1.4);
    - survival: what is committed in a view is chosen by every NEW-VIEW that is accepted for a later one.
    """
    is_other = fact.number == against.number and fact.digest != against.digest
    if is_other and fact.what in FINAL and against.what in FINAL:
        return "agreement"
    if is_other and fact.what == against.what == "prepared" and fact.view == against.view:
        return "prepared uniqueness"
    if fact.what == "committed" and against.what == "entered" and fact.view < against.view:
        is_kept = fact.number <= against.number or dict(against.chosen).get(fact.number) == fact.digest
        return None if is_kept else "survival"
    return None


def describe(fact: Fact) -> str:
    """Format a fact for display."""
    if fact.what == BROKEN:
        return f"stopped: {fact.text}"
    if fact.what == "entered":
        listed = ", ".join(f"{number}:{_short(digest)}" for number, digest in fact.chosen)
        return f"entered view {fact.view} with {{{listed}}}"
    where = f"at {fact.number}" if fact.view == NO_VIEW else f"in view {fact.view} at {fact.number}"
    return f"{fact.what} {_short(fact.digest)} {where}"


def _short(digest: bytes) -> str:
    return "null" if digest == NULL_DIGEST else digest.hex()[:6]
