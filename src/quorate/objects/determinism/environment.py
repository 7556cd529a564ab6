"""The time zone and locale in which methods run. Both belong to the process, so they are set once, not for each call.

`os.environ` keeps the machine's values throughout: only the C library sees the others.
"""

from __future__ import annotations

import locale
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

_VARIABLES: Final = {"TZ": "UTC0", "LC_ALL": "C"}
_UTF_8: Final = ("UTF-8", "C.UTF-8")
"""The UTF-8 locale names on macOS and Linux."""

_machine_locale: str | None = None
"""The machine's original locale while `set_portable` overrides it, or else None."""


def set_portable(is_portable: bool) -> None:
    """Use UTC and the C locale with UTF-8, or return to the settings of the machine."""
    global _machine_locale  # noqa: PLW0603 - it mirrors a setting of the process
    if is_portable == (_machine_locale is not None):
        return
    for name in _VARIABLES:
        if (value := (_VARIABLES if is_portable else os.environ).get(name)) is None:
            os.unsetenv(name)
        else:
            os.putenv(name, value)
    time.tzset()
    if is_portable:
        _machine_locale = locale.setlocale(locale.LC_ALL)
        locale.setlocale(locale.LC_ALL, "C")
        for name in _UTF_8:
            with suppress(locale.Error):
                locale.setlocale(locale.LC_CTYPE, name)
    else:
        locale.setlocale(locale.LC_ALL, _machine_locale)
        _machine_locale = None


@contextmanager
def environment(*, is_portable: bool) -> Iterator[None]:
    """Apply `set_portable` for the duration of a `with` block."""
    was_portable = _machine_locale is not None
    set_portable(is_portable)
    try:
        yield
    finally:
        set_portable(was_portable)
