"""Enforces what annotations and records declare beyond their types. A verdict depends only on values.

An argument's records must pass their class's own checks again, and come out equal. A stored record must only keep its
limits: the code of its class runs when Python runs it. A violation stands if the value that is replaced had it too.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Iterator, Mapping
from contextlib import suppress
from functools import cached_property, partial
from typing import Any, Final

from quorate.contract.nesting import with_equal_nesting
from quorate.objects.validation.record_checks import Constraint, RecordCheck, check_of
from quorate.objects.validation.repetition import repeating
from quorate.objects.validation.validators import Depth, Validator, skipped_in
from quorate.objects.values import codec
from quorate.objects.values.annotations import declares_check
from quorate.objects.values.converters import have_types
from quorate.objects.values.forms import FORMS
from quorate.objects.values.hints import ANY, VARIABLE, Record, Scalar, Type, record_of
from quorate.objects.values.instances import FIELDS_SET, generic_origin_of, layout_of
from quorate.objects.values.records import is_model
from quorate.objects.values.scopes import Scope
from quorate.objects.values.validation_errors import is_validation_error

_ATOMS: Final = codec.ATOMS
_Violation = tuple[Exception, list[object]]
"""The error of a check, with a key for each thing that is wrong."""


class Checks:
    """Makes the checks of the places where values arrive or are stored. Their records' classes are in *scope*."""

    def __init__(self, scope: Scope, *, is_for_arguments: bool) -> None:
        self.scope: Final = scope
        self._is_for_arguments: Final = is_for_arguments

    def of(self, hint: Any, declared: Type, title: str, default: Any = ...) -> Check | None:
        """The check of one annotation, or None if no value of its type can violate anything. A *default* of None is
        allowed, as it is for its type."""
        validator = Validator(hint, title, Depth.OUTSIDE_RECORDS)
        constraint = Constraint(validator, type(None) if default is None else None) if declares_check(hint) else None
        records = self._checked_within(declared)
        return Check(self, constraint, records, skipped_in(hint)) if constraint or records else None

    def repeats(self, check: RecordCheck) -> bool:
        """Whether the code of a record's class runs again."""
        return check.repeats_on_arrival if self._is_for_arguments else check.repeats_when_stored

    def has_checks(self, cls: type) -> bool:
        """Whether this is a class of records with checks."""
        return (check := check_of(cls)) is not None and bool(check.fields or self.repeats(check))

    @cached_property
    def _checked(self) -> list[RecordCheck]:
        return [check for one in self.scope if self.has_checks(one.cls) and (check := check_of(one.cls))]

    def _checked_within(self, declared: Type) -> list[RecordCheck]:
        classes = classes_within(declared, self.scope) if self._checked else ()
        return [check for check in self._checked if check.layout.cls in classes]


def classes_within(declared: Type, scope: Scope) -> set[type]:
    """The classes of all records that a value of this type may hold: also subclasses, and any under `Any`."""
    found: set[type] = set()
    for one in (waiting := [declared]):
        waiting += one.parts
        if one in (ANY, VARIABLE) or (isinstance(one, Scalar) and _may_contain_anything(one.hint)):
            return {layout.cls for layout in scope}
        if isinstance(one, Record):
            waiting += one.given.values()
        if isinstance(one, Record) and one.cls not in found:
            found.add(one.cls)
            base = generic_origin_of(one.cls) or one.cls
            waiting += (*one.fields.values(), *(record_of(each.cls) for each in scope if base in each.cls.__mro__))
    return found


def _may_contain_anything(cls: type) -> bool:
    """Whether an instance may be a record, or hold one, although the class has no fields."""
    if (layout := layout_of(cls)) is not None:
        return layout.is_mutable or layout.base in (tuple, frozenset)
    return cls.__module__ not in ("builtins", "datetime", "decimal", "fractions", "ipaddress", "uuid")


def _records_in(value: Any) -> list[tuple[RecordCheck, Any, Mapping[str, Any]]]:
    """Return each record with its check and its values, before those inside it."""
    found, seen, waiting = [], set[int](), [value]
    for one in waiting:
        if (kind := type(one)) in _ATOMS or id(one) in seen:
            continue
        if (check := check_of(kind)) is not None:
            found.append((check, one, values := check.values_of(one)))
            if not have_types(values.values(), _ATOMS):
                waiting += values.values()
                seen.update([id(one)] * check.layout.is_mutable)  # the codec shares only what is mutable
            continue
        if not isinstance(one, Hashable):
            seen.add(id(one))
        if kind is list or kind is tuple:
            waiting += one
        elif kind is dict:
            waiting += (*one, *one.values())
        elif kind is set or kind is frozenset:
            waiting += sorted((item for item in one if type(item) not in _ATOMS), key=_encoded)
        elif kind in FORMS and hasattr(kind, "__iter__") and kind is not range:
            waiting += FORMS[kind].parts(one)
    return found


class Check:
    """The check of one parameter or field, or of the keys or entries of a container."""

    def __init__(
        self, checks: Checks, constraint: Constraint | None, records: list[RecordCheck], skipped: tuple[type, ...]
    ) -> None:
        self._checks: Final = checks
        self.constraint: Final = constraint
        self._has_records: Final = bool(records)
        self._skipped: Final = skipped
        constraints = filter(None, [constraint, *(one for check in records for _, one in check.fields)])
        is_pure = all(one.is_pure for one in constraints) and not any(one.layout.may_not_read_back for one in records)
        self.is_quick: Final = is_pure and not any(map(checks.repeats, records))
        """Whether it runs no code of the user's."""

    def passes(self, value: Any) -> bool:
        """A quick test that runs no check of the user's. If it fails, `enforce` decides."""
        if self.constraint is not None and not self.constraint.passes(value):
            return False
        for check, _, values in _records_in(value) if self._has_records else ():
            if not self.is_quick and (self._checks.repeats(check) or check.layout.may_not_read_back):
                return False
            for name, constraint in check.fields:
                if name in values and not constraint.passes(values[name]):
                    return False
        return True

    @with_equal_nesting
    def enforce(self, value: Any, before: Callable[[], Any] | None = None) -> None:
        """Raise an error for a violation, unless the value that *before* returns has it too."""
        allowed: Counter[object] | None = None
        with repeating():
            for error, keys in self._violations(value, self.constraint):
                if allowed is None:
                    allowed = Counter()
                    with suppress(TypeError):  # it no longer fits its type
                        old = () if before is None else self._violations(before(), self.constraint)
                        allowed.update([key for _, each in old for key in each])
                allowed.subtract(keys)
                if any(allowed[key] < 0 for key in keys):
                    raise error

    @with_equal_nesting
    def enforce_passed(self, value: Any, *, with_records: bool) -> None:
        """Raise an error for a violation in what one method passes to another. That need not be storable, and may be
        what pydantic would convert, such as a tuple for a list."""
        with repeating():
            if self.constraint is not None:
                self.constraint.enforce(value, self._copy, may_convert=True)
            for error, _ in self._violations(value, None) if with_records else ():
                raise error

    def _copy(self, value: Any) -> Any:
        with suppress(TypeError):
            return value if type(value) in _ATOMS else codec.read(codec.write(value), self._checks.scope)
        return value

    def _violations(self, value: Any, own: Constraint | None) -> Iterator[_Violation]:
        records = _records_in(value) if self._has_records else []
        parts = [
            (one, values[name], is_model(type(record)) and name in getattr(record, FIELDS_SET))
            for check, record, values in records
            for name, one in check.fields
            if name in values
        ]
        for constraint, part, is_set in [(own, value, False), *parts] if own else parts:
            enforce = partial(constraint.enforce, part, self._copy, is_set=is_set)
            if not constraint.passes(part) and (error := _failure(enforce)):
                yield error, _keys_of(error, constraint, part)
        trusted = _marked(records, self._skipped)
        for check, _, values in records:
            trusted |= _marked(_records_in(list(values.values())), check.skipped) if check.skipped else set()
        for check, record, _ in reversed(records):
            is_repeated = self._checks.repeats(check) and id(record) not in trusted
            if is_repeated and (error := _failure(partial(check.repeat, record, self._copy))):
                yield error, [_encoded(record) or object()]  # its code stops at the first thing that is wrong


def _marked(records: list[tuple[RecordCheck, Any, Mapping[str, Any]]], skipped: tuple[type, ...]) -> set[int]:
    """The ids of the records of the *skipped* classes, and of those inside them."""
    return {id(one) for _, one, _ in _records_in([one for _, one, _ in records if isinstance(one, skipped)])}


def _failure(run: Callable[[], None]) -> Exception | None:
    try:
        run()
    except MemoryError:
        raise
    except Exception as error:  # noqa: BLE001 - a check that fails for any reason refuses the value
        return error
    return None


def _keys_of(error: Any, constraint: Constraint, value: Any) -> list[object]:
    is_itemised = is_validation_error(type(error).__name__, type(error).__module__) and not constraint.hides_errors
    wrong = error.errors() if is_itemised else [{"type": "", "loc": (), "input": value}]
    return [  # without indexes, which change when an item moves
        (
            constraint,
            one["type"],
            _encoded(one["input"]) or object(),
            *(step for step in one["loc"] if type(step) is str),
        )
        for one in wrong
    ]


def _encoded(value: Any) -> bytes:
    with suppress(TypeError):
        return codec.write(value)
    return b""
