"""Whole worlds: the same seeds every time, and a few that nobody has seen yet. Each has to satisfy the
judge and the specification."""

from __future__ import annotations

import random
from collections import Counter
from contextlib import closing
from functools import cache
from itertools import product

import pytest

from quorate.config import Settings
from quorate.lab.campaign.selection import Selection
from quorate.lab.sim.explore import Campaign, run_seed
from quorate.lab.sim.plan import troubles_of
from quorate.lab.sim.profiles import MIXED, PROFILES
from quorate.lab.sim.random_plans import draw_plan
from quorate.lab.sim.rules import RulesName
from quorate.lab.sim.world import World
from specification.conformance import STEPS, Checked, Verdict, checked_seed
from support.needs import needs_native
from support.samples import long_except

CRASHES = ("", " between effects", " while writing")
WITHOUT_PLOT = [name for name, profile in PROFILES.items() if profile.plot is None]
WITH_RARE_STEPS = ["exile", "stuck"]

checked_once = cache(checked_seed)


def survives(
    seed: int, profile: str, replicas: int, defaults: bool | None = None, rules: RulesName = "python"
) -> Checked:
    checked = checked_once(seed, Campaign(profile, replicas, defaults=defaults, rules=rules))
    assert checked.outcome.completed > 0
    return checked


@pytest.mark.parametrize("profile", WITHOUT_PLOT)
@pytest.mark.parametrize("seed", long_except(range(4), [0]))
def test_four_replicas(profile: str, seed: int) -> None:
    """The profiles with a plot have the same seeds in `test_plots`."""
    survives(seed, profile, 4)


@pytest.mark.slow
def test_most_of_these_worlds_are_within_the_specification_and_all_its_steps_occur() -> None:
    """It reuses the worlds of `test_four_replicas`, and runs more only while a rare step is missing."""
    worlds = {profile: survives(0, profile, 4) for profile in WITHOUT_PLOT}
    beyond = {profile for profile, checked in worlds.items() if checked.verdict is not Verdict.CONFORMS}
    assert beyond <= {"members", "disk-space", "stuck-members", "takeovers"}
    assert len(worlds) - len(beyond) >= 20
    steps = sum((checked.steps for checked in worlds.values()), Counter())
    assert steps["commit"] >= 2000
    for seed, profile in product(range(20), WITH_RARE_STEPS):
        if set(steps) != set(STEPS):
            steps += survives(seed, profile, 4).steps
    assert set(steps) == set(STEPS)


@pytest.mark.parametrize("rules", ["python", pytest.param("compiled", marks=needs_native)])
def test_both_cores_conform_with_the_settings_of_a_new_cluster(rules: RulesName) -> None:
    assert Campaign("churn", defaults=True).plan(1).settings.early_proposals
    assert survives(1, "churn", 4, defaults=True, rules=rules).steps["choose_by_rule_b"] > 0


@pytest.mark.parametrize(
    ("seed", "profile"), [(31000419, "piles"), (830355, "stuck-members"), (830982, "stuck-members"), (831390, "stuck")]
)
def test_seeds_that_failed_in_a_campaign(seed: int, profile: str) -> None:
    """31000419: BATCHES had more bytes than a link takes where `batch_bytes_max` and `reply_bytes_max` are small.
    830355: the judge forgot the drops of members that had all left.
    830982: a replica never learned that the batch on which the others voted was decided.
    831390: each checkpoint was discarded before a lagging replica had its certificate."""
    survives(seed, profile, 4, defaults=False)


@pytest.mark.long
def test_a_replica_whose_memory_rots_is_not_held_to_the_specification() -> None:
    """Corrupt memory makes a compare-and-swap fail at one replica, which then reports a batch without writes."""
    survives(911722609120, "rot", 7)


@pytest.mark.parametrize("profile", ["traitors", "churn", "everything"])
@pytest.mark.parametrize("seed", long_except(range(2), [0]))
def test_seven_replicas(profile: str, seed: int) -> None:
    survives(seed, profile, 7)


@pytest.mark.parametrize("replicas", long_except([5, 6, 10], [5]))
def test_other_sizes(replicas: int) -> None:
    survives(1, "churn", replicas)


def test_a_read_of_a_client_that_is_shut_out_is_not_declined_either() -> None:
    survives(50001050, "access", 4, defaults=False)


def test_a_client_sleeps_although_a_liar_changes_its_reply() -> None:
    survives(541959530912, "improvised", 4)


@pytest.mark.long
def test_a_primary_that_delays_each_null_request_of_a_recovery_is_left() -> None:
    assert survives(1073769658769, "troubled-sites", 7).outcome.happened["recovery"] == 1


@pytest.mark.parametrize("turn", long_except(range(10), [0, 1]))
def test_fresh_seeds(turn: int) -> None:
    """The failure says which seed it was; add it to the ones above then."""
    seed = random.SystemRandom().randrange(2**40)
    print(f"quorate sim --seed {seed}")
    survives(seed, MIXED, 4)


@pytest.mark.parametrize("world_of", [lambda seed: Campaign(), Selection().world_of], ids=["sim", "campaign"])
def test_about_half_of_all_worlds_have_the_default_settings(world_of) -> None:
    """Those of a new cluster with one or several owners, or of one that was upgraded."""
    usual = Settings(early_proposals=True), Settings(early_proposals=True, multi_party=True), Settings()
    usual += (Settings(early_proposals=True, call_cpu_ms=10), Settings(call_cpu_ms=10))  # simulated calls take no time
    assert sum(world_of(seed).plan(seed).settings in usual for seed in range(2000)) >= 950


def test_every_network_and_every_trouble_is_drawn() -> None:
    """Nothing that the profiles promise is forgotten."""
    plans = [draw_plan(seed, "everything", replicas) for seed in range(200) for replicas in (4, 7)]
    assert {plan.network.kind for plan in plans} == {"room", "rough", "stormy", "country", "busy", "satellite"}
    assert {draw_plan(seed, "impatient").network.kind for seed in range(40)} == {"country", "globe", "busy"}
    assert set().union(*map(troubles_of, plans)) == {
        *("partition, two-way", "partition, one-way", "partition, star", "partition, one alone"),
        *(f"crash{when}{tail}" for when in CRASHES for tail in ("", ", lost tail", ", torn write")),
        *("crash, votes lost", "slow disk", "full disk", "bit rot", "pause", "slow process", "client death"),
        *("clock jump", "clock drift", "wrong clock"),
    }


@pytest.mark.long
def test_all_that_can_befall_a_disk_does_and_what_was_lost_is_recovered() -> None:
    on_disks = {"lost tail", "torn write", "bit rot", "state rot", "slow sync", "full disk"}
    wanted = {*on_disks, "backup", "restore", "recovery", "read", "read that had to be ordered"}
    happened = set[str]()
    for seed in range(100, 150):
        happened |= set(run_seed(seed, Campaign("crashes", defaults=False)).outcome.happened)
        if happened >= wanted:
            break
    assert happened == wanted


def test_a_timer_that_fails_is_not_logged(caplog: pytest.LogCaptureFixture) -> None:
    """Each replica would print a line for each failure, between those of the report."""
    with closing(World(Campaign("indexes").plan(1), events_max=3000)) as world:
        world.run()
    assert not caplog.records
