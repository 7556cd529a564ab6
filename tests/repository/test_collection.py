"""The processes that share the suite must collect the same tests, and each has another hash seed."""

import os
import subprocess
import sys
from pathlib import Path

import pytest


def collected(seed):
    command = [sys.executable, "-m", "pytest", "--collect-only", "--quiet", "-m", "long or not long"]
    environment = {**os.environ, "PYTHONHASHSEED": str(seed)}
    printed = subprocess.check_output(command, cwd=Path(__file__).parents[2], env=environment, text=True)
    return [line for line in printed.splitlines() if "::" in line]


@pytest.mark.long
def test_the_names_and_order_of_tests_do_not_depend_on_the_hash_seed():
    first = collected(1)
    assert first
    for seed in range(2, 6):
        assert collected(seed) == first
