"""`quorate chaos` on real processes: a short run with a restore, partitions where possible, and Ctrl-C."""

from __future__ import annotations

import asyncio
import json
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from quorate.cli.laboratory.chaos import Terms, _run_in
from quorate.folders.folder import load_configuration
from quorate.lab.attack import namespaces
from quorate.lab.chaos.members import make_members
from quorate.lab.chaos.plan import Change, ChangeKind, Fault, Restore, Step
from quorate.lab.chaos.processes import LocalMachines
from quorate.lab.sites import SHAPES
from support.samples import long_except

SECONDS = 12
PATIENCE = 400.0
"""The machine may be busy; a run that is well takes a tenth of this."""
STEP = re.compile(r" *[\d.]+  \d+: ")
"""A line of standard error that is about a step."""


def chaos(*arguments: str) -> list[str]:
    return [sys.executable, "-m", "quorate", "chaos", *arguments]


def processes_in(folder: Path) -> list[str]:
    """Processes whose command names the folder."""
    found = []
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        try:
            command = path.read_bytes().replace(b"\0", b" ").decode(errors="replace")
        except (FileNotFoundError, ProcessLookupError):
            continue
        if str(folder) in command and path.parent.name != str(os.getpid()):
            found.append(command)
    return found


@pytest.mark.processes
@pytest.mark.slow
def test_a_short_run(tmp_path: Path) -> None:
    output = tmp_path / "run"
    arguments = chaos("--seconds", str(SECONDS), "--seed", "14", "--json", "--output", str(output))
    run = subprocess.run(arguments, capture_output=True, text=True, timeout=PATIENCE, check=False)

    assert run.returncode == 0, run.stdout + run.stderr
    verdict = json.loads(run.stdout)
    assert verdict["problems"] == []
    assert sum(verdict["faults"].values()) > 0
    assert verdict["operations"] > 0
    assert verdict["restores"] == 1
    assert "the time was set back" in run.stderr
    assert "from the increments" in run.stderr
    reason = namespaces.why_not()
    assert bool(reason) == bool(verdict["why_skipped"])
    assert reason is None or "no partitions" in run.stderr
    assert json.loads((output / "verdict.json").read_text()) == verdict
    assert len((output / "history.jsonl").read_text().splitlines()) >= verdict["operations"]
    assert processes_in(output) == []


@pytest.mark.processes
@pytest.mark.parametrize("number", long_except([signal.SIGINT, signal.SIGTERM], [signal.SIGINT]))
def test_stopped_it_leaves_nothing_behind(tmp_path: Path, number: signal.Signals) -> None:
    environment = os.environ | {"TMPDIR": str(tmp_path)}
    run = subprocess.Popen(chaos("--seconds", "300", "--seed", "1"), stderr=subprocess.PIPE, text=True, env=environment)
    try:
        assert run.stderr is not None
        first = next(line for line in run.stderr if STEP.match(line))  # a fault has begun: all processes are there
        assert processes_in(tmp_path), first
        run.send_signal(number)
        _, errors = run.communicate(timeout=PATIENCE)
    finally:
        run.kill()
        run.wait()

    assert run.returncode == 1, errors
    assert "Traceback" not in errors
    assert list(tmp_path.iterdir()) == []
    assert processes_in(tmp_path) == []


def test_a_replica_that_went_on_without_its_compiled_parts_is_a_problem(tmp_path: Path) -> None:
    """It does not end, so only its log tells."""
    cluster = make_members(tmp_path / "cluster", [("127.0.0.1", 7000 + replica) for replica in range(4)], "redis")
    machines = LocalMachines(cluster, [], tmp_path, "no links are cut here")
    crash = "ERROR compiled-parts-crashed replica=1 crash=Aborted"
    (tmp_path / "replica-0.log").write_text("INFO replica-started\n")
    (tmp_path / "replica-1.log").write_text(f"INFO replica-started\n{crash}\n")

    assert machines.ended_by_itself() == [crash]


@pytest.mark.long
@pytest.mark.processes
@pytest.mark.parametrize("links", SHAPES)
def test_a_short_run_across_sites(links: str) -> None:
    arguments = chaos("--seconds", str(SECONDS), "--seed", "1", "--json", "--links", links)
    run = subprocess.run(arguments, capture_output=True, text=True, timeout=PATIENCE, check=False)

    assert run.returncode == 0, run.stdout + run.stderr
    assert json.loads(run.stdout)["operations"] > 0


@pytest.mark.processes
@pytest.mark.slow
def test_classes_are_restored_after_changes_of_members_settings_and_code(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.chdir(Path(__file__).parent)
    monkeypatch.syspath_prepend(Path.cwd())

    class Scripted(Terms):
        def plan(self):
            return [
                Change(1, 0, ChangeKind.REPLACE, (1,), (4,)),
                Step(2, 2, Fault.KILL_ALL, (0, 2, 3, 4), 0.1, 0),
                Change(3, 0, ChangeKind.SETTINGS, settings={"checkpoint_interval": 16}),
                Change(4, 0, ChangeKind.UPGRADE, version=1),
                Change(5, 0, ChangeKind.ENDLESS_CALL),
            ]

        def restores(self):
            return [Restore(PATIENCE, False, 0)]

    terms = Scripted(PATIENCE, 1, 4, "warehouse", 0, False, "no links are cut here", entries=1000)
    verdict = asyncio.run(_run_in(tmp_path, terms))

    assert verdict.problems == ()
    assert verdict.faults == {"endless-call": 1, "kill-all": 4, "replace": 1, "settings": 1, "upgrade": 1}
    assert verdict.restores == 1
    assert load_configuration(tmp_path / "cluster" / "replica-4").settings.checkpoint_interval == 16


def test_a_plan_is_printed_and_the_same_again() -> None:
    first, second = (
        subprocess.run(chaos("--plan", "--seed", "7", "--replicas", "7"), capture_output=True, text=True, check=True)
        for _ in range(2)
    )

    assert first.stdout == second.stdout
    assert first.stdout.startswith("seed 7, 7 replicas")
    assert "kill-all for" in first.stdout
    assert all(f"{kind}: " in first.stdout for kind in set(ChangeKind) - {ChangeKind.UPGRADE, ChangeKind.ENDLESS_CALL})
    assert "endless-call  (" in first.stdout
    assert "restore from the folders" in first.stdout


@pytest.mark.parametrize("arguments", [("--replicas", "3"), ("--seconds", "0"), ("--seed", "-1"), ("--in-python", "5")])
def test_nonsense_is_refused(arguments: tuple[str, ...]) -> None:
    assert subprocess.run(chaos("--plan", *arguments), capture_output=True, check=False).returncode == 2


def test_a_folder_that_exists_is_not_touched(tmp_path: Path) -> None:
    run = subprocess.run(chaos("--output", str(tmp_path)), capture_output=True, text=True, check=False)

    assert run.returncode == 2
    assert "exists" in run.stderr
    assert list(tmp_path.iterdir()) == []
