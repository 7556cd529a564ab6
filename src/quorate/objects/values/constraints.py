"""Enforces what annotations and records declare beyond their types, in class versions of state format 6.

Pydantic judges an annotation's constraints, and a record is judged by its own class, wherever it is. Both get a copy,
since they may change it. They run like a method, and see the agreed time.

A stored value may be older than a constraint. So a change is refused only for a violation that was not there before.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import cache, cached_property, partial
from importlib import import_module
from typing import Any, Final

from quorate.contract.nesting import with_equal_nesting
from quorate.objects.values import codec
from quorate.objects.values.annotations import (
    declares_check,
    field_hints,
    hints_within,
    is_configured,
    is_pydantic_class,
    is_pydantic_type,
)
from quorate.objects.values.hints import ANY, VARIABLE, Record, Scalar, Type, record_of
from quorate.objects.values.instances import EXTRA, FIELDS_SET, Layout, generic_origin_of, layout_of
from quorate.objects.values.records import has_init_variables, input_names, is_model, is_root_model, post_init_of
from quorate.objects.values.scopes import Scope
from quorate.objects.values.validation import fails_on_its_own
from quorate.objects.values.validators import IN_STORED_RECORD, Validator, checks_more_than_types

_Test = Callable[[Any], bool]
_REFUSALS: Final = (ValueError, TypeError, AttributeError)
_FLAT: Final = frozenset({*codec.ATOMS, list, set, frozenset, dict, tuple})
"""Types whose comparison with what pydantic has made of them runs no code of the user's."""


class Constraint:
    """The checks of one annotation, outside of its records. A default of None is allowed, as it is for its type."""

    def __init__(self, hint: Any, title: str, default: Any = ...) -> None:
        self.validator: Final = Validator(hint, title, revalidates=True)
        self._may_be_none: Final = default is None

    def enforce(self, value: Any, context: object = None) -> None:
        """Raise unless pydantic accepts the value as it is, or makes it again from its serialized form."""
        if value is None and self._may_be_none:
            return
        validator = self.validator
        validate = validator.core.validate_python
        try:
            if not _are_equal(validate(value, context=context, by_name=True), value):
                raise _converted(validator.title, value)
        except _REFUSALS:
            with suppress(*_REFUSALS):
                if _are_equal(validate(validator.dump(value), context=context, by_name=True), value):
                    return
            raise

    def violations(self, value: Any) -> Counter[bytes]:
        """Identify each violation by its kind and its value, which stay the same when an item moves."""
        try:
            self.enforce(value)
        except _REFUSALS as error:
            errors = error.errors() if isinstance(error, import_module("pydantic_core").ValidationError) else ()
            with suppress(TypeError):
                return Counter([codec.write((one["type"], one["input"])) for one in errors] or [codec.write(value)])
            return Counter([codec.write(value)])
        return Counter()

    def quick_test(self) -> _Test:
        """Return a test that runs no code of the user's. It may fail for a value that `enforce` accepts."""
        if not self.validator.runs_no_code:
            return _never
        validate = self.validator.core.validate_python

        def passes(value: Any) -> bool:
            try:
                return (made := validate(value)) is value or (type(value) in _FLAT and made == value)
            except (ValueError, TypeError, ArithmeticError):
                return False

        return passes


def _never(_: Any) -> bool:
    return False


def _are_equal(made: Any, value: Any) -> bool:
    with suppress(TypeError, ArithmeticError):  # a NaN or a record with `eq=False` is equal in its encoding
        return bool(made is value or made == value or codec.write(made) == codec.write(value))
    return False


def _converted(title: str, value: Any) -> TypeError:
    return TypeError(f"pydantic would convert this `{type(value).__name__}` for {title}: give it the converted value")


class _RecordCheck:
    """Repeats the checks of one class on an instance."""

    def __init__(self, layout: Layout) -> None:
        cls = layout.cls
        self._layout: Final = layout
        is_pydantics = is_pydantic_class(cls) or is_configured(cls)
        self._validator: Final = Validator(cls, cls.__name__, revalidates=True) if is_pydantics else None
        self._aliases: Final = input_names(cls) if is_pydantic_class(cls) else {}
        hints = {} if is_pydantics and not why_unrepeatable(cls) else field_hints(cls)
        self.fields: Final = {
            name: Constraint(hint, f"{cls.__name__}.{name}") for name, hint in hints.items() if declares_check(hint)
        }
        self._of_attrs: Final = [one for one in getattr(cls, "__attrs_attrs__", ()) if one.validator is not None]
        self._post_init: Final = None if is_model(cls) else post_init_of(cls)

    @cached_property
    def runs_code(self) -> bool:
        """Whether the class has checks other than the constraints in `fields`."""
        cls = self._layout.cls
        has_validators = is_configured(cls) or (is_pydantic_class(cls) and checks_more_than_types(cls))
        return bool(has_validators or self._of_attrs or self._post_init)

    def run(self, made: Any, context: object) -> Any:
        """Check an instance, and return it as its checks have left it. *context* is None for an argument."""
        for name, constraint in self.fields.items():
            if not self._is_default(name, value := getattr(made, name)):
                constraint.enforce(value, context)
        for field in self._of_attrs:
            field.validator(made, field, getattr(made, field.name))
        if reason := why_unrepeatable(type(made)):
            if context is None:  # a stored one was made by its constructor, at the replicas
                raise TypeError(reason)
        elif self._validator is not None:
            return self._validate(self._validator, made, context)
        elif self._post_init is not None:
            self._post_init(made)
        return made

    def _is_default(self, name: str, value: Any) -> bool:
        """Pydantic does not validate a default."""
        make = self._layout.fields.get(name)
        return make is not None and _are_equal(make(), value)

    def _validate(self, validator: Validator, made: Any, context: object) -> Any:
        values = self._given(made)
        try:
            checked = self._construct(validator, values, context)
            for name in (name for name in self._of_pydantic_types if name in values):
                if not _are_equal(getattr(checked, name), values[name]):
                    raise _converted(f"{validator.title}.{name}", values[name])
        except _REFUSALS:
            with suppress(*_REFUSALS):  # as in `Constraint.enforce`
                dumped = {"root": validator.dump(made)} if is_root_model(type(made)) else validator.dump(made)
                serialized = {name: dumped[name] if name in dumped else values[name] for name in values}
                checked = self._construct(validator, serialized, context)
                if all(_are_equal(getattr(checked, name), value) for name, value in values.items()):
                    return checked
            raise
        return checked

    @cached_property
    def _of_pydantic_types(self) -> list[str]:
        """The fields whose type only pydantic can tell."""
        hints = field_hints(self._layout.cls)
        return [name for name, hint in hints.items() if any(map(is_pydantic_type, hints_within(hint)))]

    def _given(self, made: Any) -> dict[str, Any]:
        """What the constructor was given, by the names of the fields."""
        names, are_set = self._layout.fields, getattr(made, FIELDS_SET, ())
        if not is_model(type(made)):
            values = {name: getattr(made, name) for name in names if made.__dataclass_fields__[name].init}
        elif None in self._aliases.values():  # an extra member could stand in for a field
            values = {name: vars(made)[name] for name in names}
        else:
            extras = {
                key: one for key, one in (getattr(made, EXTRA) or {}).items() if key not in self._aliases.values()
            }
            values = extras | {name: vars(made)[name] for name in names}
        return {name: one for name, one in values.items() if name in are_set or not self._is_default(name, one)}

    def _construct(self, validator: Validator, values: dict[str, Any], context: object) -> Any:
        cls, core = self._layout.cls, import_module("pydantic_core")
        validate = partial(validator.core.validate_python, by_name=True, context=context)
        if is_root_model(cls):
            return validate(values.get("root", core.PydanticUndefined))
        given = {self._aliases.get(name) or name: one for name, one in values.items()}  # its own code expects these
        given = given if len(given) == len(values) else dict(values)
        if is_model(cls):
            return validate(given)
        validate(core.ArgsKwargs((), given), self_instance=(made := object.__new__(cls)))
        return made


_check_of: Final[Callable[[Layout], _RecordCheck]] = cache(_RecordCheck)


def why_unrepeatable(cls: type) -> str:
    """Why replicas cannot repeat the checks of a record that a Python client has made, or ""."""
    if not has_init_variables(cls) or not (post_init_of(cls) or is_pydantic_class(cls)):
        return ""
    return (
        f"replicas cannot repeat the checks of a {cls.__name__}, as its `InitVar` does not travel: make that a field, "
        "or let the method make the record"
    )


class Checks:
    """Makes the checks of the places where values arrive or are stored. Their records' classes are in *scope*."""

    def __init__(self, scope: Scope, *, is_for_arguments: bool) -> None:
        self._scope: Final = scope
        self._context: Final = None if is_for_arguments else IN_STORED_RECORD

    def of(self, hint: Any, declared: Type, title: str, default: Any = ...) -> Check | None:
        """The check of one annotation, or None if no value of its type can violate anything."""
        constraint = Constraint(hint, title, default) if declares_check(hint) else None
        if not self._may_hold_checked(declared):
            return None if constraint is None else Check(self, constraint, constraint.quick_test())
        return Check(self, constraint, _never if constraint else self._quick_test(declared))

    def _is_checked(self, layout: Layout) -> bool:
        if layout.module.startswith("pydantic.") and not layout.fields:
            return False
        check = _check_of(layout)
        return bool(check.fields or check.runs_code or (self._context is None and is_pydantic_class(layout.cls)))

    @cached_property
    def _has_checked(self) -> bool:
        return any(map(self._is_checked, self._scope))

    def _may_hold_checked(self, declared: Type) -> bool:
        seen: set[type] = set()
        for one in (found := [declared]):
            found += one.parts
            if one in (ANY, VARIABLE) or (isinstance(one, Scalar) and _may_contain_anything(one.hint)):
                return self._has_checked
            if isinstance(one, Record):
                found += one.given.values()
            if isinstance(one, Record) and one.cls not in seen:
                seen.add(one.cls)
                base = generic_origin_of(one.cls) or one.cls
                below = [layout for layout in self._scope if base in layout.cls.__mro__]
                if any(map(self._is_checked, below)):
                    return True
                found += (*one.fields.values(), *(record_of(layout.cls) for layout in below))
        return False

    def _quick_test(self, declared: Type) -> _Test:
        """Test a record of exactly the declared class by its fields, if they have all its checks."""
        layout = layout_of(declared.cls) if isinstance(declared, Record) else None
        if layout is None or layout.has_hooks or is_pydantic_class(layout.cls) or _check_of(layout).runs_code:
            return lambda value: type(value) in codec.ATOMS
        if any(map(self._may_hold_checked, record_of(cls := layout.cls).fields.values())):
            return _never
        tests = [(name, one.quick_test()) for name, one in _check_of(layout).fields.items()]

        def passes(value: Any) -> bool:
            for name, test in tests:
                if not test(getattr(value, name, None)):
                    return False
            return type(value) is cls

        return passes

    def copy(self, written: bytes) -> tuple[Any, list[codec.Decoded]]:
        """Decode a value, and list the records in it that have checks."""
        value, records = codec.read_with_records(written, self._scope)
        return value, [one for one in records if self._is_checked(one.layout)]

    def enforce_records(self, records: Iterable[codec.Decoded]) -> None:
        """Raise what a record's checks raise."""
        for record in records:
            try:
                codec.check_record(record, lambda layout, made, _: _check_of(layout).run(made, self._context))
            except AttributeError:
                raise fails_on_its_own(record.layout) from None
            except Exception as error:
                error.add_note(f"replicas check a {record.layout.name} again: its checks must accept what it has made")
                raise


def _may_contain_anything(cls: type) -> bool:
    """Whether an instance may be a record, or hold one, although the class has no fields."""
    if (layout := layout_of(cls)) is not None:
        return layout.is_mutable or layout.base in (tuple, frozenset)
    return cls.__module__ not in ("builtins", "datetime", "decimal", "fractions", "ipaddress", "uuid")


class Check:
    """The check of one parameter or field, or of the keys or entries of a container."""

    def __init__(self, checks: Checks, constraint: Constraint | None, passes: _Test) -> None:
        self._checks: Final = checks
        self.constraint: Final = constraint
        self.passes: Final = passes
        """A quick test that runs no code of the user's. If it fails, `enforce` decides."""

    @with_equal_nesting
    def enforce(self, value: Any, before: Callable[[], Any] | None = None) -> None:
        """Raise an error for a violation, unless the value that *before* returns has it too."""
        written = codec.write(value)
        copy, records = self._checks.copy(written)
        try:
            if self.constraint is not None:
                self.constraint.enforce(copy)
            self._checks.enforce_records(records)
        except Exception as error:
            if isinstance(error, MemoryError) or (old := _encoded(before)) is None:
                raise
            if old != written:
                self._enforce_changes(written, old)

    def _enforce_changes(self, written: bytes, old: bytes) -> None:
        copy = self._checks.copy
        if (own := self.constraint) and own.violations(copy(written)[0]) - own.violations(copy(old)[0]):
            own.enforce(copy(written)[0])
        known = {codec.write(one.made) for one in copy(old)[1]}
        self._checks.enforce_records([one for one in copy(written)[1] if codec.write(one.made) not in known])


def _encoded(before: Callable[[], Any] | None) -> bytes | None:
    with suppress(TypeError):  # it no longer fits its type
        return None if before is None else codec.write(before())
    return None
