"""The compiled rules beside Python's: the same worlds, and the same effects, deadlines and insides turn by turn."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from quorate import native
from quorate.cli.laboratory.sim import sim
from quorate.core import normal_case
from quorate.core.context import Core
from quorate.errors import ConfigurationError
from quorate.lab.campaign.selection import Selection
from quorate.lab.sim.explore import Campaign, run_seed
from quorate.lab.sim.plan import encode_plan
from quorate.lab.sim.rules import RulesName
from quorate.lab.sim.world import World
from quorate.lab.twins.explore import run_scenario, sample
from quorate.native.replica import CompiledReplica
from specification.conformance import Verdict, checked_seed
from support.needs import needs_native

pytestmark = needs_native
WORLDS = [("everything", 0), ("everything", 2), ("crashes", 2), ("defects", 0)]
"""These worlds noticed the most defects that were put into the compiled rules, for the time that they take."""
CALM = next(seed for seed in range(9) if Campaign("calm").plan(seed).settings.replica_authentication == "mac")


@pytest.mark.parametrize(("profile", "seed"), WORLDS)
def test_both_do_the_same_in_a_world(profile: str, seed: int) -> None:
    assert checked_seed(seed, Campaign(profile, rules="compared", defaults=False)).verdict is Verdict.CONFORMS


@pytest.mark.parametrize("profile", ["everything", "improvised"])
def test_both_do_the_same_with_the_default_settings(profile: str) -> None:
    assert checked_seed(1, Campaign(profile, rules="compared", defaults=True)).verdict is Verdict.CONFORMS


@pytest.mark.parametrize(("seed", "second"), [(39, ()), (47, ("improvise",))])
def test_both_push_and_accept_the_same_batches_when_backups_are_left_out(seed, second) -> None:
    campaign = Campaign("traitors", strategies=("partial-macs", *second), rules="compared", defaults=True)
    assert checked_seed(seed, campaign).verdict is Verdict.CONFORMS


@pytest.mark.parametrize("seed", range(3))
def test_both_do_the_same_among_twins(seed: int) -> None:
    assert run_scenario(sample(4, 4, seed), "compared").verdict is None


@pytest.mark.parametrize("seed", [15, 23])
def test_a_primary_that_has_executed_more_than_it_proposed_has_room(seed: int) -> None:
    """The compiled rules counted its batches in progress below zero, in an unsigned number."""
    assert run_scenario(sample(4, 12, seed), "compared").verdict is None


def test_a_batch_that_arrives_after_its_number_became_history_is_counted_right() -> None:
    """The history subtracted bytes that it had never added."""
    assert checked_seed(880000439, Campaign(rules="compiled", defaults=False)).verdict is Verdict.CONFORMS


def test_a_proposal_behind_one_that_only_python_can_read_is_accepted_whole() -> None:
    """The compiled rules left the turn to Python half way, and the primary's pace and clock were not looked at."""
    assert checked_seed(962001029, Campaign(rules="compared")).verdict is Verdict.CONFORMS


def test_a_batch_that_is_proposed_again_with_other_macs_is_held_as_python_holds_it() -> None:
    """Python got back the earlier form, which had the same digest and the same size."""
    assert checked_seed(57200095, Campaign("improvised", rules="compared")).verdict is Verdict.CONFORMS


def test_a_batch_that_wrote_and_then_failed_counts_as_a_change_in_both() -> None:
    assert checked_seed(555000987059, Campaign("undone-chains", rules="compared")).verdict is Verdict.CONFORMS


@pytest.mark.parametrize(("rules", "compiled"), [("python", 0), ("mixed", 2), ("compiled", 4), ("compared", 4)])
def test_the_option_says_how_many_replicas_are_compiled(rules: RulesName, compiled: int) -> None:
    world = World(Selection("calm", (4,), rules=rules).world_of(CALM).plan(CALM))
    world.start()
    assert sum(isinstance(node.behaviour, CompiledReplica) for node in world.replicas) == compiled


def test_a_rule_that_is_changed_in_python_alone_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    release = normal_case.release_commits

    def release_and_reorder(core: Core) -> None:
        release(core)
        core.outbox.reverse()

    monkeypatch.setattr(normal_case, "release_commits", release_and_reorder)
    report = run_seed(CALM, Campaign("calm", rules="compared"))
    assert report.verdict is not None
    assert "the compiled rules differ from Python's: effects: Python " in report.verdict.text
    assert "--rules compared" in report.command


def test_without_compiled_parts_the_error_says_what_to_do(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    plan = tmp_path / "plan.json"
    plan.write_bytes(encode_plan(Campaign("calm", rules="mixed").plan(CALM)))
    monkeypatch.setattr(native, "is_used", False)
    with pytest.raises(ConfigurationError, match=r"--rules mixed needs the native extension \(`make native`\)"):
        CliRunner().invoke(sim, ["--replay", str(plan)], catch_exceptions=False)
    assert CliRunner().invoke(sim, ["--replay", str(plan), "--rules", "python"]).exit_code == 0
