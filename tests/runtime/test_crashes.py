"""A crash of compiled code is written down, and the next process does without that code."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from quorate import native
from quorate.runtime.crashes import is_panic, take_crash, was_in_method, watch_for_crashes

CRASH = """
import os, sys
from pathlib import Path
from quorate.runtime.crashes import watch_for_crashes
watch_for_crashes(Path(sys.argv[1]))
os.kill(os.getpid(), int(sys.argv[2]))
"""


@pytest.mark.parametrize(("number", "is_crash"), [(signal.SIGSEGV, True), (signal.SIGKILL, False)])
def test_a_crash_is_known_after_the_restart(tmp_path: Path, number: signal.Signals, is_crash: bool) -> None:
    """Whoever kills a replica causes no crash."""
    ended = subprocess.run([sys.executable, "-c", CRASH, str(tmp_path), str(int(number))], check=False)
    assert ended.returncode == -number

    crash = take_crash(tmp_path)

    assert (crash is not None) == is_crash
    assert crash is None or (crash.startswith("Segmentation fault, File") and "line 6" in crash)
    assert take_crash(tmp_path) is None


@pytest.mark.parametrize(
    ("call", "is_method"),
    [("call_nested(lambda: os.abort())", True), ("call_nested(os.abort)", False), ("os.abort()", False)],
)
def test_a_crash_in_a_method_is_not_the_extensions(tmp_path: Path, call: str, is_method: bool) -> None:
    code = f"{CRASH}from quorate.contract.nesting import call_nested\n{call}"
    subprocess.run([sys.executable, "-c", code, str(tmp_path), "0"], check=False, cwd=tmp_path)

    assert take_crash(tmp_path) is not None
    assert was_in_method(tmp_path) == is_method


def test_a_folder_that_cannot_be_written_is_left_to_the_start(tmp_path: Path) -> None:
    """It tells what is wrong, in the words of every other start."""
    watch_for_crashes(tmp_path / "missing")
    assert take_crash(tmp_path / "missing") is None


def test_the_next_process_does_without_compiled_parts() -> None:
    code = "from quorate import native; print(native.is_used, native.why_not)"
    environment = {**os.environ, native.CRASH: "Segmentation fault"}
    told = subprocess.run([sys.executable, "-c", code], env=environment, check=True, capture_output=True, text=True)
    assert told.stdout.startswith("False the process crashed with it (Segmentation fault)")


def test_a_panic_is_none_of_pythons_errors() -> None:
    panic = type("PanicException", (BaseException,), {})
    assert is_panic(panic("index out of bounds"))
    assert not is_panic(KeyboardInterrupt())
