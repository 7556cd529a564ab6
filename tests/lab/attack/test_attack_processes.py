"""Attacks on real processes. What is timed is reported, never asserted."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import pytest

from quorate.lab.attack.catalogue import NAMESPACES_SUFFIX, find_attack
from quorate.lab.attack.control import tell
from quorate.lab.attack.namespaces import why_not
from quorate.lab.attack.paths import SHAPES
from quorate.lab.page.live import LiveCluster
from quorate.lab.page.live_recorder import LiveRecorder
from quorate.runtime.lifetime import is_running
from support.needs import AS_ROOT, unavailable
from support.samples import long_except

pytestmark = pytest.mark.processes


def judged(completed: Any) -> Any:
    """The JSON document of an attack in which nothing was broken."""
    assert completed.returncode == 0, completed.stdout + completed.stderr
    return json.loads(completed.stdout)


def assert_good(verdict: dict[str, Any]) -> None:
    assert verdict["safe"], verdict
    assert verdict["linearizable"], verdict
    assert verdict["available"], verdict
    assert verdict["operations_per_second_before"] > 0
    assert verdict["unknown_outcomes"] == 0


def ask_page(running: Any, path: str, question: object) -> tuple[int, str]:
    """Ask the lab page that `quorate up --lab` has started."""
    line = next(line for line in running.lines if "the lab page" in line)
    port, key = re.search(r":(\d+)/#key=([\w-]+)", line).groups()  # type: ignore[union-attr]
    connection = HTTPConnection("127.0.0.1", int(port), timeout=60)
    connection.request("POST", path, json.dumps(question), {"Authorization": f"Bearer {key}"})
    answer = connection.getresponse()
    return answer.status, answer.read().decode()


def episode(running: Any, is_wanted: Callable[[dict[str, Any]], bool]) -> list[dict[str, Any]]:
    """What the page shows, as soon as there is a line that the test waits for."""
    for _ in range(200):
        lines = [json.loads(line) for line in ask_page(running, "/live", 0)[1].splitlines()]
        if any(map(is_wanted, lines)):
            return lines
        time.sleep(0.2)
    raise AssertionError(lines)


def test_the_lab_page_shows_what_a_running_cluster_does(running: Any, quorate: Any) -> None:
    episode(running, lambda line: line["k"] == "run")  # from now on somebody watches
    time.sleep(1)
    assert quorate("invoke", f"{running.directory}/client", "--", "SET", "secret-key", "secret-value").returncode == 0
    lines = episode(running, lambda line: line.get("m") == "COMMIT")
    run = lines[0]
    assert (run["source"], run["n"], run["quorum"], run["values"]) == ("live", 4, 3, False)
    assert {line["m"] for line in lines if line["k"] == "msg"} >= {
        "REQUEST",
        "PRE-PREPARE",
        "PREPARE",
        "COMMIT",
        "REPLY",
    }
    assert {line["by"] for line in lines if line.get("e") == "executed"} >= {0, 1, 2}
    assert "secret" not in json.dumps(lines), "what users wrote is shown only if somebody asks for it"

    recording = running.directory / "run.jsonl"
    cluster = LiveCluster(running.directory, has_values=False)
    cluster.start()
    recorder = LiveRecorder(recording, cluster)
    recorder.start()
    for _ in range(200):
        quorate("invoke", f"{running.directory}/client", "--", "SET", "secret-key", "secret-value")
        if b"COMMIT" in recording.read_bytes():
            break
    recorder.end()
    kept = [json.loads(line) for line in recording.read_bytes().splitlines()]
    assert (kept[0]["k"], kept[0]["values"], kept[-1]["k"]) == ("run", False, "end")
    assert [line["t"] for line in kept[1:]] == sorted(line["t"] for line in kept[1:])
    assert "secret" not in json.dumps(kept)

    assert ask_page(running, "/do", {"what": "lie", "who": 3, "how": "mute"})[0] == 200
    assert episode(running, lambda line: line.get("what") == "lie" and line["who"] == 3)
    status, reason = ask_page(running, "/do", {"what": "kill", "who": 1})
    assert (status, "survives 1" in reason) == (400, True)
    assert ask_page(running, "/do", {"what": "end", "who": 3})[0] == 200


@pytest.mark.long
def test_a_running_laboratory_is_attacked_again_and_again(running: Any, quorate: Any) -> None:
    directory = str(running.directory)

    verdict = judged(quorate("attack", "wrong-replies", directory, "--replica", "3", "--seconds", "1", "--json"))
    assert_good(verdict)
    assert verdict["replicas"] == [3]
    assert "stays counted as faulty" in verdict["remarks"][0]

    other = quorate("attack", "equivocate", directory, "--replica", "0", "--seconds", "1")
    assert other.returncode == 2
    assert "already faulty: 3" in other.stderr
    assert "--fresh" in other.stderr

    both = quorate("attack", "mute", directory, "--replica", "2", "--replica", "3")
    assert both.returncode == 2
    assert "at most f = 1" in both.stderr

    shown = quorate("attack", "garbage", directory, "--seconds", "1")
    assert shown.returncode == 0, shown.stdout + shown.stderr
    assert "safety:        holds" in shown.stdout
    assert "from client lab-liar" in shown.stdout


def test_the_attack_itself_is_seen(running: Any, quorate: Any) -> None:
    """A replica that is known as faulty may be attacked with again; what it does shows in what the others noticed."""
    arguments = ("--replica", "3", "--seconds", "1", "--json")

    verdict = judged(quorate("attack", "impossible-view-change", str(running.directory), *arguments))

    assert_good(verdict)
    assert verdict["views"] >= 1
    assert any("replica 3" in what or what.startswith("view left") for what in verdict["noticed"])


def test_status_tells_what_was_done_to_a_laboratory(running: Any, quorate: Any) -> None:
    directory = str(running.directory)
    assert quorate("attack", "wrong-replies", directory, "--replica", "3", "--seconds", "0.1").returncode == 0

    shown = quorate("status", directory)
    [first, *_, last] = json.loads(quorate("status", directory, "--json").stdout)["laboratory"]

    assert "\na laboratory\n" in shown.stdout
    assert "replica 3 was a traitor" in shown.stdout
    assert (first["has_lied"], last["has_lied"], last["lies"]) == (False, True, [])
    assert json.loads(quorate("status", str(running.directory / "client"), "--json").stdout)["laboratory"] is None


@pytest.mark.parametrize(
    "names", [["equivocate", "kill"], pytest.param(["one-way-deaf", "halves"], marks=pytest.mark.long)], ids=" ".join
)
def test_a_part_of_the_matrix(names: list[str], quorate: Any) -> None:
    verdicts = judged(quorate("attack", "--all", *names, "--seconds", "1", "--json"))

    assert [verdict["attack"] for verdict in verdicts] == names
    for verdict in verdicts:
        assert_good(verdict)
        assert verdict["attack"] != "kill" or "is dead" in verdict["remarks"][0]


@pytest.mark.parametrize("shape", long_except(SHAPES, ["cut"]))
def test_links_are_cut_between_namespaces(shape: str, quorate: Any) -> None:
    reason = why_not()
    if reason is not None:
        unavailable(f"no network namespaces here: {reason}", AS_ROOT)

    [verdict] = judged(quorate("attack", "--all", shape + NAMESPACES_SUFFIX, "--seconds", "1.5", "--json"))

    assert_good(verdict)
    assert not verdict["skipped"]
    if shape == "cut-backup":
        assert verdict["views"] == 0
    elif shape not in ("star", "halves"):  # there no replica need leave its view, for lack of a quorum (TIMER-12)
        assert verdict["noticed"]


def test_where_there_can_be_no_namespaces_the_reason_is_shown(tmp_path: Path, quorate: Any) -> None:
    """Without `ip` and `unshare` on the path."""
    arguments = ("attack", "--all", "cut-namespaces", "star-namespaces")

    shown = quorate(*arguments, PATH=str(tmp_path))
    told = quorate(*arguments, "--json", PATH=str(tmp_path))

    assert (shown.returncode, told.returncode) == (4, 4)
    assert "skipped: not installed: unshare (of util-linux), mount (of mount), ip (of iproute2)" in shown.stdout
    assert "attacks run: 0; broke something: 0; without a verdict: 0; skipped: 2" in shown.stdout
    assert all(verdict["skipped"] for verdict in json.loads(told.stdout))


@pytest.mark.parametrize("name", ["cut", "cut-namespaces"])
@pytest.mark.parametrize(
    "number",
    [signal.SIGINT, pytest.param(signal.SIGTERM, marks=pytest.mark.long), signal.SIGKILL],
    ids=lambda number: number.name,
)
def test_nothing_is_left_when_it_is_stopped(name: str, number: signal.Signals, tmp_path: Path) -> None:
    if find_attack(name).in_namespaces and why_not() is not None:
        unavailable(f"no network namespaces here: {why_not()}", AS_ROOT)
    command = [sys.executable, "-m", "quorate", "attack", "--all", name, "--seconds", "60"]
    attack = subprocess.Popen(command, env=os.environ | {"TMPDIR": str(tmp_path)}, stderr=subprocess.DEVNULL)
    try:
        wait_until(lambda: len(processes_with(f"{tmp_path}/quorate-attack-")) == 4)
        attack.send_signal(number)
        assert attack.wait(60) == (-number if number == signal.SIGKILL else 1)
    finally:
        attack.kill()
        attack.wait()

    wait_until(lambda: processes_with(f"{tmp_path}/quorate-attack-") == [])
    if number != signal.SIGKILL:
        assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("name", ["pause", "mute", "cut"])
def test_nothing_stays_done_when_it_is_stopped(name: str, running: Any) -> None:
    replica = running.directory / "replica-3"
    [pid] = [line.rpartition(" ")[2].strip() for line in running.lines if line.startswith("replica 3 is up")]

    def is_stopped() -> bool:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "T"

    def fails_join_checks() -> bool:
        told = None if is_stopped() else asyncio.run(tell(replica))
        return told is None or bool(told.lies or told.deaf_to)

    arguments = ["attack", name, str(running.directory), "--replica", "3", "--seconds", "120"]
    attack = subprocess.Popen([sys.executable, "-m", "quorate", *arguments], stderr=subprocess.DEVNULL)
    try:
        assert not fails_join_checks()
        wait_until(fails_join_checks)
        attack.terminate()
        assert attack.wait(60) == 1
    finally:
        attack.kill()
        attack.wait()

    wait_until(lambda: not fails_join_checks())


def processes_with(word: str) -> list[str]:
    """The command lines of running processes that hold this word."""
    found = []
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            line = path.read_bytes().replace(b"\0", b" ").decode(errors="replace")
            found += [line] if word in line else []
    return found


def wait_until(holds: Callable[[], bool]) -> None:
    """Wait as long as a slow machine may take."""
    for _ in range(1200):
        if holds():
            return
        time.sleep(0.05)
    raise AssertionError("it does not come to hold")


def test_a_cluster_that_is_no_laboratory(tmp_path: Path, quorate: Any) -> None:
    assert quorate("init", str(tmp_path / "cluster")).returncode == 0

    completed = quorate("attack", "mute", str(tmp_path / "cluster"))

    assert completed.returncode == 2
    assert "quorate up --lab" in completed.stderr


def test_a_laboratory_that_does_not_run(cluster: Any, quorate: Any) -> None:
    completed = quorate("attack", "mute", str(cluster.path))

    assert completed.returncode == 2
    assert "quorate up --lab --dir" in completed.stderr


def test_an_ordinary_replica_of_a_laboratory_cannot_be_turned(cluster: Any, quorate: Any) -> None:
    """`quorate replica` runs the rules alone: there is no socket, and nothing that could be told to lie."""
    replica = subprocess.Popen(
        [sys.executable, "-m", "quorate", "replica", str(cluster.replica(0))],
        stdin=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    )
    try:
        wait_until(lambda: is_running(cluster.replica(0)))
        completed = quorate("attack", "mute", str(cluster.path), "--replica", "0")
    finally:
        replica.terminate()
        replica.wait(30)

    assert completed.returncode == 2
    assert "runs as a laboratory's" in completed.stderr


def test_a_replica_of_another_cluster_cannot_be_started_as_a_laboratorys(tmp_path: Path, quorate: Any) -> None:
    assert quorate("init", str(tmp_path / "cluster")).returncode == 0

    completed = quorate("lab-replica", str(tmp_path / "cluster" / "replica-0"))

    assert completed.returncode == 2
    assert "is of no laboratory" in completed.stderr


def test_a_cluster_of_others_does_not_become_a_laboratory(tmp_path: Path, quorate: Any) -> None:
    assert quorate("init", str(tmp_path / "cluster"), "--service", "counter").returncode == 0

    completed = quorate("up", "--lab", "--dir", str(tmp_path / "cluster"))

    assert completed.returncode == 2
    assert "is not a laboratory" in completed.stderr


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        ((), "--list"),
        (("nonsense",), "no attack 'nonsense'"),
        (("cut-namespaces", "somewhere"), "--all cut-namespaces"),
        (("mute", "nowhere"), "quorate up --lab --dir nowhere"),
        (("mute", "--seconds", "nan"), "is not a number of seconds"),
        (("mute", "--markdown"), "--markdown"),
        (("--all", "--replica", "1"), "leave out --replica"),
        (("--all", "mute", "."), "leave out ."),
    ],
)
def test_mistakes_of_use(arguments: tuple[str, ...], said: str, quorate: Any) -> None:
    completed = quorate("attack", *arguments)

    assert completed.returncode == 2
    assert said in completed.stderr


def test_the_list_says_what_to_expect(quorate: Any) -> None:
    shown = quorate("attack", "--list")
    listed = judged(quorate("attack", "--list", "--json"))

    assert "equivocate (replica, P2): a primary that proposes two batches for one sequence number" in shown.stdout
    assert all(entry["expect"] for entry in listed)
