"""With format 1 of the replicated state the service stays as it was: every reply and every checkpoint.

While a cluster is upgraded, replicas of version 0.1 and newer ones execute the same operations, and have to agree on
the replies and on the digests of the checkpoints. The digests below were computed with the sources of that version. A
failure here means that a change belongs behind `context.state_format >= 2`.
"""

from __future__ import annotations

from hashlib import sha256
from random import Random

import pytest

from quorate.core.ports import Context
from quorate.redis.engine import (
    Pipeline,
    RedisService,
    Transaction,
    Versions,
    Watched,
    decode_versions,
    encode_command,
    encode_operation,
)
from quorate.services.conformance import leaves_of

_OPERATIONS = 400
"""In one chapter; each has one to twelve commands."""
_CHECKPOINT_INTERVAL = 25

_COMMANDS = """
SET s V|SET s V PX E|SET s V EX 2 NX|SET s V XX GET|SET s V KEEPTTL|SET K V|GET s|GETSET s V|GETDEL s|GETEX s PX E
GETEX s PERSIST|SETNX s V|SETEX s 1 V|PSETEX s E V|MSET s V s V|MSETNX s V s V|MGET s s K|APPEND s V|STRLEN s
GETRANGE s I I|SUBSTR s I I|SETRANGE s 3 V|INCR n|DECR n|INCRBY n I|DECRBY n I|INCRBYFLOAT n F|SETBIT s 77 1
GETBIT s 77|BITCOUNT s|BITCOUNT s I I|DEL K K|UNLINK K|EXISTS K K|TYPE K|RENAME K K|RENAMENX K K|COPY K K
COPY K K REPLACE|COPY K K DB 2|KEYS *|KEYS P|TOUCH K|EXPIRE K 1|PEXPIRE K E|PEXPIRE K E NX|PEXPIRE K E GT
EXPIREAT K 1700000009|MOVE K 2|PEXPIREAT K 1700000004321|TTL K|PTTL K|EXPIRETIME K|PEXPIRETIME K|PERSIST K|DBSIZE
DBSIZE|SELECT 2|SCAN 0|SCAN 0 COUNT 3|SCAN 30000 COUNT 5|SCAN 0 MATCH P COUNT 100|SCAN 0 TYPE hash|RANDOMKEY
OBJECT ENCODING K|OBJECT REFCOUNT K|PING|ECHO V|TIME|INFO|INFO keyspace|CONFIG GET *|COMMAND COUNT|COMMAND LIST
COMMAND INFO|COMMAND DOCS get|NONSENSE K|SET s|INCR s|HSET h M V M V|HMSET h M V|HSETNX h M V|HGET h M|HMGET h M M
HGETALL h|HKEYS h|HVALS h|HLEN h|HDEL h M M M|HEXISTS h M|HSTRLEN h M|HINCRBY h N 3|HINCRBYFLOAT h N F|HSCAN h 0
HSCAN h 0 COUNT 5 MATCH P|HRANDFIELD h|HRANDFIELD h 3 WITHVALUES|HRANDFIELD h -3|HSET K M V|HSCAN H 0
HSCAN H 250 COUNT 30|HSCAN H 1 COUNT 5|HSCAN H 99999 COUNT 40|HSET H M V|HDEL H M M|HDEL H m7 m8 m500 m640|HLEN H
LPUSH l M M|RPUSH l M M M|LPUSHX l M|RPUSHX l M|LPOP l|RPOP l|LPOP l 3|RPOP l 2|LRANGE l 0 -1|LRANGE l I I|LLEN l
LINDEX l I|LSET l 1 M|LINSERT l BEFORE M M|LINSERT l AFTER M M|LREM l I M|LTRIM l 1 -2|LTRIM l 0 9|LPOS l M
LPOS l M COUNT 0 MAXLEN 9|LMOVE l l LEFT RIGHT|RPOPLPUSH l l|RPUSH K M|SADD t M M M|SADD t N|SREM t M M|SMEMBERS t
SISMEMBER t M|SMISMEMBER t M M|SCARD t|SMOVE t t M|SINTER t t|SUNION t t|SDIFF t t|SINTERSTORE t t t|SUNIONSTORE t t t
SDIFFSTORE t t t|SINTERCARD 2 t t LIMIT 3|SPOP t|SPOP t 2|SRANDMEMBER t|SRANDMEMBER t 3|SRANDMEMBER t -4|SSCAN t 0
SADD K M|SSCAN T 0|SSCAN T 250 COUNT 30|SSCAN T 1 COUNT 5|SADD T M M|SREM T M m9 m510|SPOP T|SUNIONSTORE t t T
SDIFFSTORE t T t|ZADD z F M F M|ZADD z F M F M|ZADD z GT CH F M|ZADD z XX F M|ZADD z INCR F M|ZADD z 0 M|ZINCRBY z F M
ZREM z M M|ZCARD z|ZSCORE z M|ZMSCORE z M M|ZRANK z M|ZREVRANK z M|ZCOUNT z -1 2|ZLEXCOUNT z - [m3
ZRANGE z 0 -1 WITHSCORES|ZRANGE z 0 3 REV|ZRANGE z (0 5 BYSCORE LIMIT 1 3|ZREVRANGE z 0 2
ZRANGEBYSCORE z -inf 2 WITHSCORES|ZREVRANGEBYSCORE z 9 0|ZRANGEBYLEX z - +|ZREVRANGEBYLEX z + -|ZRANGESTORE z z 0 3
ZREMRANGEBYRANK z 0 1|ZREMRANGEBYSCORE z 1 2|ZREMRANGEBYLEX z [m1 [m2|ZPOPMIN z|ZPOPMAX z 2|ZSCAN z 0
ZSCAN z 0 MATCH P|ZRANDMEMBER z|ZRANDMEMBER z -3 WITHSCORES|ZADD K F M|ZSCAN Z 0|ZSCAN Z 7 COUNT 5|ZADD Z F M
ZREM Z M M|ZUNION 2 z t WITHSCORES|ZINTER 2 z t AGGREGATE MAX WITHSCORES|ZDIFF 2 z z|ZINTERCARD 2 z z|ZCARD Z
ZUNIONSTORE z 2 z z WEIGHTS F F|ZUNIONSTORE z 3 z t z AGGREGATE MIN|ZUNIONSTORE z 2 Z t
ZINTERSTORE z 2 Z t WEIGHTS F 1|ZINTERSTORE z 2 z z|ZDIFFSTORE z 2 Z z|ZUNION 2 z Z AGGREGATE SUM|ZUNIONSTORE z 2 z K
ZUNIONSTORE Z 2 Z z
"""

_TEMPLATES = [template.split() for line in _COMMANDS.split("\n") for template in line.split("|") if template]
_FAMILIES = {"s": "s", "n": "n", "h": "h", "l": "l", "t": "t", "z": "z"}
_LARGE = {"H": b"h:large", "T": b"t:large", "Z": b"z:large"}
"""Collections of more than 512 elements: SCAN and its like take them in steps."""
_VALUES = [b"", b"v", b"17", b"-3", b"2.5", b"two words", bytes(range(40)), b"x" * 70]
_FLOATS = [b"0", b"1", b"-1", b"0.1", b"1.5", b"3.0e2", b"1e17", b"-0", b"inf", b"0.30000000000000004"]
_PATTERNS = [b"*", b"s*", b"?:1", b"[hl]:*", b"*2", b"m1*", b"[^s]*"]


class _Author:
    """Makes operations up, always the same ones. Of `Random` it uses nothing but `random`, whose numbers are promised
    to stay the same in all versions of Python."""

    def __init__(self, seed: int) -> None:
        self._random = Random(seed).random

    def below(self, bound: int) -> int:
        return int(self._random() * bound)

    def command(self) -> bytes:
        words = _TEMPLATES[self.below(len(_TEMPLATES))]
        return encode_command([words[0].encode(), *map(self._argument, words[1:])])

    def _argument(self, word: str) -> bytes:
        if word in _FAMILIES:
            return b"%b:%d" % (_FAMILIES[word].encode(), self.below(5))
        if word in _LARGE:
            return _LARGE[word]
        match word:
            case "K":
                return b"%c:%d" % (b"snhltz"[self.below(6)], self.below(5))
            case "M" | "N":
                return b"%b%d" % (word.lower().encode(), self.below(40 if self.below(9) else 900))
            case "I":
                return b"%d" % (self.below(12) - 5)
            case "E":
                return b"%d" % (1 + self.below(300))
            case "V" | "F" | "P":
                choices = {"V": _VALUES, "F": _FLOATS, "P": _PATTERNS}[word]
                return choices[self.below(len(choices))]
            case _:
                return word.encode()


def _large_collections() -> bytes:
    members = [b"m%d" % number for number in range(700)]
    return b"".join(
        [
            encode_command([b"HSET", _LARGE["H"], *[part for member in members for part in (member, b"1")]]),
            encode_command([b"SADD", _LARGE["T"], *members]),
            encode_command([b"ZADD", _LARGE["Z"], *[part for member in members for part in (member[-1:], member)]]),
        ]
    )


def _short_lived_keys(number: int) -> bytes:
    """More than one operation removes, all gone soon after."""
    return b"".join(
        encode_command([b"SET", b"gone:%d:%d" % (number, key), b"", b"PX", b"%d" % (1 + key % 3)]) for key in range(600)
    )


class _Chapter:
    """One history of a service: what it answers, and what its checkpoints hold."""

    def __init__(self, seed: int) -> None:
        self.author = _Author(seed)
        self.service = RedisService()
        self.time = 1_700_000_000_000_000
        self.number = 0
        self.state_format = 1
        self.replies = sha256()
        self.checkpoints = sha256()
        self.errors = 0

    def context(self) -> Context:
        return Context(b"c" * 32, self.time, b"%032d" % self.number, self.number, state_format=self.state_format)

    def execute(self, operation: Pipeline | Transaction | Versions) -> bytes:
        """Execute it as a replica does: a tick comes first if one is due. It is asked as a query before."""
        self.number += 1
        self.time += 1 + self.author.below(20_000)
        data = encode_operation(operation)
        deadline = self.service.next_deadline()
        self._note(b"%d" % (deadline or 0))
        self._note(self.service.query(data, self.context()) or b"has to be ordered")
        if deadline is not None and deadline <= self.time and self.author.below(4):
            self.service.tick(self.context())
        result = self.service.execute(data, self.context())
        self._note(result)
        return result

    def _note(self, answer: bytes) -> None:
        self.errors += answer.startswith(b"-")
        self.replies.update(b"%d:%b" % (len(answer), answer))

    def checkpoint(self) -> None:
        digest = self.service.checkpoint(self.number)
        while digest is None:
            digest = self.service.digest(self.number)
        self.checkpoints.update(digest)
        match self.author.below(6):
            case 0:  # another replica fetches the state, and goes on in this one's place
                other = RedisService()
                other.install(self.number, leaves_of(self.service, self.number, digest))
                self.service = other
            case 1:
                self.execute(Pipeline(0, 2, self.author.command() * 3))
                self.service.revert()
            case 2:
                self.service.release([])

    def transaction(self, commands: bytes) -> None:
        """WATCH two keys, let something else happen or not, EXEC."""
        keys = [(0, b"s:%d" % self.author.below(5)), (0, b"h:%d" % self.author.below(5))]
        versions = decode_versions(self.execute(Versions(keys)))
        if self.author.below(2):
            self.execute(Pipeline(0, 2, self.author.command()))
        watched = [Watched(*key, version) for key, version in zip(keys, versions, strict=True)]
        self.execute(Transaction(0, 2 + self.author.below(2), commands, watched))  # type: ignore[arg-type]

    def successor(self, seed: int) -> _Chapter:
        """What another replica makes of the present state, with format 2 from now on."""
        digest = self.service.checkpoint(self.number)
        while digest is None:
            digest = self.service.digest(self.number)
        other = _Chapter(seed)
        other.time, other.number, other.state_format = self.time, self.number, 2
        other.service.install(self.number, leaves_of(self.service, self.number, digest))
        return other

    def run(self) -> None:
        author = self.author
        self.execute(Pipeline(0, 2, _large_collections()))
        for number in range(_OPERATIONS):
            commands = b"".join(author.command() for _ in range(1 + author.below(12)))
            match author.below(40):
                case 0 | 1 | 2 | 3:
                    self.transaction(commands)
                case 4:
                    self.execute(Pipeline(0, 2, _short_lived_keys(number)))
                case 5 if number % 5 == 0:
                    name = [b"FLUSHDB", b"FLUSHALL"][author.below(2)]
                    self.execute(Pipeline(author.below(3), 2, encode_command([name])))
                    self.execute(Pipeline(0, 2, _large_collections()))
                case 6:
                    self.time += 3_000_000
                case _:
                    database = (0, 0, 0, 0, 0, 2)[author.below(6)]
                    self.execute(Pipeline(database, 2 + author.below(2), commands))  # type: ignore[arg-type]
            if number % _CHECKPOINT_INTERVAL == 0:
                self.checkpoint()


_EXPECTED = {
    1: ("3bb03e60a2248e1a14f596c9a9c9170d", "803f5373b738e2031cee2fbd5ecf5a2d"),
    2: ("f2396b03f0aab143c07337d75b722dca", "539174a6410e9642212f84e4b4836970"),
    3: ("4a0ed77243ac164d6e188c781d60a60a", "35ec26d5d382ebe06d6febef503aa968"),
    4: ("8cea492ec44142b3cc2c897fa8009e22", "38629ec57400b0e35bd7baf10a55eeaa"),
    5: ("e8cfd7d445401e376784c9a686188177", "4c223ebcd7b5a61bb6c4725dd418b0a6"),
    6: ("44bb188010342ca3b93e45b38785d492", "a9bf8f3601692b6b6a25fed3af037076"),
    7: ("d1ec03b41e64fd6d59c6d39d24781325", "aa6576c2104ae2a88c1892b6af41b8ff"),
    8: ("3625f221d4ee7248bc0f3076afdbf6ea", "bf5dddf74157654b58855a1f37486e79"),
}


@pytest.mark.parametrize("seed", _EXPECTED)
def test_replies_and_checkpoints_are_those_of_the_first_version(seed: int) -> None:
    chapter = _Chapter(seed)
    chapter.run()

    assert (chapter.replies.hexdigest()[:32], chapter.checkpoints.hexdigest()[:32]) == _EXPECTED[seed]


def test_the_documentation_of_commands_is_that_of_the_first_version() -> None:
    """It is made of docstrings, which nobody takes for replies."""
    context = Context(b"c" * 32, 1, b"s" * 32, 1, state_format=1)
    reply = RedisService().execute(encode_operation(Pipeline(0, 2, encode_command([b"COMMAND", b"DOCS"]))), context)
    assert sha256(reply).hexdigest()[:32] == "0fe37f703804c5f347a53037ca9a0555"


def test_replicas_agree_after_the_format_was_raised() -> None:
    """One of them executed everything; the others fetched the state, and have no memory of their own."""
    old = _Chapter(9)
    old.run()
    chapters = [old.successor(10), old.successor(10), old]
    old.author, old.replies, old.checkpoints, old.state_format = _Author(10), sha256(), sha256(), 2
    for chapter in chapters:
        chapter.run()

    assert len({(chapter.replies.digest(), chapter.checkpoints.digest()) for chapter in chapters}) == 1
