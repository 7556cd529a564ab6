"""Dictionaries of Python keep the slots of deleted keys until they grow again, and each walk or copy passes them."""

from __future__ import annotations

import sys
from typing import Any, Final

_BYTES_A_KEY_MAX: Final = 400
"""About four times what a dictionary needs just after it has grown."""
_BYTES_MIN: Final = 4096


def compact(items: dict[Any, Any]) -> None:
    """Free those slots if there are many. The order stays."""
    if sys.getsizeof(items) > _BYTES_MIN + _BYTES_A_KEY_MAX * len(items):
        kept = list(items.items())
        items.clear()
        items.update(kept)
