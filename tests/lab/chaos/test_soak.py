"""`make soak` fails if replicas leak, and otherwise comes to its end."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [pytest.mark.processes, pytest.mark.slow]
ROOT = Path(__file__).parents[3]
LEAK = """
import os, sys, threading, time

kept = []

def leak(folder):
    while not os.path.exists(f"{folder}/../../usage.html"):
        time.sleep(0.05)
    began = time.monotonic()
    while len(kept) < 300:
        time.sleep(max(0, began + len(kept) ** 0.5 - time.monotonic()))  # by the clock, however busy the machine is
        kept.append((bytes([1]) * (1 << 20), file := open(f"{folder}/leak", "ab", buffering=0)))
        file.write(kept[-1][0])

if "replica" in sys.orig_argv and (folder := sys.orig_argv[sys.orig_argv.index("replica") + 1]).endswith("replica-3"):
    threading.Thread(target=leak, args=[folder], daemon=True).start()
"""


def soak(output: Path, service: str, **environment: str) -> tuple[int, str, list[str]]:
    """The exit code, all that was printed, and the problems."""
    command = [sys.executable, "-m", "tools.soak.run", service, "--minutes", "0.25", "--output", str(output)]
    run = subprocess.run(command, cwd=ROOT, env=os.environ | environment, capture_output=True, text=True, check=False)
    assert f" are in {output}\n" in run.stdout, run.stdout + run.stderr
    return run.returncode, run.stdout, run.stdout.partition(f" are in {output}\n")[2].splitlines()[:-1]


def test_a_planted_leak_is_found(tmp_path: Path) -> None:
    (tmp_path / "sitecustomize.py").write_text(LEAK)
    code, printed, problems = soak(tmp_path / "run", "redis", PYTHONPATH=str(tmp_path))
    assert code == 1
    leaking = {f"{measure} of replica-3" for measure in ("memory in MiB", "descriptors", "disk in MiB")}
    assert leaking <= {problem.partition(":")[0] for problem in problems}, printed
    assert (tmp_path / "run" / "usage.html").read_text().count("<svg") == 4


@pytest.mark.long
@pytest.mark.parametrize("service", ["classes", "redis", "files"])
def test_nothing_is_lost_in_a_short_run(tmp_path: Path, service: str) -> None:
    """It is too short to judge growth and CPU time on a busy machine."""
    code, printed, problems = soak(tmp_path / "run", service)
    assert code == bool(problems)
    assert [problem for problem in problems if not re.match("memory|descriptors|disk|CPU time", problem)] == []
    assert "the restored cluster runs" in printed
