"""Lets pydantic judge the JSON for an annotation that involves it.

What only Quorate spells so is rewritten first: a field's Python name for its alias, an enum member's name, `$type`,
pairs for a dictionary, and base64. Where pydantic's JSON cannot say the same, it gets Python's values instead.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from contextlib import suppress
from decimal import Decimal
from enum import Enum
from fractions import Fraction
from functools import cache, partial
from typing import Any, Final, NamedTuple, TypeVar

import msgspec

from quorate import features
from quorate.objects.call_context import has_feature
from quorate.objects.json.from_json import PLACE, Reader, constructor_parameters, has_tag, members_of, required_fields
from quorate.objects.json.query import without_none
from quorate.objects.validation.validators import DECLARED_AS, Schema, Validator, nodes_of
from quorate.objects.values.annotations import (
    declares_check,
    field_hints,
    involves_pydantic,
    is_pydantic_class,
    is_pydantic_type,
)
from quorate.objects.values.display import alternatives, item_types, tag_of
from quorate.objects.values.hints import (
    ANY,
    Choice,
    Collection,
    Constrained,
    Dictionary,
    Either,
    Record,
    Scalar,
    Type,
    TypeMismatch,
)
from quorate.objects.values.instances import layout_of
from quorate.objects.values.records import is_root_model
from quorate.objects.values.validation_errors import validate

_Validator = TypeVar("_Validator")
_Make = Callable[[Any, str], Validator]
"""The class of the validators, which depends on the state format."""

_BITS_MAX: Final = 4096
"""Maximum bits of an integer that is written as JSON; Python refuses much longer ones."""


def json_validator(make: Callable[[Any, str], _Validator], hint: Any, title: str) -> _Validator | None:
    """The validator for `validate_json`, or None if pydantic has no part in the annotation or cannot judge all."""
    validator: Any = make(hint, title)
    return validator if declares_check(hint) or (involves_pydantic(hint) and not validator.problem) else None


def validate_json(make: _Make, validator: Validator | None, declared: Type, value: Any, path: str) -> Any:
    """Convert parsed JSON, whose fractions are `Decimal`. Raises TypeMismatch, or what pydantic and its validators
    raise."""
    return _Respeller(make).validate(validator, declared, value, path)


@cache
def _of_field(make: _Make, cls: type, name: str) -> Validator | None:
    return json_validator(make, field_hints(cls)[name], f"{cls.__name__}.{name}")


@cache
def _of_record(make: _Make, record: Record) -> Validator:
    return make(record.hint, record.name)


class _Members(NamedTuple):
    """How pydantic reads the JSON object of one class."""

    keys: dict[str, str | None]
    """The member for each field. It is None for one that only an `AliasPath` leads to."""
    own: dict[str, str | None]
    """The field for each member that it reads. It is None for the start of an `AliasPath`."""
    written: dict[str, str | None]
    """The field for each other member of its output. It is None for a computed field."""
    allows_extras: bool


@cache
def _members_in(validator: Validator) -> dict[type, _Members]:
    found: dict[Any, _Members] = {}
    for node in (node for node in nodes_of(validator.schema) if node["type"] in ("model", "dataclass", "typed-dict")):
        inner = node
        while "schema" in inner:
            inner = inner["schema"]
        if "fields" in inner and not node.get("root_model"):
            cls: Any = node.get("cls", dict)
            found[getattr(cls, DECLARED_AS, cls)] = _members_of(inner, node.get("config", {}))
    return found


@cache
def _revalidates(validator: Validator) -> bool:
    """Whether pydantic reads the fields of an instance again. It would look for their aliases, and take defaults."""
    nodes = nodes_of(validator.schema) if has_feature(features.PLAIN_RECORDS) else ()
    return any(
        node.get("revalidate_instances", node.get("config", {}).get("revalidate_instances")) == "always"
        for node in nodes
    )


@cache
def _writes_integers(validator: Validator) -> bool:
    """Whether an integer has a serializer, so that text such as "0xff" is meant for its validator."""
    nodes = nodes_of(validator.schema) if has_feature(features.PLAIN_RECORDS) else ()
    return any("serialization" in node and node.get("schema", {}).get("type") == "int" for node in nodes)


def _members_of(node: Schema, config: Schema) -> _Members:
    fields = node["fields"] if type(node["fields"]) is dict else {one["name"]: one for one in node["fields"]}
    found = _Members({}, {}, {}, node.get("extra_behavior", config.get("extra_fields_behavior")) == "allow")
    for name, field in fields.items():
        alias = field.get("validation_alias", name) if config.get("validate_by_alias", True) else name
        paths = [[alias]] if type(alias) is str else alias if type(alias[0]) is list else [alias]
        paths = paths + [[name]] * config.get("validate_by_name", False)
        found.keys[name] = next((path[0] for path in paths if len(path) == 1), None)
        found.own.update({path[0]: name if len(path) == 1 else None for path in paths} | found.own)
        found.written[field.get("serialization_alias", name)] = name
    for one in node.get("computed_fields", ()):
        found.written.update(dict.fromkeys((one["property_name"], one.get("alias", one["property_name"]))))
    return found


class _Respeller(Reader):
    """Rewrites JSON for a validator. Without one, as inside a class that pydantic does not know, it converts."""

    _validator: Validator | None = None
    _by_name: bool | None = None

    def __init__(self, make: _Make) -> None:
        super().__init__()
        self._make: Final = make

    def validate(self, validator: Validator | None, declared: Type, value: Any, path: str) -> Any:
        outer, self._validator, self._by_name = (self._validator, self._by_name), validator, None
        try:
            core = None if validator is None else validator.core
            given, by_name = self.convert(declared, value, path), self._by_name
        finally:
            self._validator, self._by_name = outer
        if core is None or validator is None:
            return given
        if _is_json(given):
            run = partial(core.validate_json, json.dumps(given), by_name=by_name)
        else:
            by_name = by_name or _revalidates(validator) or None
            run = partial(core.validate_python, given, strict=False, by_name=by_name)
        if has_feature(features.PLAIN_RECORDS):
            run = partial(validate, run, given, validator.hint, validator.title)
        try:
            return run()
        except Exception as error:
            vars(error)[PLACE] = path, None
            raise

    def _field(self, record: Record, name: str, value: Any, path: str) -> Any:
        return self.validate(_of_field(self._make, record.cls, name), record.fields[name], value, path)

    def _dispatch(self, declared: Type, value: Any, path: str) -> Any:
        if self._validator is None and isinstance(declared, Record) and is_pydantic_class(declared.cls):
            return self.validate(_of_record(self._make, declared), declared, value, path)
        if self._validator is None:
            return super()._dispatch(declared, value, path)
        if type(value) in (bool, int, list) and has_feature(features.PLAIN_RECORDS):
            value = _read_alike(declared, value, path)
        match declared:
            case Either() | Constrained():
                return self._alternative(alternatives(declared), value, path)
            case Record() if _takes(declared, value):
                return self._object(declared, value, path)
            case Dictionary() if type(value) is list:
                return self.validate(None, declared, value, path)
            case Dictionary() if type(value) is dict:
                of_key, of_value = declared.parts
                members = ((name, item, f"{path}.{name}") for name, item in members_of(value, path))
                return {self.convert(of_key, key, at): self.convert(of_value, item, at) for key, item, at in members}
            case Collection() if type(value) is list:
                return self._items(declared, value, path)
        return self._plain(value, path) if (own := self._own_scalar(declared, value, path)) is None else own

    def _plain(self, value: Any, path: str) -> Any:
        if type(value) is dict:
            return {name: self.convert(ANY, item, f"{path}.{name}") for name, item in members_of(value, path)}
        if type(value) is list:
            return self._items(ANY, value, path)
        if type(value) is Decimal and not value.is_snan():
            return float(value)
        if value is not None and type(value) not in (str, int, float, bool):
            raise TypeMismatch("Expected JSON", path)
        return value

    def _items(self, declared: Type, value: list[Any], path: str) -> list[Any]:
        pairs = enumerate(zip(item_types(declared, value), value, strict=False))
        return [self.convert(one, item, f"{path}[{index}]") for index, (one, item) in pairs]

    def _own_scalar(self, declared: Type, value: Any, path: str) -> Any:
        """Return what pydantic needs for a scalar that it would misread or refuse, or else None."""
        if declared.hint is Decimal and type(value) is Decimal:
            return str(value)  # with all its digits
        if declared.hint is Fraction and type(value) is Decimal and has_feature(features.PLAIN_RECORDS):
            return str(value) if abs(value.adjusted()) < _BITS_MAX // 4 else ""
        if declared.hint is int and type(value) is str and self._validator and _writes_integers(self._validator):
            return None
        if isinstance(declared, Choice) or (isinstance(declared, Scalar) and _has_own_spelling(declared.hint, value)):
            with suppress(TypeMismatch):
                made = self.validate(None, declared, value, path)
                is_plain_member = isinstance(made, Enum) and type(made.value) in (str, int) and type(declared) is Scalar
                return made.value if is_plain_member else made
        return None

    def _alternative(self, options: list[Type], value: Any, path: str) -> Any:
        """Respell a value for the member of a union that it means. Of records, only one may fit."""
        records = [one for one in options if isinstance(one, Record) and _takes(one, value)]
        for tagged in (one for one in records if len(records) > 1 and has_tag(one, value)):
            return self.validate(_of_record(self._make, tagged), tagged, value, path)
        collections = [one for one in options if isinstance(one, Collection) and _takes(one, value)]
        collections.sort(key=lambda one: isinstance(one, Dictionary))
        fitting, mismatches = {}, []
        for option in (*records, *collections):
            try:
                fitting[option] = self.convert(option, value, path)
            except TypeMismatch as mismatch:
                mismatches.append(mismatch)
        records = [one for one in records if one in fitting]
        if len(records) > 1 and len(records := [one for one in records if self._accepts(one, value, path)]) > 1:
            tags = " or ".join('"{}": "{}"'.format(*tag_of(one)) for one in records)
            raise TypeMismatch(f"Several classes fit: add {tags}", path)
        if fitting:
            return fitting[(*records, *fitting)[0]]
        if mismatches and not any(one.hint is Any for one in options):
            raise max(mismatches, key=lambda one: len(one.args[1]))
        hints = [one.hint for one in options]
        if type(value) is Decimal and Decimal in hints and str in hints:  # its digits would stay text
            return value
        is_declared = type(value) in hints and type(value) is not Decimal
        spellings = () if is_declared else (self._own_scalar(one, value, path) for one in options)
        return next((one for one in spellings if one is not None), self._plain(value, path))

    def _accepts(self, record: Record, value: Any, path: str) -> bool:
        with suppress(TypeMismatch, ValueError):
            self.validate(_of_record(self._make, record), record, value, path)
            return True
        return False

    def _object(self, record: Record, value: Any, path: str) -> Any:
        assert self._validator is not None
        if is_root_model(record.cls):
            is_wrapped = type(value) is dict and [name for name in value if name != "$type"] == ["root"]
            return self.convert(record.fields["root"], value["root"] if is_wrapped else value, path)
        if _is_unknown(record) or self._validator.takes_instances_of(record.cls):
            return self.validate(None, record, value, path)
        if type(value) is list:
            return self._items(record, value, path)
        if later := [name for name in record.fields if name in value and name not in constructor_parameters(record)]:
            return self._with_later_fields(record, value, later, path)
        names: dict[str, str | None] = {name: name for name in record.fields}
        members = _members_in(self._validator).get(record.cls) or _Members(names, names, {}, True)
        given = {name: item for name, item in members_of(value, path) if (name, item) != tag_of(record)}
        return self._members(record, members, given, path)

    def _with_later_fields(self, record: Record, value: dict[str, Any], later: list[str], path: str) -> Any:
        """Make a dataclass, and then set its fields with `init=False`, which pydantic would refuse."""
        others = {name: item for name, item in value.items() if name not in later}
        made = self.validate(_of_record(self._make, record), record, others, path)
        for name in later:
            object.__setattr__(made, name, self._field(record, name, value[name], f"{path}.{name}"))
        return made

    def _members(self, record: Record, members: _Members, given: dict[str, Any], path: str) -> dict[str, Any]:
        # An alias may be another field's name, so the other members decide which spelling an object uses.
        uses_names = any(key in members.keys and key not in members.own for key in given)
        respelled, seen = {}, set()
        for key, item in given.items():
            at, name = f"{path}.{key}", members.own.get(key)
            if (uses_names and key in members.keys) or (key in members.written and key not in members.own):
                if (name := key if key in members.keys else members.written[key]) is None:
                    continue
                self._by_name = self._by_name or members.keys[name] is None or None
                key = members.keys[name] or name
            elif key not in members.own and not members.allows_extras:
                raise TypeMismatch(f"{record.name} has only these fields: {', '.join(record.fields)}", at)
            if name is not None and name in seen:
                raise TypeMismatch(f"The field {name} is given twice", at)
            seen.add(name)
            respelled[key] = self.convert(record.fields.get(name or "", ANY), item, at)
        varying = layout.optional.intersection(required_fields(record)) if (layout := layout_of(record.cls)) else set()
        for name in sorted(varying - seen):
            raise TypeMismatch(f"Missing required field of {record.name}", f"{path}.{name}")
        return respelled


def _has_own_spelling(cls: type, value: Any) -> bool:
    if cls is int:  # one from 2^53 travels as text, also to a strict field
        return type(value) is Decimal or (type(value) is str and (len(value) >= len(str(2**53)) or "x" in value))
    is_users = layout_of(cls) is not None and not is_pydantic_type(cls)
    return is_users or cls is bytearray or (cls is bytes and type(value) is dict)


def _read_alike(declared: Type, value: Any, path: str) -> Any:
    """Decide on a number that only some releases of pydantic accept."""
    hint = options[0].hint if len(options := without_none(declared)) == 1 else None
    if (hint, type(value)) in ((Fraction, bool), (Decimal, list)):
        raise TypeMismatch(f"Expected a valid `{options[0].name}`", path)
    return float(Decimal(value)) if hint is float and type(value) is int and abs(value) >> 53 else value


def _is_unknown(record: Record) -> bool:
    return issubclass(record.cls, msgspec.Struct) or hasattr(record.cls, "__attrs_attrs__")


def _takes(declared: Record | Collection, value: Any) -> bool:
    """Whether a JSON value has the shape of a record or a collection."""
    if isinstance(declared, Record):
        is_array = type(value) is list and issubclass(declared.cls, tuple | msgspec.Struct)
        return is_array or type(value) is dict or (is_root_model(declared.cls) and value is not None)
    return type(value) is list or (type(value) is dict and isinstance(declared, Dictionary))


def _is_json(value: Any) -> bool:
    if type(value) is dict:
        return all(type(key) is str and _is_json(item) for key, item in value.items())
    if type(value) is list:
        return all(map(_is_json, value))
    return value is None or type(value) in (str, float, bool) or (type(value) is int and value.bit_length() < _BITS_MAX)
