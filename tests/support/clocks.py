"""Wrong clocks for real processes."""

import subprocess
from contextlib import contextmanager

import pytest

from support.needs import need_program


@contextmanager
def clocks_ahead(hours):
    """Applies to the processes that are started in the block."""
    command = [need_program("faketime", "faketime"), "-m", "-f", "+0", "printenv", "LD_PRELOAD"]
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("LD_PRELOAD", subprocess.check_output(command, text=True).strip())
        patch.setenv("FAKETIME", f"+{hours}h")
        patch.setenv("FAKETIME_DONT_FAKE_MONOTONIC", "1")
        patch.setenv("FAKETIME_FORCE_MONOTONIC_FIX", "0")
        yield
