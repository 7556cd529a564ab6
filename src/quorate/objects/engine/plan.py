"""What an upgrade changes, and what looks like a mistake in it.

The administrator's process works this out from the cluster's catalogue. So it is no replicated result, and may improve
without a new state format.
"""

from __future__ import annotations

import ast
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import product
from typing import Final, NamedTuple

from quorate import features
from quorate.objects.declaration.classes import ClassInfo, is_replicated
from quorate.objects.declaration.fingerprints import constants_of, name_of_migration
from quorate.objects.determinism.outline import nodes_of
from quorate.objects.determinism.static_analysis import mistakes_in
from quorate.objects.engine.declarations import unenforceable, unsupported_annotations
from quorate.objects.engine.losses import hidden_by_properties
from quorate.objects.engine.permissions import checks_of, names_caller
from quorate.objects.schema.class_attributes import removed_attributes, unannotated_attributes
from quorate.objects.schema.migrations import Catalogue, History, likely_mistakes, updated
from quorate.objects.schema.near_misses import misplaced
from quorate.objects.schema.record_changes import RecordChange, record_changes
from quorate.objects.schema.type_schemas import becomes_set, records_in, type_schema_of
from quorate.objects.values.annotations import excluded_fields
from quorate.objects.values.hints import ANY, classes_of
from quorate.objects.values.records import fields_of
from quorate.objects.values.scopes import Renamed

_OLD_RULES: Final = (
    "version {version} keeps some rules of the state format in which it was activated. For all those of format "
    "{state_format}, make a new version: change the source, if only by a comment, and run `quorate stage` and "
    "`quorate upgrade` with MODULE"
)
_NO_SOURCES: Final = (
    "the files of version {version} are not here, and could not be fetched, so attributes without an annotation cannot "
    "be compared: run this with an administrator's key, or where that version was staged"
)


class Plan(NamedTuple):
    """The preview of an upgrade, as lines of text."""

    changes: Sequence[str] = ()
    warnings: Sequence[str] = ()
    objections: Sequence[str] = ()
    """Reasons why replicas will refuse the upgrade. They may find more, as they also check stored objects and
    timers.
    """
    unreadable: Sequence[str] = ()
    """Stored records that the version could not read, and declarations that it could not enforce. The commands refuse
    it, like a class's field without default."""
    may_lose_values: bool = False
    """Whether one of the warnings is about a field, an enum member or a migration that would be lost or misread."""
    mistakes: Sequence[str] = ()
    """Sure findings of `quorate check` that the version in force lacks. The commands refuse them."""


def plan_upgrade(
    before: Catalogue, sources: Mapping[str, bytes], infos: Mapping[str, ClassInfo], version: str, state_format: int
) -> Plan:
    """Return the changes, warnings and objections for an upgrade to *infos*. *sources* are the files of the version in
    force, by path."""
    after, objections = updated(before, infos, version, state_format)
    own = {after.name_of(info): info for info in infos.values() if not info.is_battery}
    in_force = [name for name, one in before.classes.items() if one.declared and one.declared.version == before.version]
    changes = [f"{name}: class removed" for name in in_force if name not in own]
    warnings, losses, unreadable = unsupported_annotations(infos), misplaced(list(own.values())), list[str]()
    new_sources = next((info.sources for info in own.values()), {})  # the classes of a version share them
    unannotated, removed = unannotated_attributes(sources), removed_attributes(sources, new_sources)
    if before.version not in (None, version) and not sources:
        losses.append(_NO_SOURCES.format(version=before.version))
    for name, info in own.items():
        if name not in in_force:
            changes.append(f"{name}: class added")
        if (history := before.classes.get(name)) is not None:
            comparison = _Comparison(name, info, history, after.classes[name], after.renamed)
            changes += comparison.changes()
            losses += likely_mistakes(history, info)
            attributes = unannotated.get(info.name, [])
            losses += (*comparison.losses(attributes), *comparison.new_sets(attributes), *comparison.repetitions())
            losses += comparison.lost_attributes(removed, attributes)
            if state_format < features.ENUMS_IN_MIGRATIONS and after.classes[name].level > history.level:
                losses += _edited_enums(before, sources, info)
            unreadable += comparison.unreadable()
            if history.declared is not None and after.classes[name].level <= history.level:
                losses += hidden_by_properties(name, history.declared.fields, info)
    unreadable += unenforceable(infos) if version != before.version else []
    for member in _removed_members(before, after):
        changes.append(f"{member}: member removed")
        losses.append(f"stored values with `{member}` could not be read: keep that name as an alias, or migrate them")
    changes += (*_new_rules(before, after, own.values()), *_closed_watches(before, after, sources, own.values()))
    if version == before.version and before.version_format < features.VERSION_FORMAT <= state_format:
        warnings.append(_OLD_RULES.format(version=version, state_format=state_format))
    found = mistakes_in(new_sources) if own and version != before.version else []
    known = {(one.place, one.reason) for one in mistakes_in(sources)} if found else set()
    warnings += [*losses, *unsorted_sets(infos), *(one.located() for one in found)]
    mistakes = [one.located() for one in found if (one.place, one.reason) not in known]
    return Plan(changes, warnings, objections, unreadable, bool(losses), mistakes)


def _removed_members(before: Catalogue, after: Catalogue) -> Iterator[str]:
    """Members of an enum are stored by name."""
    for enum, members in after.enums.items():
        yield from (f"{enum}.{name}" for name in before.enums.get(enum, ()) if name not in members)


def _edited_enums(before: Catalogue, old_sources: Mapping[str, bytes], info: ClassInfo) -> Iterator[str]:
    """Report the enums that were edited or renamed in a version with a new migration.

    From state format 7 on, replicas compare the members' values (`losses`). Here the old version cannot be imported, so
    its source must do.
    """
    for enum in (name.rpartition(".")[2] for name in before.enums):
        old, new = (_definitions(enum, sources) for sources in (old_sources, info.sources))
        if old and old != new:
            yield (
                f"a new migration of {info.name} gets the former values of the changed enum {enum}, and may misread "
                "them: if a member has another value now, make that change in a version of its own"
            )


def _definitions(name: str, sources: Mapping[str, bytes]) -> set[str]:
    nodes = (node for source in sources.values() for node in nodes_of(source))
    return {ast.dump(node) for node in nodes if isinstance(node, ast.ClassDef) and node.name == name}


def _new_rules(before: Catalogue, after: Catalogue, infos: Iterable[ClassInfo]) -> list[str]:
    """Describe the rules of a newer state format that begin with this version."""
    changes = []
    if after.is_portable and not before.is_portable:
        changes.append("methods run in UTC and the C locale from this version on")
    if after.has_agreed_values and not before.has_agreed_values:
        changes.append("clocks and `random` give agreed values in methods from this version on, and entropy is refused")
    elif before.version_format < features.SEPARATE_DRAWS <= after.version_format:
        changes.append("`random` no longer shares its numbers with `quorate.random()` from this version on")
    if before.version_format < features.HIDDEN_FIELDS <= after.version_format:
        changes.append("a watch leaves out the fields that begin with `_` from this version on")
    if before.version_format < features.GUARDED_CALLS <= after.version_format:
        changes.append("methods cannot use their machine, or change a module's variable, from this version on")
    is_hiding_new = before.version_format < features.EXCLUDED_FIELDS <= after.version_format
    types = (method.returns for info in infos for method in info.methods.values())
    for cls in sorted(set(classes_of(types)), key=lambda cls: cls.__name__) if is_hiding_new else ():
        changes += (
            f"{cls.__name__}.{name}: no longer sent as JSON (exclude=True)" for name in sorted(excluded_fields(cls))
        )
    return changes


def _closed_watches(
    before: Catalogue, after: Catalogue, sources: Mapping[str, bytes], infos: Iterable[ClassInfo]
) -> Iterator[str]:
    """Name the classes whose objects cannot be watched any more, as the code names its caller."""
    was_closed = before.version_format >= features.GUARDED_DELETION and names_caller(sources.values())
    for info in infos if after.version_format >= features.GUARDED_DELETION and not was_closed else ():
        if not (info.containers or checks_of(info.cls, "read")) and names_caller(info.sources.values()):
            yield f'{info.name}: a watch of its fields needs `@quorate.allows("read")`, as the code names its caller'


def unsorted_sets(infos: Mapping[str, ClassInfo]) -> list[str]:
    """Return warnings about sets in *infos* whose iteration order would differ between replicas."""
    return sorted({text for info in infos.values() for text in (info.unsorted_loop, info.unsorted_dump()) if text})


class _Comparison:
    """Compares a class's fields, and the records in them, with those of the version in force."""

    def __init__(self, title: str, info: ClassInfo, before: History, after: History, renamed: Renamed) -> None:
        self._title, self._info = title, info
        self._old, self._new = ({} if one.declared is None else one.declared.fields for one in (before, after))
        self._earlier = before.migrations
        self._running = [one for one in after.migrations[before.level : after.level] if not one.is_abandoned]
        self._withdrawn = before.migrations[after.level : before.level]
        changed = (name for name, stamp in self._new.items() if self._old.get(name, stamp) != stamp)
        self._schemas = {name: before.annotations[name][-1].schema for name in changed}
        self._records: dict[str, list[RecordChange]] = {
            name: list(record_changes(info, name, schema, renamed)) for name, schema in self._schemas.items()
        }

    def changes(self) -> Iterator[str]:
        yield from (f"{self._title}.{name}: field removed" for name in self._old if name not in self._new)
        for name, stamp in self._new.items():
            if stamp != self._old.get(name):
                change = "changed" if name in self._old else "added"
                yield f"{self._title}.{name}: field {change} ({self._info.types[name].name})"
                yield from (f"  {line}" for one in self._records.get(name, ()) for line in one.lines())
        for one in self._running:
            each, method = "entry" if one.target else "object", f"{self._title}.{name_of_migration(one.target)}"
            yield f'{method}: migration "{one.name}" will run when each {each} is next used'
        for one in self._withdrawn:
            method = f"{self._title}.{name_of_migration(one.target)}"
            yield f'{method}: migration "{one.name}" is withdrawn, and migrated data is rejected'

    def losses(self, unannotated: list[str]) -> Iterator[str]:
        """Report removed fields that no migration reads. *unannotated* are the old ones without an annotation."""
        removed = [name for name in self._old if name not in self._new]
        removed += (name for name in unannotated if name not in removed and not hasattr(self._info.cls, name))
        if lost := self._unread(removed, ""):
            yield _loss(self._title, lost, [name for name in self._new if name not in self._old], "")
        for name, changes in self._records.items():
            target = self._target_of(name)
            for one in changes:
                if lost := self._unread(one.removed, target):
                    yield _loss(f"{one.record.name} in {self._title}.{name}", lost, one.added, target)

    def new_sets(self, unannotated: list[str]) -> Iterator[str]:
        """Report fields in which a sequence would become a set without a migration."""
        for name in (name for name in self._new if name in self._schemas or name in unannotated):
            node = type_schema_of(self._info.types[name], self._info.classes).node
            is_changed = becomes_set(node, self._schemas[name].node) if name in self._schemas else becomes_set(node)
            is_changed |= any(one.has_new_set for one in self._records.get(name, ()))
            if is_changed and (not self._is_migrated(name) if self._target_of(name) else self._unread([name], "")):
                yield f"a sequence in {self._title}.{name} becomes a set, and loses its order and duplicates"

    def lost_attributes(self, removed: Mapping[str, list[str]], unannotated: list[str]) -> Iterator[str]:
        """Report what `losses` cannot see: a record's attributes beside its fields, and the records in fields that do
        not name them. *removed* is by class name."""
        info = self._info
        for name in dict.fromkeys((*self._new, *unannotated)) if any(removed.values()) else ():
            declared, target = info.types.get(name, ANY), self._target_of(name)
            typed = [record.cls for record in records_in(declared, info.classes).values()]
            told = [one for change in self._records.get(name, ()) for one in change.removed]
            for cls in dict.fromkeys(info.classes if type_schema_of(declared, info.classes).is_open() else typed):
                names = [one for one in removed.get(cls.__name__, ()) if one not in (*told, *(fields_of(cls) or ()))]
                if not is_replicated(cls) and (lost := self._unread(names, target)):
                    yield _loss(f"{cls.__name__} in {self._title}.{name}", lost, [], target)

    def repetitions(self) -> Iterator[str]:
        """Report migrations whose code has already run under another name, wholly or in part."""
        for new, old in product(self._running, self._earlier):
            repeats = new.without_names == old.without_names or old.is_repeated_by(new.computation)
            if new.target == old.target and new.name != old.name and repeats:
                yield (
                    f'{self._title}.{name_of_migration(new.target)} has already run as "{old.name}", and would run '
                    f'again as "{new.name}": if that is not meant, give it its old name, or remove the old code'
                )

    def _unread(self, fields: list[str], target: str) -> list[str]:
        """The fields that no migration reads. Reading one takes its name as a string, perhaps in a helper."""
        info, is_migrated = self._info, bool(fields) and self._is_migrated(target)
        read = (
            constants_of(info.cls, info.upgrades[target], info.sources)
            if is_migrated and target in info.upgrades
            else ()
        )
        return [name for name in fields if name not in read]

    def unreadable(self) -> Iterator[str]:
        """Report stored records that would not fit. `upgrade` counts for a container too, as it may refill that."""
        for name, changes in self._records.items():
            if not (self._is_migrated(target := self._target_of(name)) or self._is_migrated("")):
                problem = f"the stored values of {self._title}.{name} could not be read"
                for mismatch in (mismatch for one in changes for mismatch in one.mismatches()):
                    yield f"{problem}, as {mismatch}, or write the migration `{name_of_migration(target)}`"

    def _target_of(self, field: str) -> str:
        return field if field in self._info.containers else ""

    def _is_migrated(self, target: str) -> bool:
        """A rollback counts too: it returns to the fields that the values which were not migrated still have."""
        return any(one.target == target for one in (*self._running, *self._withdrawn))


def _loss(title: str, removed: list[str], added: list[str], target: str) -> str:
    old, new = (", ".join(f"`{name}`" for name in names) for names in (removed, added))
    if not added:
        return f"{title} loses {old}, with the stored values"
    return (
        f"{title} loses {old} and gains {new}. If that is a renaming, the stored values are replaced by the default: "
        f"copy them in the migration `{name_of_migration(target)}`"
    )
