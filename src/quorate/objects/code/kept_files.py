"""The source files of one service version, and the rules that distinguish them from libraries. `objects.code.modules`
imports them."""

from __future__ import annotations

import os
import sys
from collections.abc import Set
from functools import cache
from pathlib import Path
from typing import Final

from quorate.objects.code.sources import FILES_MAX, imports_of, is_users, root_of, split
from quorate.objects.determinism.outline import module_in

_SEARCHED_AT_START: Final = tuple(Path(os.path.abspath(entry)) for entry in sys.path)


class KeptFiles:
    """An immutable index of one version's source files.

    A sealed version cannot import user modules that it did not archive, since they could change unnoticed. Versions
    that may come from an older Quorate are unsealed, to preserve their results. For them, only modules that an `import`
    statement names, and that were missing at archiving, are hidden.
    """

    def __init__(self, name: str, path: Path, source: bytes, taken: Set[str], *, is_sealed: bool) -> None:
        own, others = split(source)
        root = root_of(path)
        files = {module_in(one): (root / one, text) for one, text in others.items()}
        if any(one.startswith(f"{name}.") for one in files):  # it was a package, whatever it is on disk now
            path = root.joinpath(*name.split("."), "__init__.py")
        files = {one: files[one] for one in files if one.partition(".")[0] not in taken} | {name: (path, own)}
        self.name: Final = name
        self.root: Final = root
        self.paths: Final = {one: file for one, (file, _) in files.items()}
        """The file of each module, by module name."""
        self.sources: Final = dict(files.values())
        self.digested: Final = {one: text for one, (_, text) in files.items() if is_sealed or one == name}
        """The sources that the version's digest covers, by module. They are equal at all replicas."""
        self.folders: Final = {one for file in self.sources for one in file.parents if one.is_relative_to(root)}
        self._first: Final = path.relative_to(root).as_posix()
        is_complete = len(others) < FILES_MAX
        self._is_sealed: Final = is_sealed and is_complete
        sources = {self._first: own, **others} if is_complete else {}
        self._named: Final = {one for file, text in sources.items() for one in imports_of(file, text)}
        self._is_users_module: Final = cache(lambda name, file: self.is_users(file) and self._is_at(name, file))

    def has_folder(self, folder: Path) -> bool:
        """Whether *folder* holds user code, now or when the version was archived."""
        return folder in self.folders or (self.is_users(str(folder / "__init__.py")) and os.path.isdir(folder))

    def names_in(self, folder: Path) -> set[str]:
        """List the archived files and subfolders of *folder*."""
        return {one.stem for one in (*self.sources, *self.folders) if one.parent == folder} - {"__init__"}

    def hides(self, name: str, origin: str) -> bool:
        """Whether importing a user module that is missing from this version must fail."""
        return self._is_sealed or (name in self._named and self._is_at(name, origin))

    def named_and_imported(self) -> list[str]:
        """Return the already loaded user modules that the version's `import` statements name."""
        return [name for name in sys.modules.keys() & self._named if self._is_users_module(name, file_of(name))]

    def foreign_packages(self) -> set[str]:
        """Return the top-level packages that the version's `import` statements name, except its own."""
        return {name.partition(".")[0] for name in self._named} - {name.partition(".")[0] for name in self.paths}

    def is_users(self, origin: str) -> bool:
        """Whether a file is user code. Libraries are not, even in a virtual environment inside the user's folder."""
        if not origin.endswith(".py") or not (file := Path(origin)).is_relative_to(self.root):
            return False
        libraries = (folder for folder in _SEARCHED_AT_START if self.root in folder.parents)
        path = file.relative_to(self.root).as_posix()
        return is_users(path, self.root, self._first) and not any(map(file.is_relative_to, libraries))

    def is_installed(self, folder: Path) -> bool:
        """Whether *folder* belongs to a library installed under the root, as by `pip install -e`."""
        packages = (one / "__init__.py" for one in (folder, *folder.parents) if self.root in one.parent.parents)
        return any(file_of(file.parent.name) == str(file) and file not in self.sources for file in packages)

    def is_library(self, name: str) -> bool:
        """Whether an imported module comes from elsewhere than the user's folder."""
        file = file_of(name)
        if name == self.name or file == "" or Path(file) in self.sources:
            return False
        return not self.is_users(file) or self.is_installed(Path(file).parent)

    def _is_at(self, name: str, origin: str) -> bool:
        """Whether *name* is the module name of the file *origin*, relative to the root."""
        return module_in(Path(origin).relative_to(self.root).as_posix()) == name


def file_of(name: str) -> str:
    """The file of an imported module; "" if there is none."""
    return getattr(sys.modules.get(name), "__file__", None) or ""
