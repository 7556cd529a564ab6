"""How Quorate starts itself in another process."""

from __future__ import annotations

import sys
from pathlib import Path


def own_command() -> list[str]:
    """The words for `quorate`. With a bare `python -m`, a user's `secrets.py` in the current folder would replace the
    standard module. So that folder is searched first only if Quorate itself is in it."""
    is_here = Path(__file__).resolve().parents[1] == Path.cwd().resolve()
    return [sys.executable, *([] if is_here else ["-P"]), "-m", "quorate"]
