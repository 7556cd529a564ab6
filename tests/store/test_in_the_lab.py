"""The guide's service on a store, in the conformance kit and in hostile worlds."""

from pathlib import Path
from random import Random

import pytest
from msgspec.structs import replace

from quorate.lab.sim.explore import Campaign
from quorate.lab.sim.plan import BitRot, FullDisk
from quorate.lab.sim.world import World
from quorate.services.conformance import assert_conforms
from quorate.services.loading import load_service
from quorate.store import tree
from support.plans import PLAN

SERVICE = "archive:Archive"


@pytest.fixture(autouse=True)
def examples(monkeypatch):
    monkeypatch.syspath_prepend(Path(__file__).parents[2] / "examples")


def test_it_conforms():
    service, random = load_service(SERVICE), Random(0)
    assert_conforms(SERVICE, [service.sample_operation(random) for _ in range(80)])


@pytest.mark.parametrize("profile", ["rot", "everything", "crashes"])
@pytest.mark.parametrize("seeds", [range(2), pytest.param(range(2, 30), marks=pytest.mark.long)], ids=["few", "many"])
def test_it_survives_hostile_worlds(profile, seeds, monkeypatch):
    monkeypatch.setattr(tree, "CHANGED_BYTES_MAX", 600)
    campaign = Campaign(profile, service=SERVICE)
    assert [(seed, verdict) for seed in seeds for verdict in World(campaign.plan(seed)).run().verdicts] == []


def world_with(fault):
    clients = tuple(replace(client, requests=20, think=20_000) for client in PLAN.clients)
    return World(replace(PLAN, service=SERVICE, faults=(fault,), clients=clients))


def test_a_full_disk_refuses_the_nodes_of_a_store(monkeypatch):
    def fill_while_a_checkpoint_is_written(changes):
        if world.now > 50_000 and not seen:
            disk.is_full = True
            seen.append(dict(disk.store.values))
            world.schedule(world.now + 100_000, lambda: seen.append(dict(disk.store.values)))
        write(changes)

    world, seen = world_with(FullDisk(400_000, 400_001, 2)), []
    disk = world.replicas[2].disk
    write = disk.store.write
    monkeypatch.setattr(disk.store, "write", fill_while_a_checkpoint_is_written)
    assert world.run().verdicts == ()
    assert seen[0] == seen[1] != world.replicas[2].disk.store.values
    assert world.happened["full store"]


def test_bit_rot_reaches_the_nodes_of_a_store():
    world = world_with(BitRot(200_000, 300_000, 2, 0.9))
    assert world.run().verdicts == ()
    assert world.happened["store rot"]
    assert world.replicas[2].service.is_sound
