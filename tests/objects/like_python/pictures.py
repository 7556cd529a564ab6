"""What is compared: a picture of a value, with its type at every depth, the order of its dictionaries, and which of its
mutable parts are one. It uses nothing of the codec."""

from collections import deque
from dataclasses import is_dataclass
from decimal import Decimal
from enum import Enum

from msgspec import Raw, Struct
from msgspec.msgpack import Ext

from quorate import Log, Map

STANDS_FOR = {Map: "dict", Log: "list"}
MUTABLE = (list, dict, set, bytearray, deque, Map, Log, Exception)
SCALARS = {int: hex, float: float.__repr__, str: str.__repr__, bytes: bytes.hex, Decimal: Decimal.__str__}
OTHER_STATE = ("maxlen", "default_factory", "label", "filename", "errno", "__pydantic_fields_set__")


def picture(value, seen=None):
    seen = {} if seen is None else seen
    cls = type(value)
    if cls in SCALARS:
        return cls.__name__, SCALARS[cls](value)
    if isinstance(value, MUTABLE) or (is_record(value) and cls.__hash__ in (None, object.__hash__)):
        if id(value) in seen:
            return "the same as", seen[id(value)][0]
        seen[id(value)] = len(seen), value
    name = STANDS_FOR.get(cls, cls.__qualname__)
    if isinstance(value, Enum):
        return name, value.name, repr(value.value)
    attributes = sorted(attributes_of(value).items())
    return name, contents(value, seen), *((name, picture(part, seen)) for name, part in attributes)


def contents(value, seen):
    if isinstance(value, dict | Map):
        return [(picture(key, seen), picture(part, seen)) for key, part in value.items()]
    if isinstance(value, list | tuple | deque | Log):
        return [picture(part, seen) for part in value]
    if isinstance(value, set | frozenset):
        return sorted(repr(picture(part)) for part in value)
    if isinstance(value, Exception):
        return picture(value.args, seen)
    if isinstance(value, slice):
        return picture((value.start, value.stop, value.step), seen)
    if isinstance(value, memoryview | Raw):
        return bytes(value)
    if isinstance(value, Ext):
        return value.code, bytes(value.data)
    show = next((show for cls, show in SCALARS.items() if isinstance(value, cls)), repr)
    return None if is_record(value) else show(value)


def attributes_of(value):
    if isinstance(value, Map | Log | type):
        return {}
    names = (*getattr(value, "__dataclass_fields__", ()), *getattr(value, "__struct_fields__", ()), *OTHER_STATE)
    found = getattr(value, "__dict__", {}) | {name: getattr(value, name) for name in names if hasattr(value, name)}
    if "__pydantic_fields_set__" in found:  # a frozen model has no identity, and so this has none
        found["__pydantic_fields_set__"] = frozenset(found["__pydantic_fields_set__"])
    found.pop("__notes__", None)  # the client adds where an exception was raised
    return found


def is_record(value):
    return is_dataclass(type(value)) or isinstance(value, Struct) or hasattr(value, "model_fields_set")


def picture_of_error(error):
    """Python's own complaints name the class, which is `Map` and not `dict`, or show a set in its order."""
    if type(error) is TypeError or (type(error) is ValueError and str(error).endswith(" is not in list")):
        return type(error).__name__
    return picture(error)
