"""Imports the modules of one version of a service from its kept source (`services.sources`).

Each version is imported under the module's own name and path, as if it were the file on disk. So it behaves alike at a
replica that was started with it and at one that changed to it. `sys.modules` has the modules of one version at a time.
"""

from __future__ import annotations

import os
import sys
import traceback
import typing
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import spec_from_file_location
from pathlib import Path
from types import CodeType, ModuleType
from typing import ClassVar, Final

from quorate.service_import import import_service
from quorate.services.sources import FILES_MAX, added_since, imports_dynamically, is_users, name_of, root_of, split

_SEARCHED_AT_START: Final = tuple(Path(os.path.abspath(entry)) for entry in sys.path)


class _Loader(SourceFileLoader):
    """Runs a given source. Neither the file nor its cached bytecode has to match it."""

    def __init__(self, name: str, path: Path, source: bytes) -> None:
        super().__init__(name, str(path))
        self._source = source

    def get_code(self, fullname: str) -> CodeType:
        """The compiled source."""
        return self.source_to_code(self._source, self.path)


def _is_taken(name: str, root: Path) -> bool:
    """Whether a library has this name already. Then Python would not look for the user's file either."""
    top = name.partition(".")[0]
    file = getattr(sys.modules.get(top), "__file__", None)
    return top in sys.builtin_module_names or (
        top in sys.stdlib_module_names and file is not None and not Path(file).is_relative_to(root)
    )


class Modules:
    """The modules of one version. While it is in use, it is the first finder of the import system.

    A version that *is_sealed* finds no module of the user's that it has not kept, since that one could change unseen.
    Versions of an older Quorate are not: their results must stay as they were.
    """

    _in_use: ClassVar[Modules | None] = None

    def __init__(self, name: str, path: Path, source: bytes, *, is_sealed: bool) -> None:
        own, others = split(source)
        root = root_of(path)
        self._name: Final = name
        files = {name_of(one): (root / one, text) for one, text in others.items()}
        if any(one.startswith(f"{name}.") for one in files):  # it was a package, whatever it is on disk now
            path = root.joinpath(*name.split("."), "__init__.py")
        self._files: Final = {one: files[one] for one in files if not _is_taken(one, root)} | {name: (path, own)}
        self._root: Final = root
        self._source: Final = source
        self._kept: Final = dict(self._files.values())
        self._is_dynamic: Final = imports_dynamically(self._kept.values())
        self._is_sealed: Final = is_sealed and len(others) < FILES_MAX
        self._unimported = dict(self._files)
        self._imported: dict[str, ModuleType] = {}

    def adopt(self) -> None:
        """Take what the program has imported itself for this version, unless another version of it is in use."""
        other = Modules._in_use
        if other is None or other._files[other._name][0] != self._files[self._name][0] or other._files == self._files:
            self._note_imported()

    def use(self) -> None:
        """From now on the names of these modules mean this version."""
        other = Modules._in_use
        if other is self:
            return
        if other is not None:
            other._note_imported()
            if other in sys.meta_path:
                sys.meta_path.remove(other)
        Modules._in_use = self
        sys.meta_path.insert(0, self)
        earlier = other._files if other is not None and other._root == self._root and other._name == self._name else ()
        for name in (*self._files, *self._absent(), *earlier):
            package, _, last = name.rpartition(".")
            # A package without a file of its own is shared by all versions, and knows its modules too.
            shared = vars(sys.modules[package]) if package in sys.modules and package not in self._files else {}
            for names, key in ((sys.modules, name), (shared, last)):
                names.pop(key, None)
                if name in self._imported:
                    names[key] = self._imported[name]

    def load(self) -> ModuleType:
        """Use this version, and import its module."""
        self.use()
        for clear in getattr(typing, "_cleanups", ()):  # else `List["Item"]` keeps meaning another version's class
            clear()
        try:
            return import_service(self._name)
        finally:
            self._unimported.pop(self._name, None)  # whoever looks for it from now on means the file on disk

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        """How one of these modules is imported. A method may do that long after the file has changed."""
        if name not in self._files and any(one.startswith(f"{name}.") for one in self._files):
            # A package without a file of its own. By now its folder may be gone, or have one.
            found = PathFinder.find_spec(name, path)
            is_users_package = found is None or self._is_users(found.origin)
            return ModuleSpec(name, None, is_package=True) if is_users_package else found
        top = self._root / name.partition(".")[0]
        if name not in self._files and (top.exists() or top.with_suffix(".py").exists()) and name in self._absent():
            raise ModuleNotFoundError(f"No module named {name!r}", name=name)
        if name not in self._files and self._is_dynamic and not _is_taken(name, self._root):
            self._search(name, sys.path if path is None else path)
        if name not in self._unimported:
            return None
        file, source = self._files[name]
        return spec_from_file_location(name, file, loader=_Loader(name, file, source))

    def _search(self, name: str, folders: Sequence[str]) -> None:
        """Look for a module where Python would, but among the kept files. The version may have put one of its folders
        on `sys.path`, and then a file has another name than its path says."""
        last, unkept = name.rpartition(".")[2], None
        for folder in (Path(os.path.abspath(entry)) for entry in folders):
            for file in (folder / last / "__init__.py", folder / f"{last}.py"):
                if file in self._kept:
                    self._files[name] = self._unimported[name] = (file, self._kept[file])
                    return
            origin = getattr(PathFinder.find_spec(name, [str(folder)]), "origin", None)
            if origin is not None and not self._is_users(origin):
                return
            unkept = unkept or origin
        if unkept is not None and self._is_sealed and self._is_running():
            # The arguments become a result, so they are those of a replica that lacks the file.
            error = ModuleNotFoundError(f"No module named {name!r}", name=name)
            error.add_note(f"{unkept} is no part of the version: write `import {name}`, or name its folder in a string")
            raise error

    def _is_users(self, origin: str | None) -> bool:
        """Whether a file is the user's source, and no library's, not even of an environment in the user's folder."""
        if origin is None or not origin.endswith(".py") or not (file := Path(origin)).is_relative_to(self._root):
            return False
        libraries = (folder for folder in _SEARCHED_AT_START if self._root in folder.parents)
        path, first = (one.relative_to(self._root).as_posix() for one in (file, self._files[self._name][0]))
        return is_users(path, self._root, first) and not any(map(file.is_relative_to, libraries))

    def _is_running(self) -> bool:
        """Whether the version's own code is importing, and not the program around it, such as a test."""
        return any(Path(frame.f_code.co_filename) in self._kept for frame, _ in traceback.walk_stack(sys._getframe()))

    def _absent(self) -> set[str]:
        """The modules that are on disk now, and that this version must not find."""
        added = added_since(self._files[self._name][0], self._source)
        return {name for name in added - {self._name} if not _is_taken(name, self._root)}

    def _note_imported(self) -> None:
        self._imported = {name: sys.modules[name] for name in self._files if name in sys.modules}
