"""New code with a sure mistake is refused. What gets past that fails alone, whatever the replicas' machines are."""

import os
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

import quorate
from support.clusters import create_for_up, run_quorate

pytestmark = [pytest.mark.processes, pytest.mark.slow]

SOURCE = """
import gettext, itertools, os, time, quorate

numbers = itertools.count()

class Tag: ...

@quorate.replicated
class Desk:
    note: str = ""

    def write(self, expression: str) -> str:
        self.note = str(eval(expression))
        return self.note

    def count(self) -> int:
        return next(numbers) + id(self)
"""


def command(*words, code=0):
    done = run_quorate(*words, "--timeout", "120", seconds=120)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr


def test_only_a_new_mistake_refuses_an_upgrade(start_cluster, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (module := tmp_path / "desk.py").write_text(SOURCE)
    create_for_up(tmp_path / "shop", ("--service", "desk", "--replicas", "1"))
    with ExitStack() as stack:
        start_replica(stack, 0)
        command("objects", "call", "shop", "Desk", "a", "write", "1")
    cluster = start_cluster(directory=tmp_path / "shop", with_redis=False).wait_until_up()
    assert "warning: desk.py:17: Desk.count changes numbers" in cluster.output

    module.write_text(f"{SOURCE}\n    def wait(self) -> None:\n        time.sleep(1)\n")
    assert "warning: desk.py:20: Desk.wait waits" in command("upgrade", "shop", "desk", "--dry-run")
    refusal = command("upgrade", "shop", "desk", "--yes", code=1)
    assert ("Desk.wait waits" in refusal, "Desk.count" in refusal) == (True, False)
    module.write_text(f"# moved down\n{SOURCE}")
    assert "warning: desk.py:18: Desk.count changes numbers" in command("upgrade", "shop", "desk")


def start_replica(stack, number, **variables):
    words = [sys.executable, "-m", "quorate", "replica", f"shop/replica-{number}"]
    stack.callback(stack.enter_context(subprocess.Popen(words, env=os.environ | variables)).kill)


def test_replicas_on_different_machines_agree_on_each_failure(tmp_path, monkeypatch):
    """Only three replicas run, so every answer needs all of them."""
    monkeypatch.chdir(tmp_path)
    Path("desk.py").write_text(SOURCE)
    create_for_up(tmp_path / "shop", ("--service", "desk"))
    desk = {"__name__": "desk"}
    exec(SOURCE, desk)  # noqa: S102
    with ExitStack() as stack:
        for number, language in enumerate(["de", "lv", "nb"]):
            Path(language, "LC_MESSAGES").mkdir(parents=True)
            Path(language, "LC_MESSAGES", "days.mo").touch()
            start_replica(stack, number, LANGUAGE=language)
        cluster = stack.enter_context(quorate.connect_sync("shop/client", wait_seconds=120))
        one = cluster.open(desk["Desk"], "a", timeout=120)
        assert one.write("gettext.find('days', '.')") == "None"
        for mistake in (
            "os.environ['LANGUAGE']",
            "os.getpid()",
            "time.sleep(3600)",
            "id(self)",
            "Tag()",
            "next(numbers)",
        ):
            with pytest.raises((RuntimeError, TypeError), match="cannot"):
                one.write(mistake)
        assert one.write("self.note") == "None"
