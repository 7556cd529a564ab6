"""The on-disk archive of a service module's source versions.

    replica-0/versions/3f0c9a5be1d27c44.py    a replica's own copy, which belongs to its state
    bank.versions/3f0c9a5be1d27c44.py         the staging folder beside `bank.py`, shared by one machine's processes

A replica reads both, and copies what is staged. So the code's folder may be read-only, or be replaced.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import Final

from msgspec import DecodeError, msgpack

from quorate.host.folder_sync import make_folder
from quorate.host.writing import replace_file
from quorate.objects.code.sources import is_whole, join, split, whole_source

VERSIONS_FOLDER: Final = "versions"
_DIGITS: Final = 16
IMPORTS: Final = ".imports"
"""Suffix of a companion file that holds the user modules imported by an archived version. Older releases archived only
the main module, so its imports are added later, as first found on disk.
"""
IMPORTS_END: Final = b"# These imports were found on disk.\n"
"""The last line of an imports file (`IMPORTS`). In a backup, it distinguishes such files from version sources."""
NO_IMPORTS: Final = b"# This version was kept whole: it imports no module of the user's.\n" + IMPORTS_END
"""The end of the imports file of a version that imports no user module. Without that file, the version would look like
one that an older release archived without its imports.
"""


def version_of(source: bytes) -> str:
    """Return the version id: a prefix of the source's digest."""
    return sha256(source).hexdigest()[:_DIGITS]


def file_name(source: bytes) -> str:
    """Return a source's file name in the archive."""
    if source.endswith(IMPORTS_END):
        return f"{version_of(split(source.removesuffix(IMPORTS_END))[0])}{IMPORTS}"
    return f"{version_of(source)}.py"


def files_of_version(version: str, encoded: bytes) -> dict[str, bytes]:
    """Decode what a replica has sent for a version, by file name. It is empty unless the source has that digest."""
    try:
        files = {file_name(source): source for source in msgpack.decode(encoded, type=list[bytes])}
    except DecodeError:
        return {}
    return {name: files[name] for name in files if name.startswith(version)} if f"{version}.py" in files else {}


def folder_of(module: Path) -> Path:
    """Return a module's staging folder, such as `bank.versions`. An existing one stays in use when `bank.py` becomes
    `bank/__init__.py`.
    """
    before = module.parent.with_name(f"{module.parent.name}.versions") if module.stem == "__init__" else None
    return before if before is not None and before.is_dir() else module.with_suffix(".versions")


def read_sources(folder: Path) -> dict[str, bytes]:
    """Return a folder's archived sources by file name, omitting damaged and unreadable ones."""
    files = {}
    for path in folder.glob("*"):
        with suppress(OSError):
            if file_name(source := path.read_bytes()) == path.name:
                files[path.name] = source
    return files


def write_sources(folder: Path, sources: Iterable[bytes]) -> None:
    """Write the sources that a folder lacks. Raises OSError."""
    for source in sorted(sources, key=file_name):  # the `IMPORTS` of a version come before it
        path = folder / file_name(source)
        if not path.exists() or path.read_bytes() != source:
            make_folder(folder)
            replace_file(path, source, None)


def with_completions(module: Path, files: Mapping[str, bytes]) -> dict[str, bytes]:
    """Return the archive's *files*, adding an imports file (`IMPORTS`) for each version that was archived without its
    imported modules. These are read from the disk as it is now.
    """
    older = {f"{version_of(own)}{IMPORTS}": own for name, own in files.items() if name.endswith(".py")}
    lacking = {name: own for name, own in older.items() if name not in files and not is_whole(own)}
    return {**files, **{name: whole_source(module, own) + IMPORTS_END for name, own in lacking.items()}}


class Archive:
    """The archived source versions of a module, in its staging folder and optionally in a *replica*'s folder."""

    def __init__(self, module: Path, replica: Path | None = None) -> None:
        self.module: Final = module
        self.replica = replica
        self.held: Mapping[str, bytes] = {}
        """The in-memory copies by file name. Replaced rather than mutated, because other threads read it."""

    @property
    def folders(self) -> list[Path]:
        """The archive's folders. All are searched for versions, and only the first is written to."""
        return [*([self.replica / VERSIONS_FOLDER] if self.replica else []), folder_of(self.module)]

    def paths(self) -> list[Path]:
        """Return the paths of the archived versions, without verifying their contents."""
        return [path for folder in self.folders for path in folder.glob("*.py")]

    def read(self) -> dict[str, bytes]:
        """Return the contents of all undamaged archive files, by file name."""
        files = dict(self.held)
        for folder in self.folders:
            files = read_sources(folder) | files
        return files

    def lacking(self, versions: Iterable[str]) -> set[str]:
        """Return those of *versions* that are neither here nor `lost`."""
        files = self.read()
        return {one for one in versions if f"{one}.py" not in files and self.find(one) is None} - self.lost()

    def lost(self) -> set[str]:
        """Return the versions that the operator has marked as lost everywhere, by an empty file."""
        return {path.stem for path in self.paths() if not path.stat().st_size}

    def find(self, version: str) -> bytes | None:
        """Return a version's source from the archive or the module's files. Older releases hashed the files with their
        original line endings, and the oldest only the module's own. Raises OSError."""
        source, module = self.read().get(f"{version}.py"), self.module
        if source is not None or not module.is_file():
            return source
        forms = module.read_bytes(), whole_source(module), whole_source(module, read=Path.read_bytes)
        return next((one for one in forms if version_of(one) == version), None)

    def keep(self, source: bytes | None = None) -> None:
        """Save all known versions, and *source* if given, in the first of `folders`. Raises OSError."""
        files = self.read()
        if source is not None:
            files[file_name(source)] = source
            if not is_whole(source):
                files.setdefault(f"{version_of(source)}{IMPORTS}", join(source, {}) + NO_IMPORTS)
        files = with_completions(self.module, files)
        try:
            write_sources(self.folders[0], files.values())
        finally:
            self.held = files

    def with_imports(self, source: bytes) -> bytes:
        """Return *source* bundled with the user modules that it imports, which older releases did not archive."""
        if is_whole(source):
            return source
        kept = self.read().get(f"{version_of(source)}{IMPORTS}")
        return whole_source(self.module, source) if kept is None else kept.removesuffix(IMPORTS_END)
