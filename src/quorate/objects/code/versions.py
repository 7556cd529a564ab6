"""Versions of a module with replicated classes, so that a running cluster can change to another one.

Which version is in force is part of the replicated state, as the digest of its source, which includes the user's
modules that it imports (`objects.code.sources`). So all replicas change at the same sequence number. A replica that
starts again, or that fetches the state, uses the version that the state names. Until the state names one, the
version of the replica's first start is in force. Its storage records that.

Each version that a replica has used, and each that `quorate stage` is given, is kept as a file beside the module:

    bank.py
    bank.versions/3f0c9a5be1d27c44.py

The source does not travel through the cluster. Otherwise whoever has an administrator's key could run any code at all
replicas.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterable
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from types import ModuleType
from typing import Final

from quorate.errors import NotReady
from quorate.host import system
from quorate.host.folder_sync import sync_folder
from quorate.objects.classes import Kind, namesakes_in
from quorate.objects.code.kept_files import KeptFiles
from quorate.objects.code.modules import Modules, taken_names
from quorate.objects.code.sources import is_whole, join, root_of, split, whole_source

_DIGITS: Final = 16
IMPORTS: Final = ".imports"
"""The suffix of the file that completes a version of an older Quorate, which kept only the module's own source. It adds
the imported modules, as this Quorate first found them."""
IMPORTS_END: Final = b"# These imports were found on disk.\n"
"""The last line of such a file. It tells it from a version in a backup."""
_NO_IMPORTS: Final = b"# This version was kept whole: it imports no module of the user's.\n" + IMPORTS_END
"""The end of that file for a version of one file, which looks like one of an older Quorate but lacks nothing."""
_START_NS: Final = 10 * 10**9
"""An older Quorate kept its version within this time after it was started."""


def version_of(source: bytes) -> str:
    """The name of a version: the first digits of its source's digest."""
    return sha256(source).hexdigest()[:_DIGITS]


def folder_of(module: Path) -> Path:
    """Where the versions of a module are kept. They stay in their place when `bank.py` becomes `bank/__init__.py`."""
    before = module.parent.with_name(f"{module.parent.name}.versions") if module.stem == "__init__" else None
    return before if before is not None and before.is_dir() else module.with_suffix(".versions")


def stage(module: Path, source: bytes | None = None) -> str:
    """Keep a *source* of a module, or the present one. It is on disk when this returns. Returns its version."""
    source = whole_source(module) if source is None else source
    version = version_of(source)
    imports = folder_of(module) / f"{version}{IMPORTS}"
    if not is_whole(source) and not imports.exists():
        _keep(imports, join(source, {}) + _NO_IMPORTS)
    _keep(folder_of(module) / f"{version}.py", source)
    for name, completion in completions(module, map(Path.read_bytes, folder_of(module).glob("*.py"))).items():
        _keep(folder_of(module) / name, completion)
    return version


def completions(module: Path, versions: Iterable[bytes]) -> dict[str, bytes]:
    """By their names the `IMPORTS` files that these versions still lack, made of the modules that are on disk now."""
    older = {f"{version_of(own)}{IMPORTS}": own for own in versions if not is_whole(own)}
    lacking = {name: own for name, own in older.items() if not (folder_of(module) / name).exists()}
    return {name: whole_source(module, own) + IMPORTS_END for name, own in lacking.items()}


def _keep(place: Path, source: bytes) -> None:
    if not place.exists() or place.read_bytes() != source:
        place.parent.mkdir(exist_ok=True)
        unfinished = place.with_suffix(f".{os.getpid()}")
        with unfinished.open("wb") as file:
            file.write(source)
            file.flush()
            system.sync_file(file.fileno())
        unfinished.replace(place)
        sync_folder(place.parent)
        sync_folder(place.parent.parent)


def with_imports(module: Path, source: bytes) -> bytes:
    """A kept version with the modules that it imports, also if an older Quorate has kept it."""
    if is_whole(source):
        return source
    place = folder_of(module) / f"{version_of(source)}{IMPORTS}"
    kept = place.read_bytes().removesuffix(IMPORTS_END) if place.is_file() else b""
    return kept if split(kept)[0] == source else whole_source(module, source)


def last_used(module: Path, started_ns: int, is_later: Callable[[str], bool]) -> str:
    """The version with which an older Quorate was started last, at *started_ns*. Its storage does not record that, and
    its versions have only the module's own source. It kept each version when it started with it. One that its log puts
    into force (*is_later*) is not meant, nor one that was only staged afterwards."""
    present = version_of(module.read_bytes())
    if module.stat().st_mtime_ns <= started_ns and not is_later(present):
        return present
    kept = sorted((path.stat().st_mtime_ns, path.stem) for path in folder_of(module).glob("*.py"))
    known = [(kept_ns, version) for kept_ns, version in kept if not is_later(version)]
    before = [version for kept_ns, version in known if kept_ns <= started_ns]
    at_start = [version for kept_ns, version in known if started_ns < kept_ns <= started_ns + _START_NS]
    # The present file was written after that start. Its version was meant only if the file was merely written again.
    edited = [version for version in at_start if version != present]
    # The last resort before the present file is for copies, whose times say nothing.
    return (edited[:1] or before[-1:] or at_start or [version for _, version in known] or [present])[0]


def kept_versions(module: Path) -> list[str]:
    """The versions that outlast an edit of the module."""
    return sorted(path.stem for path in folder_of(module).glob("*.py"))


def fallback_versions(module: Path) -> list[str]:
    """The kept versions, newest first, if the module has been edited since. Otherwise an edit is not what fails."""
    kept = sorted(folder_of(module).glob("*.py"), key=lambda path: path.stat().st_mtime_ns, reverse=True)
    versions = [path.stem for path in kept]
    return [] if version_of(whole_source(module)) in versions else versions


def staged(module: Path) -> list[str]:
    """The versions that are kept, and the present one."""
    return sorted({*kept_versions(module), version_of(whole_source(module))})


class Versions:
    """The versions of one module, as a replica uses them. It starts with the files on disk, or a *kept* version."""

    def __init__(
        self, name: str, path: Path, kinds_of: Callable[[ModuleType], dict[str, Kind]], kept: str | None = None
    ) -> None:
        self._name = name
        self._path = path
        self._kinds_of = kinds_of
        self._source = source = whole_source(path)
        self.present: Final = kept or version_of(source)
        """The version with which the replica started."""
        self._taken = taken_names(root_of(path))  # once, so that it does not depend on the versions that came before
        self._known: dict[str, tuple[Modules, dict[str, Kind]]] = {}
        if kept is None:
            modules = Modules(KeptFiles(name, path, source, self._taken, is_sealed=is_whole(source)))
            modules.adopt()
            self._known[self.present] = modules, self._kinds_in(modules)

    def keep_present(self) -> None:
        """Keep the source with which the replica started, whatever its files say by now. Raises OSError."""
        if version_of(self._source) == self.present:
            stage(self._path, self._source)

    def kinds(self, version: str) -> dict[str, Kind]:
        """The classes of a version, whose modules are used from now on. Raises NotReady if this machine does not have
        it, or cannot use it."""
        if version not in self._known:
            self._known[version] = self._load(version)
            if version not in kept_versions(self._path):  # it was found in the module's own file
                with suppress(OSError):
                    stage(self._path)
        modules, kinds = self._known[version]
        modules.use()
        return kinds

    def sources(self, version: str) -> dict[str, bytes]:
        """By module the sources of a loaded version that are equal at all replicas."""
        return self._known[version][0].files.digested

    def load_again(self) -> None:
        """Load the present version as a running replica would: from its kept source alone, and into a process that has
        imported a version already. Raises NotReady."""
        self._known[self.present][0].disown()
        self._known[self.present] = self._load(self.present)

    def _kinds_in(self, modules: Modules) -> dict[str, Kind]:
        kinds, files = self._kinds_of(modules.load()), modules.files
        kinds |= namesakes_in((sys.modules[name] for name in sorted(files.paths) if name in sys.modules), kinds)
        sources = {path.relative_to(files.root).as_posix(): text for path, text in files.sources.items()}
        for kind in (kind for kind in kinds.values() if not kind.is_built_in):
            kind.sources = sources
        return kinds

    def _load(self, version: str) -> tuple[Modules, dict[str, Kind]]:
        files = [path for path in (folder_of(self._path) / f"{version}.py", self._path) if path.is_file()]
        sources = [*map(Path.read_bytes, files), *([whole_source(self._path)] if self._path in files else [])]
        source = next((one for one in sources if version_of(one) == version), None)
        if source is None:
            raise NotReady(
                f"version {version} of {self._path.name} is not here: put that file here and run `quorate stage "
                f"{self._name}` in {root_of(self._path)}"
            )
        imports = folder_of(self._path) / f"{version}{IMPORTS}"
        mend = f". If a module that it imports was missing or newer, put that back and remove {imports}"
        mend = mend if imports.exists() and not imports.read_bytes().endswith(_NO_IMPORTS) else ""
        whole = with_imports(self._path, source)
        modules = Modules(KeptFiles(self._name, self._path, whole, self._taken, is_sealed=is_whole(source)))
        try:
            kinds = self._kinds_in(modules)
            for kind in kinds.values():
                kind.check()
        except (Exception, SystemExit) as error:  # an import may end so at this machine alone: that is no result
            raise NotReady(f"version {version} of {self._path.name} cannot be used: {error}{mend}") from error
        return modules, kinds
