"""Enforces what annotations and records declare beyond their types, in class versions of state format 6.

Pydantic judges an annotation's constraints, and a record is judged by its own class, wherever it is. Both get a copy,
since they may change it. They run like a method, and see the agreed time.

A stored value may be older than a constraint. So a change is refused only if it adds a violation or makes one worse.
Of a record that was made, received or loaded, only what has changed since is checked (`legacy.format_6.judged`).
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import contextmanager, suppress
from dis import opmap
from functools import cache, cached_property, partial
from importlib import import_module
from traceback import walk_tb
from typing import Any, Final, NamedTuple, get_origin

from quorate.contract.nesting import with_equal_nesting
from quorate.legacy.format_6.changed_fields import ChangedFields
from quorate.legacy.format_6.judged import (
    CONTENTS,
    Comparison,
    Found,
    Judged,
    State,
    repeating,
    running,
    state_of,
    values_of,
)
from quorate.legacy.format_6.validators import Limit, Validator, checks_more_than_types
from quorate.legacy.format_6.violations import is_no_worse
from quorate.objects.call_context import current_call_context
from quorate.objects.validation.record_checks import fails_on_its_own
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
from quorate.objects.values.records import init_variables_of, input_names, is_model, is_root_model, post_init_of
from quorate.objects.values.scopes import Scope

_Test = Callable[[Any], bool]
_REFUSALS: Final = (ValueError, TypeError, AttributeError)
_FLAT: Final = frozenset({*codec.ATOMS, list, set, frozenset, dict, tuple})
"""Types whose comparison with what pydantic has made of them runs no code of the user's."""


class Constraint:
    """The checks of one annotation, outside of its records. A default of None is allowed, as it is for its type."""

    def __init__(self, hint: Any, title: str, default: Any = ...) -> None:
        self.validator: Final = Validator(hint, title, revalidates=True)
        self._may_be_none: Final = default is None

    def enforce(self, value: Any, dropped: frozenset[Limit] = frozenset()) -> None:
        """Raise unless pydantic accepts the value as it is, or makes it again from its serialized form."""
        if value is None and self._may_be_none:
            return
        validator = self.validator
        validate = validator.without(dropped).validate_python
        try:
            if not _are_equal(validate(value, by_name=True), value):
                raise _converted(validator.title, value)
        except _REFUSALS:
            with suppress(*_REFUSALS):
                if _are_equal(validate(validator.dump(value), by_name=True), value):
                    return
            raise

    def enforce_loosely(self, value: Any) -> None:
        """Like `enforce`, but also accept what pydantic would convert, such as a tuple for a list."""
        try:
            self.validator.core.validate_python(value, by_name=True)
        except _REFUSALS:
            self.enforce(value)

    def enforce_change(self, new: Callable[[], Any], old: Callable[[], Any] | None) -> None:
        """Raise if the copy that *new* returns has a violation, unless it is no worse than the one from *old*."""
        try:
            self.enforce(new())
        except _REFUSALS:
            if old is None or not is_no_worse(self.enforce, new, old):
                raise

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


def _is_atom(value: Any) -> bool:
    return type(value) in codec.ATOMS


def _are_equal(made: Any, value: Any) -> bool:
    with suppress(TypeError, ArithmeticError):  # a NaN or a record with `eq=False` is equal in its encoding
        return bool(made is value or made == value or codec.write(made) == codec.write(value))
    return False


def _converted(title: str, value: Any) -> TypeError:
    return TypeError(f"pydantic would convert this `{type(value).__name__}` for {title}: give it the converted value")


class _Change(NamedTuple):
    """How a record differs from what has been judged."""

    fields: frozenset[str]
    is_known_whole: bool
    """Whether this combination of values has been judged."""
    replaced: Callable[[], Any] | None
    """Makes the record that it has replaced in its field or entry."""


class _RecordCheck:
    """Repeats the checks of one class on an instance."""

    def __init__(self, layout: Layout) -> None:
        cls = layout.cls
        self._layout: Final = layout
        is_pydantics = is_pydantic_class(cls) or is_configured(cls)
        self._validator: Final = Validator(cls, cls.__name__, revalidates=True) if is_pydantics else None
        self._aliases: Final = input_names(cls) if is_pydantic_class(cls) else {}
        hints = field_hints(cls) | _item_hints(layout)
        if is_pydantics and not why_unrepeatable(cls):  # pydantic validates only what the constructor takes
            hints = {
                name: hints[name]
                for name, one in getattr(cls, "__dataclass_fields__", {}).items()
                if not one.init and name in hints
            }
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

    def run(self, made: Any) -> Any:
        """Check an argument, and return it as its checks have left it."""
        values = values_of(made) if self.fields else {}
        for name, constraint in self.fields.items():
            if not self._is_default(name, values[name]):
                constraint.enforce(values[name])
        for field in self._of_attrs:
            field.validator(made, field, getattr(made, field.name))
        if why_unrepeatable(type(made)):
            return made
        if self._validator is not None:
            return self._validate(self._validator, made)
        if self._post_init is not None:
            self._post_init(made)
        return made

    def run_on_change(self, make: Callable[[], Any], change: _Change) -> None:
        """Check what is new in the record of which *make* returns a copy."""
        made = make()
        values, are_set = values_of(made), getattr(made, FIELDS_SET, ())
        for name, constraint in self.fields.items():
            if name in change.fields and not self._is_default(name, values[name]):
                old = change.replaced and partial(_field_of, change.replaced, name)
                constraint.enforce_change(partial(_field_of, make, name), old)
        if self._validator is not None:
            dependent = () if change.is_known_whole else self._changed_fields.dependent.intersection(values)
            names = {*change.fields, *dependent}
            names -= {name for name in names if name not in are_set and self._is_default(name, values[name])}
            try:
                self._validate_fields(names, made)
            except ValueError:
                run = partial(self._validate_fields, names)
                if change.replaced is None or not is_no_worse(run, make, change.replaced):
                    raise
        if not change.is_known_whole:
            self._run_steps(make, change)

    @cached_property
    def _changed_fields(self) -> ChangedFields:
        assert self._validator is not None
        return ChangedFields(self._validator)

    def _validate_fields(self, names: Collection[str], made: Any, dropped: frozenset[Limit] = frozenset()) -> None:
        validator = self._validator
        assert validator is not None

        def check(name: str, value: Any, validate: Callable[[Any], Any]) -> None:
            try:
                if name in names and not _are_equal(validate(value), value) and name in self._of_pydantic_types:
                    raise _converted(f"{validator.title}.{name}", value)
            except _REFUSALS:
                with suppress(*_REFUSALS, KeyError):  # as in `Constraint.enforce`
                    if _are_equal(validate(self._dumped(validator, made)[name]), value):
                        return
                raise

        self._changed_fields.validate(values_of(made), check, dropped)

    def _run_steps(self, make: Callable[[], Any], change: _Change) -> None:
        """Run the code that judges a whole record. Any failure refuses it, as the code after that has not run."""
        for field in self._of_attrs:
            validate = partial(_validate_attribute, field)
            if field.name in change.fields or change.replaced is None or _accepts(validate, change.replaced()):
                validate(make())
        if why_unrepeatable(self._layout.cls):
            if self._post_init is not None:
                _run_without_init_variables(self._post_init, make())
        elif self._validator is not None and self._changed_fields.has_own_init:
            self._validate(self._validator, make())
        else:
            if self._post_init is not None:
                self._post_init(make())
            for step in () if self._validator is None else self._changed_fields.steps:
                step(made := make(), self._input_of(self._given(made)))

    def _dumped(self, validator: Validator, made: Any) -> Any:
        return {"root": validator.dump(made)} if is_root_model(type(made)) else validator.dump(made)

    def _is_default(self, name: str, value: Any) -> bool:
        """Pydantic does not validate a default."""
        make = self._layout.fields.get(name)
        return make is not None and _are_equal(make(), value)

    def _validate(self, validator: Validator, made: Any) -> Any:
        values = self._given(made)
        try:
            checked = self._construct(validator, values)
            for name in (name for name in self._of_pydantic_types if name in values):
                if not _are_equal(getattr(checked, name), values[name]):
                    raise _converted(f"{validator.title}.{name}", values[name])
        except _REFUSALS:
            with suppress(*_REFUSALS):  # as in `Constraint.enforce`
                dumped = self._dumped(validator, made)
                serialized = {name: dumped[name] if name in dumped else values[name] for name in values}
                checked = self._construct(validator, serialized)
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

    def _input_of(self, values: dict[str, Any]) -> Any:
        """What the validator of the class gets from its constructor."""
        cls, core = self._layout.cls, import_module("pydantic_core")
        if is_root_model(cls):
            return values.get("root", core.PydanticUndefined)
        given = {self._aliases.get(name) or name: one for name, one in values.items()}  # its own code expects these
        given = given if len(given) == len(values) else dict(values)
        return given if is_model(cls) else core.ArgsKwargs((), given)

    def _construct(self, validator: Validator, values: dict[str, Any]) -> Any:
        validate = partial(validator.core.validate_python, self._input_of(values), by_name=True)
        if is_model(self._layout.cls):
            return validate()
        validate(self_instance=(made := object.__new__(self._layout.cls)))
        return made


def _item_hints(layout: Layout) -> dict[str, Any]:
    """The annotation in `class Amounts(list[PositiveInt])`."""
    bases = (base for cls in layout.cls.__mro__ for base in vars(cls).get("__orig_bases__", ()))
    found = [base for base in bases if layout.base is not None and get_origin(base) is layout.base]
    return {CONTENTS: found[0]} if found and not layout.fields else {}


def _field_of(make: Callable[[], Any], name: str) -> Any:
    return values_of(make())[name]


def _validate_attribute(field: Any, made: Any) -> None:
    field.validator(made, field, getattr(made, field.name))


def _accepts(validate: Callable[[Any], None], made: Any) -> bool:
    try:
        validate(made)
    except _REFUSALS:
        return False
    return True


class _UnknownInitVar:
    """Stands for an `InitVar`, which is not stored. Any use of it raises."""

    __bool__ = __eq__ = __hash__ = None  # type: ignore[assignment]


def _run_without_init_variables(post_init: Callable[..., object], made: Any) -> None:
    """Run a dataclass's hook until it needs an `InitVar`. Loading the class has warned of that limit."""
    try:
        post_init(made, *(_UnknownInitVar() for _ in init_variables_of(type(made))))
    except (TypeError, AttributeError) as error:
        *_, (frame, _) = walk_tb(error.__traceback__)
        is_raised = frame.f_code.co_code[frame.f_lasti] == opmap["RAISE_VARARGS"]
        if is_raised and frame.f_globals["__name__"] == post_init.__module__:
            raise


_check_of: Final[Callable[[Layout], _RecordCheck]] = cache(_RecordCheck)


def why_unrepeatable(cls: type) -> str:
    """Why replicas cannot repeat the checks of a record that has arrived or changed, or ""."""
    if not init_variables_of(cls) or not (post_init_of(cls) or is_pydantic_class(cls)):
        return ""
    return (
        f"replicas cannot repeat the `__post_init__` or the validators of a {cls.__name__}, as its `InitVar` does not "
        "travel: make that a field, or let a class method take it"
    )


class Checks:
    """Makes the checks of the places where values arrive or are stored. Their records' classes are in *scope*."""

    def __init__(self, scope: Scope, *, is_for_arguments: bool) -> None:
        self._scope: Final = scope
        self._is_for_arguments: Final = is_for_arguments

    def of(self, hint: Any, declared: Type, title: str, default: Any = ...) -> Check | None:
        """The check of one annotation, or None if no value of its type can violate anything."""
        constraint = Constraint(hint, title, default) if declares_check(hint) else None
        if not self._may_hold_checked(declared):
            if constraint is None:
                return None
            return Check(self, constraint, test := constraint.quick_test(), is_quick=test is not _never)
        if constraint is not None:
            return Check(self, constraint, _never, is_quick=False)
        test = self._quick_test(declared)
        is_quick = test not in (_never, _is_atom) or not self._may_hold_checked(declared, under_any=False)
        return Check(self, None, test, is_quick=is_quick)

    def _is_checked(self, layout: Layout) -> bool:
        if layout.module.startswith("pydantic.") and not layout.fields:
            return False
        check = _check_of(layout)
        return bool(check.fields or check.runs_code or (self._is_for_arguments and is_pydantic_class(layout.cls)))

    def has_checks(self, cls: type) -> bool:
        """Whether this is a class of records with checks."""
        return (layout := layout_of(cls)) is not None and self._is_checked(layout)

    @cached_property
    def has_checked(self) -> bool:
        """Whether any class of records has checks."""
        return any(map(self._is_checked, self._scope))

    def _may_hold_checked(self, declared: Type, *, under_any: bool = True) -> bool:
        seen: set[type] = set()
        for one in (found := [declared]):
            found += one.parts
            is_any = one in (ANY, VARIABLE) or (isinstance(one, Scalar) and _may_contain_anything(one.hint))
            if is_any and under_any:
                return self.has_checked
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
            return _is_atom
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
        """Raise what the checks of arguments raise."""
        for record in records:
            with _repeating_checks_of(record.layout):
                codec.check_record(record, lambda layout, made, _: _check_of(layout).run(made))

    def read(self, written: bytes) -> Any:
        """Decode a value."""
        return codec.read(written, self._scope)

    def _states_in(self, written: bytes) -> list[tuple[type, State]]:
        return [(one.layout.cls, state_of(values_of(one.made))) for one in self.copy(written)[1]]

    def enforce_changes(self, written: bytes, old: bytes | None) -> None:
        """Check what has not been judged in the records of a value, which replaces *old*."""
        if not (records := self.copy(written)[1]):
            return
        if (present := current_call_context()) is not None and hasattr(present.host, "leave"):
            present.host.leave()  # the fast path does not note what a call makes and loads
        judged = running.judged or Judged()
        while judged.unread_arguments:
            for cls, state in self._states_in(judged.unread_arguments.pop()):
                judged.accepted.add(cls, state)
        states = [(one.layout.cls, state_of(values_of(one.made))) for one in records]
        comparison = Comparison(judged, states, [] if old is None else self._states_in(old))
        for index in comparison.changed:
            record, (cls, state) = records[index], states[index]
            replaced = comparison.take_replaced(cls, state)
            try:
                self._enforce_change(record, state, replaced, comparison.find(cls, state, with_loaded=False))
            except Exception as error:
                if isinstance(error, MemoryError):
                    raise
                self._read_loaded(judged)  # it may have been moved or copied from another field or entry
                found = comparison.find(cls, state, with_loaded=True)
                if replaced is not None and not found.is_known_whole:  # another record's old value excuses no edit
                    raise
                self._enforce_change(record, state, replaced, found)
            comparison.count(cls, state)

    def _read_loaded(self, judged: Judged) -> None:
        while judged.unread_values:
            with repeating():
                written = _encoded(judged.unread_values.pop())
            for cls, state in () if written is None else self._states_in(written):
                judged.loaded.add(cls, state)

    def _enforce_change(self, record: codec.Decoded, state: State, replaced: State | None, found: Found) -> None:
        if found.is_known_whole and not found.new_fields:
            return
        old = None if replaced is None else partial(self._with_state, record, replaced)
        with _repeating_checks_of(record.layout):
            change = _Change(found.new_fields, found.is_known_whole, old)
            _check_of(record.layout).run_on_change(partial(self._with_state, record, state), change)

    def _with_state(self, record: codec.Decoded, state: State) -> Any:
        """Return a copy of a record that has these fields."""
        layout, values = record.layout, {name: self.read(one) for name, one in state.items()}
        parts = layout.take_apart(record.made)
        if layout.base is None:
            others = {
                name: self.read(codec.write(one))
                for name, one in (parts.attributes or {}).items()
                if name not in values
            }
            parts = parts._replace(attributes=others | values)
        elif values:
            parts = parts._replace(base=(values[CONTENTS] if CONTENTS in values else tuple(values.values()),))
        made = layout.try_to_put_together(parts)
        return record.made if made is None else made


@contextmanager
def _repeating_checks_of(layout: Layout) -> Iterator[None]:
    try:
        with repeating():
            yield
    except AttributeError:
        raise fails_on_its_own(layout) from None
    except Exception as error:
        error.add_note(f"replicas check a {layout.name} again: its checks must accept what it has made")
        raise


def _may_contain_anything(cls: type) -> bool:
    """Whether an instance may be a record, or hold one, although the class has no fields."""
    if (layout := layout_of(cls)) is not None:
        return layout.is_mutable or layout.base in (tuple, frozenset)
    return cls.__module__ not in ("builtins", "datetime", "decimal", "fractions", "ipaddress", "uuid")


class Check:
    """The check of one parameter or field, or of the keys or entries of a container."""

    def __init__(self, checks: Checks, constraint: Constraint | None, passes: _Test, *, is_quick: bool) -> None:
        self._checks: Final = checks
        self.constraint: Final = constraint
        self.passes: Final = passes
        """A quick test that runs no code of the user's. If it fails, `enforce` decides."""
        self.is_quick: Final = is_quick
        """Whether the usual values need neither the old value nor what the call has made."""

    @with_equal_nesting
    def enforce(self, value: Any, before: Callable[[], Any] | None = None) -> None:
        """Raise an error for a violation, unless the value that *before* returns has it too."""
        written, read = codec.write(value), self._checks.read
        with repeating():
            old = _encoded(before)
            if old == written:
                return
            if self.constraint is not None:
                self.constraint.enforce_change(partial(read, written), None if old is None else partial(read, old))
        self._checks.enforce_changes(written, old)

    @with_equal_nesting
    def enforce_passed(self, value: Any, *, with_records: bool) -> None:
        """Raise an error for a violation in what one method passes to another, which need not be storable."""
        written = _encoded(lambda: value)
        if self.constraint is not None:
            with repeating():
                self.constraint.enforce_loosely(value if written is None else self._checks.read(written))
        if with_records and written is not None:
            self._checks.enforce_changes(written, None)


def _encoded(before: Callable[[], Any] | None) -> bytes | None:
    with suppress(TypeError):  # it no longer fits its type
        return None if before is None else codec.write(before())
    return None
