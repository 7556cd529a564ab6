"""The arguments of `quorate objects call`, as words of a command line."""

from __future__ import annotations

import json
from decimal import Decimal
from typing import Any, Final

from quorate.objects.declaration.methods import Method
from quorate.objects.values.hints import (
    type_of,
)

WORDS: Final = "*words"
"""Pseudo-argument that carries a command line's arguments, each as (parameter name or None, text, parsed JSON)."""
_WORDS: Final = type_of(list[tuple[str | None, str, Any]])
_NOT_JSON: Final = (ValueError, ArithmeticError, RecursionError)


def parse_word(text: str) -> Any:
    """Parse JSON with exact numbers, or else return the text. The client does this, as limits differ between Python
    versions."""
    try:
        return _parse(text)
    except _NOT_JSON:
        return text


def why_not_json(text: str) -> str | None:
    """Return why a word that begins like an object or an array stays text, or None for any other word."""
    try:
        _parse(text)
    except _NOT_JSON as error:
        return str(error) if text.lstrip().startswith(("{", "[")) else None
    return None


def _parse(text: str) -> Any:
    return json.loads(text, parse_float=Decimal, parse_constant=str, object_pairs_hook=unique_members)


def unique_members(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Build a JSON object. Raises ValueError for a repeated member, of which `json` would keep only the last."""
    members = {}
    for name, value in pairs:
        if name in members:
            raise ValueError(f"the member {name!r} is repeated")
        members[name] = value
    return members


def bound_words(method: Method, words: Any) -> dict[str, Any]:
    """Return each word's text and JSON value, by parameter."""
    if not _WORDS.fits(words):
        raise TypeError(f"{method.title}: its arguments cannot be read")
    positional = [(text, value) for name, text, value in words if name is None]
    return method.bind(positional, {name: (text, value) for name, text, value in words if name is not None})
