"""Compares the results of a restore with the checksums that the replicas noted before they answered (DISK-7)."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from quorate.core.replay import decode_ring
from quorate.messages.protocol import Request
from quorate.runtime.divergence.reports import TICK, title_of
from quorate.services.registry import has_classes
from quorate.text.wording import printable

_CALLS_MAX: Final = 5
_BATCHES_MAX: Final = 10
"""Maximum numbers of calls and batches in a message."""


class Difference(NamedTuple):
    """A batch whose results or writes in a restore differ from those that the replicas recorded."""

    sequence_number: int
    is_disputed: bool
    """Whether some replicas recorded the same results as the restore."""
    calls: tuple[str, ...]
    """The batch's distinct calls. A checksum covers a whole batch, so it cannot tell which of them differ."""


class Checksum(NamedTuple):
    """What one replica recorded about a batch. Only values with equal numbers and scopes can be compared."""

    sequence_number: int
    scope: object
    value: object


def is_settled(agreeing: int, total: int, faults: int) -> bool:
    """Whether *agreeing* of *total* replicas confirm a result: either all agree, or at least f + 1 agree and at most f
    differ."""
    return agreeing == total or total - agreeing <= faults < agreeing


def checksums_in(rings: Iterable[bytes]) -> Iterator[Checksum]:
    """Decode the replicas' checksum rings. The seed distinguishes tentative batches with the same number."""
    return (Checksum(number, *note) for ring in rings for number, note in decode_ring(ring).items())


def disputed_batches(checksums: Iterable[Checksum], faults: int) -> list[int]:
    """Return the sorted sequence numbers at which the replicas' checksums differ, and none has enough support
    (`is_settled`)."""
    votes: defaultdict[tuple[int, object], Counter[object]] = defaultdict(Counter)
    for number, scope, value in checksums:
        votes[number, scope][value] += 1
    return sorted({key[0] for key, one in votes.items() if not is_settled(max(one.values()), one.total(), faults)})


def calls_in(requests: Iterable[Request], service: str) -> tuple[str, ...]:
    """Name the distinct calls of a batch."""
    classes = has_classes(service)
    operations = (operation for request in requests if request.session for operation in request.operations)
    return tuple(dict.fromkeys(title_of(operation, classes) for operation in operations)) or (TICK,)


def other_results(differences: Sequence[Difference]) -> str:
    """Return a message that lists the batches whose results differ. It names the calls of the first only, as later ones
    may merely have used its values."""
    first, numbers = differences[0], _listed([str(one.sequence_number) for one in differences], _BATCHES_MAX)
    calls = printable(_listed(first.calls, _CALLS_MAX))
    calls = calls if len(first.calls) == 1 else f"at least one of {calls}"
    if len(differences) == 1:
        return f"batch {numbers} of the backup has other results than replicas had, for {calls}"
    return f"batches {numbers} of the backup have other results than replicas had, first for {calls}"


def _listed(items: Sequence[str], limit: int) -> str:
    return ", ".join(items[:limit]) + (f" and {len(items) - limit:,} more" if len(items) > limit else "")
