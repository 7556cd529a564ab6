"""The run file: it says what happened in a simulated world, and an intervention changes only what comes after it."""

from __future__ import annotations

import json
from itertools import pairwise
from pathlib import Path
from typing import Any

from click.testing import CliRunner
from msgspec.structs import replace

from quorate.cli.main import cli
from quorate.config import Settings
from quorate.lab.attack.dialects import dialect_of
from quorate.lab.run_file.lines import Names
from quorate.lab.run_file.recorder import Recorder
from quorate.lab.sim.plan import ClientPlan, Fault, NetworkPlan, Plan, Turned, decode_plan, encode_plan
from quorate.lab.sim.world import World
from quorate.services.registry import DEFAULT_SERVICE

SETTINGS = Settings(request_authentication="mac", view_change_timeout_ms=60, tentative_execution=False)
PLAN = Plan(1, "test", 4, SETTINGS, NetworkPlan(1000, 200), (ClientPlan(50, verb="append"),) * 2, safety=10**9)
HALF, END = 40_000, 120_000


def record(*faults: Fault) -> list[bytes]:
    lines: list[bytes] = []
    world = World(replace(PLAN, faults=faults))
    recorder = Recorder(world, lines.append)
    world.begin()
    world.advance(END)
    recorder.end()
    return lines


def parsed(lines: list[bytes]) -> list[dict[str, Any]]:
    return [json.loads(line) for line in lines]


def test_it_holds_the_life_of_a_request() -> None:
    run, *events = parsed(record())
    assert (run["k"], run["v"], run["n"], run["f"], run["quorum"]) == ("run", 1, 4, 1, 3)
    asked = next(line for line in events if line.get("m") == "REQUEST" and "text" in line)
    (request,) = asked["r"]
    assert asked["text"][0].startswith("append k")
    proposal = next(line for line in events if line.get("m") == "PRE-PREPARE" and request in line["r"])
    votes = [line for line in events if line.get("n") == proposal["n"] and line["k"] == "msg"]
    assert {line["m"] for line in votes} >= {"PRE-PREPARE", "PREPARE", "COMMIT"}
    assert {line["d"] for line in votes if line["m"] != "STATUS"} == {proposal["d"]}
    assert {line["by"] for line in events if line.get("e") == "executed" and request in line["r"]} == {0, 1, 2, 3}
    assert len([line for line in events if line.get("m") == "REPLY" and line["r"] == [request]]) == 4
    assert all(before["t"] <= after["t"] for before, after in pairwise(events))


def test_what_comes_before_an_intervention_stays_the_same() -> None:
    """So a visitor of the lab page sees the same past after each experiment."""
    calm, turned = record(), record(Turned(HALF, 0, ("mute",)))
    past = [[line for line in lines[1:] if json.loads(line)["t"] < HALF] for lines in (calm, turned)]
    assert past[0] == past[1]
    assert len(past[0]) > 100
    later = [line for line in parsed(turned) if line.get("t", 0) > HALF]
    assert not [line for line in later if line.get("from") == 0]
    assert {line["view"] for line in later if line.get("e") == "entered-view"} == {1}
    (lie,) = [line for line in parsed(turned) if line["k"] == "do"]
    assert (lie["t"], lie["what"], lie["who"], lie["how"]) == (HALF, "lie", 0, ["mute"])


def test_a_client_can_begin_to_lie_and_the_other_one_is_served() -> None:
    lines = parsed(record(Turned(HALF, 5, ("two-faced",))))
    assert not [line for line in lines if line["k"] == "verdict"]
    answers = [line for line in lines if line["k"] == "say" and line["who"] == 4 and line["text"].startswith("gets")]
    assert [line for line in answers if line["t"] > HALF]


def test_a_world_with_nodes_that_turn_holds_every_rule() -> None:
    """Also when it is healed in the end, and when it comes from a file."""
    plan = replace(PLAN, faults=(Turned(HALF, 2, ("twins",)), Turned(HALF, 5, ("garbage",))), safety=END)
    assert World(decode_plan(encode_plan(plan))).run().verdicts == ()


def test_the_command_writes_one(tmp_path: Path) -> None:
    file = tmp_path / "run.jsonl"
    result = CliRunner().invoke(cli, ["sim", "--seed", "3", "--profile", "traitors", "--record", str(file)])
    assert (result.exit_code, f"quorate lab {file}" in result.output) == (0, True), result.output
    lines = parsed(file.read_bytes().splitlines())
    assert (lines[0]["plan"]["seed"], lines[-1]["k"]) == (3, "end")
    assert [line for line in lines if line.get("what") == "lie"]


def test_the_command_needs_one_world() -> None:
    result = CliRunner().invoke(cli, ["sim", "--record", "run.jsonl"])
    assert result.exit_code == 2
    assert "add --seed N or --replay FILE" in result.output


def test_operations_and_results_are_shown_as_their_users_write_them() -> None:
    names = Names(4, service=DEFAULT_SERVICE)
    assert names.operation(dialect_of(DEFAULT_SERVICE).encode(b"write k v")) == "SET k v"
    assert names.result(b"+OK\r\n") == "OK"
    assert names.operation(b"\xff\x00").isprintable()
