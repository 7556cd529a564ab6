"""Lint, format and types. As tests, they run beside the others and appear in the same summary."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from support.needs import needs_native, unavailable

ROOT = Path(__file__).parents[2]


def check(*command):
    environment = os.environ | {"PYO3_PYTHON": sys.executable, "MAKEFLAGS": ""}
    ended = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)
    if ended.returncode:
        pytest.fail(ended.stdout + ended.stderr, pytrace=False)


@pytest.mark.slow
@pytest.mark.parametrize("command", ["ruff check .", "ruff format --check .", "mypy"])
def test_python(command):
    check(sys.executable, "-m", *command.split())


@pytest.mark.slow
@pytest.mark.full  # clippy compiles the extension a second time
@needs_native
def test_rust():
    if subprocess.call("cargo fmt --version && cargo clippy --version", shell=True):
        remedy = "run `sudo tools/install_test_tools.sh`, or `rustup component add rustfmt clippy`"
        unavailable("rustfmt or clippy is not installed", remedy)
    check("cargo", "fmt", "--check", "--manifest-path", "native/Cargo.toml")
    check(sys.executable, "tools/check_rust.py")
