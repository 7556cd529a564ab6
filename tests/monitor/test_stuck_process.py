"""What `doctor` finds out about a replica that runs and does not answer."""

from __future__ import annotations

import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from quorate.folders.folder import ClusterFolder
from quorate.monitor import processes
from quorate.monitor.doctor import Evidence, Trial, examine
from quorate.monitor.folders import look_into
from quorate.runtime.lifetime import hold_folder
from support.answers import SILENT, answers_of, parsed


@pytest.mark.parametrize(("state", "switches", "hangs"), [("D", 5, True), ("D", 6, False), ("S", 5, False)])
def test_a_thread_that_does_not_come_back_from_the_disk_is_named(
    cluster_folder: ClusterFolder, monkeypatch: pytest.MonkeyPatch, state: str, switches: int, hangs: bool
) -> None:
    looks = iter([{"1": ("S", 1), "2": (state, 5)}, {"1": ("S", 9), "2": (state, switches)}])
    monkeypatch.setattr(processes, "_threads", lambda pid: next(looks))
    monkeypatch.setattr(processes, "_WATCH_SECONDS", 0)
    with hold_folder(cluster_folder.replica(3)):
        folders = {3: look_into(cluster_folder.replica(3), cluster_folder.configuration, None)}

    answers = [*answers_of(4)[:3], SILENT]
    checks = examine(
        Evidence(cluster_folder.configuration, parsed(answers), Trial(True, []), Trial(False, []), folders, [])
    )
    [disks] = [check for check in checks if check.name == "disks"]
    assert (disks.answer == "no") == hangs
    assert ("the disk of replica 3 hangs" in str(disks.findings)) == hangs


def test_from_another_machine_the_disk_is_suspected(cluster_folder: ClusterFolder) -> None:
    answers = [*answers_of(4)[:3], SILENT]
    for answer in answers[:3]:
        answer["peers"]["3"]["silent_seconds"] = 20.0
    checks = examine(Evidence(cluster_folder.configuration, parsed(answers), Trial(True, []), Trial(False, []), {}, []))
    [disks] = [check for check in checks if check.name == "disks"]
    assert "the disk of replica 3 may hang" in str(disks.findings)


@pytest.mark.processes
@pytest.mark.skipif(not Path("/proc/self/task").is_dir(), reason="needs Linux")
def test_a_suspended_process_is_told_from_a_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(processes, "_WATCH_SECONDS", 0.01)
    with subprocess.Popen([sys.executable, "-c", "input()"], stdin=subprocess.PIPE) as child:
        try:
            child.send_signal(signal.SIGSTOP)
            end = time.monotonic() + 60
            while processes.why_stuck(child.pid) != "suspended":
                assert time.monotonic() < end
        finally:
            child.kill()
    assert processes.why_stuck(child.pid) is None
