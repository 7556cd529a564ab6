"""Deliberately weakened protocol rules, which show why each real rule is needed.

    with WEAKENED["f+1-commits"].applied():
        tell(Bounds(traitors=(1,)), limits)    # one traitor is enough now

A weakened rule replaces a function of the core, only in this process and during the `with` block. Nothing else uses it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from quorate.core import admission, context, view_change
from quorate.core.context import Core
from quorate.core.log import MessageLog, Phase, Slot
from quorate.core.new_view import Choice
from quorate.core.quorum import Quorums, primary_of
from quorate.lab.small_worlds.bounds import REPLICAS
from quorate.messages.protocol import NewView, PrePrepare, ViewChange


class Replacement(NamedTuple):
    """A monkey patch of the core: the owner, the attribute name and the replacement function."""

    owner: Any
    name: str
    function: Callable[..., Any]


class Weakened(NamedTuple):
    """A deliberately weakened protocol rule."""

    text: str
    """Description of the weakened behaviour."""
    reason: str
    """Why the real rule is needed."""
    traitor: int
    """Id of the Byzantine replica that can exploit the weakness in the fewest steps."""
    replacement: Replacement
    is_of_early_proposals: bool = False
    """Whether the violation needs early proposals and power cuts."""

    @contextmanager
    def applied(self) -> Iterator[None]:
        """Patch the core with the weakened rule during the block. This affects every replica in the process."""
        owner, name, function = self.replacement
        honest = getattr(owner, name)
        setattr(owner, name, function)
        try:
            yield
        finally:
            setattr(owner, name, honest)


def _smaller_quorums(replica_count: int) -> Quorums:
    return Quorums(replica_count, 1, 2, 2)


def _smaller_weak_certificates(replica_count: int) -> Quorums:
    return Quorums(replica_count, 1, 1, 3)


def _view_change_without_prepared(
    core: Core, honest: Callable[[Core], ViewChange] = view_change.own_view_change
) -> ViewChange:
    return replace(honest(core), prepared=())


def _believe_new_view(core: Core, message: NewView) -> Choice:
    return Choice(message.checkpoint, message.chosen)


def _is_prepared_by_any_digest(log: MessageLog, slot: Slot) -> bool:
    return len(slot.prepares) >= log.quorums.quorum - 1


def _is_prepared_with_proposal(log: MessageLog, slot: Slot) -> bool:
    if slot.digest is None:
        return False
    primary = primary_of(log.pre_prepared_claims[slot.sequence_number][slot.digest], REPLICAS)
    return len(slot.prepared_by(slot.digest) | {primary}) >= log.quorums.quorum


def _is_committed_by_few(log: MessageLog, slot: Slot) -> bool:
    matching = sum(1 for vote in slot.commits.values() if vote.digest == slot.digest)
    return slot.phase >= Phase.PREPARED and matching >= log.quorums.weak


def _accept_second_proposal(
    core: Core,
    message: PrePrepare,
    honest: Callable[[Core, PrePrepare], str | None] = admission.accept_pre_prepare,
) -> str | None:
    slot = core.log.slots.get(message.sequence_number)
    if slot is not None and slot.phase is Phase.PRE_PREPARED and slot.digest != message.digest:
        slot.digest, slot.phase = None, Phase.EMPTY
    return honest(core, message)


WEAKENED: Final = {
    "f+1-commits": Weakened(
        "f + 1 COMMITs are enough to execute",
        "Of f + 1 replicas one may lie. Then only one correct replica has surely prepared what is executed, and a "
        "quorum of VIEW-CHANGEs can do without that one: the next view forgets it.",
        1,
        Replacement(MessageLog, "is_committed_local", _is_committed_by_few),
    ),
    "2f-quorums": Weakened(
        "2f votes are enough wherever 2f + 1 are needed",
        "Two quorums of 2f + 1 share f + 1 replicas. One of these is correct, and does not vote for both. Two groups "
        "of 2f may share none but liars.",
        0,
        Replacement(context, "quorums_of", _smaller_quorums),
    ),
    "any-prepares": Weakened(
        "PREPAREs are counted, whatever digest they name",
        "PREPAREs prove that nothing else can prepare only if all of them name the same digest.",
        0,
        Replacement(MessageLog, "is_prepared", _is_prepared_by_any_digest),
    ),
    "second-proposal": Weakened(
        "a backup accepts a second PRE-PREPARE for the same view and number",
        "A correct replica votes once for a view and number. So two digests cannot both find a quorum.",
        0,
        Replacement(admission, "accept_pre_prepare", _accept_second_proposal),
    ),
    "no-prepared-set": Weakened(
        "a VIEW-CHANGE does not say what prepared",
        "P is how the next primary learns what may have committed. Without it the next view starts from nothing.",
        2,
        Replacement(view_change, "own_view_change", _view_change_without_prepared),
    ),
    "trusted-new-view": Weakened(
        "a NEW-VIEW is believed, and not computed again",
        "The primary of the next view may lie too. Every backup computes what follows from the VIEW-CHANGEs itself.",
        1,
        Replacement(view_change, "examine", _believe_new_view),
    ),
    "one-decided": Weakened(
        "one claim that something is decided is enough, in place of f + 1",
        "Of f + 1 replicas one is correct. A single one may be the liar.",
        2,
        Replacement(context, "quorums_of", _smaller_weak_certificates),
    ),
    "proposal-counts": Weakened(
        "an early PRE-PREPARE still counts as the primary's vote",
        "A power cut may erase an early proposal. What prepared with it and a liar's PREPARE is then in the Q of one "
        "correct replica only: the next view can neither choose it nor drop it.",
        2,
        Replacement(MessageLog, "is_prepared", _is_prepared_with_proposal),
        is_of_early_proposals=True,
    ),
}
"""The weakened rules by name."""
