"""Imports the modules of one version of a service from its kept source (`objects.code.sources`).

Each version is imported under the module's own name and path, as if it were the file on disk. So it behaves alike at a
replica that was started with it and at one that changed to it. `sys.modules` has the modules of one version at a time.

While a version's code runs, the import system sees the kept files in the user's folders, and no others (`_Folder`).
"""

from __future__ import annotations

import os
import pkgutil
import sys
import traceback
import typing
from collections.abc import Iterator, Sequence
from importlib import machinery
from importlib.machinery import FileFinder, ModuleSpec, SourceFileLoader
from importlib.util import decode_source, spec_from_file_location
from pathlib import Path
from types import CodeType, ModuleType
from typing import ClassVar, Final, Literal

from quorate.host.service_import import import_service
from quorate.objects.code.kept_files import KeptFiles, file_of
from quorate.objects.determinism.arithmetic import Arithmetic
from quorate.objects.determinism.environment import environment

_LOADERS: Final = (
    (machinery.ExtensionFileLoader, machinery.EXTENSION_SUFFIXES),
    (machinery.SourceFileLoader, machinery.SOURCE_SUFFIXES),
    (machinery.SourcelessFileLoader, machinery.BYTECODE_SUFFIXES),
)


class _Loader(SourceFileLoader):
    """Loads a module from given source, ignoring its file and cached bytecode."""

    def __init__(self, name: str, path: Path, source: bytes) -> None:
        super().__init__(name, str(path))
        self._source = source

    def get_code(self, fullname: str) -> CodeType:
        """The compiled source."""
        return self.source_to_code(self._source, self.path)

    def get_source(self, fullname: str) -> str:
        """The source as text."""
        return decode_source(self._source)


class _Folder(FileFinder):
    """The import finder for a user folder. The active version decides what its code finds there."""

    @classmethod
    def hook(cls, entry: str) -> _Folder:
        """The finder for an entry of `sys.path` or of a package's `__path__`."""
        folder = os.path.abspath(entry)
        if Modules.in_use is None or not Modules.in_use.files.has_folder(Path(folder)):
            raise ImportError("no folder of a version", path=entry)
        return cls(folder, *_LOADERS)

    def find_spec(self, fullname: str, target: ModuleType | None = None) -> ModuleSpec | None:
        """Find a module in this folder: in the version's files if its code is importing, or else on disk."""
        on_disk, version = super().find_spec(fullname, target), Modules.running()
        return on_disk if version is None else version.find_in(Path(self.path), fullname, on_disk)

    def iter_modules(self, prefix: str = "") -> Iterator[tuple[str, bool]]:
        """The modules of this folder, and whether each is a package."""
        names = {name for name, _ in _list_modules(FileFinder(self.path))}
        if (version := Modules.running()) is not None:
            names |= version.files.names_in(Path(self.path))
        for name in sorted(names):
            if (spec := self.find_spec(name)) is not None and spec.loader is not None:
                yield prefix + name, spec.submodule_search_locations is not None


_list_modules: Final = pkgutil.iter_importer_modules  # type: ignore[attr-defined]
_list_modules.register(_Folder, _Folder.iter_modules)


def taken_names(root: Path) -> frozenset[str]:
    """Return the names that user files cannot shadow: built-in modules, and standard modules already imported."""
    files = {name: getattr(sys.modules.get(name), "__file__", None) for name in sys.stdlib_module_names}
    imported = (name for name, file in files.items() if file is not None and not Path(file).is_relative_to(root))
    return frozenset((*sys.builtin_module_names, *imported))


class Modules:
    """The imported modules of one version. While it is in use, it is the first finder of the import system."""

    in_use: ClassVar[Modules | None] = None

    def __init__(self, files: KeptFiles) -> None:
        self.files: Final = files
        self._phase: Literal["new", "loading", "loaded"] = "new"
        self._names = set(files.paths)
        """The module names of the version's files."""
        self._packages: set[str] = set()
        """The namespace packages, which have no file of their own."""
        self._unkept: set[str] = set()
        """User modules that this version loaded from disk instead of its archive. The next must not inherit them."""
        self._hidden: dict[str | None, str] = {}
        """The files on disk that were hidden from this version, by module name."""
        self._imported: dict[str, ModuleType] = {}
        self._shadowed: dict[str, ModuleType] = {}
        """Library modules shadowed by this version's files while it is active."""
        self._other_folders: set[str] = set()
        """Finder cache entries outside the user's folders."""
        self._arithmetic = Arithmetic()

    def adopt(self) -> None:
        """Reuse the modules that the program has already imported, unless another version of them is in use."""
        in_use = Modules.in_use or self
        own, other = self.files, in_use.files
        is_the_same = (other.paths, other.sources) == (own.paths, own.sources)
        if is_the_same:
            self._arithmetic = in_use._arithmetic
        if is_the_same or other.paths[other.name] != own.paths[own.name]:
            self._packages = {".".join(folder.relative_to(own.root).parts) for folder in own.folders}
            self._note_imported()
            self._imported = {name: one for name, one in self._imported.items() if not own.is_library(name)}

    def disown(self) -> None:
        """Mark all imported user modules for removal from `sys.modules` when another version is activated."""
        self._unkept |= {name for name in list(sys.modules) if file_of(name) and not self.files.is_library(name)}

    def use(self) -> None:
        """Swap this version's modules into `sys.modules`.

        This must be fast: a call may switch to an earlier version and back for each entry that it migrates.
        """
        other, files = Modules.in_use, self.files
        if other is self:
            return
        if other is not None:
            other._note_imported()
            other._arithmetic.swap()
            if other in sys.meta_path:
                sys.meta_path.remove(other)
            if (other.files.root, other.files.name) == (files.root, files.name):
                _bind(dict.fromkeys(other._imported) | other._shadowed)
        Modules.in_use = self
        self._arithmetic.swap()
        sys.meta_path.insert(0, self)
        if _Folder.hook not in sys.path_hooks:
            sys.path_hooks.insert(0, _Folder.hook)
        self._drop_finders()
        tops = {name for name in sys.modules.keys() & self._names if files.is_library(name)}
        imported = sys.modules.copy() if tops else {}
        self._shadowed = {name: one for name, one in imported.items() if name.partition(".")[0] in tops}
        _bind(dict.fromkeys((*self._names, *self._shadowed, *files.named_and_imported())) | self._imported)

    def _drop_finders(self) -> None:
        """Drop the user folders' cached finders, so `_Folder.hook` runs again."""
        for entry in sys.path_importer_cache.keys() - self._other_folders:
            if self.files.has_folder(Path(os.path.abspath(entry))):
                del sys.path_importer_cache[entry]
            else:
                self._other_folders.add(entry)

    def load(self) -> ModuleType:
        """Activate this version, then import and return the service's main module."""
        self.use()
        # A starting replica imports before it knows its state. Running replicas have to compute the same constants.
        with environment(is_portable=False), self._arithmetic.importing(self._import_again):
            return self._import()

    def _import_again(self) -> None:
        again = Modules(self.files)
        try:
            again.use()
            again._import()
        finally:
            self.use()

    def _import(self) -> ModuleType:
        for clear in getattr(typing, "_cleanups", ()):  # else `List["Item"]` keeps meaning another version's class
            clear()
        self._phase = "loading"
        try:
            return import_service(self.files.name)
        except ModuleNotFoundError as error:
            if error.name in self._hidden:
                remedy = f"write `import {error.name}`, or name its folder in a string"
                error.add_note(f"{self._hidden[error.name]} is no part of the version: {remedy}")
            raise
        finally:
            self._phase = "loaded"

    @classmethod
    def running(cls) -> Modules | None:
        """Return the version whose code is importing, or None for the host program, such as a test."""
        version = cls.in_use
        if version is None or version._phase == "loading":
            return version
        files = (Path(frame.f_code.co_filename) for frame, _ in traceback.walk_stack(sys._getframe()))
        return version if any(file in version.files.sources for file in files) else None

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        """Find an archived module by its usual name, for any importer.

        Once the service's own module is loaded, lookups of it go to the file on disk.
        """
        is_kept = name in self.files.paths and (name != self.files.name or self._phase != "loaded")
        return self._spec(name, self.files.paths[name]) if is_kept else None

    def find_in(self, folder: Path, name: str, on_disk: ModuleSpec | None) -> ModuleSpec | None:
        """Find a module in *folder* as this version sees it, in Python's search order.

        The version may have added the folder to `sys.path`, so *name* need not match the file's path.
        """
        files, package = self.files, folder / name.rpartition(".")[2]
        for file in (package / "__init__.py", folder / f"{package.name}.py"):
            if file in files.sources:
                self._names.add(name)
                return self._spec(name, file)
        origin = None if on_disk is None else on_disk.origin or str(package / "__init__.py")
        if origin is not None and (not files.is_users(origin) or files.is_installed(folder)):
            return on_disk
        if package in files.folders:
            self._packages.add(name)
            spec = ModuleSpec(name, None)
            spec.submodule_search_locations = [str(package)]
            return spec
        if origin is None:
            return None
        if files.hides(name, origin):
            self._hidden[name] = origin
            return None
        self._unkept.add(name)
        return on_disk

    def _spec(self, name: str, file: Path) -> ModuleSpec | None:
        return spec_from_file_location(name, file, loader=_Loader(name, file, self.files.sources[file]))

    def _note_imported(self) -> None:
        # A package that partly belongs to a library is shared by all versions.
        packages = (
            name for name in self._packages if not file_of(name) and name.rpartition(".")[0] in ("", *sys.modules)
        )
        places = {name: set(map(Path, getattr(sys.modules.get(name), "__path__", ()))) for name in packages}
        own = (name for name in places if places[name] and places[name] <= self.files.folders)
        names = (*own, *self._names, *self._unkept)
        self._imported = {name: sys.modules[name] for name in names if name in sys.modules}


def _bind(modules: dict[str, ModuleType | None]) -> None:
    """Set entries of `sys.modules`, or remove them for None, and update the attributes of unchanged parent packages."""
    for name, module in modules.items():
        package, _, last = name.rpartition(".")
        sys.modules.pop(name, None)
        if module is not None:
            sys.modules[name] = module
        if package not in modules and package in sys.modules:
            vars(sys.modules[package]).pop(last, None)
            if module is not None:
                vars(sys.modules[package])[last] = module
