"""The guide's service on a store, in the conformance kit and in hostile worlds."""

from pathlib import Path
from random import Random

import pytest

from quorate.lab.sim.explore import Campaign
from quorate.lab.sim.world import World
from quorate.services.conformance import assert_conforms
from quorate.services.loading import load_service
from quorate.store import tree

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
