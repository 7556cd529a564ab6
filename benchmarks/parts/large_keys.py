"""What one small write costs a replica, by the size of its key. Writes go to random places where a type allows it."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from random import Random
from typing import Final, NamedTuple

import quorate
from benchmarks.machine import Snapshot
from benchmarks.measurement import MeasurementFailed, Metric, Sample
from benchmarks.rounds import Options, Rows, alternate
from benchmarks.systems.quorate import Cluster, cluster_of
from quorate.redis.engine.operation import Pipeline, encode_command, encode_operation

_AT_ONCE: Final = 5000
"""Number of elements that one operation adds."""
_SMALL: Final = 1000
_SEED: Final = 7


class Case(NamedTuple):
    """A type of value. The texts are commands, in which {0} is the number of an element."""

    add: str
    writes: dict[str, str]
    """Here {0} is a random element, {1} a new one, and {2} the first bit of the random one."""
    prepare: Callable[[int], list[str]] = lambda _: []


CASES: Final = {
    "list": Case("RPUSH k member-{0:012}", {"RPUSH": "RPUSH k member-{1:012}", "LSET": "LSET k {0} member-{1:012}"}),
    "hash": Case("HSET k member-{0:012} {0}", {"HSET": "HSET k member-{0:012} {1}", "HDEL": "HDEL k member-{0:012}"}),
    "set": Case("SADD k member-{0:012}", {"SADD": "SADD k member-{1:012}", "SREM": "SREM k member-{0:012}"}),
    "zset": Case(
        "ZADD k {0} member-{0:012}", {"ZADD": "ZADD k {0} member-{1:012}", "ZINCRBY": "ZINCRBY k 99 member-{0:012}"}
    ),
    "stream": Case(
        "XADD k 1-{0} f member-{0:012}",
        {
            "XADD": "XADD k * f member-{1:012}",
            "XAUTOCLAIM": "XAUTOCLAIM k g other 0 1-{0} COUNT 1",
            "XACK": "XACK k g 1-{0}",
        },
        lambda size: (
            ["XGROUP CREATE k g 0"] + [f"XREADGROUP GROUP g c COUNT {_AT_ONCE} STREAMS k >"] * -(-size // _AT_ONCE)
        ),
    ),
    "bitmap": Case("APPEND k UUUUUUUU", {"SETBIT": "SETBIT k {2} 1"}),
}
"""All entries of the stream are pending. An element of the bitmap is a word of 64 bits."""


def _operation(lines: Sequence[str]) -> bytes:
    return encode_operation(Pipeline(0, 2, b"".join(encode_command(line.encode().split()) for line in lines)))


def _filling(case: Case, size: int) -> Iterator[bytes]:
    for first in range(0, size, _AT_ONCE):
        yield _operation([case.add.format(number) for number in range(first, min(first + _AT_ONCE, size))])
    yield from (_operation([line]) for line in case.prepare(size))


class Key:
    """A filled key, on a replica of its own."""

    def __init__(self, cluster: Cluster, client: quorate.Client, case: Case, size: int) -> None:
        self._client, self._pids = client, list(cluster.pids.values())
        self._interval = cluster.folders.configuration.settings.checkpoint_interval
        self._places = itertools.cycle(Random(_SEED).sample(range(size), size))
        self._new = itertools.count(size)
        checkpoints = [_operation(["SET idle 1"])] * 2 * self._interval
        self._invoke([_operation(["FLUSHALL"]), *_filling(case, size), *checkpoints])

    def turn(self, text: str) -> Sample:
        """One checkpoint interval of writes, each in its own batch."""
        places = itertools.islice(self._places, self._interval)
        operations = [_operation([text.format(at, next(self._new), 64 * at)]) for at in places]
        before = Snapshot.take(self._pids)
        self._invoke(operations)
        return Snapshot.take(self._pids).since(before, len(operations))

    def _invoke(self, operations: Iterable[bytes]) -> None:
        for operation in operations:
            if (reply := self._client.invoke(operation)).startswith(b"-"):
                raise MeasurementFailed(f"a write was refused: {reply[:100]!r}")


def large_keys(options: Options) -> Rows:
    """The large key has a tenth as many elements as a large state has keys."""
    sizes = {"large": options.keys // 10, f"{_SMALL:,} elements": _SMALL}
    with ExitStack() as stack:
        clusters = {name: stack.enter_context(cluster_of(replicas=1, durability="async")) for name in sizes}
        clients = {name: stack.enter_context(quorate.connect_sync(clusters[name].client)) for name in sizes}
        for kind, case in CASES.items():
            keys = {name: Key(clusters[name], clients[name], case, size) for name, size in sizes.items()}
            for command, text in case.writes.items():
                found = alternate({name: partial(key.turn, text) for name, key in keys.items()}, options.rounds)
                yield found.row(f"{command}, a {kind} of {sizes['large']:,}", "large", Metric.CPU, tuple(sizes))
