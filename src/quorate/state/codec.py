"""Codecs, which copy and serialise the values of a table."""

from __future__ import annotations

from typing import Any, Final, NoReturn, Protocol, TypeVar

import msgspec

Value = TypeVar("Value")

SMALLEST: Final = -(2**63)
LARGEST: Final = 2**64 - 1
"""The range of integers that fit into msgpack's 64 bits."""
NESTING_MAX: Final = 200
"""Maximum nesting depth of containers. Whether a deeper value encodes would depend on each replica's stack depth."""


class Codec(Protocol[Value]):
    """Defines how table values are copied and serialised. A table writes them as msgpack.

    Bytes, integers, strings, None, lists, tuples, and msgspec structs of them are plain: they are written as they
    are, at full speed. For other types a codec gives plain data. The data must be canonical: two values have the
    same data if and only if no operation can tell them apart. So a container whose order matters writes its elements
    in that order.

    A codec may also have a method `check(key, value)`. `Table.put` calls it, and it raises if the value cannot be
    stored. Without it, such a value is noticed at the next checkpoint only, when it is too late for an answer."""

    def simplify(self, part: Any) -> Any:
        """Convert a value, or a part of one, to plain data. Never return a set, as its order is not canonical."""

    def restore(self, data: Any) -> Value:
        """Rebuild a value from its plain *data*: lists, bytes, integers and so on."""

    def copy(self, value: Value) -> Value:
        """A copy that can be changed without changing *value*; or *value* itself if it is immutable."""


class PlainCodec:
    """A codec for tables of bytes, integers or strings."""

    def simplify(self, part: Any) -> Any:
        """Refuse a value that is not plain: it needs a codec that knows it."""
        raise TypeError(f"a table of plain values cannot hold a {type(part).__name__}; give it a codec")

    def restore(self, data: Any) -> Any:
        """Return *data* unchanged."""
        return data

    def copy(self, value: Any) -> Any:
        """Return *value* itself, as it is immutable."""
        return value

    def check(self, key: bytes, value: Any) -> None:
        """Raise TypeError or ValueError, with the key, if the next checkpoint could not write this value.

        Example: `put(b"total", 2**70)` raises, since 70 bits do not fit into 64."""
        kind = type(value)
        if not isinstance(key, bytes):
            raise TypeError(f"a table's keys are bytes, not {type(key).__name__}: {_shorten(key)}; use .encode()")
        if kind is bytes or (kind is int and SMALLEST <= value <= LARGEST) or (kind is str and value.isascii()):
            return
        if isinstance(value, int) and not SMALLEST <= value <= LARGEST:
            _refuse(key, f"an integer of {value.bit_length()} bits does not fit into 64; check its size before")
        if not _is_flat(value, NESTING_MAX):
            _refuse(key, f"it is nested more than {NESTING_MAX} deep")
        try:
            msgspec.msgpack.encode(value, enc_hook=self.simplify)
        except (TypeError, ValueError, OverflowError) as error:
            _refuse(key, str(error), type(error))


class ImmutableCodec(PlainCodec):
    """A codec for bytes, text, numbers, booleans, and tuples of these. Such values change only through `put`, and
    survive storage and state transfer exactly."""

    def restore(self, data: Any) -> Any:
        """Return the stored value, with msgpack's lists turned back into tuples."""
        return tuple(map(self.restore, data)) if isinstance(data, list) else data

    def check(self, key: bytes, value: Any) -> None:
        """Raise TypeError or ValueError, naming the key, unless *value* is a supported immutable value."""
        super().check(key, value)
        if value is None:
            _refuse(key, "None means that the key is absent; use `delete`", TypeError)
        foreign = _foreign_part(value)
        if foreign is not None:
            name = type(foreign).__name__
            _refuse(key, f"it has a {name} in it; a table holds bytes, text, numbers, and tuples of them", TypeError)


def _refuse(key: bytes, reason: str, kind: type[Exception] = ValueError) -> NoReturn:
    kind = TypeError if issubclass(kind, TypeError) else ValueError
    raise kind(f"the value of the key {_shorten(key)} cannot be stored: {reason}")


def _shorten(key: object) -> str:
    text = repr(key)
    return text if len(text) <= 100 else f"{text[:100]}..."


def _is_flat(value: Any, depth: int) -> bool:
    """Whether containers are nested at most *depth* deep."""
    if isinstance(value, list | tuple):
        return depth > 0 and all(_is_flat(part, depth - 1) for part in value)
    if isinstance(value, dict):
        return depth > 0 and all(_is_flat(part, depth - 1) for part in value.values())
    return True


def _foreign_part(value: Any) -> Any:
    """Return the first part of *value* that cannot be stored, or None."""
    if type(value) is tuple:
        return next((found for part in value if (found := _foreign_part(part)) is not None), None)
    return None if value is None or type(value) in (bytes, str, int, float, bool) else value
