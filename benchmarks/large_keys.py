"""What one small write costs, by the size of its key: `python -m benchmarks.large_keys`, from the root of the checkout.

One replica with `async`, as in `benchmarks.checkpoints`, gets one write after the other, each in a batch of its own. So
a checkpoint is shared by as few writes as can be. Writes go to random places wherever a type allows that. The time is
processor time of the replica and its client. The bytes are all that is written to files; beside them stand those that
checkpoints write.
"""

from __future__ import annotations

import argparse
import asyncio
import itertools
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from random import Random
from statistics import median
from typing import Any, Final, NamedTuple
from unittest.mock import patch

from benchmarks import machine
from benchmarks.checkpoints import Bench
from quorate.redis.engine.operation import Pipeline, encode_command, encode_operation
from quorate.storage.state import StateLog

_AT_ONCE: Final = 5000
"""So many elements are added with one operation."""
_ROUNDS: Final = 3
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


class Cost(NamedTuple):
    """Of one write."""

    seconds: float
    written: float
    in_checkpoints: float


def _operation(lines: Sequence[str]) -> bytes:
    return encode_operation(Pipeline(0, 2, b"".join(encode_command(line.encode().split()) for line in lines)))


def _filling(case: Case, size: int) -> Iterator[bytes]:
    for first in range(0, size, _AT_ONCE):
        yield _operation([case.add.format(number) for number in range(first, min(first + _AT_ONCE, size))])
    yield from (_operation([line]) for line in case.prepare(size))


def _written() -> int:
    return int(Path("/proc/self/io").read_text().split("wchar:")[1].split()[0])


@contextmanager
def _counting_leaves(sizes: list[int]) -> Iterator[None]:
    """Note how many bytes of leaves each checkpoint writes. The sizes of the files do not tell, as they grow ahead."""
    write = StateLog.write

    def counted(log: StateLog, sequence_number: int, leaves: Mapping[Any, bytes]) -> Any:
        sizes.append(sum(map(len, leaves.values())))
        return write(log, sequence_number, leaves)

    with patch.object(StateLog, "write", counted):
        yield


async def _order_all(bench: Bench, operations: Iterable[bytes]) -> None:
    for operation in operations:
        await bench.order((operation,))


async def _settle(bench: Bench) -> None:
    """Go on until all that has changed is written."""
    await _order_all(bench, [_operation(["SET idle 1"])] * 2 * bench.interval)


async def _cost(bench: Bench, text: str, size: int, new: Iterator[int], draw: Random) -> Cost:
    """Two intervals of writes, and the checkpoints that hold them."""
    count = 2 * bench.interval
    operations = [_operation([text.format(at, next(new), 64 * at)]) for at in draw.sample(range(size), count)]
    leaves: list[int] = []
    with _counting_leaves(leaves):
        seconds, written = time.process_time(), _written()
        await _order_all(bench, operations)
        seconds, written, in_time = time.process_time() - seconds, _written() - written, sum(leaves)
        await _settle(bench)
    return Cost(seconds / count, (written + sum(leaves) - in_time) / count, sum(leaves) / count)


async def measure(folder: Path, case: Case, sizes: Sequence[int]) -> dict[str, list[Cost]]:
    """The cost of each kind of write, for each size of the key. The sizes take turns, and the median counts."""
    draw, new, costs = Random(_SEED), itertools.count(max(sizes)), {}
    with ExitStack() as stack:
        benches = []
        for index, size in enumerate(sizes):
            (folder / str(index)).mkdir()
            benches.append(bench := stack.enter_context(closing(Bench(folder / str(index), "async", keys=0))))
            await _order_all(bench, _filling(case, size))
            await _settle(bench)
        for name, text in case.writes.items():
            rounds = [
                [await _cost(bench, text, size, new, draw) for bench, size in zip(benches, sizes, strict=True)]
                for _ in range(_ROUNDS)
            ]
            costs[name] = [Cost(*map(median, zip(*each, strict=True))) for each in zip(*rounds, strict=True)]
    return costs


def _line(name: str, small: Cost, large: Cost) -> str:
    return (
        f"{name:<16}{1e6 * small.seconds:6.0f}{1e6 * large.seconds:7.0f} us {large.seconds / small.seconds:5.2f} times"
        f"{small.written:8.0f}{large.written:7.0f} bytes {large.written / small.written:5.2f} times"
        f"   in checkpoints{small.in_checkpoints:6.0f}{large.in_checkpoints:6.0f}"
    )


def main(arguments: Sequence[str] | None = None) -> None:
    """Measure, and print a line for each kind of write."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.large_keys", description=__doc__)
    parser.add_argument("--sizes", type=int, nargs=2, default=[1000, 1_000_000], help="at least 1,000 elements")
    parser.add_argument("--types", nargs="+", choices=list(CASES), default=list(CASES))
    parser.add_argument("--directory", type=Path, default=Path("/var/tmp"), help="where files are kept meanwhile")
    chosen = parser.parse_args(arguments)
    print(", ".join(f"{name} {value}" for name, value in machine.describe(chosen.directory).items()))
    print("one write to a key of {:,} and of {:,} elements".format(*chosen.sizes), flush=True)
    for kind in chosen.types:
        with tempfile.TemporaryDirectory(dir=chosen.directory) as folder:
            for name, costs in asyncio.run(measure(Path(folder), CASES[kind], chosen.sizes)).items():
                print(_line(f"{kind} {name}", *costs), flush=True)


if __name__ == "__main__":
    main()
