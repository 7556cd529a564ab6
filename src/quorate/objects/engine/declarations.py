"""Names the fields and parameters whose annotations Quorate cannot honour, before a call runs into them."""

from __future__ import annotations

import inspect
from collections.abc import Iterator, Mapping
from typing import Any, get_args, get_origin

from quorate.objects.declaration.classes import ClassInfo, is_replicated
from quorate.objects.declaration.enforcement import annotation_of
from quorate.objects.validation.constraints import why_unrepeatable
from quorate.objects.validation.validators import Validator
from quorate.objects.values.annotations import declares_check, field_hints, hints_within, is_pydantic_type
from quorate.objects.values.codec import ATOMS
from quorate.objects.values.forms import FORMS
from quorate.objects.values.hints import Scalar, classes_of, type_of
from quorate.objects.values.instances import layout_of
from quorate.objects.values.texts import is_text_class, parser_of


def unsupported_annotations(infos: Mapping[str, ClassInfo]) -> list[str]:
    """Return a warning for each check that cannot be enforced, and each type that cannot be stored."""
    return sorted({text for info in infos.values() if not info.is_battery for text in _problems(info)})


def _problems(info: ClassInfo) -> Iterator[str]:
    for title, hint in _places(info):
        if declares_check(hint) and (problem := Validator(hint, title).problem):
            yield f"the annotation of {title} cannot be enforced, as {problem}"
        for cls in (get_origin(one) or one for one in hints_within(hint)):
            if isinstance(cls, type) and (remedy := _remedy_for(cls, info)):
                yield f"a `{cls.__name__}` in {title} cannot be stored or sent: {remedy}"
    places = {f"{method.title}({name})": one for method in info.methods.values() for name, one in method.types.items()}
    for title, declared in (places | {f"{info.cls.__name__}.{name}": one for name, one in info.types.items()}).items():
        for reason in filter(None, map(why_unrepeatable, classes_of([declared]))):
            yield f"{title} is not fully checked: {reason}"


def pydantic_types_in(info: ClassInfo) -> Iterator[type]:
    """The classes such as `ByteSize` in annotations, which a module can name without importing them."""
    records = (cls for cls in info.classes if (layout := layout_of(cls)) is not None and layout.fields)
    hints = (*(hint for _, hint in _places(info)), *(hint for cls in records for hint in field_hints(cls).values()))
    return (one for hint in hints for one in hints_within(hint) if isinstance(one, type) and is_pydantic_type(one))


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
