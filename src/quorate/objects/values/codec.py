"""The general codec of fields, arguments, results and exceptions. Nothing is ever unpickled.

A value has one encoding, and comes back equal and of the same type, whatever its annotation says. It is written as
msgpack. What msgpack has no type for is an array that begins with a tag (`objects.values.forms`):

    {"a": (1, 2.5)}   is written as   {"a": [Ext(1), 1, 2.5]}

The elements of a set are written in the order of their bytes. A mutable value that is in two places of one value is
written once, and is one again when it is read.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from copy import deepcopy
from math import nan
from typing import Any, Final, NamedTuple

import msgspec
from msgspec.msgpack import Ext

from quorate import features
from quorate.objects.call_context import has_feature
from quorate.objects.rows import encode
from quorate.objects.values.forms import AGAIN, BY_TAG, FORMS, INSTANCE, TEXT, pairs_in_a_row
from quorate.objects.values.instances import (
    EXTRA,
    ITEMS,
    MEMBER,
    Layout,
    Parts,
    StandIn,
    has_names,
    layout_of,
    member_name,
    parts_of,
    plain,
    stand_in,
)
from quorate.objects.values.renamed_fields import has_renamed_field
from quorate.objects.values.scopes import Scope
from quorate.objects.values.texts import has_text_form

DEPTH_MAX: Final = 200
"""Maximum nesting depth. An instance or a set counts twice, as decoding it takes twice as many frames. Python's own
limit would depend on the caller's stack."""
_ARGUMENT_DEPTH_MAX: Final = DEPTH_MAX - 10
_REPEATED_MAX: Final = 1 << 22
"""Maximum number of parts that arguments repeat by reference. Without it, a few hundred bytes could expand to more than
a replica can compare."""
_TOO_DEEP: Final = f"a value contains itself or is nested more than {DEPTH_MAX // 2} deep; keep its parts by their keys"

ATOMS: Final = frozenset({type(None), bool, int, float, str, bytes})
_ALWAYS_FIT: Final = frozenset({type(None), bool, bytes})
KEYS: Final = frozenset({str, int, bytes})
TAGS: Final = [Ext(tag, b"") for tag in range(AGAIN + 1)]
_SETS: Final = (FORMS[set].tag, FORMS[frozenset].tag)
NEGATIVE_NAN: Final = b"\xcb\xff\xf8"

_decode: Final = msgspec.msgpack.Decoder().decode


def write(value: Any, scope: Scope | None = None, owners: Owners | None = None, title: str = "") -> bytes:
    """Encode a value. Raises TypeError if that is impossible, or if *scope* would not find one of its classes. Pass
    *owners* for a value to be stored: it is then also refused if it would behave differently once loaded."""
    if type(value) in _ALWAYS_FIT or (type(value) is str and value.isascii()) or (type(value) is int and _fits(value)):
        return encode(value)
    written, writer = _write(value, scope, DEPTH_MAX)
    if owners is not None and writer.mutables:
        owners.claim([*_attributes_of(writer.mutables), *writer.mutables], title)
    if owners is not None and (writer.in_sets or writer.with_caches):  # rare, and sorting nothing takes time too
        for mutable in sorted(writer.in_sets, key=lambda one: type(one).__name__):  # each element is written by itself
            owners.claim([mutable], f"a set in {title}")
        for problem in sorted(one for layout, made in writer.with_caches for one in layout.stale_caches(made)):
            raise TypeError(problem)
    return written


def _attributes_of(mutables: list[Any]) -> list[Any]:
    """Return each instance's `__dict__`. Raises TypeError if one is also stored separately."""
    found = [vars(one) for one in mutables if hasattr(one, "__dict__")]
    if found and len({*map(id, found), *map(id, mutables)}) < len(found) + len(mutables):
        raise TypeError("`vars` of a stored record is stored too, and would not follow it: store a copy, with `dict`")
    return found


def write_arguments(value: Any, scope: Scope) -> bytes:
    """Encode arguments. Their depth limit is lower, so that a method can wrap them before storing them."""
    return _write(value, scope, _ARGUMENT_DEPTH_MAX)[0]


def may_change(value: Any) -> bool:
    """Whether a value has data that can be changed in place. A function or a bare `object()` has none."""
    if type(value) in ATOMS:
        return False
    try:
        writer = _write(value, None, DEPTH_MAX)[1]
    except TypeError:
        return isinstance(value, list | dict | set)
    return bool(writer.mutables or writer.in_sets)


def _write(value: Any, scope: Scope | None, room: int) -> tuple[bytes, _Writer]:
    writer = _Writer(scope, ATOMS)
    try:
        written = encode(writer.lower(value, room))
    except (OverflowError, UnicodeEncodeError):
        written = NEGATIVE_NAN
    if NEGATIVE_NAN in written:  # these cases are rare, so numbers and text are looked at only now
        writer = _Writer(scope, _ALWAYS_FIT)
        written = encode(writer.lower(value, room))
    if writer.may_have_changed_keys:
        writer.refuse_equal_keys()
    return written, writer


def read(
    written: bytes | msgspec.Raw, scope: Scope, mutables: list[Any] | None = None, *, is_plain: bool = False
) -> Any:
    """Decode a value. With *is_plain*, records and enums lose their classes (`instances.plain`). Its mutable parts are
    appended to *mutables*, in an order that depends on neither *is_plain* nor *scope*."""
    return read_and_judge(written, scope, mutables, is_plain=is_plain)[0]


def read_and_judge(
    written: bytes | msgspec.Raw, scope: Scope, mutables: list[Any] | None = None, *, is_plain: bool = False
) -> tuple[Any, str]:
    """Decode like `read`, and return (value, error message). The message is empty unless a record's class is gone or
    does not fit. Such a record becomes a placeholder, which passes `Any` but silently fails `isinstance`.
    """
    reader = _Reader(scope, is_plain=is_plain)
    value = reader.read(written)
    if mutables is not None:
        mutables += (part for part, _ in reader._mutables)
    return value, reader.problem


def read_answer(
    written: bytes | msgspec.Raw,
    scope: Scope,
    *,
    is_as_declared: Callable[[Any], bool] = lambda _: True,
) -> tuple[Any, str]:
    """Decode a method's result or exception. Return the value, and the name of a record or enum member in it that does
    not match its local class ("" if all do).

    Such records become placeholders. A renamed field counts as a mismatch. An unknown class counts unless
    *is_as_declared* accepts the value.
    """
    reader = _Reader(scope, refuses_renames=True)
    value = reader.read(written)
    return value, reader.mismatch or (reader.unknown if reader.unknown and not is_as_declared(value) else "")


class Decoded(NamedTuple):
    """An instance in a decoded value."""

    layout: Layout
    made: Any
    missing: list[str]
    """The fields that were not encoded, and have got their defaults."""


def read_with_records(written: bytes, scope: Scope) -> tuple[Any, list[Decoded]]:
    """Decode a value, and list its instances of known classes, each after those inside it."""
    records: list[Decoded] = []
    return _Reader(scope, records=records).read(written), records


def read_arguments(
    written: bytes | msgspec.Raw, scope: Scope, *, is_strict: bool = True, validates: bool = True
) -> tuple[Any, str]:
    """Decode a client's arguments, and return (value, error message) like `read_and_judge`.

    A client can bypass constructors, so *validates* reruns their checks on a copy. With *is_strict*, a record with a
    renamed field is a mismatch. Raises TypeError for malformed bytes, or whatever the checks raise.
    """
    records: list[Decoded] = []
    reader = _Reader(scope, _REPEATED_MAX, refuses_renames=is_strict, records=records if validates else None)
    value = reader.read(written)
    if records := [one for one in records if one.layout.validate is not None]:
        from quorate.legacy.validation import validate

        for record in records:
            check_record(record if is_strict else record._replace(missing=[]), validate)
        value = _Reader(scope).read(written)
    return value, reader.problem


def check_record(record: Decoded, check: Callable[[Layout, Any, list[str]], Any]) -> None:
    """Rerun the constructor's checks on a record. The missing fields, which an older client omitted, get their
    defaults, so raise TypeError if the checks compute other values for them.
    """
    layout, made, missing = record
    defaults = {name: write(getattr(made, name)) for name in missing}
    checked = check(layout, made, missing)
    for name in (name for name in missing if write(getattr(checked, name)) != defaults[name]):
        raise TypeError(
            f"an argument lacks `{layout.name}.{name}`, which its constructor computes: give the client this version"
        )


def may_differ_in_one_shape(written: bytes) -> bool:
    """Whether an encoded value may contain an enum member or a named tuple. A new version can renumber the enum, or
    reorder a tuple under `Any`, without changing any annotation's checksum.
    """
    return encode(MEMBER) in written or encode(ITEMS) in written


def may_refer(written: bytes) -> bool:
    """Whether a part of an encoded value may refer to a mutable value that was written earlier."""
    return encode(TAGS[AGAIN]) in written


def mutables_in(value: Any) -> list[Any]:
    """Return a value's mutable parts, or none if it is not storable."""
    try:
        return [] if type(value) in ATOMS else _write(value, None, DEPTH_MAX)[1].mutables
    except MemoryError:
        raise
    except Exception:  # noqa: BLE001 - it is any object of the user's
        return []


class Owners:
    """Tracks which row stores each mutable value. A value shared by two rows would load as two independent copies."""

    __slots__ = ("_claims", "_ids")

    def __init__(self) -> None:
        self._ids: set[int] = set()
        self._claims: list[tuple[dict[int, Any], str]] = []
        """For each row, its mutable values by `id()` and its name for errors. The references keep the ids unique."""

    def __iter__(self) -> Iterator[int]:
        """Iterate over the `id()` of every claimed value."""
        return (key for mutables, _ in self._claims for key in mutables)

    def claim(self, mutables: Iterable[Any], title: str) -> None:
        """Claim mutable values for a row. Raises TypeError if another row owns one."""
        mine = {id(value): value for value in mutables}
        if not self.try_claim(mine, title):
            key = next(key for key in reversed(mine) if key in self._ids)
            other = next(other for theirs, other in self._claims if key in theirs)
            raise TypeError(
                f"one {type(mine[key]).__name__} is stored both in {other} and in {title}, where it would become two: "
                "store a copy (`copy.deepcopy`), or its key"
            )

    def try_claim(self, mutables: dict[int, Any], title: str) -> bool:
        """Claim values, given by id, for the row *title*. Return False and claim none if another row has one."""
        if not self._ids.isdisjoint(mutables):
            return False
        self._ids.update(mutables)
        self._claims.append((mutables, title))
        return True


class _Writer:
    """Converts a value to msgpack-compatible data."""

    def __init__(self, scope: Scope | None, as_they_are: frozenset[type]) -> None:
        self._scope = scope
        self._as_they_are = as_they_are
        self._numbers: dict[int, int] = {}
        self.mutables: list[Any] = []
        self.in_sets: list[Any] = []
        """The mutable parts of set elements."""
        self.with_caches: list[tuple[Layout, Any]] = []
        self._keyed: list[Collection[Any]] = []
        self.may_have_changed_keys = False
        """Whether a mutable instance that hashes by value was seen."""

    def refuse_equal_keys(self) -> None:
        """Raise an error if mutated keys of a set or dictionary became equal, as decoding would merge them. The keys
        are copied, as tuples cache their hash since Python 3.14."""
        compound = (keys for keys in self._keyed if not ATOMS.issuperset(map(type, keys)))
        if any(len(set(map(_copy_of, keys))) < len(keys) for keys in compound):
            raise TypeError("two keys of a set or a dictionary have become equal: take a key out before you change it")

    def lower(self, value: Any, room: int) -> Any:
        kind = type(value)
        if kind in self._as_they_are:
            return value
        if kind in ATOMS:
            return _atom(value)
        if room <= 0:
            raise TypeError(_TOO_DEEP)
        if (number := self._numbers.get(id(value))) is not None:
            return [TAGS[AGAIN], number]
        lowered, is_mutable = self._compound(value, kind, room - 1)
        if is_mutable:
            self._numbers[id(value)] = len(self.mutables)
            self.mutables.append(value)
        return lowered

    def _compound(self, value: Any, kind: type, room: int) -> tuple[Any, bool]:
        if kind is list:
            return self._all(value, room), True
        if kind is dict:
            return self._dictionary(value, room), True
        if kind is set or kind is frozenset:
            return [TAGS[FORMS[kind].tag], *self._sorted(value, room - 1)], kind is set
        if (form := FORMS.get(kind)) is not None or (form := TEXT if has_text_form(value) else None):
            if isinstance(value, dict) and getattr(value, "__dict__", {}).keys() - {"__orig_class__"}:
                raise TypeError(f"a {kind.__name__} cannot travel with attributes; make a subclass, or a dataclass")
            self._keyed += [value] if isinstance(value, dict) else []
            return [TAGS[form.tag], *self._all(list(form.parts(value)), room)], form.is_mutable
        parts = parts_of(value)
        if parts is None:
            raise TypeError(_cannot_travel(value))
        layout = None if isinstance(value, StandIn) else layout_of(kind)
        if layout is not None and self._scope is not None:
            self._scope.admit(layout)
        if layout is not None and layout.may_not_read_back:
            layout.refuse_unreadable(value, parts)
        if layout is not None and layout.caches:
            self.with_caches.append((layout, value))
        room, before = room - 1, len(self.mutables)
        attributes = parts.attributes and self._dictionary(parts.attributes, room)
        is_mutable = value.is_mutable if isinstance(value, StandIn) else layout is not None and layout.is_mutable
        lowered = [TAGS[INSTANCE], parts.name, parts.module, is_mutable, attributes, *self._all(parts.base, room)]
        if layout is not None and (is_mutable or len(self.mutables) > before):
            hashed_by: Any = kind.__hash__
            self.may_have_changed_keys |= hashed_by not in (None, object.__hash__)
        return lowered, is_mutable

    def _all(self, values: Any, room: int) -> Any:
        if self._as_they_are.issuperset(map(type, values)):
            return values
        lowered = []
        for value in values:  # a comprehension would be one more nested call
            lowered.append(self.lower(value, room))
        return lowered

    def _dictionary(self, value: dict[Any, Any], room: int) -> Any:
        if KEYS.issuperset(map(type, value)) and (self._as_they_are is ATOMS or all(map(_fits, value))):
            values = value.values()
            lowered = self._all(values, room)
            return value if lowered is values else dict(zip(value, lowered, strict=True))
        self._keyed.append(value)
        return [TAGS[FORMS[dict].tag], *self._all(list(pairs_in_a_row(value)), room)]

    def _sorted(self, elements: Collection[Any], room: int) -> list[msgspec.Raw]:
        """Encode and sort the elements of a set. Even errors must not depend on iteration order."""
        written, errors = [], []
        for element in elements:
            try:
                written.append(self._element(element, room))
            except TypeError as error:
                errors.append(str(error))
        if errors:
            raise TypeError(min(errors))
        self._keyed.append(elements)
        return [msgspec.Raw(one) for one in sorted(written)]

    def _element(self, element: Any, room: int) -> bytes:
        if type(element) in ATOMS:
            return encode(_atom(element))
        cls: Any = type(element)
        if cls.__hash__ is object.__hash__ and layout_of(cls) is not None:
            raise TypeError(f"a {cls.__name__} equals only itself, so no set can keep it; use a frozen dataclass")
        written, writer = _write(element, self._scope, room)
        self.in_sets += writer.mutables + writer.in_sets
        self.with_caches += writer.with_caches
        self.may_have_changed_keys |= writer.may_have_changed_keys
        return written


def _copy_of(key: Any) -> Any:
    try:
        return deepcopy(key)
    except TypeError:  # as for a `memoryview`
        return key


def _fits(value: Any) -> bool:
    """Whether msgpack can write a number or a text."""
    if type(value) is int:
        return -(2**63) <= value < 2**64
    return type(value) is not str or value.isascii() or not any("\ud800" <= one <= "\udfff" for one in value)


def _atom(value: Any) -> Any:
    if type(value) is float:
        return value if value == value else nan  # NaN's sign varies by processor
    form = None if _fits(value) else FORMS[type(value)]
    return value if form is None else [TAGS[form.tag], *form.parts(value)]


def _cannot_travel(value: Any) -> str:
    name = type(value).__name__
    if callable(value):
        return "a function cannot travel; pass plain data, and write the function as a method"
    if hasattr(value, "__quorate_kind__"):
        return f"a {name} is a replicated object and cannot travel; use its name, and `quorate.open_object`"
    if isinstance(value, Iterable):
        return f"a {name} cannot travel; make a {'dict' if isinstance(value, Mapping) else 'list'} of it"
    return f"a {name} cannot travel; use plain data, or a dataclass of it"


class _Reader:
    """Rebuilds a value from decoded msgpack data."""

    def __init__(
        self,
        scope: Scope,
        repeated_max: int | None = None,
        *,
        is_plain: bool = False,
        refuses_renames: bool = False,
        records: list[Decoded] | None = None,
    ) -> None:
        self._scope = scope
        self._refuses_renames = refuses_renames or scope.refuses_renames
        self._is_plain = is_plain
        self._repeated_max = repeated_max
        self._mutables: list[tuple[Any, int]] = []
        """The mutable values decoded so far, each with its number of parts."""
        self._parts = 0
        self._repeated = 0
        self._records = records
        self.problem = ""
        self.mismatch = ""
        self.unknown = ""
        """The last unknown class's name."""

    def read(self, written: bytes | msgspec.Raw) -> Any:
        try:
            return self._value(_decode(written), 1 + (DEPTH_MAX if self._repeated_max is None else _ARGUMENT_DEPTH_MAX))
        except MemoryError:
            raise
        except Exception:  # noqa: BLE001 - whatever a library says of bad bytes may differ between replicas
            if self._repeated > _REPEATED_MAX == self._repeated_max and has_feature(features.REPEAT_ERRORS):
                raise TypeError(f"an argument repeats over {_REPEATED_MAX:,} parts: send less at once") from None
            raise TypeError(
                "these bytes are no value, or name a time zone that is not known here: is the client's Quorate newer?"
            ) from None

    def _value(self, node: Any, room: int) -> Any:
        kind, before = type(node), self._parts
        if kind in ATOMS:
            return node
        if room <= 0 or (kind is not dict and kind is not list):
            raise ValueError
        self._parts += len(node)
        if kind is dict:
            value, is_mutable = self._dictionary(node, room - 1), True
        elif not node or type(node[0]) is not Ext:
            value, is_mutable = self._all(node, room - 1), True
        else:
            value, is_mutable = self._tagged(node[0].code, node[1:], room - 1)
        if is_mutable:
            self._mutables.append((value, self._parts - before))
        return value

    def _all(self, nodes: Any, room: int) -> Any:
        if ATOMS.issuperset(map(type, nodes)):
            return nodes
        values = []
        for node in nodes:  # a comprehension would be one more nested call
            values.append(self._value(node, room))
        return values

    def _dictionary(self, node: dict[Any, Any], room: int) -> dict[Any, Any]:
        nodes = node.values()
        values = self._all(nodes, room)
        return node if values is nodes else dict(zip(node, values, strict=True))

    def _tagged(self, tag: int, nodes: list[Any], room: int) -> tuple[Any, bool]:
        if tag == AGAIN:
            return self._again(*nodes), False
        if tag == INSTANCE:
            name, module, is_mutable, attributes, *base = nodes
            if type(name) is not str or type(module) is not str or len(base) > 1:
                raise ValueError
            room -= 1
            attributes = attributes and self._attributes(attributes, room)
            return self._instance(Parts(name, module, attributes, tuple(self._all(base, room))), is_mutable), is_mutable
        form = BY_TAG[tag]
        read = self._elements if tag in _SETS else self._all
        parts = read(nodes, room)
        made = form.make(*parts)
        if form.keys is not None and len(made) < len(nodes[form.keys]):
            parts[form.keys] = self._without_classes(read, nodes[form.keys], room)
            made = form.make(*parts)
        return made, form.is_mutable

    def _elements(self, nodes: list[Any], room: int) -> list[Any]:
        """Decode a set's elements. They share no mutable value, as each was encoded separately for sorting."""
        if ATOMS.issuperset(map(type, nodes)):
            return nodes
        mutables, values = self._mutables, []
        for node in nodes:
            self._mutables = []
            values.append(self._value(node, room - 1))
        self._mutables = mutables
        return values

    def _without_classes(self, read: Callable[[Any, int], Any], keys: list[Any], room: int) -> Any:
        """Decode keys as placeholders when a class change made them equal, preserving all entries until a migration."""
        if self._repeated_max is not None:
            raise ValueError
        before = self._scope, self._mutables, self._is_plain
        self._scope, self._mutables, self._is_plain = Scope(), list(self._mutables), False
        stand_ins = read(keys, room)
        self._scope, self._mutables, self._is_plain = before
        self.mismatch = self.mismatch or self.unknown
        return stand_ins

    def _attributes(self, attributes: dict[str, Any], room: int) -> dict[str, Any]:
        if not {str}.issuperset(map(type, attributes)):
            raise ValueError
        return self._dictionary(attributes, room)

    def _again(self, number: int) -> Any:
        value, parts = self._mutables[number]
        self._parts += parts
        self._repeated += parts
        if self._repeated_max is not None and self._repeated > self._repeated_max:
            raise ValueError
        return value

    def _instance(self, parts: Parts, is_mutable: bool) -> Any:
        if self._is_plain and has_names(parts):
            _make_combinations(self._scope, parts)
            return plain(parts)
        layout = self._scope.find(parts.name, parts.module)
        is_refused = layout is not None and self._refuses_renames and has_renamed_field(layout, parts)
        made = None if layout is None or is_refused else layout.try_to_put_together(parts)
        if layout is None or made is None:
            kept = self._scope.of_stand_in(parts)
            unknown = plain(parts) if self._is_plain else stand_in(kept, is_mutable=bool(is_mutable))
            self.unknown = parts.name
            if layout is not None:
                self.problem = self.problem or f"a `{parts.name}` does not fit the present class of that name"
                self.mismatch = self.mismatch or ".".join(filter(None, (parts.name, member_name(unknown))))
            elif not self._is_plain and (later := self._scope.later_names(parts.name, parts.module)) is not None:
                self.problem = self.problem or f"a `{parts.name}` is of a class that the service no longer has"
                unknown.later_names = later
            return unknown
        if self._records is not None:
            attributes = parts.attributes or {}
            sent = {*attributes, *(() if layout.validate is None else attributes.get(EXTRA) or ())}
            missing = [] if parts.base else [name for name in layout.fields if name not in sent]
            self._records.append(Decoded(layout, made, missing))
        return made


def _make_combinations(scope: Scope, parts: Parts) -> None:
    """Pre-create `Flag` combinations from a plain int. `Flag` caches the object that it is first given, which in
    `Right(old["rights"])` would be a placeholder stored as the old member."""
    for layout in scope.flags if parts.base and type(parts.base[0]) is int else ():
        layout.try_to_put_together(parts._replace(attributes={MEMBER: None}))
