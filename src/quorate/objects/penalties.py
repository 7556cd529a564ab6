"""The penalties of keys whose calls the replicas have dropped.

From a key's second dropped call on, the method is suspended for that key, each time for twice as long. Its other
methods still run, as a gateway's users share one key. The durations are constants, because `call_cpu_ms` may differ
between replicas. Times are monotonic (`timers.time_offset`), and a tick removes what has ended.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from typing import Final

import msgspec

from quorate.errors import CallAborted
from quorate.objects.calls import JSON_SUFFIX
from quorate.objects.methods import Method
from quorate.objects.rows import Rows, encode
from quorate.objects.stored import StoredClass
from quorate.objects.timers import time_offset

ROW: Final = b"\0penalties"
FIRST_SUSPENSION: Final = 5 * 60 * 10**6
SUSPENSION_MAX: Final = 24 * 3600 * 10**6
PROBATION: Final = 3600 * 10**6
"""How long a key's dropped calls are remembered after the last one, and after its suspensions have ended."""
KEYS_MAX: Final = 256
METHODS_MAX: Final = 64
"""Beyond these numbers of keys, and of one key's methods, those that would end first are forgotten."""


class _Administration:
    def resume(self) -> int:
        """Lift the penalties (`lift`)."""
        raise NotImplementedError


RESUME: Final = Method(_Administration, "*resume", _Administration.resume)


class Penalty(msgspec.Struct, array_like=True, frozen=True):
    """One key's record."""

    drops: int
    forgotten_at: int
    suspended: dict[str, int]
    """When the suspension of each `Class.method` ends."""


_decode: Final = lru_cache(maxsize=1)(msgspec.msgpack.Decoder(dict[bytes, Penalty]).decode)


def read(rows: Rows) -> Mapping[bytes, Penalty]:
    """Return the penalties, by key."""
    row = rows.get(ROW)
    return {} if row is None else _decode(row)


def _write(rows: Rows, penalties: Mapping[bytes, Penalty]) -> None:
    if penalties != read(rows):
        rows.put(ROW, encode(penalties) if penalties else None)


def title_of(stored: StoredClass, method: str) -> str:
    """Return the name under which a method is suspended, whether it is called with JSON or not."""
    return f"{stored.name}.{method.removesuffix(JSON_SUFFIX)}"


def note_drop(rows: Rows, client: bytes, titles: Iterable[str], time: int) -> None:
    """Count a dropped operation against its client. If it is a repeat, suspend its methods."""
    others, now = dict(read(rows)), time + time_offset(rows)
    drops, forgotten_at, suspended = msgspec.structs.astuple(others.pop(client, Penalty(0, 0, {})))
    ends = now + (min(FIRST_SUSPENSION << min(drops - 1, 32), SUSPENSION_MAX) if drops else 0)
    suspended = dict(list((suspended | dict.fromkeys(titles if drops else (), ends)).items())[-METHODS_MAX:])
    if len(others) >= KEYS_MAX:
        del others[min(others, key=lambda key: others[key].forgotten_at)]
    _write(rows, others | {client: Penalty(drops + 1, max(forgotten_at, ends + PROBATION), suspended)})


def refuse_if_suspended(rows: Rows, client: bytes, title: str) -> None:
    """Raise CallAborted if a method is suspended for a client."""
    if (penalty := read(rows).get(client)) is not None and title in penalty.suspended:
        raise CallAborted(
            f"{title} is suspended for this key until {show_end(rows, penalty.suspended[title])}, as {penalty.drops} "
            "of its calls were dropped. Correct it and run `quorate upgrade`, or run `quorate objects resume`"
        )


def show_end(rows: Rows, ends: int) -> str:
    """Format the end of a suspension."""
    moment = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(microseconds=ends - time_offset(rows))
    return moment.isoformat(timespec="seconds")


def next_due(rows: Rows) -> int | None:
    """Return the agreed time at which `expire` has work, or None."""
    ends = [end for one in read(rows).values() for end in (one.forgotten_at, *one.suspended.values())]
    return min(ends) - time_offset(rows) if ends else None


def expire(rows: Rows, time: int) -> None:
    """Remove the suspensions and the records that have ended."""
    now, kept = time + time_offset(rows), {}
    for client, one in read(rows).items():
        if now < one.forgotten_at:
            suspended = {title: ends for title, ends in one.suspended.items() if now < ends}
            kept[client] = Penalty(one.drops, one.forgotten_at, suspended)
    _write(rows, kept)


def lift(rows: Rows, stays: Callable[[bytes], bool] = lambda client: False) -> int:
    """Forget all keys but those whose penalty *stays*. Return the number of suspensions that this ends."""
    before = read(rows)
    _write(rows, {client: one for client, one in before.items() if stays(client)})
    return sum(len(one.suspended) for client, one in before.items() if not stays(client))
