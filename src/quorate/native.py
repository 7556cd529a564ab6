"""The compiled parts of Quorate: whether they are here and are used.

They are the optional package `quorate-native`, in the folder `native`. Each part does the work of a Python module, with
the same results to the byte, so replicas with and without them can form one cluster. A module that has a compiled part
chooses once, when it is imported:

    if native.is_used:
        from quorate_native import Table

`QUORATE_NATIVE=0` in the environment turns them off.
"""

from __future__ import annotations

import os
from typing import Final

INTERFACE: Final = 22
"""What this version of Quorate expects of the compiled parts. They have the same number if they were built for it."""


CRASH: Final = "QUORATE_NATIVE_CRASH"
"""The variable of the environment that says how an earlier process crashed. This one then does without them."""


def _why_not() -> str | None:
    if CRASH in os.environ:
        return f"the process crashed with them ({os.environ[CRASH]}); it uses them again when it is started anew"
    if os.environ.get("QUORATE_NATIVE") == "0":
        return "QUORATE_NATIVE=0 turns them off"
    try:
        import quorate_native
    except ImportError as error:
        return "they are not installed" if error.name == "quorate_native" else f"they cannot be loaded: {error}"
    if quorate_native.INTERFACE != INTERFACE:
        return "they were built for another version of Quorate; build them again with `make native`"
    return None


why_not: Final = _why_not()
"""Why the compiled parts are not used; None: they are used."""
is_used: Final = why_not is None
"""Whether the compiled parts are used."""
