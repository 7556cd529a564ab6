"""Worlds whose replicas report their disks, so that the count of growth is in every checkpoint."""

import pytest
from msgspec.structs import replace

from quorate import native
from quorate.lab.sim.changing_world import world_of
from quorate.lab.sim.explore import Campaign
from quorate.lab.sim.register import RegisterService

SCARCE = {"": 20, "redis": 20, "objects": 400, "quorate.files": 8000}
"""By service, a room that a few operations use up."""


def run(seed, profile, service=""):
    plan = Campaign(profile, service=service, rules="mixed" if native.is_used else "python").plan(seed)
    scarce, ample = SCARCE[service], 1 << 30
    return world_of(replace(plan, rooms=(1 << 40, ample, scarce, ample, 4 * scarce, -1, ample))).run()


@pytest.mark.parametrize(
    ("seed", "profile", "service"),
    [
        (0, "crashes", ""),
        (17, "members", ""),
        (18, "takeovers", ""),
        (19, "rot", ""),
        (8, "churn", "redis"),
        (42, "crashes", "objects"),
        (31, "everything", "quorate.files"),
    ],
)
def test_replicas_agree_while_the_alarm_comes_and_goes(seed, profile, service):
    assert run(seed, profile, service).verdicts == ()


def test_a_replica_that_counts_differently_is_found(monkeypatch):
    execute, seen = RegisterService.execute, []

    def miscount(service, operation, context):
        seen.append(service)
        service.disk_headroom[0] -= service is seen[0]
        return execute(service, operation, context)

    monkeypatch.setattr(RegisterService, "execute", miscount)
    assert run(0, "calm").verdicts[0].rule.startswith("equal")
