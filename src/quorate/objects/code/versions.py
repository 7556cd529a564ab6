"""Versions of a module with replicated classes, so that a running cluster can change to another one.

Which version is in force is part of the replicated state, as the digest of its source, which includes the user's
modules that it imports (`objects.code.sources`). So all replicas change at the same sequence number. A replica that
starts again, or that fetches the state, uses the version that the state names. Until the state names one, the
version of the replica's first start is in force. Its storage records that.

Each version that a replica has used, and each that `quorate stage` is given, is kept (`objects.code.archive`).

The source does not travel through the cluster. Otherwise whoever has an administrator's key could run any code at all
replicas.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from types import ModuleType
from typing import Final

from quorate import features
from quorate.errors import NotReady
from quorate.objects.code.archive import IMPORTS, NO_IMPORTS, Archive, folder_of, version_of
from quorate.objects.code.kept_files import KeptFiles
from quorate.objects.code.libraries import note_imports
from quorate.objects.code.modules import Modules, taken_names
from quorate.objects.code.sources import is_whole, root_of, whole_source
from quorate.objects.declaration.annotated import require_pydantic
from quorate.objects.declaration.classes import ClassInfo, namesakes_in
from quorate.objects.validation.clocks import names_clock, replace_clocks

_START_NS: Final = 10 * 10**9
"""Maximum time that a replica of an older release is assumed to take from its start to archiving its code version."""


def stage(module: Path, source: bytes | None = None, replica: Path | None = None) -> str:
    """Archive a module's *source* (by default, the files on disk) and return its version id. It is written to the
    *replica*'s folder if given, or else to the staging folder. Raises OSError.
    """
    source = whole_source(module) if source is None else source
    Archive(module, replica).keep(source)
    return version_of(source)


def last_used(module: Path, started_ns: int, is_later: Callable[[str], bool]) -> str:
    """Infer from file times the version with which an older Quorate last started, at *started_ns*.

    Older releases did not record it, but archived the module's own source at each start. Versions that the log
    activates later (*is_later*), or that were only staged afterwards, are excluded.
    """
    present = version_of(module.read_bytes())
    if module.stat().st_mtime_ns <= started_ns and not is_later(present):
        return present
    kept = sorted((path.stat().st_mtime_ns, path.stem) for path in folder_of(module).glob("*.py"))
    known = [(kept_ns, version) for kept_ns, version in kept if not is_later(version)]
    before = [version for kept_ns, version in known if kept_ns <= started_ns]
    at_start = [version for kept_ns, version in known if started_ns < kept_ns <= started_ns + _START_NS]
    # The current file postdates that start, so it is the right version only if it was rewritten unchanged.
    edited = [version for version in at_start if version != present]
    # The last fallback before the current file covers copies, whose timestamps are meaningless.
    return (edited[:1] or before[-1:] or at_start or [version for _, version in known] or [present])[0]


def fallback_versions(archive: Archive) -> list[str]:
    """Return the archived versions to try when the module on disk cannot be loaded, newest first. The list is empty if
    the module on disk is itself archived, as an edit is then not the cause.
    """
    kept = sorted(archive.paths(), key=lambda path: path.stat().st_mtime_ns, reverse=True)
    versions = list(dict.fromkeys(path.stem for path in kept))
    return [] if archive.module.is_file() and version_of(whole_source(archive.module)) in versions else versions


def staged(module: Path) -> list[str]:
    """Return the archived versions and the current one."""
    return sorted({*(path.stem for path in Archive(module).paths()), version_of(whole_source(module))})


class Versions:
    """Loads and switches between the code versions of a service module. The initial version is the archived one with
    the id *kept*, or else the files on disk.
    """

    def __init__(
        self,
        name: str,
        path: Path,
        class_infos_of: Callable[[ModuleType], dict[str, ClassInfo]],
        kept: str | None = None,
    ) -> None:
        self._name = name
        self._path = path
        self._class_infos_of = class_infos_of
        self.archive: Final = Archive(path)
        self._source = source = b"" if kept else whole_source(path)
        self.present: Final = kept or version_of(source)
        """The version with which the replica started."""
        self._taken = taken_names(root_of(path))  # once, so that it does not depend on the versions that came before
        self._known: dict[str, tuple[Modules, dict[str, ClassInfo]]] = {}
        self._state_format = 0
        self._outdated: set[str] = set()
        """The known versions that have to be imported anew."""
        if kept is None:
            modules = Modules(KeptFiles(name, path, source, self._taken, is_sealed=is_whole(source)))
            modules.adopt()
            self._known[self.present] = modules, self._class_infos_in(modules)

    def keep_in(self, replica: Path) -> None:
        """Archive all versions, including those loaded later, in the folder *replica*. Raises OSError."""
        self.archive.replica = replica
        self.archive.keep(self._source or None)
        if self._source:
            with suppress(OSError):  # for live backups on this machine, and for a downgrade; it may be read-only
                stage(self._path, self._source)

    def use_format(self, state_format: int) -> bool:
        """Note the state format in force, and return whether a version has to be imported anew for it.

        Format 7 needs classes without the patches of format 6. And a module that builds validators with pydantic's
        clock types has to run after those are replaced, which would change the results of earlier formats.
        """
        before, self._state_format = self._state_format, state_format
        if not before < features.PLAIN_RECORDS <= state_format:
            return False
        is_patched = before == features.DECLARED_CHECKS
        self._outdated = {one for one in self._known if is_patched or names_clock(self.sources(one).values())}
        return bool(self._outdated)

    def class_infos(self, version: str) -> dict[str, ClassInfo]:
        """Activate a version's modules and return its classes. Raises NotReady if it is missing or cannot be loaded."""
        if version in self._outdated:
            self.load_again(version)
            self._outdated.remove(version)
        if version not in self._known:
            self._known[version] = self._load(version)
            with suppress(OSError):  # a replica tries again, and reports it
                if f"{version}.py" not in self.archive.read():  # it was found in the module's own file
                    original = whole_source(self._path, read=Path.read_bytes)
                    self.archive.keep(original if version_of(original) == version else whole_source(self._path))
                elif self.archive.replica is not None:
                    self.archive.keep()
        modules, infos = self._known[version]
        modules.use()
        return infos

    def sources(self, version: str) -> dict[str, bytes]:
        """Return the sources that a loaded version's digest covers, by module."""
        return self._known[version][0].files.digested

    def load_again(self, version: str) -> None:
        """Reload a version as a running replica would: from the archive alone, with a version already
        imported. Raises NotReady."""
        self._known[version][0].disown()
        self._known[version] = self._load(version)

    def _class_infos_in(self, modules: Modules) -> dict[str, ClassInfo]:
        infos, files = self._class_infos_of(modules.load()), modules.files
        note_imports(files.foreign_packages())
        infos |= namesakes_in((sys.modules[name] for name in sorted(files.paths) if name in sys.modules), infos)
        sources = {path.relative_to(files.root).as_posix(): text for path, text in files.sources.items()}
        for info in (info for info in infos.values() if not info.is_battery):
            info.sources = sources
        return infos

    def _load(self, version: str) -> tuple[Modules, dict[str, ClassInfo]]:
        files, folders = self.archive.read(), self.archive.folders
        if (source := self.archive.find(version)) is None:
            raise NotReady(
                f"version {version} of {self._path.name} is not here: put its code into this replica's working "
                f"directory and run `quorate stage {self._name}` there, or copy the files in another replica's "
                f"`versions` to {folders[0].absolute()}"
            )
        imports, mend = f"{version}{IMPORTS}", ""
        if not files.get(imports, NO_IMPORTS).endswith(NO_IMPORTS):
            mend = (
                ". If a module that it imports was missing or newer, stop the replica, put that back, and remove "
                f"{imports} from {' and '.join(map(str, folders))}"
            )
        whole = self.archive.with_imports(source)
        modules = Modules(KeptFiles(self._name, self._path, whole, self._taken, is_sealed=is_whole(source)))
        if self._state_format >= features.PLAIN_RECORDS and names_clock([whole]):
            replace_clocks()
        try:
            infos = self._class_infos_in(modules)
            for info in infos.values():
                require_pydantic(info)
                info.check()
        except (Exception, SystemExit) as error:  # may be local to this machine, so never a result
            if _brings_back_module(error):
                return self._load(version)
            raise NotReady(f"version {version} of {self._path.name} cannot be used: {error}{mend}") from error
        return modules, infos


def _brings_back_module(error: BaseException) -> bool:
    if not (isinstance(error, ModuleNotFoundError) and (error.name or "").startswith("quorate.")):
        return False
    from quorate.legacy.module_names import bring_back

    return bring_back(error.name)
