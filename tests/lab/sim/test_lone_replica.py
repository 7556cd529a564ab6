"""A replica that left its view alone votes again, and liars get few view changes out of that (VC-7, VC-8)."""

from __future__ import annotations

from collections.abc import Sequence
from math import log2

import pytest
from msgspec.structs import replace

from quorate.config import Settings
from quorate.core.effects import Effect
from quorate.core.ports import Opened
from quorate.lab.adversary.registry import STRATEGIES
from quorate.lab.adversary.traitor import Tools
from quorate.lab.adversary.view_changes import ViewChanger
from quorate.lab.sim.plan import ClientPlan, Crash, Loss, NetworkPlan, Plan, TraitorPlan
from quorate.lab.sim.world import World
from quorate.messages.protocol import NewView, Status
from support.needs import needs_native
from support.samples import long_except

TIMEOUT = 50_000
PLAN = Plan(
    seed=1,
    profile="by hand",
    replicas=4,
    settings=Settings(
        checkpoint_interval=4,
        request_authentication="mac",
        view_change_timeout_ms=TIMEOUT // 1000,
        view_change_timeout_max_ms=400,
        status_interval_ms=10,
    ),
    network=NetworkPlan(),
    clients=(ClientPlan(requests=10_000, think=40_000),),
    safety=16 * TIMEOUT,
    liveness=3_000_000,
)


def leaving_alone(replicas: int, lone: int) -> Plan:
    """For three timeouts one backup gets proposals, and learns nothing of what becomes of them."""
    kinds = ("COMMIT", "DECIDED", "CHECKPOINT")
    deaf = Loss(TIMEOUT, 4 * TIMEOUT, kinds, tuple((other, lone) for other in range(replicas)))
    return replace(PLAN, replicas=replicas, faults=(deaf,))


def views_of(world: World, until: int) -> list[tuple[int, str]]:
    """The view and status of each correct replica at that time."""
    world.advance(until)
    assert world.judge.verdicts == []
    reports = [node.report() for node in world.replicas if node.is_correct]
    return [(report.view, report.status) for report in reports if report is not None]


def check_return(plan: Plan) -> None:
    world = World(plan)
    world.begin()
    *others, lone = sorted(views_of(world, 4 * TIMEOUT))
    assert (set(others), lone) == ({(0, "normal")}, (1, "view-change"))
    assert set(views_of(world, plan.safety - 1)) == {(1, "normal")}
    assert World(plan).run().verdicts == ()


@pytest.mark.parametrize("case", long_except([(4, 3), (4, 1), (7, 1), (7, 5), (10, 4)], [(4, 3)]), ids=str)
def test_vc_8_a_replica_that_left_alone_votes_again(case: tuple[int, int]) -> None:
    check_return(leaving_alone(*case))


@needs_native
def test_vc_8_the_native_core_hands_over_as_python_does() -> None:
    outcome = World(replace(leaving_alone(4, 3), rules="compared")).run()
    assert (outcome.verdicts, outcome.views) == ((), 1)


@pytest.mark.long
@pytest.mark.parametrize("restarted", [0, 3])
def test_vc_8_a_restart_of_the_primary_or_of_the_lone_replica_keeps_nobody_out(restarted: int) -> None:
    plan = leaving_alone(4, 3)
    check_return(replace(plan, faults=(*plan.faults, Crash(4 * TIMEOUT + 1, 4 * TIMEOUT + 5000, restarted))))


@pytest.mark.long
@pytest.mark.parametrize("strategy", ["mute", "replay", "forge-prepared", "view-change-flood", "double-vote"])
def test_vc_8_a_lying_backup_keeps_nobody_out(strategy: str) -> None:
    plan = replace(leaving_alone(7, 3), traitors=(TraitorPlan(6, (strategy,)),))
    world = World(plan)
    world.begin()
    assert set(views_of(world, plan.safety - 1)) == {(1, "normal")}
    assert World(plan).run().verdicts == ()


class LeftOut(ViewChanger):
    """Works as any replica does, and says all the time that it waits for the next view."""

    row = "B5"

    def __init__(self, tools: Tools) -> None:
        super().__init__(tools)
        self._view = 0
        self._due = 0

    def hears(self, opened: Opened, now: int) -> Opened | None:
        if isinstance(opened.message, NewView | Status) and opened.message.replica in (0, 1):
            self._view = max(self._view, opened.message.view)
        return super().hears(opened, now)

    def adds(self, now: int) -> Sequence[Effect]:
        if now < self._due:
            return ()
        self._due = now + TIMEOUT
        status = Status(self._view + 1, True, 0, 0, b"", 0, (), self.tools.replica_id)
        return (self.tools.broadcast(self.blank(self._view + 1)), self.tools.broadcast(status))

    def next_deadline(self) -> int | None:
        return self._due


@pytest.mark.long
@pytest.mark.parametrize(("replicas", "liars"), [(4, (3,)), (7, (5, 6))])
def test_vc_8_liars_that_pretend_to_be_left_out_get_ever_fewer_views(
    monkeypatch: pytest.MonkeyPatch, replicas: int, liars: tuple[int, ...]
) -> None:
    monkeypatch.setitem(STRATEGIES, "left-out", LeftOut)
    traitors = tuple(TraitorPlan(liar, ("left-out",)) for liar in liars)
    clients = (ClientPlan(requests=10_000, think=400_000),)
    plan = replace(PLAN, replicas=replicas, traitors=traitors, clients=clients, safety=600 * TIMEOUT)
    outcome = World(plan).run()
    assert outcome.verdicts == ()
    assert replicas < outcome.views <= replicas * (log2(plan.safety / (4 * TIMEOUT)) + 1)
