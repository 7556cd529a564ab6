"""How Quorate is started again: by itself in another process, or by the user."""

from __future__ import annotations

import shutil
import sys
from pathlib import Path


def own_command() -> list[str]:
    """The words for `quorate`. With a bare `python -m`, a user's `secrets.py` in the current folder would replace the
    standard module. So that folder is searched first only if Quorate itself is in it."""
    is_here = Path(__file__).resolve().parents[2] == Path.cwd().resolve()
    return [sys.executable, *([] if is_here else ["-P"]), "-m", "quorate"]


def own_name() -> str:
    """How the user can call this program again: by its name if the shell finds it, otherwise by its path."""
    called = Path(sys.argv[0])
    found = shutil.which("quorate")
    if called.name != "quorate":
        return f"{sys.executable} -m quorate" if found is None else "quorate"
    return "quorate" if found is not None and called.exists() and called.samefile(found) else str(called)
