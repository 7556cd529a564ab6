"""The names that documented modules had before 0.6. A stored version of the classes may import them."""

from __future__ import annotations

import sys
from importlib import import_module
from typing import Final

_MOVED: Final = {
    "quorate.services.redis": "quorate.redis.engine",
    "quorate.gateways.resp": "quorate.redis.gateway",
    "quorate.rdb": "quorate.redis.rdb",
    "quorate.moving": "quorate.redis.migration",
    "quorate.sim": "quorate.lab.sim",
    "quorate.adversary": "quorate.lab.adversary",
    "quorate.campaign": "quorate.lab.campaign",
}


def bring_back(name: str | None) -> bool:
    """Let a module be imported under its former *name*. Return whether that has changed anything."""
    if name not in _MOVED or name in sys.modules:
        return False
    package, _, last = name.rpartition(".")
    sys.modules[name] = module = import_module(_MOVED[name])
    setattr(import_module(package), last, module)
    return True
