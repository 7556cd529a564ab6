"""Fields that a descriptor or a property manages.

A record stores such a field as its getter shows it, beside the attributes in which the descriptor keeps it. Reading it
back needs no setter, which might count or log each assignment. The setter runs only for a record that another version
has stored. So an upgrade may add, change or remove a descriptor.
"""

from __future__ import annotations

import inspect
from collections import deque
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from datetime import datetime, time
from decimal import Decimal
from typing import Any, NamedTuple

from quorate.objects.values.records import fields_of


def _is_equal(one: Any, other: Any) -> bool:
    return one is other or (type(one) is type(other) and bool(one == other))


def _is_same(one: Any, other: Any) -> bool:
    """Compare more strictly than `==`, which ignores time zones, trailing zeros and dictionary order."""
    if one is other or not _is_equal(one, other):
        return one is other
    if isinstance(one, Decimal | float | datetime | time):
        return repr(one) == repr(other)
    if isinstance(one, dict):
        return all(map(_is_same, one.items(), other.items()))
    if isinstance(one, list | tuple | deque):
        return all(map(_is_same, one, other))
    fields = [name for name in fields_of(type(one)) or () if hasattr(one, name)]
    return all(_is_same(getattr(one, name), getattr(other, name)) for name in fields)


def shows(instance: Any, name: str, value: Any, compare: Callable[[Any, Any], bool] = _is_same) -> bool:
    """Whether reading the attribute *name* returns *value*."""
    try:
        return compare(getattr(instance, name), value)
    except MemoryError:
        raise
    except Exception:  # noqa: BLE001 - the getter is the user's
        return False


def restore(instance: Any, name: str, value: Any, fields: Collection[str]) -> bool:
    """Restore a field without calling its setter, and return whether that worked. The instance's other attributes must
    be set already."""
    own = getattr(instance, "__dict__", {})
    own[name] = object()
    if not shows(instance, name, value):  # the descriptor may look under the field's own name
        own[name] = value
        if shows(instance, name, value):
            return True
    del own[name]
    # With no backing attribute, an equal list is a default rebuilt by the getter, so changes would be lost.
    is_default = isinstance(value, list | dict | set) and hasattr(instance, "__dict__") and own.keys() <= {*fields}
    return not is_default and shows(instance, name, value)


def is_fixed_in(restored: Any, original: Any, name: str) -> bool:
    """Whether *restored* has a value for *name* in its `__dict__` that *original* does not have there. If so, the
    original's getter computes a fallback, which restoring has turned into a fixed value.
    """
    own = getattr(restored, "__dict__", {})
    return name in own and not (name in vars(original) and _is_same(vars(original)[name], own[name]))


def assign(instance: Any, name: str, value: Any) -> None:
    """Assign a field through its setter. Raises TypeError if it then reads back differently: data would be altered."""
    object.__setattr__(instance, name, value)
    is_no_value = isinstance(value, property)  # a dataclass takes a property for a default
    if is_no_value or not shows(instance, name, value, _is_equal):
        raise TypeError


@contextmanager
def unreadable(cls: type, name: str, reason: str) -> Iterator[None]:
    """Within the block, reading *name* on an instance that has not set it raises TypeError with *reason*."""
    member, is_inherited = inspect.getattr_static(cls, name), name not in vars(cls)
    setattr(cls, name, Unreadable(TypeError, reason, getattr(cls, name)))
    try:
        yield
    finally:
        delattr(cls, name) if is_inherited else setattr(cls, name, member)


class Unreadable(NamedTuple):
    """A non-data descriptor that raises when an instance lacks the attribute. The class still shows its *default*."""

    error: type[Exception]
    reason: str
    default: Any

    def __get__(self, instance: object, cls: type) -> Any:
        if instance is None:
            return self.default
        raise self.error(self.reason)
