"""Rebuilds a large stream with a series of small commands.

RESTORE creates the stream without entries, since no other command can set a consumer's seen time. XADD fills it, and
XCLAIM adds the pending entries that did not fit into RESTORE.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import Final

from quorate.redis import rdb
from quorate.redis.engine.stream import LAST, ZERO, following, text_of
from quorate.redis.rdb.values import Identity

RESTORED_PENDING: Final = 10_000
"""Number of pending entries included in RESTORE. Claiming further ones resets their consumers' seen times."""
_IDS: Final = 500
"""Maximum number of entries claimed or removed per command."""
_STAND_IN: Final = [b"", b""]
"""Placeholder fields for a deleted entry that is still pending. XCLAIM needs the entry to exist."""


def commands_for_stream(name: bytes, stream: rdb.Stream) -> Iterator[list[bytes]]:
    """Yield the commands that replace the key *name* with *stream*."""
    entries = dict(stream.entries)
    first = stream.entries[0][0] if entries else LAST
    groups, claims = _divided(stream, entries, first)
    yield [b"RESTORE", name, b"0", rdb.dump(rdb.Stream([], ZERO, ZERO, 0, groups)), b"REPLACE"]
    missing = sorted({each.identity for pending in claims.values() for each in pending if each.identity not in entries})
    for identity in sorted([*entries, *missing]):
        yield [b"XADD", name, text_of(identity), *entries.get(identity, _STAND_IN)]
    for group, pending in claims.items():
        yield from _claimed(name, group, pending)
    # Unlike XDEL, XTRIM does not change the stream's max-deleted id.
    for some in _in_portions([identity for identity in missing if identity < first]):
        yield [b"XTRIM", name, b"MINID", text_of(following(some[-1]) or LAST)]
    for some in _in_portions([identity for identity in missing if identity >= first]):
        yield [b"XDEL", name, *map(text_of, some)]
    counters = [b"ENTRIESADDED", b"%d" % stream.added, b"MAXDELETEDID", text_of(stream.deleted)]
    yield [b"XSETID", name, text_of(stream.last), *counters]


def _divided(
    stream: rdb.Stream, entries: dict[Identity, list[bytes]], first: Identity
) -> tuple[list[rdb.Group], dict[bytes, list[rdb.Pending]]]:
    """Return the groups for RESTORE, and each group's remaining pending entries for XCLAIM."""

    def can_be_claimed(identity: Identity) -> bool:
        """Whether XCLAIM can recreate this pending entry without changing the stream's max-deleted id.

        Redis 6 did not record that id, and XSETID cannot reset it.
        """
        return identity in entries or identity < first or identity <= stream.deleted

    groups, claims, room = [], defaultdict[bytes, list[rdb.Pending]](list), RESTORED_PENDING
    for group in stream.groups:
        restored = group.pending[:room]
        for each in group.pending[room:]:
            (claims[group.name] if can_be_claimed(each.identity) else restored).append(each)
        room = max(room - len(restored), 0)
        groups.append(group._replace(pending=restored))
    return groups, claims


def _claimed(name: bytes, group: bytes, pending: list[rdb.Pending]) -> Iterator[list[bytes]]:
    """Yield XCLAIM commands for *pending*, grouped by consumer, delivery time and delivery count."""
    alike: defaultdict[tuple[bytes, int, int], list[Identity]] = defaultdict(list)
    for each in pending:
        alike[each.consumer, each.delivered, each.deliveries].append(each.identity)
    for (consumer, delivered, deliveries), ids in alike.items():
        options = [b"TIME", b"%d" % delivered, b"RETRYCOUNT", b"%d" % deliveries, b"FORCE", b"JUSTID"]
        for some in _in_portions(ids):
            yield [b"XCLAIM", name, group, consumer, b"0", *map(text_of, some), *options]


def _in_portions(ids: list[Identity]) -> Iterator[list[Identity]]:
    return (ids[start : start + _IDS] for start in range(0, len(ids), _IDS))
