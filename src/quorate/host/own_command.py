"""The command line that runs Quorate, for subprocesses and for messages to the user."""

from __future__ import annotations

import shutil
import sys
from pathlib import Path


def own_command() -> list[str]:
    """Return the argv prefix that runs `quorate` in a subprocess.

    `-P` keeps a user's `secrets.py` in the current folder from shadowing the standard module. It is omitted only if
    Quorate itself is in that folder.
    """
    is_here = Path(__file__).resolve().parents[2] == Path.cwd().resolve()
    return [sys.executable, *([] if is_here else ["-P"]), "-m", "quorate"]


def own_name() -> str:
    """Return the command to show in messages: `quorate` if the shell finds it, or else a path."""
    called = Path(sys.argv[0])
    found = shutil.which("quorate")
    if called.name != "quorate":
        return f"{sys.executable} -m quorate" if found is None else "quorate"
    return "quorate" if found is not None and called.exists() and called.samefile(found) else str(called)
