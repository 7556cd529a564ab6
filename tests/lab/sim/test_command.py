"""`quorate sim`, as a user or a script calls it."""

from __future__ import annotations

import json
from pathlib import Path
from typing import get_args

import pytest
from click.testing import CliRunner, Result
from msgspec.structs import replace

from quorate.cli.main import cli
from quorate.config import Settings
from quorate.lab.sim.explore import Campaign
from quorate.lab.sim.plan import ClientPlan, NetworkPlan, Plan, TraitorPlan, encode_plan
from quorate.lab.sim.profiles import PROFILES
from quorate.lab.sim.random_plans import draw_plan
from quorate.lab.sim.trace import PAPER_NAMES
from quorate.messages.protocol import Message
from support.samples import short_and_long


def sim(*arguments: str) -> Result:
    return CliRunner().invoke(cli, ["sim", *arguments])


def test_seeds_are_run_and_counted() -> None:
    result = sim("--seeds", "0:2", "--profile", "traitors")
    assert result.exit_code == 0
    assert result.output.startswith("2 seeds, 0 failed: ")
    assert "refused by correct replicas" in result.output


@pytest.mark.parametrize("seeds", short_and_long(2, 6))
def test_seeds_on_two_cores_are_the_same_seeds(seeds: int) -> None:
    one, two = (json.loads(sim("--seeds", f"0:{seeds}", "--json", "--jobs", jobs).output) for jobs in ("1", "2"))
    assert {**one, "seconds": 0} == {**two, "seconds": 0}


def test_json_says_everything() -> None:
    document = json.loads(sim("--seed", "3", "--profile", "churn", "--json").output)
    assert document["seeds"] == 1
    assert document["failed"] == []
    assert document["profiles"] == {"churn": 1}
    assert sum(document["networks"].values()) == 1
    assert document["faults"]


def test_a_trace_shows_the_three_phases() -> None:
    result = sim("--seed", "1", "--profile", "calm", "--trace")
    assert result.exit_code == 0
    for name in ("REQUEST", "PRE-PREPARE", "PREPARE", "COMMIT", "REPLY"):
        assert f" {name} " in result.output


def test_a_trace_says_first_who_lies() -> None:
    lines = sim("--seed", "0", "--profile", "traitors", "--reads", "off", "--trace").output.splitlines()
    assert lines[:3] == [
        "4 replicas, 4 clients, network country",
        "faults: pause of replica 0, 3 times",
        "replica 2 is a traitor: lying-decided, bad-batches",
    ]
    assert "    0.009457  2* -> 1   DECIDED 1:d13710, 2:null, 3:ccc5e9" in lines


def test_every_message_has_the_name_of_the_paper() -> None:
    assert set(PAPER_NAMES) == set(get_args(Message))


def test_the_life_of_one_sequence_number(tmp_path: Path) -> None:
    """A small world: every message takes a millisecond, and the only client makes one request."""
    settings = Settings(request_authentication="mac", read_only_path=False, tentative_execution=False)
    network, client = NetworkPlan(1000, 1), ClientPlan(1, think=0)
    file = tmp_path / "plan.json"
    plan = encode_plan(Plan(0, "small", 4, settings, network, (client,), safety=20_000)).decode()
    file.write_text(plan + "\n\n", "utf-8-sig", newline="\r\n")  # as saved on Windows

    result = sim("--replay", str(file), "--trace", "--number", "2")

    assert result.exit_code == 0
    life, _, _ = result.output.rpartition("seed 0, profile small: ")
    assert life == Path(__file__).with_name("life_of_number_2.txt").read_text()


def test_chosen_strategies_are_those_of_every_traitor() -> None:
    document = json.loads(sim("--seeds", "0:3", "--profile", "traitors", "--strategies", "mute", "--json").output)
    assert document["strategies"] == {"mute": 3}


@pytest.mark.parametrize("is_on", [True, False])
def test_the_read_only_path_is_as_chosen(is_on: bool) -> None:
    chosen = ("--reads", "on" if is_on else "off", "--trace")
    document = json.loads(sim("--seed", "3", "--profile", "calm", *chosen, "--json").output)
    assert document["plan"]["settings"]["read_only_path"] is is_on
    assert Campaign("calm", reads=is_on).command(3).endswith(" ".join(chosen))


def too_many_traitors(tmp_path: Path) -> Path:
    traitors = (TraitorPlan(0, ("mute",)), TraitorPlan(1, ("mute",)))
    file = tmp_path / "plan.json"
    file.write_bytes(encode_plan(replace(draw_plan(1, "calm"), traitors=traitors, liveness=500_000)))
    return file


def test_a_failing_world_says_what_is_pending_and_ends_with_1(tmp_path: Path) -> None:
    result = sim("--replay", str(too_many_traitors(tmp_path)))
    assert result.exit_code == 1
    assert "liveness: not done in the time that is given:" in result.output
    assert "--trace" in result.output


@pytest.mark.parametrize(
    ("arguments", "hint"),
    [
        (["--seeds", "5"], "expected A:B"),
        (["--seeds", "5:5"], "expected A:B"),
        (["--profile", "stormy"], "there is no such profile; there are mixed, calm"),
        (["--replicas", "3"], "4 to 31"),
        (["--strategies", "lie"], "there is no such strategy; there are amnesia"),
        (["--trace"], "add --seed N"),
        (["--number", "3"], "add --trace and --seed N"),
        (["--seed", "3", "--trace", "--all"], "add --number N"),
        (["--jobs", "0"], "at least one"),
    ],
)
def test_bad_input_ends_with_2_and_says_what_would_be_right(arguments: list[str], hint: str) -> None:
    result = sim(*arguments)
    assert result.exit_code == 2
    assert hint in result.output


def test_a_file_that_is_no_plan(tmp_path: Path) -> None:
    (tmp_path / "plan.json").write_text("{}")
    result = sim("--replay", str(tmp_path / "plan.json"))
    assert result.exit_code == 2
    assert "is not a plan" in result.output


def test_help_names_all_profiles() -> None:
    text = " ".join(sim("--help").output.split()).replace("- ", "-")
    assert all(profile in text for profile in PROFILES)
