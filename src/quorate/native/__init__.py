"""Detects the native extension, and decides whether to use it.

It is the module `quorate_native`, which pip builds from the folder `native` if there is a Rust toolchain. Each of its
parts does the work of a Python module, with the same results to the byte, so replicas with and without it can form one
cluster. A module that has such a part chooses once, when it is imported:

    if native.is_used:
        from quorate_native import Table

`QUORATE_NATIVE=0` in the environment turns it off.
"""

from __future__ import annotations

import os
import sys
from typing import Final

INTERFACE: Final = 80
"""Interface version that the extension must match."""


CRASH: Final = "QUORATE_NATIVE_CRASH"
"""Environment variable that describes an earlier crash in the extension. Setting it disables the extension."""


def _why_not() -> str | None:
    if CRASH in os.environ:
        return f"the process crashed with it ({os.environ[CRASH]}), and uses it again when it is started anew"
    if os.environ.get("QUORATE_NATIVE") == "0":
        return "QUORATE_NATIVE=0 turns it off"
    try:
        import quorate_native
    except ImportError as error:
        return "it is not installed" if error.name == "quorate_native" else f"it cannot be loaded: {error}"
    if not hasattr(quorate_native, "INTERFACE"):  # an uninstall has left its folder behind
        return "it is not installed"
    if quorate_native.INTERFACE != INTERFACE:
        return "it was built for another version of Quorate"
    return None


why_not: Final = _why_not()
"""Why the extension is not used; None: it is used."""
is_used: Final = why_not is None
"""Whether the extension is used."""
is_missing: Final = (
    sys.platform == "linux" and not is_used and CRASH not in os.environ and os.environ.get("QUORATE_NATIVE") != "0"
)
"""Whether the extension is unused only because it needs to be installed or rebuilt. Always False outside Linux."""
