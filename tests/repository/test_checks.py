"""The checks of `make test` fail when they cannot run."""

import os
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


def run(*command, **variables):
    environment = {name: value for name, value in os.environ.items() if name != "QUORATE_NATIVE"} | variables
    return subprocess.run(command, env=environment, cwd=ROOT, capture_output=True, text=True, check=False)


def program(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)


@pytest.fixture
def build(tmp_path):
    """Runs tools/build_native.sh with a Rust that is new enough, and a maturin that does what it is told."""
    tools = tmp_path / "bin"
    for name in ("python", "cargo", "cc"):
        program(tools / name, "true")
    program(tools / "rustc", "echo rustc 1.85.1")

    def build(maturin, *arguments):
        program(tools / "maturin", maturin)
        return run("tools/build_native.sh", str(tmp_path), *arguments, PATH=f"{tools}:{os.environ['PATH']}")

    return build


def test_a_build_that_fails_is_an_error_except_for_make_up(build):
    failed = build("echo no such crate; false", "checked")
    assert (failed.returncode, "no such crate" in failed.stderr) == (1, True)
    for_up = build("false", "release", "60")
    assert (for_up.returncode, "the native extension is not built" in for_up.stderr) == (0, True)


def test_each_profile_gets_its_own_build(build, tmp_path):
    for profile in ("checked", "checked", "release"):
        assert build(f'echo "$3" >>{tmp_path}/calls', profile).returncode == 0
    assert (tmp_path / "calls").read_text().split() == ["checked", "release"]


def test_the_tests_of_the_native_extension_are_not_skipped_unasked(tmp_path):
    (tmp_path / "quorate_native.py").write_text("INTERFACE = 0\n")
    refused = run(sys.executable, "-m", "pytest", "--collect-only", __file__, PYTHONPATH=str(tmp_path))
    assert refused.returncode == pytest.ExitCode.USAGE_ERROR
    assert "built for another version" in refused.stderr


@pytest.mark.parametrize(("ci", "code"), [("true", 1), ("", 0)])
def test_without_the_newest_python_ci_fails_and_people_are_warned(tmp_path, ci, code):
    for name in ("bash", "dirname", "realpath"):
        (tmp_path / name).symlink_to(shutil.which(name))
    ended = run("tools/other_python.sh", str(tmp_path), "3.15", PATH=str(tmp_path), CI=ci)
    assert (ended.returncode, "NOT TESTED" in ended.stderr) == (code, True)


def test_everything_that_the_tests_need_is_locked():
    """`make lock` mends it."""
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text())
    extras = settings["project"]["optional-dependencies"]
    needed = [*settings["project"]["dependencies"], *settings["build-system"]["requires"]]
    needed += [one for extra in ("test", "tls", "campaign", "bench") for one in extras[extra]]
    lock = (ROOT / "requirements.lock").read_text()
    assert {re.match(r"[\w-]+", one)[0] for one in needed} - set(re.findall(r"^(.+?)==", lock, re.M)) == {"quorate"}
    assert "://" not in lock
