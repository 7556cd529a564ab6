"""Reads the parameters of an HTTP query in OpenAPI's default style: text as it is, and a list as a repeated parameter.

Replicas run it, so its results are part of the state format.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any, get_args

from quorate.objects.json.from_json import from_json
from quorate.objects.values.display import alternatives, item_types
from quorate.objects.values.hints import PRESENT, Choice, Collection, Record, Row, Scalar, Type, TypeMismatch


def without_none(declared: Type) -> list[Type]:
    """The alternatives of a type but None, which a query spells by leaving the parameter out."""
    return [one for one in alternatives(declared) if one.name != "None"]


def single_word(declared: Type) -> Type | None:
    """Return the type of a parameter that is written without JSON's quotes and brackets, or None for any other."""
    match without_none(declared):
        case [Scalar() as only] if not issubclass(only.hint, bytes | bytearray):
            return only
        case [Choice() as only] if len({*map(type, get_args(only.hint))}) == 1:
            return only
        case [only] if only is PRESENT:
            return only
    return None


def is_repeated(declared: Type) -> bool:
    """Whether a parameter is written once for each of its items."""
    match without_none(declared):
        case [Record() as only] if issubclass(only.cls, tuple):
            items = [*only.fields.values()]
        case [only] if type(only) in (Collection, Row):
            items = [*only.parts]
        case _:
            return False
    return all(len(alternatives(one)) == 1 and single_word(one) for one in items)


def when_omitted(declared: Type) -> tuple[Any, ...]:
    """The JSON value of an omitted parameter without a default, if there is one: a query has no None or empty list."""
    options = without_none(declared)
    if len(options) < len(alternatives(declared)):
        return (None,)
    return ([],) if is_repeated(declared) and type(options[0]) is Collection else ()


def query_value(declared: Type, name: str, texts: list[str], values: list[Any]) -> Any:
    """Return the JSON value of a parameter, given the text of each occurrence and what that is as JSON."""
    if not is_repeated(declared):
        if len(texts) != 1:
            raise TypeMismatch(f"Expected one `{declared.name}`, got {len(texts)}", name)
        return _text_or_value(declared, texts[0], values[0])
    if len(texts) == 1 and _fits(declared, values[0]):  # a whole JSON array
        return values[0]
    return list(map(_text_or_value, item_types(without_none(declared)[0], values), texts, values))


def _text_or_value(declared: Type, text: str, value: Any) -> Any:
    only = single_word(declared)
    if isinstance(only, Scalar) and issubclass(only.hint, str) and _fits(only, text):
        return text
    return text if declared.hint is not Any and _fits_only_as_text(declared, text, value) else value


def _fits_only_as_text(declared: Type, text: str, value: Any) -> bool:
    return _fits(declared, text) and not _fits(declared, value)  # in this order, no record is made needlessly


def _fits(declared: Type, value: Any) -> bool:
    with suppress(TypeMismatch):
        from_json(declared, value, "")
        return True
    return False
