"""Detects a record whose sender has renamed a field. The receiver would silently read that field's default.

So that a client can tell, results leave out the old field, which stays stored until a migration.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import cache
from typing import Final

from quorate.objects.values.instances import EXTRA, FIELDS_SET, PRIVATE, Layout, Parts
from quorate.objects.values.records import as_declared, is_model, namespace_of
from quorate.objects.values.scopes import Scope


def has_renamed_field(layout: Layout, parts: Parts) -> bool:
    """Whether a stored record both lacks a declared field and has an unknown one."""
    names = (parts.attributes or {}).keys()
    if layout.base is not None or names >= layout.fields.keys():
        return False
    return bool(names - layout.fields.keys() - {EXTRA, FIELDS_SET, PRIVATE} - _names_in_methods(layout))


class LostFields(Scope):
    """A decoding scope without classes, in which records lose the fields that only their former versions had."""

    def __init__(self, former: Iterable[tuple[Layout, Iterable[str]]]) -> None:
        super().__init__()
        self.names: Final[dict[tuple[str, str], set[str]]] = {}
        for layout, fields in former:
            may_compute = layout.has_own_constructor and not is_model(layout.cls)
            if lost := set(fields).difference(layout.fields, _names_in_methods(layout) if may_compute else ()):
                self.names.setdefault((layout.name, layout.module), set()).update(lost)

    def of_stand_in(self, parts: Parts) -> Parts:
        """Return the parts without the lost fields."""
        if not (lost := self.names.get((parts.name, parts.module))) or parts.attributes is None:
            return parts
        kept = {name: value for name, value in parts.attributes.items() if name not in lost}
        return parts._replace(attributes=kept | {FIELDS_SET: kept[FIELDS_SET] - lost} if FIELDS_SET in kept else kept)


@cache
def _names_in_methods(layout: Layout) -> frozenset[str]:
    """Return the names that the class's methods use: `__post_init__` may set an attribute that is not a field."""
    members = (as_declared(member) for base in layout.cls.__mro__ for member in namespace_of(base).values())
    codes = [code for member in members if (code := getattr(member, "__code__", None)) is not None]
    return frozenset(name for code in codes for name in (*code.co_names, *code.co_consts) if type(name) is str)
