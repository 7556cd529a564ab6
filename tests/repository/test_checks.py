"""What `make up` and the test targets do where something is missing."""

import os
import re
import shutil
import subprocess
import sys
import tomllib
import venv
from pathlib import Path

import pytest

from quorate.cli.common.native_notice import TOLD
from support.needs import need_program
from support.tiers import TIERS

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
    """Runs tools/build_native.sh for a new environment, with a Rust that is new enough. Its cargo first runs a command,
    and then builds a library that contains the profile's name."""
    tools, library = tmp_path / "tools", tmp_path / "libquorate_native.so"
    venv.create(tmp_path, symlinks=True)
    program(tools / "cc", "true")
    program(tools / "rustc", "echo rustc 1.85.1")
    program(tools / "uname", "echo Linux")

    def build(command, *arguments):
        program(tools / "cargo", f"""{command}; echo "$4" >{library}; echo '{{"filenames": ["{library}"]}}'""")
        return run("tools/build_native.sh", str(tmp_path), *arguments, PATH=f"{tools}:{os.environ['PATH']}")

    return build


def test_a_build_shows_its_output_and_fails_with_the_compiler(build):
    failed = build("echo no such crate >&2; exit 3", "checked")
    assert (failed.returncode, "no such crate" in failed.stderr) == (1, True)
    assert "QUORATE_NATIVE=0" in failed.stdout


@pytest.fixture
def make_without_rust(tmp_path):
    """Runs make as a user without root and Rust, with a `quorate` and a `pytest` that print their environment."""
    (tools := tmp_path / "bin").mkdir()
    (tools / "python").symlink_to(sys.executable)
    for name, text in {"id": "echo 1000", "rustc": "false", "quorate": "env", "pytest": "env"}.items():
        program(tools / name, text)
    for name in (".installed", ".installed-for-development"):
        (tmp_path / name).touch()
    command = ("make", f"VENV={tmp_path}", "--assume-old=packages-for-test")
    return lambda target, ci="": run(*command, target, PATH=f"{tools}:{os.environ['PATH']}", CI=ci, MAKEFLAGS="")


def test_without_rust_make_up_starts_and_quorate_adds_no_second_remedy(make_without_rust):
    started = make_without_rust("up")
    assert "The native extension is not built" in started.stderr
    assert f"{TOLD}=1" in started.stdout.splitlines()


def test_without_rust_the_tests_run_in_python_except_in_ci(make_without_rust):
    assert "QUORATE_NATIVE=0" in make_without_rust("test").stdout.splitlines()
    assert make_without_rust("test", ci="true").returncode != 0


@pytest.mark.parametrize(("ci", "outcome"), [("true", pytest.fail.Exception), ("", pytest.skip.Exception)])
def test_a_missing_program_is_a_skip_and_in_ci_a_failure(monkeypatch, ci, outcome):
    monkeypatch.setenv("CI", ci)
    with pytest.raises(BaseException, match="apt-get install its-package") as raised:
        need_program("no-such-program", "its-package")
    assert raised.type is outcome


def test_each_test_is_in_one_tier(tmp_path):
    marks = {"cheap": "", "cluster": "processes", "chosen": "processes quick", "sample": "long quick"}
    source = "import pytest\n"
    for name, words in marks.items():
        source += "".join(f"@pytest.mark.{word}\n" for word in words.split()) + f"def test_{name}(): pass\n"
    (tmp_path / "test_it.py").write_text(source)
    collect = (sys.executable, "-m", "pytest", "-p", "support.tiers", "--collect-only", "-q", tmp_path, "--tier")
    variables = {"PYTHONPATH": "tests", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    found = {tier: re.findall(r"::test_(\w+)", run(*collect, tier, **variables).stdout) for tier in TIERS}
    assert found == {"quick": ["cheap", "chosen"], "full": ["cluster"], "long": ["sample"]}


def test_each_profile_gets_its_own_build(build, tmp_path):
    for profile in ("checked", "checked", "release"):
        assert build(f'echo "$4" >>{tmp_path}/calls', profile).returncode == 0
    assert (tmp_path / "calls").read_text().split() == ["checked", "release"]


def test_a_library_that_pip_has_replaced_or_removed_is_built_again(build, tmp_path):
    build("true", "checked")
    (library,) = tmp_path.glob("lib/*/site-packages/quorate_native/*")
    library.write_text("release\n")
    os.utime(library, (later := library.stat().st_mtime + 3600, later))
    assert (build("true", "checked").returncode, library.read_text()) == (0, "checked\n")
    library.unlink()
    assert (build("true", "checked").returncode, library.read_text()) == (0, "checked\n")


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
    needed += [one for extra in ("test", "campaign", "bench") for one in extras[extra]]
    lock = (ROOT / "requirements.lock").read_text()
    assert {re.match(r"[\w-]+", one)[0] for one in needed} - set(re.findall(r"^(.+?)==", lock, re.M)) == {"quorate"}
    assert "://" not in lock
