"""No episode of a running laboratory is passed over, and each message gets the fate that its receiver reports."""

from __future__ import annotations

import json
import signal
import subprocess
import sys

import pytest

from quorate.lab.attack.control import NotRunning
from quorate.lab.page.live import silence_of
from quorate.lab.page.live_recorder import LiveRecorder
from quorate.runtime.lifetime import LOCK_FILE, hold_folder
from support.page.live_script import SECOND, Script

CUT = {"deaf_to": frozenset(range(3))}


@pytest.fixture
def script(cluster, monkeypatch):
    script = Script(cluster.path)
    monkeypatch.setattr("quorate.lab.page.live.now", lambda: script.now)
    script.wait(2)
    return script


def shown(script):
    """The lines of all episodes that a page gets which asks until there is none."""
    after, found = 0, []
    while True:
        head, *lines = script.episode(after)
        if head["until"] == after:
            return found
        after, found = head["until"], found + lines


@pytest.fixture(params=["page", "recording"])
def told(request, script, tmp_path):
    """Gives the lines that the page shows of the script, or those of a recording that ends now."""

    def recorded():
        recorder = LiveRecorder(tmp_path / "run.jsonl", script.live)
        recorder.end()
        _, *lines = map(json.loads, (tmp_path / "run.jsonl").read_text().splitlines())
        assert [line["t"] for line in lines] == sorted(line["t"] for line in lines)
        return lines

    return recorded if request.param == "recording" else lambda: shown(script)


def test_a_replica_without_a_socket_is_dead_only_if_no_process_holds_its_folder(cluster):
    folder, error = cluster.replica(3), NotRunning()
    assert silence_of(folder, error) == "kill"
    with hold_folder(folder):
        assert silence_of(folder, error) == "unobserved"
    written = (folder / LOCK_FILE).stat()
    assert silence_of(folder, error) == "kill", "although the file names a process that exists"
    assert (folder / LOCK_FILE).stat().st_mtime_ns == written.st_mtime_ns


def test_a_new_process_that_is_not_observed_has_none_of_the_old_one_s_faults(script):
    for state in ({"lies": ("mute",), "has_lied": True, **CUT}, {"silence": "kill"}, {"silence": "unobserved"}):
        script.states[3] = state
        script.wait()
    present = script.episode()[0]["present"]
    assert ([each["what"] for each in present["troubles"]], present["lied"]) == (["unobserved"], [])
    assert script.live._faulty() == set()


def test_a_dead_cluster_does_no_operations(script):
    script.live._rate = 500
    script.states = [{"silence": "kill"}] * 4
    script.wait()
    assert script.episode()[0]["rate"] == 0


FATES = {
    "taken": ({}, {}, "arrives"),
    "not authentic": ({}, {"refused": "not authentic", "from": 1}, "not authentic"),
    "of another sender": ({}, {"refused": "of another sender", "from": 1}, "of another sender"),
    "malformed": ({}, {"refused": "not authentic", "from": 1, "m": "GARBAGE"}, "not authentic"),
    "never came": ({}, None, "lost"),
    "cut": (CUT, None, "lost"),
    "dead": ({"silence": "kill"}, None, "lost"),
    "paused": ({"silence": "pause"}, None, "unknown"),
    "unobserved": ({"silence": "unobserved"}, None, "unknown"),
}


@pytest.mark.parametrize("sender_dies", [False, True])
@pytest.mark.parametrize("name", FATES)
def test_a_vote_is_lost_only_if_it_did_not_arrive(script, name, sender_dies):
    script.states[3], report, fate = FATES[name]
    script.wait()
    script.request(range(3), late=() if script.states[3] else [3])
    vote = {"m": "CHECKPOINT", "n": 1, "d": "cc"}
    script.send(1, (0, 2), **vote)
    if report is not None:
        script.note(3, "got", **(report if "m" in report else {**vote, "as": 1, **report}))
    script.wait()
    script.states[1] = {"silence": "kill"} if sender_dies else {}
    script.wait()
    lines = script.episode()
    (at,) = (line["at"] for line in lines if line.get("m") == "CHECKPOINT" and line["to"] == 3)
    refusals = [line for line in lines if line.get("e") == "refused"]
    assert all((step["by"], step["sender"], step["type"], [step["t"]]) == (3, 1, "CHECKPOINT", at) for step in refusals)
    found = "unknown" if at is None else "lost" if not at else refusals[0]["reason"] if refusals else "arrives"
    assert found == fate


def one_asks(script):
    script.leave_view(3, range(4))
    return {(3, 1)}


def no_quorum_asks(script):
    script.states[:2] = [{"silence": "kill"}] * 2
    script.wait()
    for by in (2, 3):
        script.leave_view(by, (2, 3))
    return {(2, 1), (3, 1)}


def the_next_primary_is_silent(script):
    for by in (0, 2, 3):
        script.leave_view(by, range(4))
    return {(0, 1), (2, 1), (3, 1)}


def the_one_after_it_takes_over(script):
    first = the_next_primary_is_silent(script)
    script.wait(2)
    script.change_view(2)
    return first | {(1, 2), (2, 2), (3, 2)}


def two_succeed(script):
    script.change_view(1)
    script.change_view(2)
    return {(by, view) for by in (1, 2, 3) for view in (1, 2)}


@pytest.mark.parametrize(
    "happen", [one_asks, no_quorum_asks, the_next_primary_is_silent, the_one_after_it_takes_over, two_succeed]
)
def test_a_view_change_is_told_once_however_it_ends(script, told, happen):
    askers = happen(script)
    script.wait()
    calls = [(line["from"], line["v"]) for line in told() if line.get("m") == "VIEW-CHANGE"]
    assert sorted(calls) == sorted([*askers] * 3)


def propose_in_vain(script):
    script.send(0, (), "PRE-PREPARE", v=0, n=1, d="old", r=["ab.7.1"])


@pytest.mark.parametrize("old_primary", ["is silent", "has proposed", "proposes late", "enters late"])
def test_the_request_that_follows_a_view_change_is_told(script, told, old_primary):
    if old_primary == "has proposed":
        propose_in_vain(script)
    for by in (1, 2, 3):
        script.leave_view(by, (1, 2, 3))
    script.enter_view(1, (1, 2, 3))
    script.order((1, 2, 3), view=1)
    if old_primary == "proposes late":
        propose_in_vain(script)
    if old_primary == "enters late":
        script.note(0, "step", e="entered-view", view=1)
    script.wait()
    kinds = {(line["m"], line["v"]) for line in told() if line["k"] == "msg"}
    assert kinds >= {("NEW-VIEW", 1), ("PRE-PREPARE", 1), ("COMMIT", 1), ("REPLY", 1)}


@pytest.mark.parametrize("count", [0, 1, 3])
def test_a_recording_has_all_that_happened_since_its_last_look(script, tmp_path, count):
    recorder = LiveRecorder(tmp_path / "run.jsonl", script.live)
    recorder.look()
    for _ in range(count):
        script.request()
    script.states[2] = {"silence": "kill"}
    script.now += SECOND
    script.wait()
    recorder.end()
    head, *lines = map(json.loads, (tmp_path / "run.jsonl").read_text().splitlines())
    assert {line["n"] for line in lines if line.get("m") == "COMMIT"} == set(range(1, count + 1))
    assert (head["k"], [line["who"] for line in lines if line["k"] == "do"], lines[-1]["k"]) == ("run", [2], "end")


@pytest.mark.processes
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP], ids=lambda number: number.name)
def test_a_signal_ends_a_recording_in_order(cluster, tmp_path, number):
    path = tmp_path / "run.jsonl"
    command = [sys.executable, "-m", "quorate", "lab", str(cluster.path), "--no-browser", "--record", str(path)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            next(line for line in process.stdout if line.startswith("Ctrl-C"))
            process.send_signal(number)
            assert process.wait(120) == 0
        finally:
            process.kill()
    kinds = [json.loads(line)["k"] for line in path.read_text().splitlines()]
    assert (kinds[0], kinds[-1]) == ("run", "end")
