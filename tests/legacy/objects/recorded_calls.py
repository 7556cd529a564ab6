"""Seeded calls of the batteries, as clients of format 2 send them. It runs with any version of Quorate.

Run as a program, it prints what `test_batteries_of_format_2.py` has recorded."""

from hashlib import sha256
from random import Random

import msgspec

from quorate import batteries
from quorate.core.ports import Context
from quorate.objects.declaration.classes import class_infos_in
from quorate.objects.engine.service import ObjectsService
from quorate.objects.wire.calls import Call

METHODS = {
    "Lock": ["acquire s", "acquire s", "renew n s", "release n", "available", "hold", "acquire s n", "__enter__"],
    "Semaphore": ["acquire s", "acquire s", "release n", "resize n", "renew n s", "available"],
    "Election": ["stand k s", "stand k s", "resign k", "_expire"],
    "Queue": ["put k", "take s", "take s", "take s", "done n", "size", "failed", "retry n", "size_and_returns"],
    "Dict": ["set k n", "get k", "delete k", "compare_and_set k n n", "items", "size", "__getitem__ k", "__len__"],
    "Set": ["add k", "remove k", "has k", "items", "size", "__contains__ k"],
    "Counter": ["add n", "add", "value"],
}
"""With the kinds of their arguments. Some of these methods came later, and have to stay unknown."""
SECONDS = [0, 0.5, 1, 1, 2.0, 2.0, 5, 5, 20, -1, float("nan"), 1e11, 1e300, "text"]


def operation_of(random):
    kind = random.choice(list(METHODS))
    rare = random.random() < 0.12
    method, *kinds = random.choice(["*delete", "*fields", "*names k n"] if rare else METHODS[kind]).split()
    values = {"s": SECONDS, "n": range(7), "k": "abc"}
    arguments = msgspec.msgpack.encode([random.choice(values[one]) for one in kinds])
    return msgspec.msgpack.encode([Call(f"quorate.{kind}", "x", method, msgspec.Raw(arguments))])


def record(seed, state_format, count=1500):
    """A digest of all answers, and of the state after every hundred calls."""
    random, service, digest = Random(seed), ObjectsService(class_infos_in(vars(batteries))), sha256()
    time = 1_800_000_000_000_000
    for number in range(1, count + 1):
        time += random.randrange(1, 300_000)
        operation, context = operation_of(random), Context(b"c" * 32, time, b"s" * 32, number, (), state_format)
        digest.update(service.query(operation, context) or b"ordered")
        digest.update(service.execute(operation, context))
        if number % 100 == 0:
            digest.update(service.checkpoint(number) or service.table.digest(number))
    return digest.hexdigest()[:16]


if __name__ == "__main__":
    print({(seed, state_format): record(seed, state_format) for seed, state_format in [(1, 1), (2, 2), (3, 2)]})
