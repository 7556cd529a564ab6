"""The check of simulated worlds notices a weakened core, and passes nothing that it cannot check."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from mutants.catalogue import MUTANTS
from mutants.mutation import mutated
from quorate.lab.sim.plan import TraitorPlan
from quorate.lab.sim.random_plans import draw_plan
from quorate.lab.sim.world import World
from specification import kills, seeds
from specification.conformance import Verdict, check

BY_NAME = {mutant.name: mutant for mutant in MUTANTS}
CALM = ["1", "--profiles", "calm", "--replicas", "4", "--rules", "python", "--first-seed", "0", "--without-liars-too"]


def test_recording_does_not_change_a_run() -> None:
    plan = draw_plan(0, "crashes")
    assert check(plan).outcome == World(plan).run()


def test_a_world_with_more_than_f_liars_is_not_checked() -> None:
    plan = replace(draw_plan(0, "calm"), traitors=(TraitorPlan(1, ("mute",)), TraitorPlan(2, ("mute",))))
    checked = check(plan, events_max=1000)
    assert (checked.verdict, checked.steps) == (Verdict.NOT_CHECKED, {})


def test_the_command_succeeds_with_a_world_that_conforms(capsys: pytest.CaptureFixture[str]) -> None:
    assert seeds.main(CALM) == 0
    assert "1 worlds, 0 failed; conforms: 1, refused: 0, not checked: 0" in capsys.readouterr().out


def test_the_command_fails_with_a_weakened_rule_that_has_done_no_harm_yet(capsys: pytest.CaptureFixture[str]) -> None:
    with mutated(BY_NAME["committed with f + 1 COMMITs"]):
        assert seeds.main(CALM) == 1
    printed = capsys.readouterr().out
    assert "no view has a quorum of COMMITs" in printed
    assert "quorate sim --seed 0 --profile calm" in printed
    assert "the judge" not in printed


def test_the_command_fails_if_it_could_check_nothing(capsys: pytest.CaptureFixture[str]) -> None:
    assert seeds.main([*CALM, "--profiles", "members"]) == 1
    assert "not checked: members or settings change" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("mutant", "step"),
    [
        ("what is only pre-prepared is executed tentatively", "execute_tentatively"),
        ("an answer says that nothing ever changed", "answer_read"),
        ("f + 1 votes end the vote", "a quorum of"),
    ],
)
def test_each_specification_refuses_a_weakened_core(mutant: str, step: str) -> None:
    assert step in (kills.first_kill(BY_NAME[mutant], seeds=10) or "")


def test_the_hunt_counts_what_it_kills(capsys: pytest.CaptureFixture[str]) -> None:
    kills.main(["--seeds", "4", "RO-3"])
    assert "kills 1 of 1 mutants within 4 seeds" in capsys.readouterr().out
    with pytest.raises(SystemExit, match="2"):
        kills.main(["RO-33"])


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        (["0"], "not a number from 1 on"),
        (["1", "--profiles", "cold"], "there is no such profile"),
        (["1", "--profiles", ""], "name at least one"),
        (["1", "--replicas", "3"], "4 to 31 replicas"),
        (["1", "--profiles", "calm"], "add --without-liars-too"),
    ],
)
def test_the_command_explains_wrong_arguments(
    arguments: list[str], error: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit, match="2"):
        seeds.main([*arguments, "--rules", "python"])
    assert error in capsys.readouterr().err
