"""The registry of the classes in the active code version."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import cache, cached_property, lru_cache
from typing import Any, Final, get_origin

from quorate import features
from quorate.errors import NotReady
from quorate.objects.call_context import LOCAL_VALUES
from quorate.objects.declaration.annotated import all_annotations, classes_named_in
from quorate.objects.declaration.classes import CLASSES_KEPT, ClassInfo
from quorate.objects.declaration.enforcement import Enforcement
from quorate.objects.determinism.agreed_values import PATCHES
from quorate.objects.determinism.decimal_context import CHANGED_CONTEXT, note_context, put_context_back
from quorate.objects.determinism.own_modules import guard_modules
from quorate.objects.engine.class_values import ClassValues
from quorate.objects.engine.declarations import pydantic_types_in
from quorate.objects.engine.permissions import checks_of, kept_by, shortcuts_of
from quorate.objects.schema.conversions import Stage
from quorate.objects.schema.migrations import Catalogue, Declared, Migration, history_of_battery
from quorate.objects.storage.stored import StoredClass
from quorate.objects.validation.clocks import agree_on_time
from quorate.objects.values import codec
from quorate.objects.values.annotations import field_hints, hints_within, is_pydantic_class
from quorate.objects.values.instances import layout_of
from quorate.objects.values.records import field_aliases, is_typed_dict
from quorate.objects.values.renamed_fields import LostFields
from quorate.objects.values.scopes import MarkingScope, Renamed, Scope
from quorate.objects.values.validation_errors import is_opaque

_ClassInfos = Mapping[str, ClassInfo]
_Use = Callable[[str], _ClassInfos]


def _packages_of(infos: Mapping[str, ClassInfo]) -> frozenset[str]:
    """The top-level packages of the user's classes and of their modules, and Quorate's."""
    names = [name for info in infos.values() for name in (info.module, *info.sources)]
    return frozenset(name.replace("/", ".").partition(".")[0] for name in ("quorate", *names))


@lru_cache(CLASSES_KEPT)
def _agree_on_time(*infos: ClassInfo) -> None:
    hints = (hint for info in infos for hint in (*all_annotations(info).values(), *info.classes))
    agree_on_time({id(hint): hint for hint in hints}.values())  # the classes of one module all list its records


class ClassRegistry:
    """The classes of the active version. `use(version)` switches to a version's modules and returns its classes."""

    def __init__(
        self, infos: _ClassInfos, catalogue: Catalogue, use: _Use, state_format: int, *, has_caller_rules: bool = False
    ) -> None:
        self.catalogue: Final = catalogue
        self.state_format: Final = state_format
        is_lenient = catalogue.lenient is not None and catalogue.lenient == catalogue.version
        self.has_plain_records: Final = state_format >= features.PLAIN_RECORDS and not is_lenient
        """Whether the rules for records apply. In a version of format 2 a value has its type only once it is stored."""
        self.has_caller_rules: Final = has_caller_rules
        """Whether the classes may have rules about their callers, which a built-in call would get around."""
        self._use: Final = use
        self.checks_of: Final = cache(checks_of)
        self.began_in_format_2: Final = catalogue.lenient is not None
        self._version = catalogue.version or ""
        """The version whose modules are currently loaded."""
        self._earlier: Final[dict[tuple[str, str, int, int], StoredClass]] = {}
        self.trouble: NotReady | None = None
        """The error raised if a migration's code version is missing here. Saved in case the method catches it."""
        self.scope: Final = self._scope_of(infos)
        self._marking: Final = MarkingScope(homes=catalogue.homes, renamed=catalogue.renamed)
        exact = self._scope_of(infos, is_for_batteries=True)
        self.own_packages: Final = _packages_of(infos)
        self.classes: Final[dict[str, StoredClass]] = {}
        """The classes by storage name."""
        for info in infos.values():
            _ = info.module_values  # snapshot before any method can change them
            name = catalogue.name_of(info)
            if info.is_battery:  # they hold any client's values, whose class names may clash with ours
                stored = StoredClass(info, name, history_of_battery(info), 0, exact, self._in_version, is_neutral=True)
            else:
                stored = self._in_force(info, name, is_lenient=is_lenient)
            self.classes[name] = self._with_checks(stored)
        self.class_values: Final = self._watch([one for one in infos.values() if not (one.is_battery or is_lenient)])
        self._by_class: Final = {
            one.info.cls: replace(one, is_neutral=False) if one.is_neutral else one for one in self.classes.values()
        }
        """The classes by type, for `open_object`. Here batteries check their values too, as methods use them."""
        self._by_name: Final[dict[str, list[StoredClass]]] = {}
        for stored in self.classes.values():
            self._by_name.setdefault(stored.info.name, []).append(stored)

    @cached_property
    def _removed(self) -> dict[str, set[str]]:
        """Modules of removed classes, by class name. "" marks a catalogue key without a module."""
        removed: dict[str, set[str]] = {}
        for key, history in self.catalogue.classes.items():
            if key not in self.classes:
                module, _, name = key.rpartition(":")
                removed.setdefault(name, set()).update({module, history.module, *history.former_modules})
        return removed

    @cached_property
    def kept(self) -> dict[str, dict[str, str]]:
        """The prefixes reserved by `quorate.keeps`, each with its keeper's name, by the kept class's full name."""
        kept: dict[str, dict[str, str]] = {}
        for _, keeper in sorted(self.classes.items()):
            for name, prefix in kept_by(keeper.info.cls):
                kept.setdefault(name, {})[prefix] = keeper.info.name
        return kept

    @cached_property
    def shortcuts(self) -> dict[str, frozenset[str]]:
        """The calls that `multi_party` refuses (`shortcuts_of`), by the storage name of their class."""
        return {name: shortcuts_of(stored.info.cls) for name, stored in self.classes.items()}

    @cached_property
    def read_methods(self) -> set[tuple[str, str]]:
        """The full class name and the method name of each method that is marked with `quorate.reads`."""
        infos = (stored.info for stored in self.classes.values())
        return {(info.full_name, name) for info in infos for name, method in info.methods.items() if method.only_reads}

    @cached_property
    def has_agreed_values(self) -> bool:
        """Whether clocks and `random` give the agreed values. The batteries alone need no patches."""
        return self.catalogue.has_agreed_values and bool(self.catalogue.classes)

    @property
    def hides_excluded(self) -> bool:
        """Whether JSON calls omit a model's fields with `exclude=True`."""
        return self.catalogue.version_format >= features.EXCLUDED_FIELDS or self.has_plain_records

    def hides(self, field: str) -> bool:
        """Whether a raw read leaves out a field."""
        return field.startswith("_") and self.catalogue.version_format >= features.HIDDEN_FIELDS

    @property
    def has_separate_draws(self) -> bool:
        """Whether each package has its own stream of `random`, rather than that of `quorate.random()`."""
        return self.catalogue.version_format >= features.SEPARATE_DRAWS

    @cached_property
    def _guarded_packages(self) -> frozenset[str]:
        is_guarded = self.catalogue.version_format >= features.GUARDED_CALLS
        return self.own_packages - {"quorate"} if is_guarded else frozenset()

    @property
    def guarded_packages(self) -> frozenset[str]:
        """The packages whose code cannot use the machine. An earlier version's migration may have had that right."""
        return self._guarded_packages if self._version == (self.catalogue.version or "") else frozenset()

    @cached_property
    def _needs_patches(self) -> bool:
        own = [stored.info.cls for stored in self.classes.values() if not stored.info.is_battery]
        return self.has_agreed_values and not all(hasattr(cls, LOCAL_VALUES) for cls in own)

    @cached_property
    def field_names(self) -> dict[str, bool]:
        """The names and aliases of the fields of all records, each with whether any such field `is_opaque`."""
        found: dict[str, bool] = {}
        for cls in {cls for stored in self.classes.values() for cls in stored.info.classes}:
            hints, aliases = field_hints(cls), field_aliases(cls) if is_pydantic_class(cls) else {}
            for spelling, name in (*zip(hints, hints, strict=True), *aliases.items()):
                found[spelling] = found.get(spelling) or is_opaque(hints.get(name or ""))
        return found

    @cached_property
    def savable(self) -> frozenset[type]:
        """The classes that a client can pass to a method that writes."""
        methods = (one for stored in self.classes.values() for one in stored.info.methods.values())
        hints = (hint for one in methods if not one.only_reads for hint in one.annotations.values())
        parts = (get_origin(part) or part for hint in hints for part in hints_within(hint, is_deep=True))
        return frozenset(cls for cls in parts if isinstance(cls, type))

    def agree_on_time(self, infos: _ClassInfos) -> None:
        """Let pydantic's types for dates use the agreed time in these classes. It cannot be undone."""
        if self.has_plain_records:
            _agree_on_time(*(info for info in infos.values() if not info.is_battery))

    def begin_call(self) -> None:
        """Prepare the process for running users' code."""
        if self._needs_patches:
            PATCHES.apply()
        self.class_values.begin_call()

    def named(self, called: str) -> StoredClass:
        """Look up the class named in a call. The module matters only if several classes share the name. Raises
        LookupError."""
        module, _, name = called.rpartition(":")
        found = self._by_name.get(name)
        if found is None:
            raise LookupError(
                f"the replicas have no replicated class {name}; they have {', '.join(sorted(self._by_name)) or 'none'}"
            )
        is_removed = module in self._removed.get(name, ())
        for stored in found:
            if (
                (len(found) == 1 and not is_removed)
                or stored.info.module == module
                or (not module and stored.name == name)
            ):
                return stored
        if is_removed:
            raise LookupError(f"the replicas no longer have this class {name}, but only another one of that name")
        modules = " and ".join(sorted(stored.info.module for stored in found))
        raise LookupError(f"the replicas have a class {name} in {modules}: import it from one of these")

    def is_the_only_one(self, stored: StoredClass) -> bool:
        """Whether the class's name has always been unique."""
        return len(self._by_name[stored.info.name]) == 1 and stored.info.name not in self._removed

    def write_for_any_client(self, value: Any) -> bytes:
        """Encode a battery's result. Clients resolve classes by name, so a value is marked if its class name is
        ambiguous."""
        written = codec.write(value)
        return codec.write(codec.read(written, self._marking)) if self._marking.is_needed else written

    def without_lost_fields(self, write: Callable[[Any], bytes]) -> Callable[[Any], bytes]:
        """Wrap an encoder of results, so that it leaves out the fields that records have lost but still store."""
        if not (lost := self._lost_fields).names:
            return write
        names = {codec.write(name) for each in lost.names.values() for name in each}

        def write_without(value: Any) -> bytes:
            written = write(value)
            return codec.write(codec.read(written, lost)) if any(name in written for name in names) else written

        return write_without

    @cached_property
    def _lost_fields(self) -> LostFields:
        former = []
        histories = self.catalogue.classes.values() if self.catalogue.version_format >= features.DROPPED_FIELDS else ()
        for one in (one for history in histories for each in history.annotations.values() for one in each):
            for title, fields in one.schema.records.items():
                module, _, name = title.rpartition(":")
                if (layout := self.scope.find(name, module)) is not None and not is_typed_dict(layout.cls):
                    former.append((layout, fields))
        return LostFields(former)

    def of_class(self, cls: type) -> StoredClass:
        """Look up a served class by its Python type. Raises LookupError."""
        if cls not in self._by_class:
            raise LookupError(f"the service has no replicated class {cls.__name__}: import it in the service's module")
        return self._by_class[cls]

    def _watch(self, infos: list[ClassInfo]) -> ClassValues:
        modules = {name: module for info in infos for name, module in info.imported.items()}
        return ClassValues(infos, guard_modules(modules, infos[0].sources) if infos and self._guarded_packages else ())

    def _with_checks(self, stored: StoredClass) -> StoredClass:
        if self.has_plain_records:
            return replace(stored, enforcement=Enforcement(stored.info, stored.scope))
        if self.state_format != features.DECLARED_CHECKS:
            return stored
        from quorate.legacy.format_6 import enforcement, validators

        validators.agree_on_time_in_adapters()
        if self.catalogue.version_format < features.DECLARED_CHECKS:
            return stored
        checks: Any = enforcement.Enforcement(stored.info, stored.scope, self.own_packages)
        return replace(stored, enforcement=checks)

    def _in_force(self, info: ClassInfo, name: str, *, is_lenient: bool) -> StoredClass:
        history = self.catalogue.classes[name]
        stored = StoredClass(info, name, history, history.level, self.scope, self._in_version, is_lenient)
        return replace(stored, version=self._version, step=history.step)

    def _in_version(
        self, present: StoredClass, migration: Migration | Declared | Stage, run: Callable[[StoredClass], Any]
    ) -> Any:
        version, key = self._version, (present.name, migration.version, migration.level, migration.step)
        try:
            infos = self._switch(migration.version)
            if key not in self._earlier:
                self.agree_on_time(infos)
                modules = (present.info.module, *present.history.former_modules)
                found = (infos.get(f"{module}:{present.info.name}") for module in modules)
                info = next(filter(None, found), None) or infos[present.info.name]
                is_lenient = migration.version == self.catalogue.lenient
                earlier = replace(present, version=migration.version, level=migration.level, step=migration.step)
                earlier = replace(earlier, enforcement=None)  # a violation would make stored data unreadable
                self._earlier[key] = replace(
                    earlier, info=info, scope=self._earlier_scope(infos), is_lenient=is_lenient, is_migrating=True
                )
            return _in_own_context(run, self._earlier[key])
        finally:
            self._switch(version)

    def _switch(self, version: str) -> Mapping[str, ClassInfo]:
        self._version = version
        try:
            return self._use(version)
        except NotReady as error:
            self.trouble = error
            raise

    def _earlier_scope(self, infos: Mapping[str, ClassInfo]) -> Scope:
        """Return the classes for decoding values under an earlier code version. Values of a class that this version
        lacks must not be decoded as another class of the same name.
        """
        classes, homes = [cls for info in infos.values() for cls in info.classes], self.catalogue.homes
        own = {(layout.name, layout.module) for layout in filter(None, map(layout_of, classes))}
        namesakes = ((name, home) for name, each in homes.items() if len(each) > 1 for home in each)
        lacking = [(name, home) for name, home in namesakes if all((name, module) not in own for module in home)]
        gone: Renamed = {f"{module}:{name}": [] for name, home in lacking for module in home}
        return Scope(classes, homes=homes, renamed=gone | self.catalogue.renamed, finds_origins=self.has_plain_records)

    def _scope_of(self, infos: Mapping[str, ClassInfo], *, is_for_batteries: bool = False) -> Scope:
        classes = [cls for info in infos.values() for cls in info.classes]
        if self.catalogue.version_format >= features.TEXT_VALUES or self.has_plain_records:
            classes += (cls for info in infos.values() if not info.is_battery for cls in pydantic_types_in(info))
        if self.has_plain_records:
            classes += (cls for info in infos.values() if not info.is_battery for cls in classes_named_in(info))
        return Scope(
            classes,
            is_exact=is_for_batteries,
            homes=self.catalogue.homes,
            renamed=self.catalogue.renamed,
            finds_origins=self.has_plain_records,
            # The batteries have no migration that could copy the former field.
            refuses_renames=is_for_batteries and self.catalogue.version_format >= features.RENAMES_IN_BATTERIES,
        )


def _in_own_context(run: Callable[[StoredClass], Any], stored: StoredClass) -> Any:
    """Run a migration, then restore the `decimal` context, so that changes to it are not mistaken for the code
    version's own settings. Such a change raises TypeError, except in a version from state format 2.
    """
    context = note_context()
    try:
        result = run(stored)
    finally:
        has_changed = put_context_back(context)
    if has_changed and not stored.is_lenient:
        raise TypeError(CHANGED_CONTEXT)
    return result
