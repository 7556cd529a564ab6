"""What services cost without the rules and the network: `python -m benchmarks.service`, from the root of the checkout.

It prints the processor time of Redis commands, of checkpoints, and of calls of two services in Python, with the
compiled parts and without them. Both are measured in turns, each in a process of its own, and the best of the rounds
counts.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from random import Random
from typing import Final

import msgspec

import quorate
from benchmarks.endurance import memory_of
from benchmarks.load.operations import maker
from benchmarks.peers.small_service import Texts
from benchmarks.plan import DEFAULT_OPERATIONS
from quorate.core.ports import Context, Service
from quorate.objects.calls import WITH_TYPES, Call, encode
from quorate.objects.classes import kind_of
from quorate.redis.engine import Pipeline, RedisService, encode_operation
from quorate.redis.engine.operation import encode_command
from quorate.runtime.disk.attempts import Executing
from quorate.runtime.logged_service import WatchedService
from quorate.runtime.telemetry import Telemetry
from quorate.services.objects import ObjectsService

OPERATIONS: Final = 8192
"""So many are executed between two checkpoints."""
VALUE: Final = b"x" * 100
COMMANDS: Final[dict[str, Callable[[bytes], tuple[bytes, ...]]]] = {
    "SET": lambda key: (b"SET", key, VALUE),
    "GET": lambda key: (b"GET", key),
    "INCR": lambda key: (b"INCR", b"number " + key),
    "HSET": lambda key: (b"HSET", b"hash", key[-2:], VALUE),
    "LPUSH": lambda key: (b"LPUSH", b"list", VALUE),
}
_CONTEXT: Final = Context(b"c" * 32, 1_700_000_000_000_000, b"s" * 32, 1)
_ACCOUNTS: Final = 1000


@quorate.replicated
class Account:
    """The example of the manual."""

    balance: int = 0

    def deposit(self, amount: int) -> int:
        """Pay something in."""
        self.balance += amount
        return self.balance


class Bench:
    """A Redis service, as a replica has it."""

    def __init__(self) -> None:
        self._service = RedisService()
        self._checkpoints = 0

    def fill(self, keys: int) -> float:
        """Set so many keys. Returns the memory that each of them takes, in bytes."""
        before = memory_of(os.getpid())
        for start in range(0, keys, OPERATIONS):
            self.execute("SET", range(start, min(start + OPERATIONS, keys)))
            self.checkpoint()
        return (memory_of(os.getpid()) - before) / keys

    def execute(self, command: str, numbers: Sequence[int]) -> float:
        """Execute a command for the keys with these numbers. Returns microseconds of processor time an operation."""
        words = [encode_command(COMMANDS[command](b"key %012d" % number)) for number in numbers]
        return _time_of(self._service, [encode_operation(Pipeline(0, 2, each)) for each in words])

    def checkpoint(self) -> float:
        """Take a checkpoint. Returns microseconds for each operation since the last one."""
        began = time.process_time()
        self._checkpoints += 1
        digest = self._service.checkpoint(self._checkpoints)
        while digest is None:
            digest = self._service.digest(self._checkpoints)
        self._service.release({self._checkpoints - 1})
        return (time.process_time() - began) / OPERATIONS * 1e6


def measure(keys: int) -> dict[str, float]:
    """Microseconds an operation: for each command, for the checkpoint after SET, and for calls of Python services. Also
    the memory of a key."""
    bench, random = Bench(), Random(1)
    found = {"bytes a key": bench.fill(keys)}
    for command in COMMANDS:
        found[command] = bench.execute(command, random.choices(range(keys), k=OPERATIONS))
        checkpoint = bench.checkpoint()
        if command == "SET":
            found["checkpoint"] = checkpoint
    return found | _of_python_services(random)


def _of_python_services(random: Random) -> dict[str, float]:
    """From the rules to the user's method and back, for names that exist."""
    make, arguments = maker(DEFAULT_OPERATIONS), msgspec.Raw(encode({"amount": 5}))
    deposits = [encode([WITH_TYPES, Call("Account", str(number), "deposit", arguments)]) for number in range(_ACCOUNTS)]
    found = {}
    for name, service, operations in (
        ("a service of 15 lines", Texts(), [make(number) for number in range(_ACCOUNTS)]),
        ("a method of a class", ObjectsService({"Account": kind_of(Account)}), deposits),
    ):
        watched = _watched(service)
        _time_of(watched, operations)
        found[name] = _time_of(watched, random.choices(operations, k=OPERATIONS))
    return found


def _watched(service: Service) -> WatchedService:
    with tempfile.TemporaryDirectory() as folder:
        notes = Executing(Path(folder), "00" * 16)
    return WatchedService(service, Telemetry(0, lambda: 0, dict), notes.words)


def _time_of(service: Service, operations: Sequence[bytes]) -> float:
    """Microseconds of processor time an operation."""
    began = time.process_time()
    for operation in operations:
        service.execute(operation, _CONTEXT)
    return (time.process_time() - began) / len(operations) * 1e6


def main() -> None:
    """Measure both kinds in turns, and print a line for each figure."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.service", description=__doc__)
    parser.add_argument("--keys", type=int, default=10_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--one", action="store_true", help="measure once, in this process, and print JSON")
    chosen = parser.parse_args()
    if chosen.one:
        print(json.dumps(measure(chosen.keys)))
        return
    command = [sys.executable, "-m", "benchmarks.service", "--one", "--keys", str(chosen.keys)]
    best: dict[str, dict[str, float]] = {"0": {}, "1": {}}
    for _ in range(chosen.rounds):
        for kind, figures in best.items():
            environment = {**os.environ, "QUORATE_NATIVE": kind}
            found = json.loads(subprocess.run(command, env=environment, check=True, capture_output=True).stdout)
            figures.update({name: min(value, figures.get(name, value)) for name, value in found.items()})
    print(f"{chosen.keys:,} keys, microseconds an operation: Python, compiled")
    for name, value in best["0"].items():
        print(f"{name:24} {value:8.2f} {best['1'][name]:8.2f}")


if __name__ == "__main__":
    main()
