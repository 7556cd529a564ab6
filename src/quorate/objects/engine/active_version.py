"""The classes of the code version that the state names, and the switch to another version."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import lru_cache
from typing import Any, Final

from quorate import features
from quorate.contract.authority import Authority
from quorate.contract.tracking import EVERYTHING
from quorate.core.ports import Context
from quorate.errors import NotReady
from quorate.objects.code.versions import Versions
from quorate.objects.coordination.leases import ABANDONED
from quorate.objects.declaration.builtin_methods import VERSION, arguments_of_service
from quorate.objects.declaration.classes import CLASSES_KEPT, ClassInfo
from quorate.objects.determinism.environment import set_portable
from quorate.objects.engine.class_registry import ClassRegistry
from quorate.objects.engine.losses import losses_of_upgrade
from quorate.objects.engine.permissions import names_caller
from quorate.objects.rows import ChangedRows
from quorate.objects.schema.migrations import CATALOGUE, Catalogue, read_catalogue, updated, write_catalogue
from quorate.objects.storage import indexing, timers
from quorate.objects.wire.calls import (
    Call,
)
from quorate.state import Table

VERSION_KEY: Final = b"\0version"
"""Table key of the active code version."""
TOKEN_FLOOR_KEY: Final = b"\0tokens"
"""Table key of the lower bound for new fencing tokens. Only a restore writes it."""


@lru_cache(CLASSES_KEPT)
def _first_catalogue(infos: tuple[tuple[str, ClassInfo], ...], state_format: int) -> bytes:
    """The catalogue of classes without versions in an empty state, with which each test of the fixture begins."""
    return write_catalogue(updated(Catalogue(), dict(infos), "", state_format)[0])


class ActiveVersion:
    """Keeps the loaded classes in step with the table. *on_change* gets the classes that are confirmed as active, or
    None while that is unknown, and the state format."""

    def __init__(
        self,
        table: Table[Any],
        infos: dict[str, ClassInfo],
        versions: Versions | None,
        on_change: Callable[[ClassRegistry | None, int], None],
    ) -> None:
        self.table = table
        self.class_infos = infos
        self.versions = versions
        self._on_change = on_change
        self.version = None if versions is None else versions.present
        """The version of the loaded classes."""
        self.first_version = self.version
        """The version to use while the state names none. A replica sets its initial version here, so that its log is
        replayed by the code that first executed it."""
        self.trouble: str | None = None
        """Why the active version failed to load, or None."""
        self.switched_at = 0
        """The batch in which this process last activated a version."""
        self.confirmed_format = 0
        """The state format under which the loaded classes were confirmed as active, or 0 if unconfirmed."""
        self.registry: ClassRegistry | None = None
        """The classes as served under the catalogue that was read last."""
        self._catalogue_row = b""
        self._unversioned_sources: Iterable[bytes] = ()

    def prepare(self, context: Context) -> ClassRegistry | None:
        """Load the active classes and, except in a query, record them in the state. Return None under state formats 1
        and 2."""
        if self.confirmed_format == context.state_format:
            return self.registry if context.state_format >= features.TYPED_CLASSES else None
        if self.versions is not None and self.versions.use_format(context.state_format):
            self.registry = None
        self.follow()
        rows = ChangedRows(self.table)
        registry = self.serve(rows, context.state_format) if context.state_format >= features.TYPED_CLASSES else None
        if registry is not None:
            registry.agree_on_time(self.class_infos)
        if self.versions is not None:
            set_portable(registry is not None and registry.catalogue.is_portable)
        if self.version is not None and VERSION_KEY not in self.table:
            rows.put(VERSION_KEY, self.version)
        if context.state_format >= features.TIMERS_BY_OBJECT and timers.next_due(rows) is not None:
            timers.start_lists(rows)
        if not (rows.changed and self.table.is_asked):
            for key, row in rows.changed.items():
                self.table.put(key, row)
            self.confirmed_format = context.state_format
            self._on_change(registry, context.state_format)
        return registry

    def follow(self) -> None:
        """Switch to the classes of the active version."""
        if self.versions is None:
            return
        version = self.table.get(VERSION_KEY) or self.first_version or self.versions.present
        try:
            self.class_infos, self.version = self.versions.class_infos(version), version
        except NotReady as error:
            self.trouble = str(error)
            raise
        self.trouble = None

    def serve(self, rows: ChangedRows, state_format: int) -> ClassRegistry:
        """Return the active version's classes. If the catalogue is outdated, write the new one to *rows*."""
        row = rows.get(CATALOGUE)
        catalogue = Catalogue(lenient=self._version_of_format_2()) if row is None else read_catalogue(row)
        if self.version is None and catalogue == Catalogue():
            catalogue = read_catalogue(_first_catalogue(tuple(self.class_infos.items()), state_format))
        elif self.version is None or catalogue.version != self.version:
            catalogue, _ = updated(catalogue, self.class_infos, self.version or "", state_format)
        written = write_catalogue(catalogue)
        if written != row and catalogue.classes:
            rows.put(CATALOGUE, written)
        if self.registry is None or (self._catalogue_row, self.registry.state_format) != (written, state_format):
            use = (lambda _: self.class_infos) if self.versions is None else self.versions.class_infos
            is_guarded = catalogue.version_format >= features.GUARDED_DELETION and names_caller(self._sources())
            self._catalogue_row, self.registry = (
                written,
                ClassRegistry(self.class_infos, catalogue, use, state_format, has_caller_rules=is_guarded),
            )
        return self.registry

    def _sources(self) -> Iterable[bytes]:
        if self.versions is None or self.version is None:
            return self._unversioned_sources
        return self.versions.sources(self.version).values()

    def _version_of_format_2(self) -> str | None:
        """Return the active code version if objects were stored before the class catalogue existed (state format 2), or
        else None. A recorded version alone does not show that, as a restore records one even in an empty state."""
        no_objects = VERSION_KEY, TOKEN_FLOOR_KEY, timers.OFFSET, ABANDONED
        has_stored = len(self.table) > sum(key in self.table for key in no_objects)
        return self.table.get(VERSION_KEY) if has_stored else None

    def forget(self) -> None:
        """Note that the table may now name other classes, which may give other answers."""
        self.confirmed_format = 0
        self.table.tracker.change(EVERYTHING)
        self._on_change(None, 0)

    def replace_classes(self, infos: dict[str, ClassInfo], sources: list[bytes]) -> None:
        """Serve other classes without a switch of versions, as a test does that meets its classes one by one."""
        self.class_infos, self._unversioned_sources, self.registry = infos, sources, None
        self.forget()

    def call(self, call: Call, context: Context, rows: ChangedRows, authority: Authority) -> str | None:
        """Execute a service-level call: return the active code version, or activate another."""
        arguments = arguments_of_service(call)
        if call.method == VERSION:
            return self.version
        if not context.is_administrator:
            raise PermissionError("only an administrator may put another version of the classes into force")
        if context.permitted_version not in (None, *arguments):
            raise PermissionError("too few administrators have approved this version: `quorate upgrade` proposes it")
        if self.versions is None or self.version is None:
            raise LookupError("these classes come with Quorate, and have its version")
        if context.permitted_version == "":  # means no approval, but equals the name of an empty version
            raise PermissionError("too few administrators have approved any version: `quorate upgrade` proposes one")
        infos = self.versions.class_infos(*arguments)  # a replica that lacks it stops here, and says so
        self.forget()
        if context.state_format >= features.TYPED_CLASSES:
            try:
                before = read_catalogue(rows.get(CATALOGUE))
                catalogue, objections = updated(before, infos, arguments[0], context.state_format)
                assert self.registry is not None
                after = ClassRegistry(infos, catalogue, self.versions.class_infos, context.state_format)
                objections += losses_of_upgrade(rows, self.registry, after, context.state_format)
            finally:
                self.versions.class_infos(self.version)  # for the rest of the operation
            if objections:
                raise ValueError("; ".join(objections))
            if context.state_format >= features.IDEMPOTENT_SWITCH and arguments[0] == rows.get(VERSION_KEY):
                return None  # its approval still stands, but must not resume timers that crashed the replicas
            rows.put(CATALOGUE, write_catalogue(catalogue))
            timers.resume_all(rows)
            if context.state_format >= features.INDEXES:
                indexing.visit_all(after.classes, rows)
            authority.lift_penalties()
        rows.put(VERSION_KEY, arguments[0])
        self.switched_at = context.sequence_number
        return None

    def try_version(self, version: str) -> None:
        """Check that a version loads, without activating it. Raises NotReady if this machine cannot use it."""
        if self.versions is not None and self.version is not None:
            try:
                self.versions.class_infos(version)
            finally:
                self.versions.class_infos(self.version)
