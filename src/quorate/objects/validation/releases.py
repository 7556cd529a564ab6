"""The releases of pydantic that replicas may use."""

from __future__ import annotations

from importlib import import_module
from typing import Final

LOWEST: Final = 2, 11
FIRST_UNTESTED: Final = 2, 15


def release_problem() -> str:
    """Why the installed pydantic cannot be used, or "". It imports pydantic."""
    wanted = "{}.{} to {}.{}".format(*LOWEST, FIRST_UNTESTED[0], FIRST_UNTESTED[1] - 1)
    try:
        installed = str(import_module("pydantic").VERSION)
    except ImportError:
        installed = "none"
    else:
        if LOWEST <= tuple(int(part) for part in installed.split(".")[:2] if part.isdigit()) < FIRST_UNTESTED:
            return ""
    return f"needs pydantic {wanted}, but {installed} is installed: run `pip install 'quorate[pydantic]'`"
