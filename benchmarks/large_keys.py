"""What one small write costs, by the size of its key: `python -m benchmarks.large_keys`, from the root of the checkout.

One replica with `sync`, as in `benchmarks.checkpoints`, gets one write after the other, each in a batch of its own. So
a checkpoint is shared by as few writes as can be. Writes go to random places wherever a type allows that. The time is
processor time of the replica and its client. The bytes are all that is written to files; beside them stand those that
checkpoints write.
"""

from __future__ import annotations

import argparse
import asyncio
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from random import Random
from typing import Final, NamedTuple

from benchmarks import machine
from benchmarks.checkpoints import Bench
from quorate.redis.engine.operation import Pipeline, encode_command, encode_operation

_AT_ONCE: Final = 5000
"""So many elements are added with one operation."""
_CHECKPOINTS: Final = 4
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


def _state_bytes(folder: Path) -> int:
    return sum(path.stat().st_size for path in folder.rglob("state-*.log"))


async def measure(folder: Path, case: Case, size: int) -> dict[str, Cost]:
    """The cost of each kind of write to a key of this size."""
    bench, draw, costs = Bench(folder, "sync", keys=0), Random(_SEED), {}
    count, idle = _CHECKPOINTS * bench.interval, _operation(["SET idle 1"])

    async def settle() -> None:
        """Go on until all that has changed is written."""
        for _ in range(2 * bench.interval):
            await bench.order((idle,))

    try:
        for operation in _filling(case, size):
            await bench.order((operation,))
        await settle()
        for index, (name, text) in enumerate(case.writes.items()):
            places = draw.sample(range(size), count)
            operations = [
                _operation([text.format(at, size + index * count + new, 64 * at)]) for new, at in enumerate(places)
            ]
            seconds, written, state = time.process_time(), _written(), _state_bytes(folder)
            for operation in operations:
                await bench.order((operation,))
            seconds, written = time.process_time() - seconds, _written() - written
            behind = _state_bytes(folder)
            await settle()
            late = _state_bytes(folder) - behind  # the last writes are in a checkpoint that comes after them
            costs[name] = Cost(seconds / count, (written + late) / count, (behind - state + late) / count)
    finally:
        bench.close()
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
        costs = []
        for size in chosen.sizes:
            with tempfile.TemporaryDirectory(dir=chosen.directory) as folder:
                costs.append(asyncio.run(measure(Path(folder), CASES[kind], size)))
        for name in CASES[kind].writes:
            print(_line(f"{kind} {name}", costs[0][name], costs[1][name]), flush=True)


if __name__ == "__main__":
    main()
