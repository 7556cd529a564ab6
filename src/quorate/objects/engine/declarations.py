"""Names the fields and parameters whose annotations Quorate cannot honour, before a call runs into them."""

from __future__ import annotations

import inspect
from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import Any, TypeVar, get_args, get_origin

import msgspec

from quorate.objects.declaration.annotated import (
    annotation_of,
    classes_named_in,
    parameter_annotations,
    stored_annotations,
)
from quorate.objects.declaration.classes import CLASSES_KEPT, ClassInfo, is_replicated
from quorate.objects.validation.constraints import classes_within
from quorate.objects.validation.record_checks import check_of, has_own_checks, limits_values
from quorate.objects.validation.validators import (
    Validator,
    is_always_revalidated,
    records_named_in,
    settings_for_limits,
    skipped_in,
)
from quorate.objects.values.annotations import (
    declares_check,
    field_hints,
    hints_within,
    is_of_pydantic_1,
    is_pydantic_class,
    is_pydantic_type,
)
from quorate.objects.values.codec import ATOMS
from quorate.objects.values.forms import FORMS
from quorate.objects.values.hints import Scalar, classes_of, type_of
from quorate.objects.values.instances import layout_of
from quorate.objects.values.records import annotations_of, field_annotations, input_names, is_model, resolved
from quorate.objects.values.scopes import Scope
from quorate.objects.values.texts import is_text_class, parser_of


def unsupported_annotations(infos: Mapping[str, ClassInfo]) -> list[str]:
    """Return a warning for each type that cannot be stored, and for what is `unenforceable`."""
    found = set()
    for info in (info for info in infos.values() if not info.is_battery):
        for title, hint in _places(info):
            for cls in (get_origin(one) or one for one in hints_within(hint)):
                if isinstance(cls, type) and (remedy := _remedy_for(cls, info)):
                    found.add(f"a `{cls.__name__}` in {title} cannot be stored or sent: {remedy}")
    return sorted(found) + unenforceable(infos)


def unenforceable(infos: Mapping[str, ClassInfo]) -> list[str]:
    """Name each declaration that replicas cannot enforce. No new version may have one."""
    return sorted({text for info in infos.values() if not info.is_battery for text in _unenforceable(info)})


def _unenforceable(info: ClassInfo) -> Iterator[str]:
    if info.skipped_constructor:
        yield f"{info.skipped_constructor} never runs for a {info.name}: give the fields defaults, or use a method"
    stored = stored_annotations(info)
    for title, hint in (places := stored | parameter_annotations(info)).items():
        for cls in records_within(hint, skips=title not in stored):
            check = check_of(cls)
            if check is not None and check.is_unrepeatable and (title not in stored or is_always_revalidated(cls)):
                yield (
                    f"the checks of a {cls.__name__} in {title} cannot be repeated, as its `InitVar` does not travel: "
                    "make that a field, let a class method take it, or use `SkipValidation`"
                )
    found = [(info.cls, Validator(hint, title)) for title, hint in places.items()]
    for cls in {cls for hint in places.values() for cls in records_within(hint, skips=False)}:
        yield from _unresolved_limits(cls)
        config, hints = settings_for_limits(cls), field_hints(cls).items()
        found += ((cls, Validator(hint, f"{cls.__name__}.{name}", config=config)) for name, hint in hints)
    for owner, one in found:
        if problem := _unseen_check(owner, one.hint) or (declares_check(one.hint) and one.problem):
            yield f"the annotation of {one.title} cannot be enforced, as {problem}"


def _unresolved_limits(cls: type) -> Iterator[str]:
    """Name the limits that a record loses, since one unresolved annotation makes all its fields `Any`."""
    for base in () if field_annotations(cls) else cls.__mro__:
        for name, hint in annotations_of(base).items():
            if limits_values(resolved(hint, base.__module__)):
                yield (
                    f"the annotation of {cls.__name__}.{name} cannot be enforced, as another of its class cannot be "
                    "resolved: import what they name at module level, and not under `TYPE_CHECKING`"
                )


def _unseen_check(owner: type, hint: Any) -> str:
    """Why an annotation in the class *owner* has a check that replicas would not see, or ""."""
    for one in hints_within(hint):
        if any(map(is_of_pydantic_1, (one, *get_args(one)[1:]))):
            return "it uses `pydantic.v1`: use pydantic 2"
        if isinstance(one, TypeVar) and one in _limited_variables(owner):
            return "its limits are in a base's type argument: give the plain type, and annotate it in the subclass"
        is_unchecked_alias = type(one).__name__ == "TypeAliasType" and not declares_check(one)
        if is_unchecked_alias and limits_values(resolved(one.__value__, one.__module__)):
            return f"the limits of `{one.__name__}` are in quotes: quote only its own name"
    return ""


def _limited_variables(cls: type) -> list[Any]:
    """The type variables that a class binds to an annotation with limits, as in `class Jobs(Queue[PositiveInt])`."""
    found: list[Any] = []
    for base in (base for one in cls.__mro__ for base in vars(one).get("__orig_bases__", ())):
        for variable, hint in zip(getattr(get_origin(base), "__parameters__", ()), get_args(base), strict=False):
            if limits_values(hint) or any(one in found for one in hints_within(hint)):
                found.append(variable)
    return found


def records_within(hint: Any, *, skips: bool = False) -> set[type]:
    """The classes of the records in an annotation, at any depth. It *skips* those with `SkipValidation`."""
    found: set[type] = set()
    for one in (waiting := [hint]):
        new = {cls for cls in records_named_in(one) if not (skips and issubclass(cls, skipped_in(one)))} - found
        found |= new
        waiting += (inner for cls in new for inner in field_hints(cls).values())
    return found


def lost_checks(infos: Mapping[str, ClassInfo]) -> list[str]:
    """Name each class whose own code state format 6 ran again after a change, with the line that keeps it so."""
    own = [info for info in infos.values() if not info.is_battery]
    scope = Scope(cls for info in own for cls in (*info.classes, *classes_named_in(info)))
    types = (type_of(hint) for info in own for hint in stored_annotations(info).values())
    classes = set().union(*(classes_within(declared, scope) for declared in types))
    return sorted({
        f"a stored {cls.__name__} will no longer run its validators and hooks when a method changes it. To keep that, "
        f"{_line_for(cls)}"
        for cls in classes
        if has_own_checks(cls) and not is_always_revalidated(cls) and not issubclass(cls, msgspec.Struct)
        if not cls.__module__.startswith("quorate.")
    })  # fmt: skip


def _line_for(cls: type) -> str:
    has_aliases = is_pydantic_class(cls) and bool(input_names(cls))  # pydantic revalidates an instance by its names
    settings = 'revalidate_instances="always"' + ", validate_by_name=True" * has_aliases
    if is_model(cls):
        return f"write into its class: model_config = pydantic.ConfigDict({settings})"
    if is_pydantic_class(cls):
        return f"write above its class: @pydantic.dataclasses.dataclass(config=pydantic.ConfigDict({settings}))"
    return f"write above its class: @pydantic.with_config({settings})"


@lru_cache(CLASSES_KEPT)
def pydantic_types_in(info: ClassInfo) -> tuple[type, ...]:
    """The classes such as `ByteSize` in annotations, which a module can name without importing them."""
    records = (cls for cls in info.classes if (layout := layout_of(cls)) is not None and layout.fields)
    hints = (*(hint for _, hint in _places(info)), *(hint for cls in records for hint in field_hints(cls).values()))
    parts = (one for hint in hints for one in hints_within(hint))
    return tuple(one for one in parts if isinstance(one, type) and is_pydantic_type(one))


def _places(info: ClassInfo) -> Iterator[tuple[str, Any]]:
    for name in info.fields:
        hint = annotation_of(info, name)
        yield from (
            (f"{info.cls.__name__}.{name}", one) for one in (get_args(hint) if name in info.containers else [hint])
        )
    for method in info.methods.values():
        yield from ((f"{method.title}({name})", hint) for name, hint in method.annotations.items())
    for cls in classes_of(info.declared_types()):
        yield from ((f"{cls.__name__}.{name}", hint) for name, hint in field_hints(cls).items())


def _remedy_for(cls: type, info: ClassInfo) -> str:
    """What to do about a class whose instances cannot travel, or ""."""
    if is_pydantic_type(cls) and layout_of(cls) is not None:
        return ""
    is_marker = is_pydantic_type(cls) and cls.__init__ is object.__init__  # type: ignore[misc]
    is_concrete = is_pydantic_type(cls) or isinstance(type_of(cls), Scalar)
    # Methods that call each other may pass replicated objects.
    if (
        is_marker
        or not is_concrete
        or inspect.isabstract(cls)
        or is_replicated(cls)
        or cls.__module__ in ("typing", "types")
    ):
        return ""
    storable = (*ATOMS, *FORMS, *filter(layout_of, info.classes))
    is_storable = is_text_class(cls) or parser_of(cls) or any(issubclass(one, cls) for one in storable)
    return "" if is_storable else "use plain data, or a dataclass"
