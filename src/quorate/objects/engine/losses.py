"""Finds the objects, values and timers that an upgrade would lose. `quorate upgrade` refuses such a version."""

from __future__ import annotations

import inspect
from collections.abc import Iterable, Iterator
from contextlib import suppress
from enum import Enum
from functools import partial
from itertools import product, zip_longest
from operator import attrgetter, itemgetter
from types import NoneType
from typing import Any, Final, cast

from quorate import features
from quorate.objects.containers.names import Names
from quorate.objects.declaration.classes import ClassInfo
from quorate.objects.declaration.fingerprints import name_of_migration
from quorate.objects.declaration.inherited_migrations import objections_to
from quorate.objects.declaration.methods import Method
from quorate.objects.engine.class_registry import ClassRegistry
from quorate.objects.rows import Rows
from quorate.objects.schema.type_schemas import records_in, type_schema_of
from quorate.objects.storage import timers
from quorate.objects.storage.stored import StoredClass
from quorate.objects.values import codec
from quorate.objects.values.hints import ANY, Collection, Either, Record, Scalar, Type, classes_of
from quorate.objects.values.instances import Layout, layout_of
from quorate.objects.values.scopes import NotingScope, Scope

_TIMERS_TRIED: Final = 10_000
"""Maximum number of timers whose arguments an upgrade checks, which takes under a second. An unchecked timer that does
not fit waits for a later version (`objects.outdated`)."""
_PLAIN: Final = frozenset({NoneType, bool, int, float, str, bytes})
_KEEP_IT: Final = "keep that method as it is until they have run, if only to call a new one"


def losses_of_upgrade(rows: Rows, before: ClassRegistry, after: ClassRegistry, state_format: int) -> Iterator[str]:
    """Yield a message for each loss of data that activating *after* would cause."""
    yield from _renamed_classes(rows, before, after)
    yield from _hidden_members(before, after)
    if refuses_guesses := state_format < features.GUESSES_ONLY_WARN:
        yield from _fields_behind_properties(before, after)
    yield from _migrations_of_bases(before, after)
    for stored in after.classes.values():
        if stored.info.problem or (refuses_guesses and stored.info.unsorted_loop):
            yield stored.info.problem or stored.info.unsorted_loop
    if before.began_in_format_2:
        yield from _misread_without_types(before, after)
    if state_format >= features.ENUMS_IN_MIGRATIONS:
        yield from _misread_by_migrations(before, after)
    yield from _stranded_timers(rows, before, after)


def _renamed_classes(rows: Rows, before: ClassRegistry, after: ClassRegistry) -> Iterator[str]:
    for name in (name for name in before.classes if name not in after.classes):
        if after.classes.keys() - before.classes.keys() and Names(rows, name).after(None, 1):
            yield f"{name} has objects, which do not move to a class of another name: keep it, or remove it by itself"


def _classes_in_both(before: ClassRegistry, after: ClassRegistry) -> Iterator[tuple[Layout, Layout]]:
    """Yield (old layout, new layout) for each value class in both versions."""
    for stored in filter(lambda one: one.name in before.classes, after.classes.values()):
        for new in filter(None, map(layout_of, dict.fromkeys(stored.info.classes))):
            if (old := before.classes[stored.name].scope.find(new.name, new.module)) is not None:
                yield old, new


def _hidden_members(before: ClassRegistry, after: ClassRegistry) -> Iterator[str]:
    """Report former record fields whose name is now a method or a constant.

    Stored records keep removed fields. One that shadows a method fails on reading, unless a migration removes it.
    Shadowing a constant is legal, so it can only be detected here.
    """
    migrates = any(_has_new_migration(stored, before) for stored in after.classes.values())
    for old, new in _classes_in_both(before, after):
        for name in sorted(old.fields.keys() - new.fields.keys()):
            members = [vars(cls)[name] for cls in new.cls.__mro__ if name in vars(cls)]
            if name in new.of_class and not migrates:
                yield f"`{new.name}.{name}` was a field, and is still stored: rename that, or remove it in a migration"
            elif name not in new.of_class and members and not hasattr(type(members[0]), "__get__"):
                yield f"`{new.name}.{name}` was a field, and stored values would hide the constant: rename that"


def _fields_behind_properties(before: ClassRegistry, after: ClassRegistry) -> Iterator[str]:
    for stored in after.classes.values():
        if stored.name in before.classes and not _has_new_migration(stored, before):
            yield from hidden_by_properties(stored.name, before.classes[stored.name].info.fields, stored.info)


def hidden_by_properties(title: str, fields_before: Iterable[str], info: ClassInfo) -> Iterator[str]:
    """Report fields that became properties while a new field appeared: the value was probably meant to move there."""
    old, new = set(fields_before), set(info.fields)
    for name in sorted(old - new) if new - old else ():
        if isinstance(inspect.getattr_static(info.cls, name, None), property):
            remedy = f"set `{min(new - old)}` in a migration, `upgrade(self, old)`"
            yield f"`{title}.{name}` was a field, and its property would not show what is stored: {remedy}"


def _migrations_of_bases(before: ClassRegistry, after: ClassRegistry) -> Iterator[str]:
    chains = (chain for stored in before.classes.values() for chain in stored.info.chains.values())
    places = {link.place for chain in chains for link in chain}
    for stored in (one for one in after.classes.values() if one.name in before.classes):
        history = before.classes[stored.name].history
        for target, chain in stored.info.chains.items():
            run = {one.name for one in history.migrations if one.target == target}
            old = [link for link in chain if link.name in history.inherited.get(target, ()) or link.place in places]
            yield from objections_to(stored.info.cls, target, chain, run=run, old=old)


def _has_new_migration(stored: StoredClass, before: ClassRegistry) -> bool:
    known = before.classes[stored.name].info.migrations.items() if stored.name in before.classes else ()
    return any(one not in known for one in stored.info.migrations.items())


def _misread_by_migrations(before: ClassRegistry, after: ClassRegistry) -> Iterator[str]:
    """Report the new or corrected migrations that would get a renumbered enum. `old` has a member's former value, and
    nothing shows whether the code takes it for that, as `== 2` does, or for a present one, as `State(...)` does."""
    for stored in (one for one in after.classes.values() if one.name in before.classes):
        accepted = before.classes[stored.name].history.migrations
        for migration, earlier in zip_longest(stored.history.migrations, accepted):
            if migration.replaced is None or (earlier is not None and earlier.version == migration.version):
                continue
            for old in stored.in_version(stored, migration.replaced, partial(_enums_in_old, target=migration.target)):
                if member := _member_with_other_value(old, stored.scope):
                    yield (
                        f"`{member}` has another value, which {stored.name}.{name_of_migration(migration.target)} "
                        "could misread in `old`: keep the former values in this version, and change them in the next"
                    )


def _enums_in_old(stored: StoredClass, target: str) -> list[Layout]:
    """Return the enums whose members a migration may get as values. The keys of a Map keep their classes."""
    info, found = stored.info, set[type]()
    for name in (name for name in info.types if target in ("", name)):
        declared = (info.types[name].parts or (ANY,))[-1] if name in info.containers else info.types[name]
        found.update(classes_of([declared, *records_in(declared, info.classes).values()]))
        found.update(info.classes if type_schema_of(declared, info.classes).is_open() else ())
    if not target and not all(map(str.isupper, info.unannotated)):  # any but a constant may be assigned a member
        found.update(info.classes)
    enums = (layout for layout in map(layout_of, found) if layout is not None and layout.base is Enum)
    return sorted(enums, key=attrgetter("name", "module"))


def _member_with_other_value(old: Layout, scope: Scope) -> str | None:
    """Return a member that has another value in *scope*, even if its enum was renamed. A named combination of flags is
    left out: it may gain a flag, and its former value still means the same ones."""
    names = old.name, *(scope.later_names(old.name, old.module) or ())
    members = list(cast(type[Enum], old.cls))
    for new, member in product(filter(None, (scope.find(name, old.module) for name in names)), members):
        with suppress(TypeError):  # a value that cannot be stored
            same = new.cls.__members__.get(member._name_) if new.base is Enum else None
            if same is not None and codec.write(same._value_) != codec.write(member._value_):
                return f"{new.name}.{member._name_}"
    return None


def _misread_without_types(before: ClassRegistry, after: ClassRegistry) -> Iterator[str]:
    """Report changes that would misread rows of state format 2, which are untyped and decoded by the current
    annotations."""
    for old, new in _classes_in_both(before, after):
        if new.base is tuple and list(new.fields)[: len(old.fields)] != list(old.fields):
            yield f"state format 2 stored a {new.name} by position: keep its fields in order, and add to the end"
        if old.base is Enum and new.base is Enum and (name := _renumbered(old.cls, new.cls)):
            yield f"state format 2 stored a {new.name} by value: let `{name}` keep its own, and add members to the end"
    for stored in (one for one in after.classes.values() if one.name in before.classes):
        types = before.classes[stored.name].info.types
        for name, declared in stored.info.types.items():
            if name in types and _is_widened(types[name], declared):
                title = f"{stored.info.cls.__name__}.{name}"
                yield f"state format 2 stored {title} without types: keep its annotation, or migrate it to a new field"


def _renumbered(old: Any, new: Any) -> str | None:
    """Return the name of an enum member whose value has changed, or None."""
    kept = (name for name in old.__members__ if name in new.__members__)
    return next((name for name in kept if old[name]._value_ != new[name]._value_), None)


def _is_widened(old: Type, new: Type, inside: frozenset[type] = frozenset()) -> bool:
    """Whether the new type could mistake an untyped value, such as a `Decimal`, for the string or number that encodes
    it."""
    olds, news = (one.parts if isinstance(one, Either) else (one,) for one in (old, new))
    if not (disguised := set(classes_of([old])) - _PLAIN):
        return False
    gained = {one.hint for one in news if isinstance(one, Scalar)} - set(classes_of([old])) - {NoneType}
    if ANY in news or (gained and disguised & set(classes_of([new]))):
        return ANY not in olds
    pairs: list[tuple[Type, Type]] = []
    for one, other in product(olds, news):
        if isinstance(one, Record) and isinstance(other, Record) and one.cls not in inside:
            pairs += ((field, other.fields[name]) for name, field in one.fields.items() if name in other.fields)
        elif isinstance(one, Collection) and isinstance(other, Collection):
            pairs += zip(reversed(one.parts), reversed(other.parts), strict=False)
    inside |= {one.cls for one in olds if isinstance(one, Record)}
    return any(_is_widened(*pair, inside) for pair in pairs)


def _stranded_timers(rows: Rows, before: ClassRegistry, after: ClassRegistry) -> Iterator[str]:
    methods, awaited, held = {}, timers.awaited(rows), NotingScope()
    has_untried = sum(awaited.values()) > _TIMERS_TRIED
    for (name, method, *parameters), count in awaited.items():
        cls: Any = after.classes[name].info.cls if name in after.classes else None
        found = timers.method_named(cls, method) if inspect.isfunction(getattr(cls, method, None)) else None
        if found is None or not found.types.keys() - found.defaults.keys() <= set(parameters) <= found.types.keys():
            has_failed = any(one[:2] == (name, method) for one in timers.failures(rows))
            remedy = _KEEP_IT + ", or remove failed ones with `quorate objects discard`" * has_failed
            yield f"{count} timers wait for {name}.{method}({', '.join(parameters)}): {remedy}"
            return
        methods[name, method] = found
        if has_untried and name in before.classes:
            held.add_all(_possible_classes(before.classes[name], found))
    for timer in timers.some(rows, _TIMERS_TRIED):
        codec.read(timer.arguments, held)
        try:
            timers.arguments_of(timer, methods[timer.kind, timer.method], after.classes[timer.kind], is_strict=True)
        except TypeError as error:
            yield f"a timer that is set could not call {error}: {_KEEP_IT}"
            return
    for problem in _renamed_fields(held.names, before.scope, after.scope):
        yield f"timers hold values of a class that has changed. {problem}: keep both fields until they have run"


def _possible_classes(before: StoredClass, method: Method) -> Iterable[type]:
    """Return the classes that an unchecked timer's arguments may contain. Any non-scalar annotation may admit further
    classes."""
    return () if all(isinstance(one, Scalar) for one in method.types.values()) else before.info.classes


def _renamed_fields(names: Iterable[tuple[str, str]], before: Scope, after: Scope) -> Iterator[str]:
    """Report record fields in timer arguments that seem renamed. Timers have no migrations, so the old value would be
    lost."""
    for name, module in sorted(names):
        old = before.find(name, module)
        later = [new for one in (name, *(after.later_names(name, module) or ())) if (new := after.find(one, module))]
        if old is None or not later:
            continue
        # If several classes were renamed at once, pick the most similar.
        _, new = min(((len(one.fields.keys() ^ old.fields.keys()), one) for one in later), key=itemgetter(0))
        if (lost := old.fields.keys() - new.fields.keys()) and (gained := new.fields.keys() - old.fields.keys()):
            yield f"{new.name} has lost `{min(lost)}` and gained `{min(gained)}`"
