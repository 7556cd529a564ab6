"""Versions of a module with replicated classes, so that a running cluster can change to another one.

Which version is in force is part of the replicated state, as the digest of its source. So all replicas change at the
same sequence number. A replica that starts again, or that fetches the state, uses the version that the state names.
Until the state names one, the version of the replica's first start is in force. Its storage records that.

Each version that a replica has used, and each that `quorate stage` is given, is kept as a file beside the module:

    bank.py
    bank.versions/3f0c9a5be1d27c44.py

The source does not travel through the cluster. Otherwise whoever has an administrator's key could run any code at all
replicas.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from hashlib import sha256
from pathlib import Path
from types import ModuleType
from typing import Final

from quorate.errors import NotReady
from quorate.objects.classes import Kind
from quorate.service_import import import_source

_DIGITS: Final = 16


def version_of(source: bytes) -> str:
    """The name of a version: the first digits of its source's digest."""
    return sha256(source).hexdigest()[:_DIGITS]


def folder_of(module: Path) -> Path:
    """Where the versions of a module are kept."""
    return module.with_suffix(".versions")


def stage(module: Path) -> str:
    """Keep the present source of a module. It is on disk when this returns. Returns its version."""
    source = module.read_bytes()
    version = version_of(source)
    place = folder_of(module) / f"{version}.py"
    if not place.exists() or place.read_bytes() != source:
        place.parent.mkdir(exist_ok=True)
        unfinished = place.with_suffix(f".{os.getpid()}")
        unfinished.write_bytes(source)
        _sync(unfinished)
        unfinished.replace(place)
        _sync(place.parent)
        _sync(module.parent)
    return version


def _sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def last_used(module: Path, stopped_ns: int, is_later: Callable[[str], bool]) -> str:
    """The version with which a replica was probably started last, for storage that does not record it. Replicas keep
    each version that they are started with. So it was kept before the replica stopped, and it is none that its log puts
    into force (*is_later*)."""
    present = version_of(module.read_bytes())
    kept = sorted((path.stat().st_mtime_ns, path.stem) for path in folder_of(module).glob("*.py"))
    versions = [version for kept_ns, version in kept if kept_ns <= stopped_ns and not is_later(version)]
    return present if present in versions or not versions else versions[-1]


def staged(module: Path) -> list[str]:
    """The versions that are kept, and the present one."""
    kept = {path.stem for path in folder_of(module).glob("*.py")}
    return sorted(kept | {version_of(module.read_bytes())})


class Versions:
    """The versions of one module, as a replica uses them."""

    def __init__(
        self, name: str, path: Path, kinds: dict[str, Kind], kinds_of: Callable[[ModuleType], dict[str, Kind]]
    ) -> None:
        self._name = name
        self._path = path
        self._kinds_of = kinds_of
        self.present: Final = version_of(path.read_bytes())
        """The version that the module had when it was imported."""
        self._known = {self.present: kinds}

    def kinds(self, version: str) -> dict[str, Kind]:
        """The classes of a version. Raises NotReady if this machine does not have it, or cannot use it."""
        kinds = self._known.get(version)
        if kinds is None:
            kinds = self._known[version] = self._load(version)
        return kinds

    def _load(self, version: str) -> dict[str, Kind]:
        for path in (folder_of(self._path) / f"{version}.py", self._path):
            if path.is_file() and version_of(path.read_bytes()) == version:
                break
        else:
            raise NotReady(
                f"version {version} of {self._path.name} is not here: put that file here and run `quorate stage "
                f"{self._name}` in {self._path.parent}"
            )
        try:
            kinds = self._kinds_of(import_source(f"{self._name}@{version}", path))
            for kind in kinds.values():
                kind.check()
        except Exception as error:
            raise NotReady(f"version {version} of {self._path.name} cannot be used: {error}") from error
        return kinds
