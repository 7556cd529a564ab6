"""Finds out whether a record stays equal if a client loads its JSON and saves it.

Only a record whose JSON may be misread is read back, as that costs more than writing it.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Callable, Iterable, Mapping
from decimal import Decimal
from functools import cache
from types import NoneType
from typing import Any, Final

from quorate.objects.json.from_json import INEXACT, construct
from quorate.objects.json.integers import quote_large_integers
from quorate.objects.json.pydantic_json import json_validator, validate_json
from quorate.objects.json.query import without_none
from quorate.objects.json.serializers import field_of, has_users_serializers, serialized_fields
from quorate.objects.validation.record_checks import are_equal, has_own_checks
from quorate.objects.validation.repetition import repeating
from quorate.objects.validation.validators import Schema, Validator, nodes_of
from quorate.objects.values.annotations import is_pydantic_class
from quorate.objects.values.hints import ANY, VARIABLE, Collection, Either, Record, Type, with_bounds
from quorate.objects.values.instances import is_written_out, layout_of
from quorate.objects.values.records import allows_extras, field_aliases

_OF_JSON: Final = (str, int, float, bool, NoneType)
_SEE_RAW_INPUT: Final = ("function-before", "function-wrap", "function-plain")
_CONVERT_TEXT: Final = ("strip_whitespace", "to_lower", "to_upper")


def may_be_inexact(record: Record) -> bool:
    """Whether the JSON of some record of this type may have the member `INEXACT`."""
    is_evident = _kinds_of_fields(record)[0].issuperset(record.fields)
    return (
        not is_evident or allows_extras(record.cls) or bool(serialized_fields(record.cls)) or may_change_input(record)
    )


def read_back(
    record: Record, shown: Any, doubtful: list[str], original: Any, to_json: Callable[[Any, Type], Any]
) -> list[str]:
    """Load the JSON *shown* as the HTTP gateway would, and return the fields that differ from the *original*.

    A *doubtful* field counts if its value differs. Any other counts only if its JSON differs too. Raises TypeError if a
    second load changes such a field again, as a validator that hashes a password does."""
    unmarked = _without_marks(shown)  # a client may replace the marked part
    with repeating():
        if (made := _load(record, unmarked)) is None:
            return []  # it is refused when it is sent back
        inexact = _differing(made, original, doubtful)
        if not may_change_input(record) or "" in serialized_fields(record.cls):
            return inexact
        again = to_json(made, record)
        again = dict(zip(shown, again, strict=True)) if type(again) is list else again
        others = (name for name in shown if name not in doubtful and shown[name] == unmarked[name])
        changed = _differing(made, original, (name for name in others if again.get(name) != shown[name]))
        if inexact or not changed:  # a field that is derived from an inexact one is only marked
            return inexact + changed
        twice = _load(record, again)
        unstable = changed if twice is None else _differing(twice, made, changed)
    if unstable:
        raise TypeError(
            f"the checks of a {record.name} would change its `{unstable[0]}` if this JSON were sent back: give that "
            "field a serializer, let them accept what they have made, or return another class"
        )
    return changed


def _load(record: Record, shown: dict[str, Any]) -> Any:
    """Return the record that a client's copy of this JSON would make, or None if it would be refused."""
    own = list(shown.values()) if issubclass(record.cls, tuple) else shown
    try:
        sent = json.loads(json.dumps(quote_large_integers(own)), parse_float=Decimal)
        return validate_json(Validator, _validator_of(record), record, sent, record.name)
    except MemoryError:
        raise
    except Exception:  # noqa: BLE001 - whatever pydantic or a check raises
        return None


def _differing(made: Any, original: Any, names: Iterable[str]) -> list[str]:
    return [name for name in names if not are_equal(field_of(made, name), field_of(original, name))]


def _without_marks(shown: Any) -> Any:
    if type(shown) is dict:
        return {name: _without_marks(one) for name, one in shown.items() if name != INEXACT}
    if type(shown) is list:  # a named tuple has its mark as a last item
        return [_without_marks(one) for one in shown if type(one) is not dict or list(one) != [INEXACT]]
    return shown


def is_kept_by_checks(
    record: Record, shown: dict[str, Any], value: Any, copy: Callable[[Any], Any], to_json: Callable[[Any, Type], Any]
) -> bool:
    """A quick test that the code of a class leaves a record as it is. If it fails, `read_back` decides.

    Code that sees only converted values cannot tell where they came from, so the gateway's reader is not needed."""
    if type(value) is not record.cls or _depends_on_spelling(record):
        return False
    try:
        with repeating():
            if (validator := _validator_of(record)) is None:
                made = construct(record, {name: copy(field_of(value, name)) for name in shown})
            else:
                text = validator.core.dump_json(value, round_trip=True, by_alias=False, warnings=False)
                made = validator.core.validate_json(text, by_alias=False, by_name=True)
            return bool(to_json(made, record) == shown)
    except MemoryError:
        raise
    except Exception:  # noqa: BLE001 - whatever pydantic or a check raises
        return False


@cache
def _depends_on_spelling(record: Record) -> bool:
    """Whether the user's code writes a part of a record's JSON, or sees one before it is converted."""
    sees_input = any(node["type"] in _SEE_RAW_INPUT or node.get("custom_init") for node in _schema_nodes(record))
    return sees_input or has_users_serializers(record.cls)


def _schema_nodes(record: Record) -> Iterable[Schema]:
    validator = _validator_of(record)
    return () if validator is None or validator.problem else nodes_of(validator.schema)


@cache
def _validator_of(record: Record) -> Validator | None:
    return json_validator(Validator, record.hint, record.name)


@cache
def may_change_input(record: Record) -> bool:
    """Whether a class may store other values than it is given, by its own code or pydantic's string conversions."""
    cls, nodes = record.cls, _schema_nodes(record)
    if any(node.get(key) or node.get("config", {}).get(f"str_{key}") for node in nodes for key in _CONVERT_TEXT):
        return True
    has_converters = any(one.converter for one in getattr(cls, "__attrs_attrs__", ()))
    hooks = () if is_pydantic_class(cls) else (getattr(cls, name) for name in ("__new__", "__init__", "__setattr__"))
    has_descriptors = (layout := layout_of(cls)) is not None and bool(layout.descriptors)
    return has_own_checks(cls) or has_converters or has_descriptors or any(map(is_written_out, hooks))


def doubtful_fields(record: Record, values: Mapping[str, Any], shown: dict[str, Any]) -> list[str]:
    """The fields that have a serializer, or whose annotation does not tell what their JSON stands for."""
    (evident, untyped), serialized = _kinds_of_fields(record), serialized_fields(record.cls)
    if evident.issuperset(shown) and not serialized:
        return []

    def is_ambiguous(name: str) -> bool:
        return (name in record.fields and name not in untyped) or not _is_json(values.get(name))

    return [name for name in shown if {name, ""} & serialized or (name not in evident and is_ambiguous(name))]


@cache
def _kinds_of_fields(record: Record) -> tuple[set[str], set[str]]:
    """The fields whose JSON has one reading, and those in which at least plain JSON is read as it is."""
    aliases = field_aliases(record.cls) if is_pydantic_class(record.cls) else {}
    fields = {name: _parts(one) for name, one in with_bounds(record).fields.items() if aliases.get(name, name) == name}
    evident = {name for name, parts in fields.items() if not any(map(_is_ambiguous, parts))}
    return evident, {name for name, parts in fields.items() if all(map(_keeps_json, parts))}


def _parts(declared: Type) -> list[Type]:
    """A type and its parts, outside of the records that are marked by themselves."""
    for one in (found := [declared]):
        found += one.parts
    return found


def _is_ambiguous(declared: Type) -> bool:
    is_union = len(options := without_none(declared)) > 1 and not all(isinstance(one, Record) for one in options)
    return is_union or declared in (ANY, VARIABLE) or declared.hint is re.Pattern  # its flags are not written


def _keeps_json(declared: Type) -> bool:
    is_container = isinstance(declared, Either) or (isinstance(declared, Collection) and declared.cls in (list, dict))
    return is_container or declared in (ANY, VARIABLE) or declared.hint in _OF_JSON


def _is_json(value: Any) -> bool:
    if type(value) is dict:
        return all(type(key) is str and _is_json(item) for key, item in value.items())
    if type(value) is list:
        return all(map(_is_json, value))
    is_finite = type(value) is not float or math.isfinite(value)
    return type(value) in _OF_JSON and is_finite and quote_large_integers(value) is value
