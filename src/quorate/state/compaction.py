"""Shrinks a dictionary that has lost most of its keys.

Python frees the slots of deleted keys only when an insertion resizes the dictionary. Until then, iterating over it or
copying it takes time in proportion to its former size.
"""

from __future__ import annotations

import sys
from typing import Any, Final

_BYTES_A_KEY_MAX: Final = 400
"""Bytes per key above which a dictionary is rebuilt: about four times what it needs just after growing."""
_BYTES_MIN: Final = 4096


def compact(items: dict[Any, Any]) -> None:
    """Rebuild the dictionary in place if it takes far more memory than its keys need. Their order stays."""
    if sys.getsizeof(items) > _BYTES_MIN + _BYTES_A_KEY_MAX * len(items):
        kept = list(items.items())
        items.clear()
        items.update(kept)
