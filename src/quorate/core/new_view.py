"""The view-change decision procedure: a pure function of a set S of VIEW-CHANGEs. The new primary calls it to build a
NEW-VIEW, and every backup to check it (OSDI'00 section 4; facts 2.4 to 2.6).

Why it is safe. Any quorum S shares a correct replica with the quorum that committed a digest, and P of that replica
names it. A1 says that no other digest can have committed in a later view; A2 that a correct replica really
pre-prepared this one, so that it is authentic and its body is to be had. Null is chosen only when a quorum *that still
remembers the number* (h < n) has nothing prepared there. Every count is of distinct senders.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from quorate.core.quorum import Quorums
from quorate.messages.digests import NULL_DIGEST
from quorate.messages.protocol import CheckpointClaim, Chosen, NewView, PreparedClaim, PrePreparedClaim, ViewChange


class Choice(NamedTuple):
    """The initial state of a new view: a checkpoint, and a digest for each sequence number above it, without gaps. Null
    requests at the end are left out."""

    checkpoint: CheckpointClaim
    chosen: tuple[Chosen, ...]

    @property
    def covered(self) -> int:
        """The highest sequence number that the choice covers (max-s)."""
        return self.chosen[-1].sequence_number if self.chosen else self.checkpoint.sequence_number


class Undecided(NamedTuple):
    """The VIEW-CHANGE set S does not determine a choice yet. More VIEW-CHANGEs will."""

    reason: str


def impossibility(message: ViewChange, window: int, checkpoint_interval: int) -> str | None:
    """Return why C, P or Q cannot come from a correct replica, or None. This is the stateless part of VC-3."""
    low = message.low_watermark
    numbers = [claim.sequence_number for claim in message.checkpoints]
    if low not in numbers or len(set(numbers)) != len(numbers):
        return "C lacks its low watermark, or names a checkpoint twice"
    if any(number % checkpoint_interval or not low <= number <= low + window for number in numbers):
        return "a checkpoint of C is outside its window"
    claims: list[PreparedClaim | PrePreparedClaim] = [*message.prepared, *message.pre_prepared]
    if any(not low < claim.sequence_number <= low + window or claim.view >= message.view for claim in claims):
        return "a claim of P or Q is outside its window or its views"
    if len({claim.sequence_number for claim in message.prepared}) != len(message.prepared):
        return "P names a sequence number twice"
    if len({(claim.sequence_number, claim.digest) for claim in message.pre_prepared}) != len(message.pre_prepared):
        return "Q names a digest twice"
    return None


def compute_new_view(
    view_changes: Sequence[ViewChange], quorums: Quorums, window: int, keeps_claimed_nulls: bool = False
) -> Choice | Undecided:
    """Compute the new view's checkpoint and digests from S = *view_changes*, or return `Undecided` if more VIEW-CHANGEs
    are needed. The messages must be valid (VC-3) and from distinct senders.

    *keeps_claimed_nulls* keeps trailing null requests as release 0.1 does. A cluster created by that release may still
    contain its replicas, and all replicas must compute the same result.
    """
    if len({message.replica for message in view_changes}) != len(view_changes):
        return Undecided("a sender is counted once")
    checkpoint = choose_checkpoint(view_changes, quorums)
    if checkpoint is None:
        return Undecided("no checkpoint is vouched for yet")
    known = _Known(view_changes)
    chosen: list[Chosen] = []
    highest = max(known.prepared, default=0)
    for sequence_number in range(checkpoint.sequence_number + 1, min(highest, checkpoint.sequence_number + window) + 1):
        digest = choose_digest(sequence_number, known, quorums)
        if digest is None:
            return Undecided(f"sequence number {sequence_number} is not determined yet")
        chosen.append(Chosen(sequence_number, digest))
    # A committed null fails rule B. Other trailing nulls may be dropped, whatever faulty replicas claim.
    is_free = _is_unclaimed if keeps_claimed_nulls else _allows_null
    while chosen and chosen[-1].digest == NULL_DIGEST and is_free(chosen[-1].sequence_number, known, quorums):
        chosen.pop()
    return Choice(checkpoint, tuple(chosen))


def choose_checkpoint(view_changes: Sequence[ViewChange], quorums: Quorums) -> CheckpointClaim | None:
    """NV-1: return the new view's starting checkpoint, or None: the highest (n, d) such that a quorum of the
    VIEW-CHANGEs have h <= n, and f + 1 of them have (n, d) in C."""
    vouchers: dict[tuple[int, bytes], set[int]] = {}
    for message in view_changes:
        for claim in message.checkpoints:
            vouchers.setdefault((claim.sequence_number, claim.digest), set()).add(message.replica)
    for (sequence_number, digest), replicas in sorted(vouchers.items(), reverse=True):
        reached = sum(1 for message in view_changes if message.low_watermark <= sequence_number)
        if reached >= quorums.quorum and len(replicas) >= quorums.weak:
            return CheckpointClaim(sequence_number, digest)
    return None


class _Known:
    """The P and Q sets of the VIEW-CHANGEs, by sequence number. prepared[n][sender] is a claim; pre_prepared[n][sender]
    has the latest view of each digest."""

    def __init__(self, view_changes: Sequence[ViewChange]) -> None:
        self.low_watermarks = [message.low_watermark for message in view_changes]
        self.prepared: dict[int, dict[int, PreparedClaim]] = {}
        self.pre_prepared: dict[int, dict[int, dict[bytes, int]]] = {}
        for message in view_changes:
            for claim in message.prepared:
                self.prepared.setdefault(claim.sequence_number, {})[message.replica] = claim
            for named in message.pre_prepared:
                views = self.pre_prepared.setdefault(named.sequence_number, {}).setdefault(message.replica, {})
                views[named.digest] = max(named.view, views.get(named.digest, 0))


def choose_digest(sequence_number: int, known: _Known, quorums: Quorums) -> bytes | None:
    """NV-A, NV-B: return the digest that the new view assigns to a sequence number. That is the null digest if nothing
    can have committed there, and None if more VIEW-CHANGEs are needed."""
    claims = known.prepared.get(sequence_number, {})
    remembering = _remembering(sequence_number, known)
    for view, digest in sorted({(claim.view, claim.digest) for claim in claims.values()}, reverse=True):
        contradicting = sum(
            1 for claim in claims.values() if claim.view > view or (claim.view == view and claim.digest != digest)
        )
        is_unopposed = remembering - contradicting >= quorums.quorum  # A1
        if is_unopposed and _supporters(sequence_number, digest, view, known) >= quorums.weak:  # A2
            return digest
    return NULL_DIGEST if _allows_null(sequence_number, known, quorums) else None


def _allows_null(sequence_number: int, known: _Known, quorums: Quorums) -> bool:
    """Rule B: whether a quorum has h below this number and nothing prepared at it, so nothing has committed."""
    claims = known.prepared.get(sequence_number, {})
    return _remembering(sequence_number, known) - len(claims) >= quorums.quorum


def _remembering(sequence_number: int, known: _Known) -> int:
    """Count the senders with h < n. That includes every sender with n in P (VC-3)."""
    return sum(1 for low_watermark in known.low_watermarks if low_watermark < sequence_number)


def is_refuted(claim: PreparedClaim, view: int, choice: Choice) -> bool:
    """NV-8: whether a valid NEW-VIEW for *view* proves that what *claim* names has not committed and never will.

    Example: d prepared for number 2 in view 0, and the NEW-VIEW of view 5 chose e for number 2, or nothing. Had d
    committed in view 0, then every valid NEW-VIEW of a later view would choose d for number 2: that is what rules A and
    B are for. So d did not commit. It cannot do so later either, as a quorum has left view 0 for good. P only has to
    keep what may have committed, so its owner may strike the claim.

    Of numbers up to the checkpoint the NEW-VIEW says nothing, and nor does this.
    """
    above = claim.sequence_number - choice.checkpoint.sequence_number
    if claim.view >= view or above <= 0:
        return False
    return above > len(choice.chosen) or choice.chosen[above - 1].digest != claim.digest


def refuted(claims: Iterable[PreparedClaim], message: NewView) -> list[int]:
    """The sequence numbers of the claims that a NEW-VIEW refutes, if it is valid."""
    choice = Choice(message.checkpoint, message.chosen)
    return [claim.sequence_number for claim in claims if is_refuted(claim, message.view, choice)]


def _supporters(sequence_number: int, digest: bytes, view: int, known: _Known) -> int:
    named = known.pre_prepared.get(sequence_number, {})
    return sum(1 for views in named.values() if views.get(digest, -1) >= view)


def _is_unclaimed(sequence_number: int, known: _Known, quorums: Quorums) -> bool:
    """Whether no P set has the null request at this number."""
    return all(claim.digest != NULL_DIGEST for claim in known.prepared.get(sequence_number, {}).values())
