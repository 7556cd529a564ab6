"""The annotations of a replicated class by their places, and the pydantic that they need."""

from __future__ import annotations

import dataclasses
from functools import lru_cache
from typing import Any, get_args, get_origin

from quorate.objects.declaration.classes import CLASSES_KEPT, ClassInfo
from quorate.objects.validation.releases import release_problem
from quorate.objects.values.annotations import hints_within, involves_pydantic, with_default


def annotation_of(info: ClassInfo, field: str) -> Any:
    """The whole annotation of a field, with its constraints."""
    _ = info.defaults  # it puts back the defaults that a `@dataclass` above has removed
    default = getattr(info.cls, field)
    return with_default(info.hints[field], default.default if isinstance(default, dataclasses.Field) else default)


def stored_annotations(info: ClassInfo) -> dict[str, Any]:
    """The annotation of each field, or of its keys and its entries, by the name that errors give it."""
    found: dict[str, Any] = {}
    for name in info.fields:
        title, hint = f"{info.cls.__name__}.{name}", annotation_of(info, name)
        titles = f"{title}[...]", f"{title}.keys()"
        found |= dict(
            zip(titles, get_args(hint)[::-1] or [Any], strict=False) if name in info.containers else {title: hint}
        )
    return found


def parameter_annotations(info: ClassInfo) -> dict[str, Any]:
    """The annotation of each parameter, by the name that errors give it."""
    return {f"{one.title}({name})": hint for one in info.methods.values() for name, hint in one.annotations.items()}


def all_annotations(info: ClassInfo) -> dict[str, Any]:
    """The annotations of fields, parameters and results."""
    results = {f"{one.title}()": one.hints.get("return", Any) for one in info.methods.values()}
    return stored_annotations(info) | parameter_annotations(info) | results


@lru_cache(CLASSES_KEPT)
def classes_named_in(info: ClassInfo) -> tuple[type, ...]:
    """All classes in those annotations, also behind the bound of a type variable."""
    parts = (one for hint in all_annotations(info).values() for one in hints_within(hint, is_deep=True))
    return tuple(cls for one in parts if isinstance(cls := get_origin(one) or one, type))


def require_pydantic(info: ClassInfo) -> None:
    """Raise TypeError if an annotation involves pydantic, and no tested release is installed. Otherwise this does not
    even import it."""
    title = next((title for title, hint in all_annotations(info).items() if involves_pydantic(hint)), None)
    if title is not None and (problem := release_problem()):
        raise TypeError(f"the annotation of {title} {problem}")
