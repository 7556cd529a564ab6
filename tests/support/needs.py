"""What tests need of the machine. A test that lacks something is skipped with a remedy, and fails in CI."""

import os
import shutil
from pathlib import Path

import pytest

from quorate import native

AS_ROOT = "run the tests as root"
NO_NATIVE = "the native extension is not used; `make native` builds it, or says what it needs"
needs_native = pytest.mark.skipif(not native.is_used, reason=NO_NATIVE)
"""Skips in CI too, which has a pass with QUORATE_NATIVE=0. Without that variable, conftest.py demands the extension."""


def unavailable(problem, remedy):
    if os.environ.get("CI") == "true":
        pytest.fail(f"{problem}; {remedy}", pytrace=False)
    pytest.skip(f"{problem}; {remedy}")


def need_program(name, package):
    """Return the path of a program that comes with the Debian *package*."""
    return shutil.which(name) or unavailable(f"{name} is not installed", f"run `sudo apt-get install {package}`")


def need_newer_server(name):
    """Return the path of `redis-server` or `valkey-server` from conda-forge."""
    found = sorted((Path(__file__).parents[2] / ".venv").glob(f"{name}-*/bin/{name}-server"))
    return found[-1] if found else unavailable("Redis 8.8 and Valkey 9.1 are not here", "run `make newer-redis`")


def need_root():
    if os.geteuid() != 0:
        unavailable("only root can act as other users", AS_ROOT)
