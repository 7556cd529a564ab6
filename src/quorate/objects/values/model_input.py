"""Restores the classes of values that a migration passes to pydantic.

In `old` a record is a dictionary and a member of an enum is its value. They get their classes back when they are
stored. But pydantic converts them before that, to the first class that accepts them: in `Tx(legs=old["legs"])` a
`Debit` would become a `Credit`. So they also get their classes back when they are passed to a model.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from copy import deepcopy
from typing import Any, Final

from quorate.objects.values import codec
from quorate.objects.values.hints import Strictly, record_of
from quorate.objects.values.instances import PRIVATE, Layout, Parts, StandIn, UnknownRecord, layout_of, parts_of
from quorate.objects.values.scopes import Scope

_VALIDATOR: Final = "__pydantic_validator__"
"""The attribute that holds the input validator of a pydantic model or dataclass."""


def models_among(classes: Iterable[type]) -> list[type]:
    """Return the user's pydantic models and pydantic dataclasses among *classes*."""
    return [cls for cls in classes if _VALIDATOR in vars(cls) and not cls.__module__.startswith("pydantic.")]


@contextmanager
def classes_kept(models: list[type], scope: Scope) -> Iterator[None]:
    """Within the block, make the pydantic *models* restore the classes of values from a migration's `old` argument."""
    own = {cls: vars(cls)[_VALIDATOR] for cls in models}
    for cls, validator in own.items():
        setattr(cls, _VALIDATOR, _Validator(cls, validator, scope))
    try:
        yield
    finally:
        for cls, validator in own.items():
            setattr(cls, _VALIDATOR, validator)


class _LostClass(TypeError):
    """A stored value that a migration passes to pydantic matches no class of the current version."""

    __module__ = "quorate.objects.model_input"  # replies contain it, so it must not follow the file


class _Validator:
    """A proxy for a model's validator that first restores the classes of its input."""

    def __init__(self, model: Any, inner: Any, scope: Scope) -> None:
        self._model, self._inner, self._scope = model, inner, scope
        self._made: dict[int, tuple[StandIn, Any]] = {}
        """Memo of the converted input values by id, which preserves shared references."""

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inner, name)

    def validate_python(self, given: Any, **options: Any) -> Any:
        self._made = {}
        if type(given).__name__ == "ArgsKwargs":  # of a dataclass
            given = type(given)(tuple(map(self._typed, given.args)), self._typed(given.kwargs))
        elif not isinstance(given, UnknownRecord):
            given = self._typed(given)
        elif (layout := self._class_of(given.parts)) is not None and layout.cls is self._model:
            return self._validated(layout, given, options)
        else:  # `Model.model_validate(old)` names another class
            given = self._typed(dict(given))
        if any(field.validation_alias for field in self._model.__pydantic_fields__.values()):
            options["by_name"] = True  # `old` has no aliases, and pydantic would drop these fields in silence
        return self._inner.validate_python(given, **options)

    def validate_assignment(self, model: Any, name: str, value: Any, **options: Any) -> Any:
        self._made = {}
        return self._inner.validate_assignment(model, name, self._typed(value), **options)

    def _typed(self, value: Any) -> Any:
        """Restore the classes of all nested values. A collection with nothing from `old` is returned as it is."""
        if isinstance(value, StandIn):
            if id(value) not in (made := self._made):
                made[id(value)] = value, self._instance(value)
            return made[id(value)][1]
        if isinstance(value, Mapping):
            pairs = list(value.items())
            return value if (typed := self._typed(pairs)) is pairs else dict(typed)
        if not isinstance(value, Iterable) or isinstance(value, str | bytes) or layout_of(type(value)) is not None:
            return value
        items = list(value)
        typed = [self._typed(item) for item in items]
        if all(one is other for one, other in zip(typed, items, strict=True)) and not isinstance(value, Iterator):
            return value
        cls: Any = type(value)
        return cls(typed) if cls in (tuple, set, frozenset) else typed

    def _instance(self, value: StandIn) -> Any:
        parts = parts_of(value)
        assert parts is not None
        layout = self._class_of(parts)
        if layout is not None and isinstance(value, UnknownRecord) and hasattr(layout.cls, _VALIDATOR):
            made = self._put_together(layout, parts) if value.keys() >= layout.fields.keys() else None
            if made is None or not _is_unchanged(layout, parts, made):  # its validators may know the old form
                return self._validated(layout, value, {})
            return record_of(layout.cls).adapt(made, strictly=Strictly.FULLY)
        if layout is None or (made := self._put_together(layout, parts)) is None:
            raise _LostClass(
                f"a `{parts.name}` of `old` has lost its class, or does not fit it, and pydantic would guess another: "
                "convert it yourself, before you pass it to a model"
            )
        return made

    def _validated(self, layout: Layout, stored: UnknownRecord, options: dict[str, Any]) -> Any:
        """Validate a stored record into its model. Fields that still fit were validated before and must not change: a
        password must not be hashed twice."""
        fields, kept = record_of(layout.cls).fields, {}
        for name in (name for name in fields if name in stored):
            with suppress(_LostClass, ValueError):  # the model's own validators may know what to do with it
                if fields[name].fits(value := self._typed(stored[name])):
                    kept[name] = fields[name].adapt(deepcopy(value), strictly=Strictly.FULLY)
        made = getattr(layout.cls, _VALIDATOR).validate_python(dict(stored), **options | {"by_name": True})
        for name, value in kept.items():
            if getattr(made, name) != value and codec.write(getattr(made, name)) != codec.write(value):
                raise TypeError(
                    f"a validator would change `{layout.name}.{name}` again: make each {layout.name} of `old` "
                    "yourself, with `model_construct` to keep that value, or with its constructor to change it"
                )
        for name, value in ((stored.parts.attributes or {}).get(PRIVATE) or {}).items():
            if name in getattr(layout.cls, "__private_attributes__", ()):
                setattr(made, name, self._typed(value))
        return made

    def _class_of(self, parts: Parts) -> Layout | None:
        later = self._scope.later_names(parts.name, parts.module) or ()
        return self._scope.find(later[0] if len(later) == 1 else parts.name, parts.module)

    def _put_together(self, layout: Layout, parts: Parts) -> Any:
        typed = parts._replace(attributes=self._typed(parts.attributes), base=self._typed(parts.base))
        return layout.try_to_put_together(typed)


def _is_unchanged(layout: Layout, parts: Parts, made: Any) -> bool:
    """Whether a stored record fits its current class, and so needs no second validation."""
    names = {name for name in parts.attributes or () if not name.startswith("_")}
    return names <= layout.fields.keys() and record_of(layout.cls).fits(made)
