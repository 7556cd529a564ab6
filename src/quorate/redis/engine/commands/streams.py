"""Commands on the entries of streams."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from quorate import features
from quorate.redis.engine.arguments import integer_argument
from quorate.redis.engine.command import NO_KEYS, ONE_KEY, Call, Command, Handler, Kind
from quorate.redis.engine.errors import NO_SUCH_KEY, SYNTAX, CommandError, wrong_arity
from quorate.redis.engine.reply import OK, array, bulk, bulks_after, check_room, integer
from quorate.redis.engine.reply import ZERO as NONE
from quorate.redis.engine.stream import LAST, ZERO, Identity, Stream, following, preceding, text_of

_INVALID: Final = "ERR Invalid stream ID specified as stream command argument"
_LONGEST_ID: Final = 127
_number: Final = re.compile(rb"[ \t\n\v\f\r]*\+?([0-9]+)\Z").match
_NUMBER_MAX: Final = LAST[0]
_TRIMMED_AT_ONCE: Final = 100
"""Granularity of approximate (`~`) trimming, unless all entries go. It matches the node size of redis-server."""
_LIMIT: Final = 100 * _TRIMMED_AT_ONCE
_UNBALANCED: Final = "ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified."
_ONE_STRATEGY: Final = "ERR syntax error, MAXLEN and MINID options at the same time are not compatible"


def read_stream(call: Call, key: bytes) -> Stream | None:
    """Return the stream for reading, or None if the key is absent."""
    return call.database.read(key, Stream)


def unknown_group(key: bytes, name: bytes) -> CommandError:
    """Return the NOGROUP error for a missing consumer group."""
    return CommandError(b"NOGROUP No such consumer group '%b' for key name '%b'" % (name, key))


def id_argument(text: bytes, missing_number: int = 0) -> Identity:
    """Parse a stream id, whose sequence part defaults to *missing_number*. Raises CommandError."""
    identity = parse_id(text, missing_number)
    if identity is None:
        raise CommandError(_INVALID)
    return identity


def parse_id(text: bytes, missing_number: int = 0) -> Identity | None:
    """Parse a stream id. Return None if it is invalid."""
    first, dash, second = text.partition(b"\0")[0].partition(b"-")
    milliseconds, number = _parse_number(first), _parse_number(second) if dash else missing_number
    return None if len(text) > _LONGEST_ID or milliseconds is None or number is None else (milliseconds, number)


def _parse_number(text: bytes) -> int | None:
    found = len(text) <= _LONGEST_ID and _number(text)
    return int(found[1]) if found and int(found[1]) <= _NUMBER_MAX else None


def plain_id_argument(text: bytes, missing_number: int = 0) -> Identity:
    """Parse a stream id, accepting `-` and `+` for the smallest and largest possible ids."""
    return {b"-": ZERO, b"+": LAST}.get(text) or id_argument(text, missing_number)


def start_argument(text: bytes) -> Identity:
    """Parse the start of a range (`id`, `(id` or `-`) into an inclusive bound."""
    if text.startswith(b"(") and len(text) > 1:
        after = following(id_argument(text[1:]))
        if after is None:
            raise CommandError("ERR invalid start ID for the interval")
        return after
    return plain_id_argument(text)


def end_argument(text: bytes) -> Identity:
    """Parse the end of a range (`id`, `(id` or `+`) into an inclusive bound."""
    if text.startswith(b"(") and len(text) > 1:
        before = preceding(id_argument(text[1:], _NUMBER_MAX))
        if before is None:
            raise CommandError("ERR invalid end ID for the interval")
        return before
    return plain_id_argument(text, _NUMBER_MAX)


def entry_reply(stream: Stream, identity: Identity) -> bytes:
    """Encode a stream entry: its id, then its fields and values."""
    name, fields = text_of(identity), stream.entries[identity]
    return bulks_after(b"*2\r\n$%d\r\n%b\r\n*%d" % (len(name), name, len(fields)), fields)


def entries_reply(stream: Stream, ids: list[Identity]) -> bytes:
    """Encode stream entries as an array."""
    return array(entry_reply(stream, identity) for identity in ids)


class _Trimming(NamedTuple):
    """A trimming strategy: MAXLEN or MINID."""

    longest: int | None = None
    oldest: Identity | None = None
    is_rough: bool = False
    limit: int = 0

    def count(self, stream: Stream) -> int:
        """Return the number of entries to trim from *stream*."""
        if self.longest is not None:
            count = len(stream) - self.longest
        else:
            count = stream.count_before(self.oldest or ZERO)
        if self.is_rough and (count < len(stream) or 0 < self.limit < count):
            count = min(count, self.limit or count) // _TRIMMED_AT_ONCE * _TRIMMED_AT_ONCE
        return max(count, 0)


class _Options(NamedTuple):
    """The options before the id of XADD, or those of XTRIM."""

    trimming: _Trimming | None
    may_create: bool
    id_place: int


def _options(arguments: list[bytes], is_adding: bool) -> _Options:
    place = 2
    longest: int | None = None
    oldest: Identity | None = None
    is_rough, may_create, limit = False, True, None
    while place < len(arguments):
        option, more = arguments[place].upper(), len(arguments) - 1 - place
        if is_adding and option == b"*":
            break
        if option in (b"MAXLEN", b"MINID") and more:
            if longest is not None or oldest is not None:
                raise CommandError(_ONE_STRATEGY)
            is_rough = more >= 2 and arguments[place + 1] == b"~"
            place += 1 + (more >= 2 and arguments[place + 1] in (b"~", b"="))
            if option == b"MINID":
                oldest = id_argument(arguments[place])
            elif (longest := integer_argument(arguments[place])) < 0:
                raise CommandError("ERR The MAXLEN argument must be >= 0.")
        elif option == b"LIMIT" and more:
            place += 1
            if (limit := integer_argument(arguments[place])) < 0:
                raise CommandError("ERR The LIMIT argument must be >= 0.")
        elif is_adding and option == b"NOMKSTREAM":
            may_create = False
        elif is_adding:
            break
        else:
            raise CommandError(SYNTAX)
        place += 1
    is_trimming = longest is not None or oldest is not None
    if is_adding and place < len(arguments) and arguments[place] != b"*":
        _check_new_id(arguments[place])
    if limit and not is_trimming:
        raise CommandError("ERR syntax error, LIMIT cannot be used without specifying a trimming strategy")
    if not is_adding and not is_trimming:
        raise CommandError("ERR syntax error, XTRIM must be called with a trimming strategy")
    if limit is not None and not is_rough:
        raise CommandError("ERR syntax error, LIMIT cannot be used without the special ~ option")
    trimming = _Trimming(longest, oldest, is_rough, _LIMIT if limit is None else limit) if is_trimming else None
    return _Options(trimming, may_create, place)


def _check_new_id(text: bytes) -> None:
    id_argument(text.removesuffix(b"-*"))


def xadd(call: Call, arguments: list[bytes]) -> bytes:
    """XADD key [NOMKSTREAM] [MAXLEN | MINID [= | ~] threshold [LIMIT count]] * | id field value [field value ...]"""
    key = arguments[1]
    options = _options(arguments, is_adding=True)
    fields = arguments[options.id_place + 1 :]
    if len(fields) < 2 or len(fields) % 2:
        raise wrong_arity("xadd")
    text = arguments[options.id_place]
    if not text.endswith(b"*") and id_argument(text) == ZERO:
        raise CommandError("ERR The ID specified in XADD must be greater than 0-0")
    present = read_stream(call, key)
    if present is None and not options.may_create:
        return call.dialect.null
    last = ZERO if present is None else present.last
    if last == LAST:
        raise CommandError("ERR The stream has exhausted the last possible ID, unable to add more items")
    identity = _new_id(text, last, call.microseconds // 1000)
    if identity is None or identity <= last:
        raise CommandError("ERR The ID specified in XADD is equal or smaller than the target stream top item")
    stream = call.database.change_or_create(key, Stream)
    stream.add(identity, fields)
    if options.trimming is not None and (trimmed := options.trimming.count(stream)):
        stream.remove_first(trimmed)
        if call.keyspace.clock.watcher is not None:
            call.keyspace.clock.watcher.add(b"xtrim", call.database, key)
    return bulk(text_of(identity))


def _new_id(text: bytes, last: Identity, now: int) -> Identity | None:
    if text == b"*":
        return (now, 0) if now > last[0] else following(last)
    if not text.endswith(b"-*"):
        return id_argument(text)
    milliseconds, _ = id_argument(text.removesuffix(b"-*"))
    if milliseconds != last[0]:
        return milliseconds, 0
    return None if last[1] == _NUMBER_MAX else (milliseconds, last[1] + 1)


def xtrim(call: Call, arguments: list[bytes]) -> bytes:
    """XTRIM key MAXLEN | MINID [= | ~] threshold [LIMIT count]"""
    trimming = _options(arguments, is_adding=False).trimming
    present = read_stream(call, arguments[1])
    if present is None or trimming is None:
        return NONE
    count = trimming.count(present)
    if count:
        call.database.change_or_create(arguments[1], Stream).remove_first(count)
    return integer(count)


def xlen(call: Call, arguments: list[bytes]) -> bytes:
    """XLEN key"""
    return integer(len(read_stream(call, arguments[1]) or ()))


def _range(is_reversed: bool) -> Handler:
    def entries(call: Call, arguments: list[bytes]) -> bytes:
        """The entries between two ids, both included. `-` is the first id there can be, and `+` the last one."""
        start, end = arguments[2:4][:: -1 if is_reversed else 1]
        first, last = start_argument(start), end_argument(end)
        count: int | None = None
        options = arguments[4:]
        for name, value in zip(options[::2], [*options[1::2], None], strict=False):
            if name.upper() != b"COUNT" or value is None:
                raise CommandError(SYNTAX)
            count = max(integer_argument(value), 0)
        stream = read_stream(call, arguments[1])
        if stream is None:
            return b"*0\r\n"
        if count == 0:
            return call.dialect.null_array
        find = stream.between_reversed if is_reversed else stream.between
        return entries_reply(stream, find(first, last, count))

    return entries


def xdel(call: Call, arguments: list[bytes]) -> bytes:
    """XDEL key id [id ...]"""
    present = read_stream(call, arguments[1])
    if present is None:
        return NONE
    ids = [id_argument(text) for text in arguments[2:]]
    if not any(identity in present.entries for identity in ids):
        return NONE
    return integer(sum(map(call.database.change_or_create(arguments[1], Stream).remove, ids)))


def xsetid(call: Call, arguments: list[bytes]) -> bytes:
    """XSETID key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]"""
    last = id_argument(arguments[2])
    added: int | None = None
    deleted = ZERO
    options = arguments[3:]
    for name, value in zip(options[::2], [*options[1::2], None], strict=False):
        if name.upper() == b"ENTRIESADDED" and value is not None:
            if (added := integer_argument(value)) < 0:
                raise CommandError("ERR entries_added must be positive")
        elif name.upper() == b"MAXDELETEDID" and value is not None:
            if (deleted := id_argument(value)) > last:
                raise CommandError("ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id")
        else:
            raise CommandError(SYNTAX)
    present = read_stream(call, arguments[1])
    if present is None:
        raise CommandError(NO_SUCH_KEY)
    if present.ids and last < present.ids[-1]:
        raise CommandError("ERR The ID specified in XSETID is smaller than the target stream top item")
    if present.ids and added is not None and added < len(present):
        raise CommandError("ERR The entries_added specified in XSETID is smaller than the target stream length")
    stream = call.database.change_or_create(arguments[1], Stream)
    stream.last = last
    stream.added = stream.added if added is None else added
    stream.deleted = deleted if deleted != ZERO else stream.deleted
    return OK


class ReadOptions(NamedTuple):
    """The options of XREAD and XREADGROUP."""

    keys: list[bytes]
    ids: list[bytes]
    most: int | None
    """Maximum number of entries per stream, or None for all."""
    group: tuple[bytes, bytes] | None
    """The names of the group and of the consumer."""
    needs_no_acknowledgement: bool
    milliseconds: int | None
    """The BLOCK timeout. 0 blocks indefinitely, and None does not block."""


def reading_of(arguments: list[bytes]) -> ReadOptions:
    """Parse the arguments of XREAD or XREADGROUP. Raises CommandError if they are invalid."""
    has_group = arguments[0].lower() == b"xreadgroup"
    count = milliseconds = group = None
    needs_no_acknowledgement = False
    place = 1
    while place < len(arguments):
        option, more = arguments[place].upper(), len(arguments) - 1 - place
        if option == b"BLOCK" and more:
            milliseconds = _milliseconds_argument(arguments[place + 1])
            place += 1
        elif option == b"COUNT" and more:
            count = max(integer_argument(arguments[place + 1]), 0) or None
            place += 1
        elif option == b"STREAMS" and more:
            if more % 2:
                raise CommandError(_UNBALANCED)
            half = place + 1 + more // 2
            if has_group and group is None:
                raise CommandError("ERR Missing GROUP option for XREADGROUP")
            keys, ids = arguments[place + 1 : half], arguments[half:]
            return ReadOptions(keys, ids, count, group, needs_no_acknowledgement, milliseconds)
        elif option == b"GROUP" and more >= 2:
            if not has_group:
                raise CommandError("ERR The GROUP option is only supported by XREADGROUP. You called XREAD instead.")
            group = (arguments[place + 1], arguments[place + 2])
            place += 2
        elif option == b"NOACK":
            if not has_group:
                raise CommandError("ERR The NOACK option is only supported by XREADGROUP. You called XREAD instead.")
            needs_no_acknowledgement = True
        else:
            raise CommandError(SYNTAX)
        place += 1
    raise CommandError(SYNTAX)


def _milliseconds_argument(text: bytes) -> int:
    milliseconds = integer_argument(text, "ERR timeout is not an integer or out of range")
    if milliseconds < 0:
        raise CommandError("ERR timeout is negative")
    return milliseconds


def xread(call: Call, arguments: list[bytes]) -> bytes:
    """XREAD [COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]"""
    reading = reading_of(arguments)
    found: list[tuple[bytes, Stream, Identity]] = []
    for key, text in zip(reading.keys, reading.ids, strict=True):
        stream = read_stream(call, key)
        if text == b">":
            raise CommandError(
                "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option."
            )
        if text == b"+" and call.keyspace.clock.state_format >= features.REDIS_7_4:  # only the last entry
            known = stream.ids[-2] if stream is not None and len(stream.ids) > 1 else ZERO
        else:
            known = (ZERO if stream is None else stream.last) if text == b"$" else id_argument(text)
        if stream is not None and stream.ids and stream.ids[-1] > known:
            found.append((key, stream, known))
    replies, size = [], 0
    for key, stream, known in found:
        entries = entries_reply(stream, stream.between(following(known) or LAST, LAST, reading.most))
        size += len(entries)
        check_room(0, size)
        replies.append((key, entries))
    return streams_reply(call, replies)


def streams_reply(call: Call, streams: list[tuple[bytes, bytes]]) -> bytes:
    """Encode the entries of several streams by key, or a null array if there are none."""
    if not streams:
        return call.dialect.null_array
    if call.dialect.version == 3:
        return call.dialect.map_of_replies([part for key, entries in streams for part in (bulk(key), entries)])
    return array(array((bulk(key), entries)) for key, entries in streams)


COMMANDS: list[Command] = [
    Command("xadd", xadd, -5, Kind.WRITE, ONE_KEY, 2),
    Command("xdel", xdel, -3, Kind.WRITE, ONE_KEY, 2),
    Command("xlen", xlen, 2, Kind.READ, ONE_KEY, 2),
    Command("xrange", _range(is_reversed=False), -4, Kind.READ, ONE_KEY, 2),
    Command("xread", xread, -4, Kind.READ, NO_KEYS, 2),
    Command("xrevrange", _range(is_reversed=True), -4, Kind.READ, ONE_KEY, 2),
    Command("xsetid", xsetid, -3, Kind.WRITE, ONE_KEY, 2),
    Command("xtrim", xtrim, -4, Kind.WRITE, ONE_KEY, 2),
]
