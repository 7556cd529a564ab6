"""A process that `quorate up` started ends with it, however that ends: also by SIGKILL."""

from __future__ import annotations

import os
import sys
from typing import Final

from quorate.host import system

VARIABLE: Final = "QUORATE_PARENT"
"""The environment variable in which a parent gives its children its process id."""


def environment_of_child() -> dict[str, str]:
    """The environment for a child that shall end with this process."""
    return os.environ | {VARIABLE: str(os.getpid())}


def end_with_parent() -> None:
    """Where a parent asked for it: have the system send SIGTERM to this process when the parent ends."""
    own_suffix = f":{os.getpid()}"
    parent = os.environ.pop(VARIABLE, "").removesuffix(own_suffix)
    if not parent.isdecimal():
        return
    os.environ[VARIABLE] = parent + own_suffix  # applies again after `exec`, but not to children
    system.terminate_with_parent(int(parent))
    if os.getppid() != int(parent):  # it ended before the system knew
        sys.exit(1)
