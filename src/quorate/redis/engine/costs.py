"""What each command costs, in the units of `work`, besides its arguments and the bytes of its reply.

A cost is charged before the command runs, so a refusal changes nothing. Only a reply, whose size has a limit of its
own, is charged afterwards. A command that is not in the table pays for all elements and bytes of the keys that it
names, as often as it names them. SORT, geospatial searches, glob patterns and scripts are charged as they run.

For commands of the native fast path (`hot`), these costs must equal `work.cost_of_compiled` unless a long string is
involved.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import chain, islice
from typing import Any, Final, NamedTuple

from quorate.redis.engine.catalogue import command_for
from quorate.redis.engine.command import Call, Kind
from quorate.redis.engine.limits import LONGEST_SCAN_COUNT, MOST_RANDOM_ELEMENTS
from quorate.redis.engine.numbers import parse_integer
from quorate.redis.engine.paged.large_list import LargeList
from quorate.redis.engine.paged.large_records import LargeHash
from quorate.redis.engine.paged.large_stream import LargeGroup
from quorate.redis.engine.paged.large_string import LargeString, Text
from quorate.redis.engine.permission import keys_of
from quorate.redis.engine.sizes import bytes_in
from quorate.redis.engine.sorted_set import SortedSet
from quorate.redis.engine.splitting import MOST_WHOLE
from quorate.redis.engine.stream import Group, Stream
from quorate.redis.engine.values import MemberSet
from quorate.redis.engine.work import A_DEADLINE, A_NEW_BYTE, AN_ADDITION

_A_GROUP: Final = 50
_A_PENDING: Final = 4
"""Number of elements that a consumer group and a pending entry each count as, when a stream's cost is computed."""
_A_BYTE_OF_A_PAYLOAD: Final = 14
"""Work per byte of a DUMP payload, mostly for the checksum. The default budget still covers DUMP of the longest
string."""

Amounts = Callable[[Call, list[bytes]], Iterable[int]]
"""A function that yields a command's cost in parts.

Each part is charged before the next is computed, so the budget also bounds the computation of the cost itself.
"""


class Cost(NamedTuple):
    """A command's entry in the cost table."""

    before: Amounts | None = None
    a_line: int = 0
    """Work per line of an aggregate reply."""
    owed: Amounts | None = None
    """Cost charged after execution, for commands that must work on data of any size."""


def _value(call: Call, key: bytes) -> Any:
    entry = call.database.table.get(key)
    return b"" if entry is None else entry.value


def _values(call: Call, arguments: list[bytes]) -> Iterator[Any]:
    return (_value(call, key) for key in keys_of(command_for(arguments), arguments))


def _count(value: Any) -> int:
    return 0 if isinstance(value, Text) else len(value)


def _parts(value: Any) -> int:
    """Return the number of elements that copying a value visits, including a stream's consumer groups."""
    groups = value.groups.values() if isinstance(value, Stream) else ()
    return _count(value) + sum(_A_GROUP + len(group.consumers) + _A_PENDING * len(group.pending) for group in groups)


def _length(value: Any) -> int:
    return len(value) if isinstance(value, Text) else 0


def _number(arguments: list[bytes], place: int) -> int:
    return (parse_integer(arguments[place]) or 0) if place < len(arguments) else 0


def _everything(an_element: int) -> Amounts:
    def amounts(call: Call, arguments: list[bytes]) -> Iterator[int]:
        a_byte = A_NEW_BYTE if Kind.WRITE in command_for(arguments).kind else 1
        for value in _values(call, arguments):
            yield an_element * _parts(value)
            yield a_byte * bytes_in(value)

    return amounts


def _flat(work: int, an_argument: int = 0, a_byte: int = 0) -> Amounts:
    return lambda _, arguments: (work + an_argument * len(arguments) + a_byte * sum(map(len, arguments)),)


def _elements(work: int) -> Amounts:
    """Return a cost function that charges *work* per element of the first key."""
    return lambda call, arguments: (work * _count(_value(call, arguments[1])),)


def _looks(call: Call, arguments: list[bytes]) -> Iterator[int]:
    """Cost of looking up several keys, each of which may be a long string, or the same one repeatedly."""
    return map(call.database.cost_of_look, arguments[1:]) if len(arguments) > 2 else iter(())


def _scanned_string(call: Call, arguments: list[bytes]) -> Iterator[int]:
    yield 3 * _length(_value(call, arguments[1]))


def _rewritten(end: Callable[[list[bytes]], int]) -> Amounts:
    """Return the cost function of a partial string write, such as SETRANGE. *end* extracts the offset written to.

    It charges for copying an unpaged string and for the growth, unless the command will fail at the length limit.
    """

    def amounts(call: Call, arguments: list[bytes]) -> Iterator[int]:
        value, wanted = _value(call, arguments[1]), end(arguments)
        length = _length(value)
        yield 4000 if type(value) is LargeString else 2 * length
        yield (A_NEW_BYTE * (wanted - length) if length < wanted <= call.longest_string else 0)

    return amounts


def _end_of_fields(arguments: list[bytes]) -> int:
    written = (at for at in range(2, len(arguments) - 3) if arguments[at].upper() in (b"SET", b"INCRBY"))
    bits = ((arguments[at + 2].removeprefix(b"#"), arguments[at + 2][:1], arguments[at + 1][1:]) for at in written)
    ends = (_number([place], 0) * (_number([size], 0) if mark == b"#" else 1) for place, mark, size in bits)
    return max(ends, default=0) // 8


def _both(one: Amounts, other: Amounts) -> Amounts:
    return lambda call, arguments: chain(one(call, arguments), other(call, arguments))


def _bitop(call: Call, arguments: list[bytes]) -> Iterator[int]:
    longest = 0
    for key in arguments[3:]:
        longest = max(longest, length := _length(_value(call, key)))
        yield length
    yield longest * (2 * (len(arguments) - 3) + A_NEW_BYTE)


def _common_text(call: Call, arguments: list[bytes]) -> Iterator[int]:
    one, other = (min(_length(_value(call, key)), 1 << 20) for key in arguments[1:3])
    yield min(one * other, 1 << 27) + 300 * (one + other) + min(one, other, 256) * (20_000 + other)


def _long_double(call: Call, arguments: list[bytes]) -> Iterator[int]:
    """Cost of long double arithmetic. It is higher for long or exponential input, which may mean thousands of
    digits."""
    stored = _value(call, arguments[1])
    if len(arguments) > 3:
        stored = stored.get(arguments[2], b"") if isinstance(stored, dict | LargeHash) else b""
    texts = (arguments[-1], stored if type(stored) is bytes else b"")
    yield 50_000 + (1_000_000 if any(len(text) > 40 or b"e" in text.lower() for text in texts) else 0)


def _walk(call: Call, arguments: list[bytes]) -> Iterator[int]:
    """Cost of reaching a list index from the nearer end."""
    value, place = _value(call, arguments[1]), abs(_number(arguments, 2))
    if type(value) is not LargeList:
        yield 8 * max(min(place, _count(value) - place), 0)
    else:
        yield 2000 + (0 if value.is_dense else 100 * min(place, max(len(value) - place, 0), value.page_count // 2))


def _search(an_element: int, wanted: Callable[[list[bytes]], tuple[bytes, int]]) -> Amounts:
    """Return the cost function of a list search, at *an_element* per element visited.

    *wanted* extracts the sought element and a match count (as in LREM), after which a search of a paged list stops.
    """

    def amounts(call: Call, arguments: list[bytes]) -> Iterator[int]:
        value, each = _value(call, arguments[1]), an_element + max(map(len, arguments[2:])) // 8
        element, count = wanted(arguments)
        if type(value) is not LargeList or not count:
            yield each * _count(value)
            return
        elements, left = reversed(value) if count < 0 else iter(value), abs(count)
        while left > 0 and (block := list(islice(elements, 64))):
            yield 2 * each * len(block)
            left -= block.count(element)

    return amounts


def _shift(call: Call, arguments: list[bytes]) -> Iterator[int]:
    """Cost of shifting later elements when a sorted set or stream gains or loses one. It is bounded, because a large
    value is split into pages first."""
    yield (len(arguments) - 1) * (2000 if _count(_value(call, arguments[1])) > MOST_WHOLE[SortedSet] else 700)


def _picks(a_pick: int) -> Amounts:
    def amounts(call: Call, arguments: list[bytes]) -> Iterator[int]:
        value, wanted = _value(call, arguments[1]), _number(arguments, 2)
        picks = min(wanted, _count(value)) if wanted >= 0 else -wanted * (-wanted <= MOST_RANDOM_ELEMENTS)
        yield 3000 + picks * (a_pick + 800 * (len(arguments) > 3))  # with its value or score
        yield _count(value) * (100 if len(arguments) > 2 else 5) if type(value) is dict else 0

    return amounts


def _intersection(call: Call, arguments: list[bytes]) -> Iterator[int]:
    """Cost of an intersection: each member of the smallest input is looked up in the others. Sorted-set commands first
    convert plain sets."""
    name, smallest = command_for(arguments).name, None
    for value in (_value(call, key) for key in _inputs(arguments)):
        yield _length(value) + (60 * len(value) if name[0] == "z" and isinstance(value, MemberSet) else 0)
        smallest = value if smallest is None or _count(value) < _count(smallest) else smallest
    yield from _looked_up(smallest or b"", arguments)


def _difference(call: Call, arguments: list[bytes]) -> Iterator[int]:
    for value in (_value(call, key) for key in _inputs(arguments)):
        yield _length(value) + (60 * len(value) if arguments[0][:1] in b"zZ" and isinstance(value, MemberSet) else 0)
    yield from _looked_up(_value(call, next(iter(_inputs(arguments)), b"")), arguments)


def _inputs(arguments: list[bytes]) -> list[bytes]:
    command = command_for(arguments)
    return keys_of(command, arguments)[Kind.WRITE in command.kind :]


def _looked_up(members: Any, arguments: list[bytes]) -> Iterator[int]:
    yield _count(members) * (1200 + 100 * len(arguments))
    yield bytes_in(members) * (A_NEW_BYTE + len(arguments) // 8)


def _groups(call: Call, key: bytes) -> dict[bytes, Any]:
    value = _value(call, key)
    return value.groups if isinstance(value, Stream) else {}


def _pending(call: Call, key: bytes, name: bytes) -> int:
    group = _groups(call, key).get(name)
    return 5000 + (0 if group is None else _sorting(group))


def _sorting(group: Group) -> int:
    """Cost of sorting a group's pending entries, which an unpaged stream does on every scan."""
    return 0 if type(group) is LargeGroup else 400 * len(group.pending)


def _read_group(call: Call, arguments: list[bytes]) -> Iterator[int]:
    keys = keys_of(command_for(arguments), arguments)
    yield 10_000 * len(keys) + 50 * len(keys) ** 2
    for key, after in zip(keys, arguments[len(arguments) - len(keys) :], strict=True):
        yield call.database.cost_of_look(key)
        if len(keys) > len(set(keys)):
            yield sum(50 + 400 * len(group.pending) for group in _groups(call, key).values())
        elif after != b">":
            yield sum(50 + _sorting(group) for group in _groups(call, key).values())


def _claimed_names(_: Call, arguments: list[bytes]) -> Iterator[int]:
    yield A_NEW_BYTE * len(arguments[3]) * (len(arguments) - 5)


def _change_group(call: Call, arguments: list[bytes]) -> Iterator[int]:
    yield 20_000
    if len(arguments) > 4 and arguments[1].lower() == b"delconsumer":
        yield _pending(call, *arguments[2:4])
        group = _groups(call, arguments[2]).get(arguments[3])
        yield 0 if group is None else 50 * len(group.consumers) + 2000 * group.pending_counts().get(arguments[4], 0)


def _describe_stream(call: Call, arguments: list[bytes]) -> Iterator[int]:
    is_detailed = len(arguments) > 3
    for group in _groups(call, arguments[2]).values() if len(arguments) > 2 else ():
        if type(group) is LargeGroup:
            yield 500
        else:
            yield 500 + is_detailed * len(group.pending) * (400 + 40 * len(group.consumers))


def _look_at_keys(call: Call, arguments: list[bytes]) -> Iterator[int]:
    """Cost of skipping expired keys and hashes that are not removed yet."""
    keyspace = call.keyspace
    yield 5000 + (50 * sum(len(each.deadlines) for each in keyspace.databases) if keyspace.deadlines.is_behind else 0)
    if keyspace.field_deadlines.is_behind:
        yield 2000 * sum(len(each.expiring.deadlines) for each in keyspace.databases)


def _scan(call: Call, arguments: list[bytes]) -> Iterator[int]:
    wanted = max((_number(arguments, at) for at in range(2, len(arguments))), default=0)
    yield 10_000 + 1000 * min(max(wanted, 0), LONGEST_SCAN_COUNT, len(call.database.table))


def _all_keys(work: int) -> Amounts:
    return lambda call, _: (work * len(call.database.table),)


def _samples(call: Call, arguments: list[bytes]) -> Iterator[int]:
    yield 50_000 + sum(5000 * min(len(database.table), 256) for database in call.keyspace.databases)


def _all_deadlines(call: Call, arguments: list[bytes]) -> Iterator[int]:
    yield 20_000 + 300 * sum(len(database.deadlines) for database in call.keyspace.databases)


def _all_databases(call: Call, arguments: list[bytes]) -> Iterator[int]:
    yield 50_000 + 2000 * sum(len(database.table) for database in call.keyspace.databases)


def _first_key(an_element: int, a_byte: int) -> Amounts:
    def amounts(call: Call, arguments: list[bytes]) -> Iterator[int]:
        value = _value(call, arguments[1])
        yield 30_000 + an_element * _parts(value) + a_byte * bytes_in(value)

    return amounts


def _payload(call: Call, arguments: list[bytes]) -> Iterator[int]:
    """Cost of serializing a value for DUMP. Each field and value of a stream is packed separately."""
    value = _value(call, arguments[1])
    yield 30_000 + 2000 * _parts(value)
    if isinstance(value, Stream):
        yield 4000 * len(value)
        yield 500 * sum(map(len, value.entries.values()))
    yield _A_BYTE_OF_A_PAYLOAD * bytes_in(value)


def _rows(names: str, cost: Cost) -> dict[str, Cost]:
    return dict.fromkeys(names.split(), cost)


_LINE: Final = 150
BY_DEFAULT: Final = Cost(_everything(1000), _LINE)
COSTS: Final[dict[str, Cost]] = {
    **_rows("decr decrby get getdel getex getrange getset incr incrby mget mset psetex set setex setnx", Cost()),
    **_rows("strlen substr getbit move rename renamenx swapdb type persist ttl pttl expiretime pexpiretime", Cost()),
    **_rows("expire pexpire expireat pexpireat echo ping role select time xlen xsetid", Cost()),
    **_rows("hdel hexists hget hincrby hlen hmget hmset hset hsetnx hstrlen llen lmove lpush lpushx ltrim", Cost()),
    **_rows("rpoplpush rpush rpushx sadd scard sismember smismember smove srem zcard zmscore zscore", Cost()),
    **_rows("eval eval_ro evalsha evalsha_ro fcall fcall_ro", Cost()),
    **_rows("del unlink exists touch msetnx", Cost(_looks)),
    **_rows("delex delifeq", Cost()),
    "msetex": Cost(_both(_flat(0, A_DEADLINE // 2), _looks)),
    **_rows("hgetdel hpersist", Cost(_flat(5000, 2000), _LINE)),
    **_rows("hexpire hexpireat hgetex hpexpire hpexpireat", Cost(_flat(0, A_DEADLINE), _LINE)),
    **_rows("hexpiretime hpexpiretime hpttl httl", Cost(_flat(2000, 500), _LINE)),
    "hsetex": Cost(_flat(0, A_DEADLINE * 2 // 3)),
    **_rows("lpop rpop smembers sscan", Cost(a_line=_LINE)),
    **_rows("publish spublish", Cost(_flat(5000))),
    "append": Cost(_rewritten(lambda _: 0)),
    "setrange": Cost(_rewritten(lambda arguments: _number(arguments, 2))),
    "setbit": Cost(_rewritten(lambda arguments: _number(arguments, 2) // 8)),
    "bitfield": Cost(_both(_flat(0, 2000), _rewritten(_end_of_fields))),
    "bitfield_ro": Cost(_flat(0, 1500)),
    **_rows("bitcount bitpos", Cost(_scanned_string)),
    "bitop": Cost(_bitop),
    "lcs": Cost(_common_text, 5 * _LINE),
    **_rows("incrbyfloat hincrbyfloat", Cost(_long_double)),
    **_rows("hgetall hkeys hvals hscan", Cost(_elements(10), _LINE)),
    **_rows("hrandfield srandmember", Cost(_picks(800), _LINE)),
    "zrandmember": Cost(_picks(2000), _LINE),
    "spop": Cost(_picks(6000), _LINE),
    **_rows("lindex lset lrange", Cost(_walk, _LINE // 2)),
    "lpos": Cost(_search(40, lambda arguments: (arguments[2], int(len(arguments) == 3))), _LINE),
    "linsert": Cost(_search(40, lambda arguments: (arguments[3], 1))),
    "lrem": Cost(_search(80, lambda arguments: (arguments[3], _number(arguments, 2)))),
    **_rows("blmove brpoplpush blpop brpop bzpopmax bzpopmin", Cost(_flat(30_000))),
    **_rows("blmpop bzmpop lmpop zmpop", Cost(_flat(30_000), 2 * _LINE)),
    **_rows("sinter sintercard sinterstore zinter zintercard zinterstore", Cost(_intersection, _LINE)),
    **_rows("sdiff sdiffstore zdiff zdiffstore", Cost(_difference, _LINE)),
    **_rows("sunion sunionstore copy", Cost(_everything(300), _LINE)),
    "zadd": Cost(lambda call, arguments: (AN_ADDITION,) if len(arguments) == 4 else _shift(call, arguments)),
    **_rows("zincrby zrem zpopmax zpopmin zremrangebylex zremrangebyrank zremrangebyscore", Cost(_shift, _LINE)),
    **_rows("zcount zlexcount zrank zrevrank zrange zrangebylex zrangebyscore", Cost(_flat(5000), _LINE)),
    **_rows("zrevrange zrevrangebylex zrevrangebyscore", Cost(_flat(5000), _LINE)),
    "zrangestore": Cost(_flat(35_000)),
    "zscan": Cost(_everything(150), _LINE),
    "geoadd": Cost(_both(_flat(0, 2000), _shift)),
    **_rows("geodist geohash geopos", Cost(_flat(0, 20_000))),
    **_rows("georadius georadius_ro georadiusbymember georadiusbymember_ro", Cost(_flat(50_000), _LINE)),
    **_rows("geosearch geosearchstore", Cost(_flat(50_000), _LINE)),
    **_rows("sort sort_ro", Cost(_first_key(2000, 4), _LINE)),
    "pfadd": Cost(_flat(20_000, 3000, 100)),
    **_rows("pfcount pfmerge", Cost(_flat(0, 500_000))),
    "xadd": Cost(_flat(AN_ADDITION)),
    **_rows("xdel xtrim", Cost(_shift)),
    **_rows("xrange xrevrange", Cost(_flat(5000), 2 * _LINE)),
    "xread": Cost(_both(_flat(5000, 1000), _looks), 2 * _LINE),
    "xreadgroup": Cost(_read_group, 3 * _LINE),
    "xack": Cost(_flat(5000, 2000)),
    "xclaim": Cost(_both(_flat(5000, 2000), _claimed_names), 2 * _LINE),
    **_rows("xautoclaim xpending", Cost(lambda call, arguments: (_pending(call, *arguments[1:3]),), 3 * _LINE)),
    "xgroup": Cost(_change_group),
    "xinfo": Cost(_describe_stream, 3 * _LINE),
    **_rows("dbsize randomkey", Cost(_look_at_keys)),
    "keys": Cost(_both(_look_at_keys, _all_keys(50)), _LINE),
    "scan": Cost(_both(_look_at_keys, _scan), _LINE),
    **_rows("info memory", Cost(_both(_look_at_keys, _samples))),
    **_rows("flushall flushdb", Cost(owed=_all_deadlines)),
    "config|set": Cost(owed=_all_databases),
    "dump": Cost(_payload),
    "restore": Cost(_flat(30_000, 0, _A_BYTE_OF_A_PAYLOAD - 1)),
    **_rows("command config object script", Cost(_flat(50_000, 1000), 2 * _LINE)),
    **_rows("function function|help function|kill", Cost()),
    **_rows("function|delete function|dump function|flush function|list", Cost(_flat(5_000_000), _LINE)),
    **_rows("function|load function|restore function|stats", Cost(_flat(5_000_000, 0, 20))),
}
