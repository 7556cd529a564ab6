"""Profiles with a plot: the course of events is given, and every seed has its own figures."""

from __future__ import annotations

from functools import cache

import pytest

from quorate.config import Settings
from quorate.core import stuck
from quorate.lab.sim.explore import Campaign
from quorate.lab.sim.network import two_way_cut
from quorate.lab.sim.plan import ClientPlan, Crash, Cut, Death, Fault, Loss, NetworkPlan, Plan, TraitorPlan
from quorate.lab.sim.profiles import PROFILES
from quorate.lab.sim.random_plans import draw_plan
from quorate.lab.sim.world import Outcome, World
from specification.conformance import checked_seed
from support.core.compiled import needs_native
from support.samples import long_except, short_and_long

SECOND = 1_000_000
EVERY_LINK = two_way_cut([0, 1, 2, 3], [0, 1, 2, 3])
PLOTS = [name for name, profile in PROFILES.items() if profile.plot is not None]


@cache
def outcome_of(seed: int, profile: str, replicas: int = 4) -> Outcome:
    """How the world of a seed ends. Several tests look at the same ones."""
    return checked_seed(seed, Campaign(profile, replicas)).outcome


def world_with(*faults: Fault, traitors: tuple[TraitorPlan, ...] = ()) -> World:
    settings = Settings(view_change_timeout_ms=50)
    clients = (ClientPlan(5, think=0),)
    return World(Plan(1, "calm", 4, settings, NetworkPlan(), clients, faults=faults, traitors=traitors, safety=SECOND))


def test_messages_are_lost_by_their_kind_until_the_loss_ends() -> None:
    world = world_with(Loss(0, SECOND // 2, ("COMMIT", "DECIDED"), EVERY_LINK))
    world.start()
    for fault in world.plan.faults:
        world.faults.schedule(fault)
    world.advance(SECOND // 2 - 1)
    assert (world.judge.last_executed, world.judge.highest_view) > (0, 0)
    assert not world.judge.history, "nothing commits without COMMITs"
    assert world_with(Loss(0, SECOND // 2, ("COMMIT", "DECIDED"), EVERY_LINK)).run().verdicts == ()


def test_who_died_stays_dead_and_only_one_of_the_f_can_die() -> None:
    dead = TraitorPlan(2, ())
    world = world_with(Death(1000, 2), Death(1000, 3), traitors=(dead,))
    outcome = world.run()
    assert [node.behaviour is None for node in world.replicas] == [False, False, True, False]
    assert outcome.verdicts == ()
    assert outcome.completed >= 5


def test_while_one_is_in_exile_more_views_pass_than_digests_of_a_number_are_kept() -> None:
    assert any(outcome_of(seed, "exile").views > 8 for seed in range(10))
    plans = [draw_plan(seed, "exile") for seed in range(10)]
    assert all({Loss, Cut, Death} <= set(map(type, plan.faults)) for plan in plans)


@pytest.mark.parametrize("profile", PLOTS)
def test_what_a_command_asks_for_holds_in_plots_too(profile: str) -> None:
    campaign = Campaign(profile, strategies=("mute",), service="redis", reads=True)
    plan = campaign.plan(3)
    assert plan.settings.read_only_path
    assert plan.service == campaign.service
    assert {traitor.strategies for traitor in plan.traitors} <= {("mute",)}


@pytest.mark.parametrize("worlds", short_and_long(2, 5))
@pytest.mark.parametrize("replicas", long_except([4, 7], [4]))
@pytest.mark.parametrize("profile", PLOTS)
def test_no_plot_halts_a_group_any_more(profile: str, replicas: int, worlds: int) -> None:
    for seed in range(worlds):
        outcome = outcome_of(seed, profile, replicas)
        assert outcome.verdicts == ()
        assert outcome.completed > 0


def test_tent_3_chains_are_undone_beside_stuck_calls_power_cuts_and_changes_of_members() -> None:
    plans = [draw_plan(seed, "undone-chains") for seed in range(40)]
    for has_twist in (
        lambda plan: plan.settings.call_cpu_ms,
        lambda plan: Crash in map(type, plan.faults),
        lambda plan: plan.changes,
        lambda plan: plan.network.lines,
    ):
        outcomes = (outcome_of(plan.seed, "undone-chains") for plan in plans if has_twist(plan))
        assert any(not outcome.verdicts and outcome.happened.get("chain undone") for outcome in outcomes)


def test_stuck_2_an_endless_call_hangs_a_replica_that_judges_by_number_alone(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stuck, "forget_undone", lambda core, sequence_number: None)
    plans = (draw_plan(seed, "undone-chains") for seed in range(100))
    outcomes = (World(plan).run() for plan in plans if plan.settings.call_cpu_ms)
    assert any("has no limit" in verdict.text for outcome in outcomes for verdict in outcome.verdicts)


@pytest.mark.parametrize("seed", [18, pytest.param(23, marks=pytest.mark.long)])
@needs_native
def test_both_cores_undo_a_chain_alike(seed: int) -> None:
    assert not checked_seed(seed, Campaign("undone-chains", rules="compared")).outcome.verdicts
