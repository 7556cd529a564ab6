"""The file service in the conformance kit, in hostile worlds, and as the registers of attacks."""

import asyncio
from itertools import islice
from random import Random

import pytest

from quorate.files import DESCRIPTION
from quorate.lab.attack.dialects import dialect_of
from quorate.lab.sim.explore import Campaign
from quorate.lab.sim.register import ABSENT, apply_operation
from quorate.lab.sim.world import World
from quorate.services.conformance import assert_conforms
from support.files.machine import Machine


def test_it_conforms():
    random = Random(0)
    assert_conforms("quorate.files", [DESCRIPTION.sample_operation(random) for _ in range(100)])


@pytest.mark.parametrize("profile", ["everything", "crashes"])
@pytest.mark.parametrize("seeds", [range(1), pytest.param(range(1, 30), marks=pytest.mark.long)], ids=["one", "many"])
def test_it_survives_hostile_worlds(profile, seeds):
    campaign = Campaign(profile, service="quorate.files")
    assert [(seed, verdict) for seed in seeds for verdict in World(campaign.plan(seed)).run().verdicts] == []


@pytest.mark.parametrize("only_reads", [True, False])
def test_the_load_of_a_benchmark_succeeds_on_a_new_cluster(only_reads):
    machine = Machine()
    for call in islice(DESCRIPTION.load(only_reads), 120):
        assert machine.service.only_reads(call) == only_reads
        assert not DESCRIPTION.is_error(machine.service.execute(call, machine.context()))


def invoker(machine):
    async def invoke(call):
        await asyncio.sleep(0)
        return machine.service.execute(call, machine.context())

    return invoke


def test_files_are_registers():
    invoke, dialect, random = invoker(Machine()), dialect_of("quorate.files"), Random(0)

    async def compare():
        value = ABSENT
        for _ in range(200):
            operation = random.choice((b"read k", b"write k a", b"append k b", b"swap k a c", b"swap k - a", None))
            if operation is None:
                await dialect.forget(invoke, [b"k"])
                value = ABSENT
            else:
                value, expected = apply_operation(value, operation)
                assert await dialect.perform(invoke, operation) == expected

    asyncio.run(compare())


def test_one_of_several_swaps_wins():
    invoke, dialect = invoker(Machine()), dialect_of("quorate.files")

    async def race(old, new):
        return await asyncio.gather(*(dialect.perform(invoke, b"swap k %s %s" % (old, new)) for _ in range(3)))

    assert sorted(asyncio.run(race(ABSENT, b"a"))) == sorted(asyncio.run(race(b"a", b"b"))) == [b"no", b"no", b"ok"]
