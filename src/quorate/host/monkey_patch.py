"""The standard library as it is without gevent's monkey patch.

A thread of the operating system must not use gevent's sockets or threads. They would create a hub that nobody runs, and
two threads that create their hubs at the same time can deadlock.
"""

from __future__ import annotations

import sys
from types import ModuleType
from typing import Any


def is_patched() -> bool:
    """Whether gevent has patched this process. That may happen at any time, so do not cache the answer."""
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and bool(monkey.is_anything_patched())


def unpatched(module: ModuleType, name: str) -> Any:
    """Return the original value of a standard module's attribute."""
    return sys.modules["gevent.monkey"].get_original(module.__name__, name) if is_patched() else getattr(module, name)
