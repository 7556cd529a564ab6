"""Consumer group commands that deliver, acknowledge and claim stream entries."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice, takewhile
from typing import Final, NamedTuple

from quorate import features
from quorate.redis.engine.arguments import integer_argument
from quorate.redis.engine.command import NO_KEYS, ONE_KEY, Call, Command, Kind
from quorate.redis.engine.commands.stream_groups import change_stream, counter, find_group, now_of, see_consumer
from quorate.redis.engine.commands.streams import (
    ReadOptions,
    end_argument,
    entries_reply,
    entry_reply,
    id_argument,
    parse_id,
    read_stream,
    reading_of,
    start_argument,
    streams_reply,
)
from quorate.redis.engine.errors import SYNTAX, CommandError
from quorate.redis.engine.numbers import parse_integer
from quorate.redis.engine.reply import ZERO as NONE
from quorate.redis.engine.reply import array, bulk, bulks, check_room, integer
from quorate.redis.engine.sizes import PENDING_BYTES
from quorate.redis.engine.stream import LAST, ZERO, Group, Identity, Pending, Stream, following, text_of
from quorate.redis.engine.work import A_NEW_BYTE

_CLAIMED_AT_ONCE: Final = 100
_LOOKED_AT_FOR_ONE: Final = 10
"""Number of pending entries that XAUTOCLAIM scans per entry that it may claim."""
_MOST_CLAIMED: Final = (2**63 - 1) // 16
_A_LOOK: Final = 500
_A_DELIVERY: Final = 4000
"""Costs of scanning a pending entry, and of delivering one."""


def _delivery_to(consumer: bytes) -> int:
    """Return the cost of one delivery, which includes storing the consumer's name with the pending entry."""
    return _A_DELIVERY + A_NEW_BYTE * len(consumer)


def _count_pending(call: Call, consumer: bytes, count: int) -> None:
    call.work.grow(count * (PENDING_BYTES + len(consumer)))


def _sees_attempts(call: Call) -> bool:
    """Whether a consumer is created and seen even if it gets no entry, as since Redis 7.2."""
    return call.keyspace.clock.state_format >= features.CONSUMER_ATTEMPTS


def _begin_claim(call: Call, key: bytes, name: bytes, consumer: bytes, count: int) -> Group:
    """Charge for *count* claimed entries, or else for a new consumer, and return the group for writing."""
    is_new = _sees_attempts(call) and consumer not in find_group(call, key, name)[1].consumers
    _count_pending(call, consumer, max(count, is_new))
    group = change_stream(call, key).groups[name]
    if _sees_attempts(call):
        see_consumer(call, key, group, consumer)
    return group


def xreadgroup(call: Call, arguments: list[bytes]) -> bytes:
    """XREADGROUP GROUP group consumer [COUNT count] [BLOCK milliseconds] [NOACK] STREAMS key [key ...] id [id ...]"""
    reading = reading_of(arguments)
    name, consumer = reading.group or (b"", b"")
    plan = _Plan(call, name, consumer, reading)
    for key, text in zip(reading.keys, reading.ids, strict=True):
        stream = read_stream(call, key)
        if stream is None or name not in stream.groups:
            raise CommandError(
                b"NOGROUP No such key '%b' or consumer group '%b' in XREADGROUP with GROUP option" % (key, name)
            )
        if text == b"$" or (text == b"+" and call.keyspace.clock.state_format >= features.REDIS_7_4):
            raise CommandError(
                b"ERR The %b ID is meaningless in the context of XREADGROUP: you want to read the history of this "
                b"consumer by specifying a proper ID, or use the > ID to get new messages. The %b ID would just return "
                b"an empty result set." % (text, text)
            )
        plan.ask(key, stream, None if text == b">" else id_argument(text))
    reply = streams_reply(call, plan.replies)
    call.check_room(reply)
    plan.carry_out()
    return reply


class _Delivery(NamedTuple):
    """Entries of one stream that a call of XREADGROUP delivers."""

    key: bytes
    ids: list[Identity]
    are_new: bool
    """True for a first delivery, False for a redelivery of this consumer's pending entries."""


class _Plan:
    """The planned deliveries of one XREADGROUP.

    The reply is built first, and the groups change only if it fits the size limit. Otherwise entries would be pending
    for a consumer that never received them.
    """

    def __init__(self, call: Call, group: bytes, consumer: bytes, reading: ReadOptions) -> None:
        self._call = call
        self._group = group
        self._consumer = consumer
        self._reading = reading
        self._deliveries: list[_Delivery] = []
        self.replies: list[tuple[bytes, bytes]] = []
        self._reply_bytes = 0
        self._additions = 0
        """Number of consumers and pending entries created."""

    def ask(self, key: bytes, stream: Stream, known: Identity | None) -> None:
        """Plan to deliver new entries if *known* is None, or else the consumer's pending entries after that id."""
        group = stream.groups[self._group]
        new = [each for before in self._deliveries if before.key == key and before.are_new for each in before.ids]
        if known is None:
            last = new[-1] if new else group.last
            if not (stream.ids and stream.ids[-1] > last):
                if _sees_attempts(self._call):
                    self._deliveries.append(_Delivery(key, [], True))
                    self._additions += self._consumer not in group.consumers
                return
            ids = stream.between(following(last) or LAST, LAST, self._reading.most)
        else:
            waiting = group.pending_from(known, self._consumer)
            if new and not self._reading.needs_no_acknowledgement:
                waiting = iter(sorted({*waiting, *new}))
            ids = list(islice((identity for identity in waiting if identity > known), self._reading.most))
        self._deliveries.append(_Delivery(key, ids, known is None))
        self._additions += self._consumer not in group.consumers
        if known is None and not self._reading.needs_no_acknowledgement:
            self._additions += len(ids)
        entries = array(self._entry(stream, identity) for identity in ids)
        self._reply_bytes += len(entries)
        check_room(0, self._reply_bytes)
        self.replies.append((key, entries))

    def _entry(self, stream: Stream, identity: Identity) -> bytes:
        if identity in stream.entries:
            return entry_reply(stream, identity)
        return b"*2\r\n" + bulk(text_of(identity)) + self._call.dialect.null_array

    def carry_out(self) -> None:
        """Record the planned deliveries in their groups."""
        self._call.work.spend(_delivery_to(self._consumer) * sum(len(each.ids) for each in self._deliveries))
        _count_pending(self._call, self._consumer, self._additions)
        now = now_of(self._call)
        for key, ids, are_new in self._deliveries:
            stream = change_stream(self._call, key)
            group = stream.groups[self._group]
            see_consumer(self._call, key, group, self._consumer)
            for identity in ids:
                if are_new:
                    _advance(stream, group, identity)
                if are_new and not self._reading.needs_no_acknowledgement:
                    group.pending[identity] = Pending(self._consumer, now, 1)
                elif not are_new and identity in stream.entries:
                    deliveries = group.pending[identity].deliveries + 1
                    group.pending[identity] = Pending(self._consumer, now, deliveries)


def _advance(stream: Stream, group: Group, identity: Identity) -> None:
    """Advance the group's last delivered id and its read counter to this entry."""
    if group.read is not None and not stream.has_gap_after(identity):
        group.read += 1
    else:
        group.read = stream.read_until(identity)
    group.last = identity


def xack(call: Call, arguments: list[bytes]) -> bytes:
    """XACK key group id [id ...]"""
    _, key, name, *texts = arguments
    stream = read_stream(call, key)
    if stream is None or name not in stream.groups:
        return NONE
    ids = [identity for identity in map(id_argument, texts) if identity in stream.groups[name].pending]
    if not ids:
        return NONE
    pending = change_stream(call, key).groups[name].pending
    return integer(sum(pending.pop(identity, None) is not None for identity in ids))


def xpending(call: Call, arguments: list[bytes]) -> bytes:
    """XPENDING key group [[IDLE min-idle-time] start end count [consumer]]"""
    key, name, *options = arguments[1:]
    if not options:
        _, group = find_group(call, key, name)
        return _summary(call, group)
    idle = 0
    if not 3 <= len(options) <= 6:
        raise CommandError(SYNTAX)
    if options[0].upper() == b"IDLE":
        idle = integer_argument(options[1])
        options = options[2:]
        if len(options) < 3:
            raise CommandError(SYNTAX)
    count = max(integer_argument(options[2]), 0)
    start, end = start_argument(options[0]), end_argument(options[1])
    _, group = find_group(call, key, name)
    consumer = options[3] if len(options) > 3 else None
    replies: list[bytes] = []
    for identity in takewhile(lambda each: each <= end and len(replies) < count, group.pending_from(start, consumer)):
        call.work.spend(_A_LOOK)
        entry = group.pending[identity]
        passed = now_of(call) - entry.delivered
        if passed >= idle:
            parts = (bulk(text_of(identity)), bulk(entry.consumer), integer(passed), counter(call, entry.deliveries))
            replies.append(array(parts))
    return array(replies)


def _summary(call: Call, group: Group) -> bytes:
    if not group.pending:
        return array((NONE, call.dialect.null, call.dialect.null, call.dialect.null_array))
    counts, first, last = group.pending_counts(), next(group.pending_from()), group.newest_pending()
    consumers = array(bulks([consumer, b"%d" % counts[consumer]]) for consumer in sorted(counts))
    return array((integer(len(group.pending)), bulk(text_of(first)), bulk(text_of(last)), consumers))


def xclaim(call: Call, arguments: list[bytes]) -> bytes:
    """XCLAIM key group consumer min-idle-time id [id ...] [IDLE ms] [TIME ms] [RETRYCOUNT n] [FORCE] [JUSTID]"""
    _, key, name, consumer, idle_text, *rest = arguments
    stream, group = find_group(call, key, name)
    idle = max(integer_argument(idle_text, "ERR Invalid min-idle-time argument for XCLAIM"), 0)
    ids: list[Identity] = []
    while len(ids) < len(rest) and (identity := parse_id(rest[len(ids)])) is not None:
        ids.append(identity)
    options = _claim_options(call, rest[len(ids) :])
    claimed, replies = _claims(call, stream, group, consumer, ids, idle, options)
    reply = array(replies)
    call.check_room(reply)
    group = _begin_claim(call, key, name, consumer, len(claimed))
    group.last = max(group.last, options.last)
    for identity, entry in claimed.items():
        if entry is None:
            group.pending.pop(identity, None)
        else:
            see_consumer(call, key, group, consumer)
            group.pending[identity] = entry
    return reply


def _claims(
    call: Call, stream: Stream, group: Group, consumer: bytes, ids: list[Identity], idle: int, options: _ClaimOptions
) -> tuple[dict[Identity, Pending | None], Iterator[bytes]]:
    """Compute the effect of XCLAIM without applying it.

    Return the new pending entry for each affected id (None if it was deleted from the stream), and the replies for the
    claimed entries.
    """
    claimed: dict[Identity, Pending | None] = {}
    named = []
    for identity in ids:
        before = claimed.get(identity, group.pending.get(identity))
        if identity not in stream.entries:
            claimed[identity] = None
            continue
        if before is None and not options.is_forced:
            continue
        if before is not None and now_of(call) - before.delivered < idle:
            continue
        deliveries = (1 if before is None else before.deliveries) + (not options.only_ids)
        if options.deliveries is not None:
            deliveries = options.deliveries
        claimed[identity] = Pending(consumer, options.delivered, deliveries)
        named.append(identity)
    return claimed, (bulk(text_of(each)) if options.only_ids else entry_reply(stream, each) for each in named)


class _ClaimOptions:
    """The options that follow the ids in XCLAIM."""

    def __init__(self, now: int) -> None:
        self.delivered = now
        self.deliveries: int | None = None
        self.is_forced = False
        self.only_ids = False
        self.last = ZERO


def _claim_options(call: Call, options: list[bytes]) -> _ClaimOptions:
    now = now_of(call)
    chosen = _ClaimOptions(now)
    place = 0
    while place < len(options):
        name = options[place].upper()
        value = options[place + 1] if place + 1 < len(options) else None
        if name == b"FORCE":
            chosen.is_forced = True
        elif name == b"JUSTID":
            chosen.only_ids = True
        elif name in (b"IDLE", b"TIME", b"RETRYCOUNT") and value is not None:
            number = integer_argument(value, f"ERR Invalid {name.decode()} option argument for XCLAIM")
            if name == b"RETRYCOUNT":
                chosen.deliveries = number if number >= 0 else None
            else:
                delivered = now - number if name == b"IDLE" else number + call.keyspace.clock.offset
                chosen.delivered = delivered if 0 <= delivered <= now else now
            place += 1
        elif name == b"LASTID" and value is not None:
            chosen.last = id_argument(value)
            place += 1
        else:
            raise CommandError(b"ERR Unrecognized XCLAIM option '%b'" % options[place])
        place += 1
    return chosen


def xautoclaim(call: Call, arguments: list[bytes]) -> bytes:
    """XAUTOCLAIM key group consumer min-idle-time start [COUNT count] [JUSTID]"""
    _, key, name, consumer, idle_text, start_text, *options = arguments
    idle = max(integer_argument(idle_text, "ERR Invalid min-idle-time argument for XAUTOCLAIM"), 0)
    start = start_argument(start_text)
    count, only_ids = _autoclaim_options(options)
    stream, group = find_group(call, key, name)
    waiting = group.pending_from(start)
    claimed: list[Identity] = []
    gone: list[Identity] = []
    for identity in islice(waiting, count * _LOOKED_AT_FOR_ONE):
        call.work.spend(_A_LOOK)
        if identity not in stream.entries:
            gone.append(identity)
        elif now_of(call) - group.pending[identity].delivered >= idle:
            claimed.append(identity)
        if len(claimed) + len(gone) == count:
            break
    next_id = next(waiting, ZERO)
    entries = bulks(list(map(text_of, claimed))) if only_ids else entries_reply(stream, claimed)
    reply = array((bulk(text_of(next_id)), entries, bulks(list(map(text_of, gone)))))
    call.check_room(reply)
    call.work.spend(_delivery_to(consumer) * (len(claimed) + len(gone)))
    group = _begin_claim(call, key, name, consumer, len(claimed))
    for identity in gone:
        del group.pending[identity]
    for identity in claimed:
        see_consumer(call, key, group, consumer)
        deliveries = group.pending[identity].deliveries + (not only_ids)
        group.pending[identity] = Pending(consumer, now_of(call), deliveries)
    return reply


def _autoclaim_options(options: list[bytes]) -> tuple[int, bool]:
    """Parse the options of XAUTOCLAIM. Return COUNT, and whether JUSTID is set."""
    count, only_ids = _CLAIMED_AT_ONCE, False
    place = 0
    while place < len(options):
        name = options[place].upper()
        if name == b"COUNT" and place + 1 < len(options):
            place += 1
            number = parse_integer(options[place])
            if number is None or not 1 <= number <= _MOST_CLAIMED:
                raise CommandError("ERR COUNT must be > 0")
            count = number
        elif name == b"JUSTID":
            only_ids = True
        else:
            raise CommandError(SYNTAX)
        place += 1
    return count, only_ids


COMMANDS: list[Command] = [
    Command("xack", xack, -4, Kind.WRITE, ONE_KEY, 2),
    Command("xautoclaim", xautoclaim, -6, Kind.WRITE, ONE_KEY, 2),
    Command("xclaim", xclaim, -6, Kind.WRITE, ONE_KEY, 2),
    Command("xpending", xpending, -3, Kind.READ | Kind.UNSTEADY, ONE_KEY, 2),
    Command("xreadgroup", xreadgroup, -7, Kind.WRITE, NO_KEYS, 2),
]
