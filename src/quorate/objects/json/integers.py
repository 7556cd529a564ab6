"""Keeps the digits of large integers in responses."""

from __future__ import annotations

from typing import Any, Final

RULE: Final = "An integer from 2^53, which JavaScript would round, is returned as a string of its digits."
_SAFE_MAX: Final = (1 << 53) - 1


def quote_large_integers(value: Any) -> Any:
    """Apply `RULE` to a JSON value."""
    if type(value) is list:
        return list(map(quote_large_integers, value))
    if type(value) is dict:
        return {name: quote_large_integers(item) for name, item in value.items()}
    return str(value) if type(value) is int and abs(value) > _SAFE_MAX else value
