"""Makes the children of `quorate up` exit with it, even if it is killed by SIGKILL."""

from __future__ import annotations

import os
import sys
from typing import Final

from quorate.host import system

VARIABLE: Final = "QUORATE_PARENT"
"""The environment variable in which a parent gives its children its process id."""


def environment_of_child() -> dict[str, str]:
    """Return the environment for a child that should exit with this process."""
    return os.environ | {VARIABLE: str(os.getpid())}


def end_with_parent() -> None:
    """Arrange to receive SIGTERM when the parent exits, if the parent requested that through `VARIABLE`."""
    own_suffix = f":{os.getpid()}"
    parent = os.environ.pop(VARIABLE, "").removesuffix(own_suffix)
    if not parent.isdecimal():
        return
    os.environ[VARIABLE] = parent + own_suffix  # applies again after `exec`, but not to children
    system.terminate_with_parent(int(parent))
    if os.getppid() != int(parent):  # the parent exited before the signal was set up
        sys.exit(1)
