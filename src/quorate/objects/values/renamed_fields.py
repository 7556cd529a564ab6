"""Detects a record whose sender has renamed a field. The receiver would silently read that field's default."""

from __future__ import annotations

from functools import cache

from quorate.objects.values.instances import EXTRA, FIELDS_SET, PRIVATE, Layout, Parts
from quorate.objects.values.records import namespace_of


def has_renamed_field(layout: Layout, parts: Parts) -> bool:
    """Whether a stored record both lacks a declared field and has an unknown one."""
    names = (parts.attributes or {}).keys()
    if layout.base is not None or names >= layout.fields.keys():
        return False
    return bool(names - layout.fields.keys() - {EXTRA, FIELDS_SET, PRIVATE} - _names_in_methods(layout))


@cache
def _names_in_methods(layout: Layout) -> frozenset[str]:
    """Return the names that the class's methods use: `__post_init__` may set an attribute that is not a field."""
    members = (member for base in layout.cls.__mro__ for member in namespace_of(base).values())
    codes = [code for member in members if (code := getattr(member, "__code__", None)) is not None]
    return frozenset(name for code in codes for name in (*code.co_names, *code.co_consts) if type(name) is str)
