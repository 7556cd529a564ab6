"""What one annotation and one class of records check."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from decimal import Decimal
from functools import cache, cached_property, partial
from importlib import import_module
from typing import Any, Final, get_args, get_origin

from quorate.objects.validation.validators import (
    Depth,
    Validator,
    checks_in,
    has_own_settings,
    hints_with_metadata,
    inherited_limits,
    is_always_revalidated,
    is_limit,
    is_limited_by,
    records_named_in,
    runs_code,
    settings_for_limits,
    skipped_in,
)
from quorate.objects.values import codec
from quorate.objects.values.annotations import (
    declares_check,
    field_hints,
    hints_within,
    is_pydantic_class,
    is_pydantic_type,
    notes_of,
)
from quorate.objects.values.instances import EXTRA, FIELDS_SET, PRIVATE, Layout, layout_of
from quorate.objects.values.records import (
    annotations_of,
    init_variables_of,
    input_names,
    is_model,
    is_root_model,
    post_init_of,
    resolved,
)
from quorate.objects.values.texts import is_text_class
from quorate.objects.values.validation_errors import validate

_REFUSALS: Final = (ValueError, TypeError, AttributeError, ArithmeticError)
_CONTENTS: Final = "[...]"
"""The name under which the items of a subclass of `list` and its like count as a field."""


class Constraint:
    """The checks of one annotation, outside of its records. Like pydantic, it does not check what *default* makes."""

    def __init__(self, validator: Validator, default: Callable[[], Any] | None, *, is_limits: bool = False) -> None:
        self.validator: Final = validator
        self._default: Final = default
        checks = [one for one in checks_in(validator.hint) if not is_limits or is_limit(one)]
        inside = (note for one in hints_within(validator.hint, is_deep=True) for note in notes_of(one) if is_limits)
        self.is_pure: Final = not any(map(runs_code, (*checks, *filter(is_limit, inside))))
        """Whether it runs no code of the user's, and reads no clock."""
        self._may_convert: Final = is_limits and not any(map(is_pydantic_type, checks))
        """Conversions such as `to_lower` are no limits. But only pydantic can tell that a text is no `HttpUrl`."""
        parts = (one for one in hints_within(validator.hint) if notes_of(one) and get_args(get_args(one)[0]))
        self.hides_errors: Final = any(type(note).__name__ != "FieldInfo" for one in parts for note in notes_of(one))
        """Whether a collection has a check of its own, which pydantic skips if an item is wrong."""

    @cached_property
    def _validate(self) -> Callable[[Any], Any]:
        return self.validator.core.validator.validate_python  # type: ignore[no-any-return]

    def passes(self, value: Any) -> bool:
        """A quick test that runs no code of the user's. If it fails, `enforce` decides."""
        try:
            return self.is_pure and ((made := self._validate(value)) is value or self._may_convert or made == value)
        except _REFUSALS:
            return False

    def enforce(
        self, value: Any, copy: Callable[[Any], Any], *, may_convert: bool = False, is_set: bool = False
    ) -> None:
        """Raise unless pydantic makes an equal value from a copy of this one, or from its serialized form. A value that
        *is_set* is no default, even if it equals that."""
        if self._default is not None and not is_set and are_equal(self._default(), value):
            return
        validator = self.validator
        try:
            made = validate(partial(self._validate, copy(value)), value, validator.hint, validator.title)
            if not (are_equal(made, value) or may_convert or self._may_convert):
                raise TypeError(
                    f"pydantic would convert this `{type(value).__name__}` for {validator.title}: give it the "
                    "converted value"
                )
        except _REFUSALS:
            with suppress(*_REFUSALS):
                if are_equal(self._validate(validator.dump(copy(value), exclude_unset=True)), value):
                    return
            raise


def are_equal(made: Any, value: Any) -> bool:
    """Whether two values are equal, or have the same encoding, as a NaN or a record with `eq=False` may."""
    with suppress(TypeError, ArithmeticError):
        return bool(made is value or made == value or codec.write(made) == codec.write(value))
    return False


class RecordCheck:
    """The checks of one class."""

    def __init__(self, layout: Layout) -> None:
        self.layout: Final = layout
        cls = layout.cls
        is_pydantics = is_pydantic_class(cls) or has_own_settings(cls)
        hints = (hints_with_metadata if is_pydantics else field_hints)(cls) | _other_hints(layout)
        self._is_model: Final = is_model(cls)
        self.is_plain: Final = not layout.caches if self._is_model else layout.is_plain_record and not layout.has_hooks
        """Whether `values_of` runs no code of the user's."""
        self.skipped: Final = tuple(one for hint in hints.values() for one in skipped_in(hint))
        found = {name: self._constraint(name, hint) for name, hint in hints.items()}
        self.fields: Final = [(name, one) for name, one in found.items() if one is not None]
        self._validator: Final = Validator(cls, cls.__name__) if is_pydantics else None
        self._of_attrs: Final = [one for one in getattr(cls, "__attrs_attrs__", ()) if one.validator is not None]
        has_code = bool(is_pydantics or self._of_attrs or post_init_of(cls)) and cls.__module__ != "pydantic.main"
        self.is_unrepeatable: Final = has_code and bool(init_variables_of(cls))
        self.repeats_on_arrival: Final = has_code and not self.is_unrepeatable
        self.repeats_when_stored: Final = self.repeats_on_arrival and is_always_revalidated(cls)

    def _constraint(self, name: str, hint: Any) -> Constraint | None:
        cls, default = self.layout.cls, self.layout.defaults.get(name)
        title, config = f"{cls.__name__}.{name}", settings_for_limits(cls)
        is_limited = is_limited_by(config, hint)
        if is_pydantic_class(cls):  # its constructor runs the other checks
            is_passed_on = any(inherited_limits(one, config) for one in records_named_in(hint))
            is_finite = Decimal in hints_within(hint)  # unless it says otherwise
            if is_limited or is_passed_on or is_finite or any(map(is_limit, checks_in(hint))):
                return Constraint(Validator(hint, title, Depth.LIMITS, config), default, is_limits=True)
        elif is_limited or declares_check(hint):
            return Constraint(Validator(hint, title, Depth.OUTSIDE_RECORDS, config), default)
        return None

    def values_of(self, record: Any) -> Mapping[str, Any]:
        """A record's attributes, and its items."""
        if self.is_plain:
            values: dict[str, Any] = record.__dict__
            if self._is_model and (record.__pydantic_extra__ or record.__pydantic_private__):
                return values | {name: getattr(record, name) or {} for name in (EXTRA, PRIVATE)}
            return values
        _, _, attributes, base = self.layout.take_apart(record)
        names = self.layout.fields
        items = (
            dict(zip(names, base[0], strict=False)) if base and names else dict(zip([_CONTENTS], base, strict=False))
        )
        return {name: one for name, one in (attributes or {}).items() if one is not None or name in names} | items

    def repeat(self, record: Any, copy: Callable[[Any], Any]) -> None:
        """Raise unless the code of the class accepts a copy of a record, and leaves it equal."""
        try:
            try:
                self._compare(self._checked(copy(record)), record)
            except _REFUSALS:
                with suppress(*_REFUSALS):  # as in `Constraint.enforce`
                    if self._validator is not None:
                        dumped = self._validator.dump(copied := copy(record))
                        return self._compare(self._checked(copied, dumped), record)
                raise
        except Exception as error:  # noqa: BLE001 - it is raised again
            refusal = fails_on_its_own(self.layout) if isinstance(error, AttributeError) else error
            way_out = 'remove `revalidate_instances="always"`' if self.repeats_when_stored else "use `SkipValidation`"
            refusal.add_note(f"replicas check a {self.layout.name} again: let it accept what it has made, or {way_out}")
            raise refusal from None

    def _compare(self, made: Any, record: Any) -> None:
        for name in self.layout.fields:
            if not are_equal(getattr(made, name, None), getattr(record, name, None)):
                raise TypeError(
                    f"the checks of a {self.layout.name} would change its `{name}`: does the client lack that field?"
                )
        if self._is_model and not are_equal(getattr(made, EXTRA) or {}, getattr(record, EXTRA) or {}):
            raise TypeError(f"the checks of a {self.layout.name} would change its extra fields")

    def _checked(self, record: Any, dumped: Any = ...) -> Any:
        """Run the code of the class on a record or on its serialized form, and return what it has made."""
        cls = self.layout.cls
        if self._validator is None:
            for field in self._of_attrs:
                field.validator(record, field, getattr(record, field.name))
            if (post_init := post_init_of(cls)) is not None:
                post_init(record)
            return record
        core = self._validator.core

        def run(given: Any, **options: Any) -> Any:
            return validate(partial(core.validate_python, given, **options), self.values_of(record), cls, cls.__name__)

        if is_root_model(cls) or not (dumped is ... or isinstance(dumped, dict)):
            return run(record.root if dumped is ... else dumped, by_name=True)
        aliases = input_names(cls) if is_pydantic_class(cls) else {}
        given, are_set = dict(getattr(record, EXTRA, None) or {}), getattr(record, FIELDS_SET, ())
        for name, make in self.layout.defaults.items():
            value, is_taken = getattr(record, name), self._is_model or cls.__dataclass_fields__[name].init
            if is_taken and (make is None or not are_equal(make(), value) or name in are_set):
                given[aliases.get(name) or name] = value if dumped is ... else dumped.get(name, value)
        # With `by_name`, an alias that is the name of another field would fill both.
        is_ambiguous = any(alias != name and alias in self.layout.fields for name, alias in aliases.items())
        by_name = None if is_ambiguous else True
        if self._is_model:
            return run(given, by_name=by_name)
        return run(import_module("pydantic_core").ArgsKwargs((), given), strict=False, by_name=by_name)


check_of: Final[Callable[[type], RecordCheck | None]] = cache(
    lambda cls: None if (layout := layout_of(cls)) is None else RecordCheck(layout)
)
"""The checks of a class, or None if its instances have no fields to look into."""


def _other_hints(layout: Layout) -> dict[str, Any]:
    """The annotation in `class Amounts(list[PositiveInt])`, or that of a model's extra fields."""
    for cls in layout.cls.__mro__:
        for base in vars(cls).get("__orig_bases__", ()) if layout.base is not None and not layout.fields else ():
            if get_origin(base) is layout.base:
                return {_CONTENTS: base}
        if is_model(cls) and not cls.__module__.startswith("pydantic.") and EXTRA in (own := annotations_of(cls)):
            return {EXTRA: resolved(own[EXTRA], cls.__module__)}
    return {}


def fails_on_its_own(layout: Layout) -> TypeError:
    """The error for a check that expects its input in another form than it leaves it in."""
    return TypeError(
        f"replicas check a {layout.name} again, and its `__post_init__` or a validator fails on what it has made "
        "itself: let it accept that"
    )


def has_own_checks(cls: Any) -> bool:
    """Whether a class of records has checks that run only when an instance is made, and are no declared limits."""
    found = getattr(cls, "__pydantic_decorators__", None)
    kinds = ("validators", "field_validators", "root_validators", "model_validators")
    if any(getattr(found, kind, None) for kind in kinds) or has_own_settings(cls):
        return True
    checks = (one for hint in field_hints(cls).values() for one in checks_in(hint)) if is_pydantic_class(cls) else ()
    if any(not is_limit(one) and not _is_for_json(one) for one in checks):
        return True
    if is_model(cls):
        hooks = (vars(base).get(name) for base in cls.__mro__ for name in ("model_post_init", "__init__"))
        return any(not getattr(one, "__module__", "pydantic.").startswith("pydantic.") for one in hooks if one)
    return bool(post_init_of(cls)) or any(one.validator for one in getattr(cls, "__attrs_attrs__", ()))


def limits_values(hint: Any) -> bool:
    """Whether an annotation says more than its classes, outside of its records."""
    return any(not _is_for_json(one) and not (isinstance(one, type) and is_text_class(one)) for one in checks_in(hint))


def _is_for_json(check: Any) -> bool:
    cls = check if isinstance(check, type) else type(check)
    is_for_output = cls.__module__ in ("pydantic.functional_serializers", "pydantic.json_schema")
    names = ("Discriminator", "Tag", "Json", "EncodedBytes", "EncodedStr", "_AllowAnyJson")
    return is_for_output or cls.__name__ in names
