"""What an upgrade changes, and what looks like a mistake in it.

The administrator's process works this out from the cluster's catalogue. So it is no replicated result, and may improve
without a new state format.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from quorate import features
from quorate.objects.classes import Kind
from quorate.objects.evolution.fingerprints import name_of_migration
from quorate.objects.evolution.losses import hidden_by_properties
from quorate.objects.evolution.migrations import Catalogue, History, likely_mistakes, updated
from quorate.objects.evolution.near_misses import misplaced
from quorate.objects.values.hints import classes_of
from quorate.objects.values.records import excluded_fields


class Plan(NamedTuple):
    """The preview of an upgrade, as lines of text."""

    changes: Sequence[str] = ()
    warnings: Sequence[str] = ()
    objections: Sequence[str] = ()
    """Reasons why replicas will refuse the upgrade. They may find more, as they also check stored objects and
    timers.
    """


def plan_upgrade(before: Catalogue, kinds: Mapping[str, Kind], version: str, state_format: int) -> Plan:
    """Return the changes, warnings and objections for an upgrade to *kinds*."""
    after, objections = updated(before, kinds, version, state_format)
    own = {after.name_of(kind): kind for kind in kinds.values() if not kind.is_built_in}
    in_force = [name for name, one in before.classes.items() if one.declared and one.declared.version == before.version]
    changes = [f"{name}: class removed" for name in in_force if name not in own]
    warnings = misplaced(list(own.values()))
    for name, kind in own.items():
        if name not in in_force:
            changes.append(f"{name}: class added")
        if (history := before.classes.get(name)) is not None:
            changes += (f"{name}.{change}" for change in _changes(kind, history, after.classes[name]))
            warnings += likely_mistakes(history, kind)
            if history.declared is not None and after.classes[name].level <= history.level:
                warnings += hidden_by_properties(name, history.declared.fields, kind)
    if after.is_portable and not before.is_portable:
        changes.append("methods run in UTC and the C locale from this version on")
    if after.has_agreed_values and not before.has_agreed_values:
        changes.append("clocks and `random` give agreed values in methods from this version on, and entropy is refused")
    elif before.version_format < features.SEPARATE_DRAWS <= after.version_format:
        changes.append("`random` no longer shares its numbers with `quorate.random()` from this version on")
    is_hiding_new = before.version_format < features.EXCLUDED_FIELDS <= after.version_format
    types = (method.returns for kind in own.values() for method in kind.methods.values())
    for cls in sorted(set(classes_of(types)), key=lambda cls: cls.__name__) if is_hiding_new else ():
        changes += (
            f"{cls.__name__}.{name}: no longer sent as JSON (exclude=True)" for name in sorted(excluded_fields(cls))
        )
    return Plan(changes, warnings + unsorted_sets(kinds), objections)


def unsorted_sets(kinds: Mapping[str, Kind]) -> list[str]:
    """Return warnings about sets in *kinds* whose iteration order would differ between replicas."""
    return sorted({text for kind in kinds.values() for text in (kind.unsorted_loop, kind.unsorted_dump()) if text})


def _changes(kind: Kind, before: History, after: History) -> Iterator[str]:
    old, new = ({} if one.declared is None else one.declared.fields for one in (before, after))
    yield from (f"{name}: field removed" for name in old if name not in new)
    for name, stamp in new.items():
        if stamp != old.get(name):
            yield f"{name}: field {'changed' if name in old else 'added'} ({kind.types[name].name})"
    for one in after.migrations[before.level : after.level]:
        if not one.is_abandoned:
            each = "entry" if one.target else "object"
            yield f'{name_of_migration(one.target)}: migration "{one.name}" will run when each {each} is next used'
    for one in before.migrations[after.level : before.level]:
        yield f'{name_of_migration(one.target)}: migration "{one.name}" is withdrawn, and migrated data is rejected'
