"""The count of growth is part of each checkpoint, so every replica has to come to the same (SPACE-6)."""

import os
import subprocess
import sys
from random import Random

import pytest

from quorate.core.ports import Context
from quorate.lab.sim.rot import hashed
from quorate.lab.sim.sample_operations import sampler_of
from quorate.services.conformance.walk import leaves_of
from quorate.services.emptying import emptied
from quorate.services.loading import load_service


def execute(service, operations, number, headroom):
    """The headroom after each operation."""
    service.disk_headroom[0], left = headroom, []
    for index, operation in enumerate(operations):
        time = 1_800_000_000_000_000 + number * 10_000_000 + index * 10_000
        context = Context(b"c" * 32, time, bytes(32), number, is_disk_full=service.disk_headroom[0] < 0)
        if (deadline := service.next_deadline()) is not None and deadline <= time:
            service.tick(context)
        service.execute(operation, context)
        before = service.disk_headroom[0]
        service.query(operation, context)
        assert service.disk_headroom[0] == before
        left.append(before)
    return left


def headrooms(name, restarts):
    random, sample, service, left = Random(0), sampler_of(name), load_service(name), []
    for number, headroom in enumerate((1 << 30, 500), 1):
        operations = [sample(random) for _ in range(300)]
        service.checkpoint(number)
        if restarts:
            leaves = leaves_of(service, number, hashed(service, number))
            service = emptied(load_service(name))
            service.install(number, leaves)
            execute(service, operations[::-4], number, headroom)
            service.revert()
        left += execute(service, operations, number, headroom)
    return left


@pytest.mark.parametrize("name", ["redis", "objects", "quorate.files"])
def test_a_python_replica_that_restarts_and_rolls_back_counts_the_same(name):
    environment = {**os.environ, "QUORATE_NATIVE": "0", "PYTHONHASHSEED": "1"}
    output = subprocess.check_output([sys.executable, "-P", __file__, name], env=environment)
    expected = headrooms(name, restarts=False)
    assert list(map(int, output.split())) == expected
    assert len(set(expected)) > 10


if __name__ == "__main__":
    print(*headrooms(sys.argv[1], restarts=True))
