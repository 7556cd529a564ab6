"""Fields that a descriptor or a property manages.

A record stores such a field as its getter shows it, beside the attributes in which the descriptor keeps it. Reading it
back needs no setter, which might count or log each assignment. The setter runs only for a record that another version
has stored. So an upgrade may add, change or remove a descriptor.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any


def shows(instance: Any, name: str, value: Any) -> bool:
    """Whether an attribute of the instance is read as this value."""
    try:
        found = getattr(instance, name)
        return found is value or (type(found) is type(value) and bool(found == value))
    except MemoryError:
        raise
    except Exception:  # noqa: BLE001 - the getter is the user's
        return False


def restore(instance: Any, name: str, value: Any, fields: Collection[str]) -> bool:
    """Let a field show its value without its setter. The instance has its other attributes already. Returns whether
    that has worked."""
    own = getattr(instance, "__dict__", {})
    own[name] = object()
    if not shows(instance, name, value):  # the descriptor may look under the field's own name
        own[name] = value
        if shows(instance, name, value):
            return True
    del own[name]
    # With no attribute to come from, an equal list is a default that the getter makes anew, and changes would be lost.
    is_default = isinstance(value, list | dict | set) and hasattr(instance, "__dict__") and own.keys() <= {*fields}
    return not is_default and shows(instance, name, value)


def assign(instance: Any, name: str, value: Any) -> None:
    """Run the setter. Raises TypeError if the field then shows something else, as no value may change silently."""
    object.__setattr__(instance, name, value)
    if isinstance(value, property) or not shows(instance, name, value):  # a dataclass takes a property for a default
        raise TypeError
