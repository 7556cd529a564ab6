"""The catalogue: the replicated history of class versions and migrations.

Each class has an append-only list of migrations. A row records its *level*: how many of them applied when it was
written. So an object or entry goes through each later one exactly once, however many versions it has missed. Migration
is lazy, on next use, which keeps an upgrade quick at any size.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from copy import deepcopy
from enum import Enum
from typing import Any, Final
from zlib import crc32

import msgspec

from quorate import features
from quorate.objects.containers import Map
from quorate.objects.declaration.classes import ClassInfo
from quorate.objects.declaration.fingerprints import LABEL, digest_of_code
from quorate.objects.schema.conversions import Annotations, Stage, note_annotations
from quorate.objects.schema.moves import homes_after, renamed_after
from quorate.objects.schema.near_misses import misplaced, near_misses
from quorate.objects.schema.record_changes import enums_in
from quorate.objects.values.codec import write
from quorate.objects.values.hints import Either, Type, classes_of, record_of
from quorate.objects.values.instances import layout_of
from quorate.objects.values.scopes import Homes, Renamed

CATALOGUE: Final = b"\0classes"
"""Table key of the catalogue."""
ONLY_IN_METHODS: Final = "a migration uses no other objects and no timers, nor `name_of`: do that in an ordinary method"
_FUNCTIONS_OF_METHODS: Final = frozenset(
    {"open_object", "call_later", "call_at", "call_every", "cancel_call", "name_of"}
)
_FUNCTIONS_OF_CALLS: Final = frozenset({"now", "random", "uuid", "caller", "caller_owner"})
_VERSIONS_MAX: Final = 100
"""Maximum length of `Migration.contained_in`. To roll back to an older version, the migration needs a name."""
_UNCLEAR: Final = (
    "{change}. If it is a correction, for objects that are not migrated yet, write "
    '`@quorate.migration("{name}")` above it. If it is a new migration, for all objects, give it any other name there'
)
_BACK_OR_ON: Final = (
    "{title} has the fields that it had before its last migration, and not that migration. To go back, use the files "
    "of version {version} unchanged. To go on, keep the migration in this version"
)
_FOLLOWED: Final = (
    "{title} is an earlier migration, and the one after it expects other fields. To correct it, go back to version "
    "{version} with its files unchanged, correct it there, and then go forward again"
)
_NAMED_LATE: Final = (
    '{title} would run again under its new name. To keep it the same migration, write `@quorate.migration("{name}")`. '
    "To run it again, change its code too"
)
_ABANDONED: Final = (
    "{title} was rolled back, and some objects have had it. To run it for all objects, give it a new name with "
    "`@quorate.migration`"
)


class Declared(msgspec.Struct, array_like=True):
    """A class's fields and migration count (`level`) in one code version."""

    version: str
    level: int
    fields: dict[str, int]
    """The id of each field's annotation, by field name."""
    step: int = 0
    """Number of annotation changes up to this version (`conversions.Stage`)."""


class Migration(msgspec.Struct, array_like=True):
    """The catalogue's record of an `upgrade` or `upgrade_FIELD` method."""

    target: str
    """The field whose entries are migrated, or "" for the object."""
    name: str
    before: int
    after: int
    """Checksums of the migrated data's type, before this migration and in the last code version that contains it."""
    version: str = ""
    level: int = 0
    """The code version that introduced or last corrected the migration, and that version's migration count. The
    migration always runs with this code, so the result does not depend on when an object is next used.
    """
    of_format_2: tuple[str, list[str] | None] | None = None
    """Recognises objects that had this migration under state format 2: (type checksum stored in them, field names). The
    names are given only if the checksum covers user classes, as it then differed between processes.
    """
    replaced: Declared | None = None
    """The class declaration that is migrated from. Objects that were not used under that version may lack some of its
    fields, or have them in an earlier form."""
    is_abandoned: bool = False
    """Whether the migration was rolled back and superseded, so that it no longer runs."""
    code: str = ""
    """Digest of the migration's code and helpers."""
    fields: list[str] = []
    """Field names of the class version that runs the migration."""
    kept_by: Declared | None = None
    """The latest compatible code version that contains this migration unchanged. If the migration raises in its own
    version, it is retried in this one, which may have fixed a class that it uses.
    """
    contained_in: list[str] = []
    """The most recent versions that contain the migration."""
    without_names: str = ""
    """A digest of the code that ignores renamed classes and functions."""
    computation: list[str] = []
    """Digests of the operators, constants and assigned fields (`fingerprints.computation_of`)."""
    step: int = 0
    """Number of annotation changes up to the version that runs the migration (`conversions.Stage`)."""

    def is_repeated_by(self, computation: list[str]) -> bool:
        """Whether a migration with that computation probably does again what this one did."""
        return bool(self.computation) and set(self.computation) <= set(computation)


class History(msgspec.Struct, array_like=True):
    """The version history of one class."""

    module: str
    migrations: list[Migration] = []
    level: int = 0
    """Number of `migrations` that apply to the active code version. This is all of them, except after a rollback."""
    shapes: dict[str, int] = {}
    """Type checksums in the active version: of each container's entries by field name, and of the object under ""."""
    containers: dict[str, tuple[bool, list[int]]] = {}
    """For each field that was ever a container: whether it is a Map, and checksums of its key types."""
    containers_of_format_2: list[str] = []
    signatures: dict[str, list[list[str]]] = {}
    """Each method's past parameter lists, newest first, for clients that send arguments by position."""
    declared: Declared | None = None
    """The class's declaration in the active version."""
    inherited: dict[str, list[str]] = {}
    """Names of all migrations that the class or its bases ever had, even overridden ones, by target."""
    former_modules: list[str] = []
    annotations: Annotations = {}
    step: int = 0
    """Number of annotation changes up to the active version (`conversions.Stage`)."""

    def move_to(self, module: str) -> None:
        """Record that the class has moved to *module*."""
        self.former_modules, self.module = sorted({*self.former_modules, self.module}), module

    def needed_versions(self) -> set[str]:
        """Return the code versions that may still be needed to migrate or convert an object."""
        stages: list[Migration | Declared | Stage | None] = []
        for migration in self.migrations:
            stages += () if migration.is_abandoned else (migration, migration.replaced, migration.kept_by)
        for annotation in (one for each in self.annotations.values() for one in each):
            stages += () if annotation.converts_from is None else (annotation.converts_from, annotation.first)
        return {stage.version for stage in stages if stage is not None and stage.version}


class Catalogue(msgspec.Struct, array_like=True):
    """The version history of all classes."""

    version: str | None = None
    """The code version that the catalogue was last updated for."""
    lenient: str | None = None
    """The version that was active under state format 2, which keeps that format's looser rules: values are converted to
    their annotations, one value may be stored in two rows, and a Map may shrink in a loop."""
    classes: dict[str, History] = {}
    """Each class's history, by the name that prefixes its objects' keys."""
    homes: Homes = {}
    """The modules in which each value class has been defined."""
    renamed: Renamed = {}
    is_portable: bool = False
    """Whether methods run in UTC and the C locale (`objects.determinism.environment`)."""
    has_agreed_values: bool = False
    """Whether clocks and `random` give the agreed values in methods (`objects.determinism.agreed_values`)."""
    version_format: int = 0
    """The state format in which the version was activated, or 0 if that was before format 6."""
    enums: dict[str, list[str]] = {}
    """The names of the members of each enum in a field, from format 6 on."""

    def name_of(self, info: ClassInfo) -> str:
        """Return a class's storage name. It is module-qualified if the short name was taken, and survives a move."""
        namesakes = self.namesakes(info.name).items()
        return next((name for name, history in namesakes if history.module == info.module), info.name)

    def namesakes(self, name: str) -> dict[str, History]:
        """Return the history of every class that was ever called *name*, by storage name."""
        return {key: history for key, history in self.classes.items() if key.rpartition(":")[2] == name}


read_catalogue: Final = msgspec.msgpack.Decoder(Catalogue).decode


def write_catalogue(catalogue: Catalogue) -> bytes:
    """Encode the catalogue. State formats 4, 5 and 6 have each added fields."""
    end = (
        None if catalogue.version_format else -2 if catalogue.has_agreed_values else -3 if catalogue.is_portable else -4
    )
    return msgspec.msgpack.encode(msgspec.structs.astuple(catalogue)[:end])


def updated(
    catalogue: Catalogue, infos: Mapping[str, ClassInfo], version: str, state_format: int
) -> tuple[Catalogue, list[str]]:
    """Return the catalogue after activating *version*, and any reasons to refuse that upgrade."""
    new, own = deepcopy(catalogue), [info for info in infos.values() if not info.is_battery]
    new.version, refuses_guesses = version, state_format < features.GUESSES_ONLY_WARN
    if state_format >= features.PORTABLE_ENVIRONMENT and version not in (catalogue.version, catalogue.lenient):
        new.is_portable, new.has_agreed_values = True, state_format >= features.AGREED_VALUES
        new.version_format = state_format if state_format >= features.VERSION_FORMAT else 0
        new.enums = enums_in(own) if new.version_format else {}
    new.homes, objections = homes_after(catalogue.homes, catalogue.renamed, own)
    new.renamed = renamed_after(catalogue.renamed, catalogue.homes, new.homes)
    for name in dict.fromkeys(info.name for info in own):
        objections += _give_names(new, [info for info in own if info.name == name], infos[name], catalogue.version)
    for info in own:
        history = new.classes[new.name_of(info)]
        is_of_format_2 = catalogue.version is None and catalogue.lenient == version
        objections += likely_mistakes(history, info) if refuses_guesses else []
        objections += _note_migrations(history, info, version, is_of_format_2)
        objections += _note_containers(history, info, is_of_format_2)
        for target, chain in info.chains.items():
            history.inherited[target] = sorted({*history.inherited.get(target, ()), *(link.name for link in chain)})
        objections += _forbidden_uses(info)
        if info.sorted_maps and state_format < features.SORTED_MAPS:
            objections.append(f"the SortedMap of {info.name} needs state format 5: first upgrade with the old classes")
        for name, method in info.methods.items():
            history.signatures[name] = _with_signature(list(method.types), history.signatures.get(name, []))
    return new, objections + (misplaced(own) if refuses_guesses else [])


def likely_mistakes(history: History, info: ClassInfo) -> list[str]:
    """Report functions in a class's new version that look like migrations but are not."""
    if history.declared is None:  # a new class has nothing to migrate
        return []
    return near_misses(info, history.signatures, have_fields_changed=history.shapes != _shapes_of(info))


def _forbidden_uses(info: ClassInfo) -> Iterator[str]:
    """Report `quorate` functions that a migration must not use. Uses that this misses raise at run time."""
    if any(used & _FUNCTIONS_OF_METHODS for used in info.used_by_migrations.values()):
        yield f"{info.cls.__name__}: {ONLY_IN_METHODS}"
    for target, used in info.used_by_migrations.items():
        for name in sorted(used & _FUNCTIONS_OF_CALLS) if target else ():
            yield f"{_title_of(info, target)} cannot use `quorate.{name}()`, as it runs at each read: use a constant"


def _with_signature(names: list[str], earlier: list[list[str]]) -> list[list[str]]:
    """Return a method's past parameter lists with *names* first, replacing those of equal length. One equally long list
    with reordered names is kept, since a positional call could mean either.
    """
    rivals = (one for one in earlier if len(one) == len(names))
    moved = [one for one in rivals if any(name in names and names[place] != name for place, name in enumerate(one))]
    return [names, *moved[:1], *(one for one in earlier if len(one) != len(names))]


def history_of_battery(info: ClassInfo) -> History:
    """Return a history for a battery, which has no versions."""
    history = History(info.module)
    _note_containers(history, info, is_of_format_2=True)
    return history


def _give_names(catalogue: Catalogue, namesakes: list[ClassInfo], last: ClassInfo, replaced: str | None) -> list[str]:
    """Assign storage names to classes that share a name, and return any reasons to refuse the upgrade. If exactly one
    such class disappears and one appears, it counts as moved to another module, and keeps its storage name.
    """
    known, modules = catalogue.namesakes(last.name).values(), {info.module for info in namesakes}
    for one in (one for one in known if one.module not in modules):
        for former in sorted(modules.intersection(one.former_modules) - {other.module for other in known})[:1]:
            one.move_to(former)  # a rollback to an earlier version
    new = [info for info in namesakes if all(one.module != info.module for one in known)]
    # A class without namesakes may also reappear in another module, versions later.
    in_force = [one for one in known if len(known) == 1 or (one.declared and one.declared.version) == replaced]
    left = [one for one in in_force if one.module not in modules]
    back = [one for one in known if one.module in modules and one not in in_force]
    is_in_place_of_other = any(info.module in one.former_modules for info in new for one in known)
    is_unclear = bool(left and (new or back)) or is_in_place_of_other
    if len(left) == len(new) == 1 and not (back or is_in_place_of_other):
        left[0].move_to(new[0].module)
        return []
    for info in new:
        name = info.name if not known and info is last else info.full_name
        while name in catalogue.classes:  # its class has moved away
            name = f":{name}"
        catalogue.classes[name] = History(info.module)
    remedy = "move, add or remove one at a time, and none to where another one was"
    return [f"it is unclear which class {last.name} is the one that was here: {remedy}"] if is_unclear else []


def _shapes_of(info: ClassInfo) -> dict[str, int]:
    described = ", ".join(sorted(f"{name}: {declared.shape}" for name, declared in info.types.items()))
    return {"": crc32(described.encode())} | {name: info.types[name].parts[-1].shape for name in info.containers}


def _note_migrations(history: History, info: ClassInfo, version: str, is_of_format_2: bool) -> list[str]:
    shapes, migrations, objections, own = _shapes_of(info), history.migrations, [], []
    known = len(migrations)
    for target, name in info.migrations.items():
        earlier = [one for one in migrations if one.target == target]
        found = next((one for one in earlier if one.name == name), None)
        if found is None and earlier and not _has_label(info, target):
            last = earlier[-1]
            is_alike = shapes[target] == last.after or info.migrations_without_names[target] == last.without_names
            found = last if is_alike else None
        if found is not None:
            objections += _doubts(found, history, info, version)
        else:
            objections += _repetition(earlier[-1], history, info) if earlier else _no_entries(target, history, info)
            migrations.append(found := Migration(target, name, history.shapes.get(target, 0), shapes[target]))
            found.replaced = history.declared
        if is_of_format_2 and not target:
            from quorate.legacy.format_2.classes import shape_of

            found.of_format_2 = shape_of(info.hints), list(info.fields) if _records_in(info, info.fields) else None
        own.append(found)
    if len(migrations) > known:
        for one in migrations[history.level : known]:
            one.is_abandoned = one.is_abandoned or one not in own
    level, history.level = history.level, _level_of(history, own, shapes, version)
    objections += _late_corrections(history, info, own, shapes) or _unclear_direction(history, info, own, shapes)
    objections += _stranded_entries(history, info, level)
    replaced = None if history.declared is None else Stage(history.step, history.declared.version, level)
    history.step += note_annotations(
        history.annotations, info, Stage(history.step + 1, version, history.level), replaced
    )
    for one in own:
        _note_version(one, history, info, version, is_new=one not in migrations[:level])
        one.after = shapes[one.target]
    fields = {name: history.annotations[name][-1].stamp for name in info.types}
    history.shapes, history.declared = shapes, Declared(version, history.level, fields, history.step)
    return objections


def _has_label(info: ClassInfo, target: str) -> bool:
    return hasattr(info.upgrades[target], LABEL)


def _doubts(known: Migration, history: History, info: ClassInfo, version: str) -> list[str]:
    """Return reasons to refuse an upgrade whose migration could be either a fix of *known* or a new migration."""
    title, replaced = _title_of(info, known.target), history.declared and history.declared.version
    if known.is_abandoned and known.name == info.migrations[known.target]:
        return [_ABANDONED.format(title=title)]
    if _has_label(info, known.target):
        return []
    if known.name != info.migrations[known.target]:
        is_renamed = known.without_names == info.migrations_without_names[known.target]
        change = f"{title} has changed" + (" only in names" if is_renamed else ", and the fields have not")
    elif known.code != info.code_of_migrations[known.target]:
        change = f"code that {title} uses has changed"
    elif known in history.migrations[: history.level] and {replaced, version}.isdisjoint(known.contained_in):
        change = f"{title} has the code of an earlier migration"
    else:
        return []
    return [_UNCLEAR.format(change=change, name=known.name)]


def _repetition(last: Migration, history: History, info: ClassInfo) -> list[str]:
    """Return a reason to refuse the upgrade if its new migration would repeat *last*: it has only been given a name, or
    was edited but still computes everything that *last* did.
    """
    target, title = last.target, _title_of(info, last.target)
    if history.declared is None or history.declared.version not in last.contained_in:
        return []
    if last.name == digest_of_code(info.upgrades[target]) and last.code == info.code_of_migrations[target]:
        return [_NAMED_LATE.format(title=title, name=last.name)]
    if not _has_label(info, target) and last.is_repeated_by(info.computations[target]):
        return [_UNCLEAR.format(change=f"{title} has changed, and still computes what it did", name=last.name)]
    return []


def _no_entries(target: str, history: History, info: ClassInfo) -> list[str]:
    """Return a reason to refuse the upgrade if an `upgrade_FIELD` names a renamed field, and so would never run."""
    before = {} if history.declared is None else history.declared.fields
    gone = [name for name in before if name not in info.fields]
    if not target or target in before or target in history.containers or not gone:
        return []
    return [
        f"{_title_of(info, target)} would never run, as `{target}` is a new field: remove it, and fill the field in "
        f'`upgrade`, as from `old["{gone[0]}"]`'
    ]


def _note_version(migration: Migration, history: History, info: ClassInfo, version: str, *, is_new: bool) -> None:
    """Record that *version* contains a migration. *is_new* means that the replaced version had not run it."""
    migration.contained_in = [*(one for one in migration.contained_in if one != version), version][-_VERSIONS_MAX:]
    migration.without_names = info.migrations_without_names[migration.target]
    migration.computation = info.computations[migration.target]
    code = info.code_of_migrations[migration.target]
    later = history.migrations[migration.level : history.level] if migration.version and not migration.target else []
    changes_types = any(one.before != one.after for one in later)
    lacks_fields = not migration.target and not set(migration.fields) <= set(info.fields)
    level = migration.level if later and not changes_types else history.level
    if is_new or code != migration.code:
        migration.version, migration.level, migration.code = version, level, code
        migration.fields, migration.kept_by, migration.step = list(info.fields), None, history.step
    elif not changes_types and not lacks_fields:
        migration.kept_by = Declared(version, level, {}, history.step)


def _stranded_entries(history: History, info: ClassInfo, level_before: int) -> list[str]:
    """Return a reason to refuse the upgrade for each Map or Log that becomes a plain field without a migration. Its
    entries would not be moved into the object's row.
    """
    if history.level < level_before or any(not one.target for one in history.migrations[level_before : history.level]):
        return []
    return [
        f'{info.cls.__name__}.{name} is no Map or Log any more: set it from `old["{name}"]` in a new `upgrade`'
        for name in info.fields
        if name in history.shapes and name not in info.containers
    ]


def _title_of(info: ClassInfo, target: str) -> str:
    return f"{info.cls.__name__}.{info.upgrades[target].__name__}"


def _level_of(history: History, own: list[Migration], shapes: dict[str, int], version: str) -> int:
    """Return how many of a class's migrations apply to *version*.

    A migration applies if the version contains it, or has the fields that it produces. It is rolled back only by
    returning to the exact version that preceded it.
    """
    migrations, level = history.migrations, history.level
    for number, one in enumerate(migrations):
        if one in own or (not one.is_abandoned and one.before != one.after == shapes.get(one.target)):
            level = max(level, number + 1)
    for number, one in reversed(list(enumerate(migrations[:level]))):
        if one in own:
            break
        if one.replaced is not None and one.replaced.version == version != "":
            level = number
    return level


def _late_corrections(history: History, info: ClassInfo, own: list[Migration], shapes: dict[str, int]) -> list[str]:
    """Return reasons to refuse an upgrade that corrects an earlier migration. A correction runs with its own version's
    class, so it is refused if the following migration expects other fields.
    """
    objections = []
    for one in own:
        later = history.migrations[history.migrations.index(one) + 1 : history.level]
        following = next((other for other in later if other.target == one.target and not other.is_abandoned), None)
        if following is not None and following.replaced is not None and following.before != shapes[one.target]:
            objections.append(_FOLLOWED.format(title=_title_of(info, one.target), version=following.replaced.version))
    return objections


def _unclear_direction(history: History, info: ClassInfo, own: list[Migration], shapes: dict[str, int]) -> list[str]:
    """Return reasons to refuse a version that drops the last migration and has the fields from before it. It is unclear
    whether such a version is meant as a rollback.
    """
    last = {one.target: one for one in history.migrations[: history.level] if not one.is_abandoned}
    return [
        _BACK_OR_ON.format(title=info.cls.__name__, version=one.replaced.version)
        for target, one in last.items()
        if one not in own and one.replaced is not None
        if shapes.get(target) == one.before != history.shapes.get(target) and one.before != one.after
    ]


def _records_in(info: ClassInfo, fields: tuple[str, ...]) -> list[type]:
    return [cls for cls in classes_of(info.types[name] for name in fields) if layout_of(cls) is not None]


def _note_containers(history: History, info: ClassInfo, is_of_format_2: bool) -> list[str]:
    objections = []
    for name, cls in info.containers.items():
        form = (True, _kinds_of_keys(info.types[name].parts[0])) if issubclass(cls, Map) else (False, [])
        was_map, before = history.containers.get(name, form)
        if was_map != form[0] or (form[1] and not set(before) <= set(form[1])):
            objections.append(
                f"the entries of {info.cls.__name__}.{name} would not be found, as its keys are of another type now: "
                f'give the field a new name, and fill it from `old["{name}"]` in `upgrade`'
            )
        history.containers[name] = form
    if is_of_format_2:
        history.containers_of_format_2 = list(info.containers)
    return objections


def _alternatives(hint: Type) -> list[str]:
    names = (one.name for one in (hint.parts if isinstance(hint, Either) else [hint]) if type(one) is not Type)
    return ["str" if name.startswith("'") else name for name in names]  # a Literal may gain values


def _kinds_of_keys(key: Type) -> list[int]:
    """Return checksums of a key annotation's types, records, fields and enum members. Empty means any type."""
    records = [record_of(one) for one in classes_of([key]) if (layout := layout_of(one)) is not None and layout.fields]
    names = _alternatives(key)
    for record in records:
        names += [
            f"{record.name}.{name}: {one}" for name, field in record.fields.items() for one in _alternatives(field)
        ]
    enums: list[Any] = [one for one in classes_of([key]) if issubclass(one, Enum)]
    names += [f"{one.__name__}.{member.name} {write(member.value).hex()}" for one in enums for member in one]
    return sorted({crc32(text.encode()) for text in (*names, *(" ".join((one.name, *one.fields)) for one in records))})
