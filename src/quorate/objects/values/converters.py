"""The converters between values and what msgpack can represent, from which `objects.values.typed` compiles codecs."""

from __future__ import annotations

from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from decimal import Decimal
from functools import partial
from operator import attrgetter
from types import GenericAlias, NoneType
from typing import Any, Final, NoReturn
from uuid import UUID

import msgspec

from quorate import native
from quorate.objects.rows import encode
from quorate.objects.values.codec import ATOMS, KEYS, TAGS
from quorate.objects.values.forms import EACH, FORMS, INSTANCE
from quorate.objects.values.instances import EXTRA, FIELDS_SET, MEMBER, PRIVATE, Layout, Parts

_TEXT: Final = frozenset({str})
FAILURES: Final = (msgspec.DecodeError, ValueError, TypeError, LookupError, ArithmeticError, RecursionError)

Mutables = dict[int, Any]
"""The mutable parts of a value by their ids, including the `__dict__` of each."""


def have_types_in_python(values: Iterable[Any], types: frozenset[type]) -> bool:
    """Whether every value's exact type is in *types*. This check is a quarter of a large `dict`'s cost."""
    return types.issuperset(map(type, values))


have_types: Callable[[Iterable[Any], frozenset[type]], bool] = have_types_in_python
if native.is_used:
    from quorate_native import have_types


class Unsupported(ValueError):
    """A value needs the general codec."""


def unsupported(*_: Any) -> NoReturn:
    raise Unsupported


class Converter(msgspec.Struct, frozen=True):
    """Converts between the values of one annotation and what msgpack can represent."""

    atoms: frozenset[type] = frozenset()
    """Types that msgpack handles directly, so that `lower` (encoding) and `lift` (decoding) are skipped."""
    lower: Callable[[Any, Mutables], Any] = unsupported
    lift: Callable[[Any], Any] = unsupported
    schema: Any = Any
    """The type with which msgspec validates and decodes directly, or `Any` if it cannot."""
    is_immutable: bool = False
    """Whether all values that this converter decodes are immutable."""
    frozen_fields: tuple[str, ...] = ()
    """The fields of a frozen record, if all are immutable. `object.__setattr__` can still replace them."""

    def lower_all(self, values: list[Any], mutables: Mutables) -> list[Any]:
        if have_types(values, atoms := self.atoms):
            return values
        return [one if type(one) in atoms else self.lower(one, mutables) for one in values]

    def lift_all(self, nodes: list[Any]) -> list[Any]:
        if have_types(nodes, atoms := self.atoms):
            return nodes
        return [one if type(one) in atoms else self.lift(one) for one in nodes]


NOTHING: Final[Converter] = Converter()
"""The converter that leaves every value to the general codec."""


def _note_mutable(value: Any, mutables: Mutables) -> None:
    if id(value) in mutables:  # the general codec writes a reference
        raise Unsupported
    mutables[id(value)] = value


def _note_instance(value: Any, mutables: Mutables) -> None:
    _note_mutable(value, mutables)
    if hasattr(value, "__dict__"):
        _note_mutable(value.__dict__, mutables)


def flat_form(cls: type, atoms: frozenset[type]) -> Converter:
    form = FORMS[cls]
    tag = TAGS[form.tag]

    def lower(value: Any, _: Mutables) -> Any:
        if type(value) is not cls or not have_types(parts := form.parts(value), ATOMS):
            raise Unsupported
        return [tag, *parts]

    def lift(node: Any) -> Any:
        if type(node) is not list or node[0] != tag or not have_types(parts := node[1:], ATOMS):
            raise Unsupported
        try:
            return form.make(*parts)
        except AssertionError:  # how `UUID` refuses text
            raise Unsupported from None

    return Converter(atoms, lower, lift, is_immutable=cls is not UUID)  # its slots can be set


def decimal(atoms: frozenset[type]) -> Converter:
    tag = TAGS[FORMS[Decimal].tag]

    def lower(value: Any, _: Mutables) -> Any:
        if type(value) is not Decimal:
            raise Unsupported
        return [tag, str(value).upper()]

    def lift(node: Any) -> Any:
        if type(node) is not list or len(node) != 2 or node[0] != tag or type(node[1]) is not str:
            raise Unsupported
        return Decimal(node[1])

    return Converter(atoms, lower, lift, is_immutable=True)


def enum(layout: Layout) -> Converter:
    by_name, nodes = {}, {}
    for member in layout.cls.__members__.values():
        parts = layout.take_apart(member)
        if type(member) is not layout.cls or type(parts.base[0]) not in ATOMS:
            return NOTHING
        with suppress(OverflowError, UnicodeEncodeError):  # such a member needs the general codec
            written = encode([TAGS[INSTANCE], parts.name, parts.module, False, parts.attributes, *parts.base])
            by_name[member._name_], nodes[id(member)] = (member, written), msgspec.Raw(written)

    def lift(node: Any) -> Any:
        member, written = by_name[node[4][MEMBER]]
        if encode(node) != written:  # comparing nodes would miss that the value 1 has become 1.0
            raise Unsupported
        return member

    return Converter(lower=lambda value, _: nodes[id(value)], lift=lift, is_immutable=True)


def are_immutable(parts: Iterable[Converter]) -> bool:
    return all(one.is_immutable for one in parts)


def union(parts: list[Converter]) -> Converter:
    atoms = frozenset[type]().union(*(one.atoms for one in parts))
    compound = [one for one in parts if one.lower is not unsupported] or [NOTHING]
    lower, lift = _first_of([one.lower for one in compound]), _first_of([one.lift for one in compound])
    return Converter(atoms, lower, lift, is_immutable=are_immutable(parts))


def _first_of(functions: list[Callable[..., Any]]) -> Callable[..., Any]:
    """Return a function that tries *functions* in turn. Failures need no rollback: the next function declines parts
    already marked mutable or changed in place."""
    *others, last = functions

    def convert(*arguments: Any) -> Any:
        for function in others:
            try:
                return function(*arguments)
            except FAILURES:
                continue
        return last(*arguments)

    return convert if others else last


def literal(values: Iterable[Any]) -> Converter:
    choices = {(type(one), one) for one in values if type(one) in ATOMS}

    def check(value: Any, _: Mutables | None = None) -> Any:
        if type(value) not in ATOMS or (type(value), value) not in choices:
            raise Unsupported
        return value

    return Converter(lower=check, lift=check, is_immutable=True)


def _list(item: Converter) -> Converter:
    def lower(value: Any, mutables: Mutables) -> Any:
        if type(value) is not list:
            raise Unsupported
        items = item.lower_all(value, mutables)
        _note_mutable(value, mutables)
        return items

    def lift(node: Any) -> Any:
        if type(node) is not list:
            raise Unsupported
        return item.lift_all(node)

    return Converter(lower=lower, lift=lift, schema=Any if item.schema is Any else GenericAlias(list, item.schema))


def tagged(cls: type, leading: list[Converter], *repeated: Converter) -> Converter:
    """Build a converter for a tagged collection type, such as `tuple` or `deque`. *leading* converts its first parts,
    and *repeated* is applied cyclically to the rest.
    """
    form, start = FORMS[cls], len(leading)
    tag = TAGS[form.tag]
    columns = [(slice(index, index + 1), one) for index, one in enumerate(leading)]
    columns += [(slice(index, None, len(repeated)), one) for index, one in enumerate(repeated, start)]

    def lower(value: Any, mutables: Mutables) -> Any:
        if type(value) is not cls or getattr(value, "__dict__", None):
            raise Unsupported
        if len(parts := list(form.parts(value))) != start and not repeated:
            raise Unsupported
        for column, converter in columns:
            parts[column] = converter.lower_all(parts[column], mutables)
        if form.keys == EACH:  # a set
            parts.sort(key=encode)
        if form.is_mutable:
            _note_instance(value, mutables)
        return [tag, *parts]

    def lift(node: Any) -> Any:
        if type(node) is not list or node[0] != tag or (len(parts := node[1:]) != start and not repeated):
            raise Unsupported
        for column, converter in columns:
            parts[column] = converter.lift_all(parts[column])
        value = form.make(*parts)
        if form.keys is not None and len(value) < len(parts[form.keys]):
            raise Unsupported
        return value

    is_immutable = not form.is_mutable and are_immutable([*leading, *repeated])
    return Converter(lower=lower, lift=lift, is_immutable=is_immutable)


def row(items: list[Converter]) -> Converter:
    """Build a converter for a tuple of fixed length."""
    tag, length = TAGS[FORMS[tuple].tag], len(items)
    steps = [(index, one.atoms, one.lower, one.lift) for index, one in enumerate(items, 1)]

    def lower(value: Any, mutables: Mutables) -> Any:
        if type(value) is not tuple or len(value) != length:
            raise Unsupported
        node = [tag, *value]
        for index, atoms, convert, _ in steps:
            if type(node[index]) not in atoms:
                node[index] = convert(node[index], mutables)
        return node

    def lift(node: Any) -> Any:
        if type(node) is not list or len(node) != length + 1 or node[0] != tag:
            raise Unsupported
        node = node.copy()  # the next alternative of a union may need it
        for index, atoms, _, convert in steps:
            if type(node[index]) not in atoms:
                node[index] = convert(node[index])
        return tuple(node[1:])

    return Converter(lower=lower, lift=lift, is_immutable=are_immutable(items))


def _set(cls: type, element: Converter) -> Converter:
    """Build a converter for a set or frozenset. Floats are left to the general codec, which normalises NaNs in sets."""
    return tagged(cls, [], msgspec.structs.replace(element, atoms=element.atoms - {float}))


def _dictionary(key: Converter, item: Converter) -> Converter:
    keys, atoms, as_pairs = key.atoms & KEYS, item.atoms, tagged(dict, [], key, item)

    def lower(value: Any, mutables: Mutables) -> Any:
        if type(value) is not dict:
            raise Unsupported
        if not have_types(value, keys):
            if not have_types(value, KEYS):
                return as_pairs.lower(value, mutables)
            key.lower_all(list(value), mutables)  # checks them against a `Literal`
        node = value
        if not have_types(value.values(), atoms):
            node = {name: one if type(one) in atoms else item.lower(one, mutables) for name, one in value.items()}
        _note_mutable(value, mutables)
        return node

    def lift(node: Any) -> Any:
        if type(node) is not dict:
            return as_pairs.lift(node)
        if not have_types(node, keys):
            key.lift_all(list(node))  # only checks them
        if have_types(node.values(), atoms):
            return node
        return {name: one if type(one) in atoms else item.lift(one) for name, one in node.items()}

    schemas = key.schema if keys else Any, item.schema
    return Converter(lower=lower, lift=lift, schema=Any if Any in schemas else GenericAlias(dict, schemas))


def with_keys(fields: dict[str, Converter], *, has_schema: bool = False, is_mutable: bool = False) -> Converter:
    """Build a converter for a dictionary with exactly these keys, in this order. Set *is_mutable* for a `TypedDict`,
    which the user can share between values."""
    if NOTHING in fields.values():
        return NOTHING
    names = tuple(fields)
    to_lower = [(name, one.atoms, one.lower) for name, one in fields.items()]
    to_lift = [(name, one.atoms, one.lift) for name, one in fields.items() if not has_schema or one.schema is Any]

    def lower(values: Any, mutables: Mutables) -> Any:
        if type(values) is not dict or tuple(values) != names:
            raise Unsupported
        node = {}
        for name, atoms, convert in to_lower:
            value = values[name]
            node[name] = value if type(value) in atoms else convert(value, mutables)
        if is_mutable:
            _note_mutable(values, mutables)
        return node

    def lift(node: Any) -> Any:
        if type(node) is not dict or tuple(node) != names:
            raise Unsupported
        for name, atoms, convert in to_lift:
            if type(node[name]) not in atoms:
                node[name] = convert(node[name])
        return node

    return Converter(lower=lower, lift=lift)


def instance(layout: Layout, attributes: Converter, *base: Converter) -> Converter:
    """Build a converter for a record with slots, or for a named tuple, whose items are its *base*."""
    head = [TAGS[INSTANCE], layout.name, layout.module, layout.is_mutable]

    def lower(value: Any, mutables: Mutables) -> Any:
        if type(value) is not layout.cls:
            raise Unsupported
        parts = layout.take_apart(value)
        node = [*head, attributes.lower(parts.attributes, mutables)]
        node += [one.lower(part, mutables) for one, part in zip(base, parts.base, strict=True)]
        if layout.is_mutable:
            _note_instance(value, mutables)
        return node

    def lift(node: Any) -> Any:
        if type(node) is not list or node[:4] != head:
            raise Unsupported
        items = tuple([one.lift(part) for one, part in zip(base, node[5:], strict=True)])
        made = layout.try_to_put_together(Parts(layout.name, layout.module, attributes.lift(node[4]), items))
        return unsupported() if made is None else made

    is_immutable = layout.base is tuple and not layout.cls.__dictoffset__ and are_immutable(base)
    return Converter(lower=lower, lift=lift, is_immutable=is_immutable)


def plain_record(layout: Layout, fields: dict[str, Converter]) -> Converter:
    """Build a converter for a record that keeps its fields in its `__dict__`. This is the most common container entry,
    so encoding and decoding are inlined for speed.
    """
    cls, names, is_mutable = layout.cls, tuple(fields), layout.is_mutable
    head = [TAGS[INSTANCE], layout.name, layout.module, is_mutable]
    steps = [(name, one.atoms, one.lower, one.lift) for name, one in fields.items()]

    def lower(value: Any, mutables: Mutables) -> Any:
        if type(value) is not cls or tuple(own := value.__dict__) != names:
            raise Unsupported
        node = {}
        for name, atoms, convert, _ in steps:
            part = own[name]
            node[name] = part if type(part) in atoms else convert(part, mutables)
        if is_mutable:
            if (key := id(own)) in mutables:
                raise Unsupported
            mutables[key], mutables[id(value)] = own, value
        return [*head, node]

    def lift(node: Any) -> Any:
        if type(node) is not list or node[:-1] != head or type(parts := node[4]) is not dict or tuple(parts) != names:
            raise Unsupported
        for name, atoms, _, convert in steps:
            if type(part := parts[name]) not in atoms:
                parts[name] = convert(part)
        made = object.__new__(cls)
        made.__dict__.update(parts)
        return made

    return Converter(lower=lower, lift=lift)


def plain_model(layout: Layout, fields: dict[str, Converter], general: Converter) -> Converter:
    """Like `plain_record`, for a pydantic model. The *general* converter encodes one that is not as its constructor
    leaves it."""
    return Converter(lower=_lower_model(layout, fields, general), lift=_lift_model(layout, fields))


def _lower_model(layout: Layout, fields: dict[str, Converter], general: Converter) -> Callable[[Any, Mutables], Any]:
    cls, names, is_mutable = layout.cls, tuple(fields), layout.is_mutable
    head, tag = [TAGS[INSTANCE], layout.name, layout.module, is_mutable], TAGS[FORMS[frozenset].tag]
    steps = [(name, one.atoms, one.lower) for name, one in fields.items()]
    get_state = attrgetter("__dict__", *OF_PYDANTIC)

    def lower(value: Any, mutables: Mutables) -> Any:
        if type(value) is not cls:
            raise Unsupported
        try:
            own, are_set, extra, private = get_state(value)
        except AttributeError:
            return general.lower(value, mutables)
        if tuple(own) != names or type(are_set) is not set:
            return general.lower(value, mutables)
        if extra is not None or private is not None or not have_types(are_set, _TEXT):
            raise Unsupported
        node = {}
        for name, atoms, convert in steps:
            part = own[name]
            node[name] = part if type(part) in atoms else convert(part, mutables)
        node[FIELDS_SET], node[EXTRA], node[PRIVATE] = [tag, *sorted(are_set, key=encode)], None, None
        if is_mutable:
            if (key := id(own)) in mutables:
                raise Unsupported
            mutables[id(value)], mutables[key] = value, own
        return [*head, node]

    return lower


def _lift_model(layout: Layout, fields: dict[str, Converter]) -> Callable[[Any], Any]:
    cls, names = layout.cls, (*fields, *OF_PYDANTIC)
    head, tag = [TAGS[INSTANCE], layout.name, layout.module, layout.is_mutable], TAGS[FORMS[frozenset].tag]
    steps = [(name, one.atoms, one.lift) for name, one in fields.items()]
    put_set, put_extra, put_private = (getattr(cls, name).__set__ for name in OF_PYDANTIC)

    def lift(node: Any) -> Any:
        if type(node) is not list or node[:-1] != head or type(parts := node[4]) is not dict or tuple(parts) != names:
            raise Unsupported
        for name, atoms, convert in steps:
            if type(part := parts[name]) not in atoms:
                parts[name] = convert(part)
        private, extra, listed = parts.pop(PRIVATE), parts.pop(EXTRA), parts.pop(FIELDS_SET)
        if private is not None or extra is not None or type(listed) is not list or listed.pop(0) != tag:
            raise Unsupported
        # A copy of a `frozenset`, as from the general codec: a set that is built otherwise may have another order.
        if not have_types(listed, _TEXT) or len(are_set := set(frozenset(listed))) < len(listed):
            raise Unsupported
        made = object.__new__(cls)
        made.__dict__.update(parts)
        put_set(made, are_set)
        put_extra(made, None)
        put_private(made, None)
        return made

    return lift


def json(depth: int) -> Converter:
    """Build a converter for atoms, and for lists and dictionaries nested up to *depth* deep."""
    atom = Converter(ATOMS)
    return union([atom, _list(item := json(depth - 1)), _dictionary(atom, item)]) if depth else atom


_NONE: Final = Converter(frozenset({NoneType}))
OF_PYDANTIC: Final = {FIELDS_SET: tagged(frozenset, [], Converter(_TEXT)), EXTRA: _NONE, PRIVATE: _NONE}
COLLECTIONS: Final[dict[type, Callable[..., Converter]]] = {
    **dict.fromkeys((list, Sequence, Iterable), _list),
    **dict.fromkeys((dict, Mapping), _dictionary),
    **{cls: partial(_set, cls) for cls in (set, frozenset)},
    **{cls: partial(tagged, cls, []) for cls in (tuple, Counter, OrderedDict)},
    **{cls: partial(tagged, cls, [Converter(ATOMS)]) for cls in (deque, defaultdict)},  # maxlen, factory
}
"""Makes a collection's converter from those of its type arguments."""
