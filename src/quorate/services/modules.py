"""Imports the modules of one version of a service from its kept source (`services.sources`).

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
from collections.abc import Iterator, Sequence, Set
from importlib import machinery
from importlib.machinery import FileFinder, ModuleSpec, SourceFileLoader
from importlib.util import spec_from_file_location
from pathlib import Path
from types import CodeType, ModuleType
from typing import ClassVar, Final

from quorate.service_import import import_service
from quorate.services.sources import FILES_MAX, imports_of, is_users, name_of, root_of, split

_LOADERS: Final = (
    (machinery.ExtensionFileLoader, machinery.EXTENSION_SUFFIXES),
    (machinery.SourceFileLoader, machinery.SOURCE_SUFFIXES),
    (machinery.SourcelessFileLoader, machinery.BYTECODE_SUFFIXES),
)
_SEARCHED_AT_START: Final = tuple(Path(os.path.abspath(entry)) for entry in sys.path)


class _Loader(SourceFileLoader):
    """Runs a given source. Neither the file nor its cached bytecode has to match it."""

    def __init__(self, name: str, path: Path, source: bytes) -> None:
        super().__init__(name, str(path))
        self._source = source

    def get_code(self, fullname: str) -> CodeType:
        """The compiled source."""
        return self.source_to_code(self._source, self.path)


class _Folder(FileFinder):
    """Python's finder for one of the user's folders. The version in use decides what its own code finds there."""

    @classmethod
    def hook(cls, entry: str) -> _Folder:
        """The finder for an entry of `sys.path` or of a package's `__path__`."""
        folder = os.path.abspath(entry)
        if Modules.in_use is None or not Modules.in_use.has_folder(Path(folder)):
            raise ImportError("no folder of a version", path=entry)
        return cls(folder, *_LOADERS)

    def find_spec(self, fullname: str, target: ModuleType | None = None) -> ModuleSpec | None:
        """How a module of this folder is imported."""
        on_disk, version = super().find_spec(fullname, target), Modules.running()
        return on_disk if version is None else version.find_in(Path(self.path), fullname, on_disk)

    def iter_modules(self, prefix: str = "") -> Iterator[tuple[str, bool]]:
        """The modules of this folder, and whether each is a package."""
        names = {name for name, _ in _list_modules(FileFinder(self.path))}
        if (version := Modules.running()) is not None:
            names |= version.names_in(Path(self.path))
        for name in sorted(names):
            if (spec := self.find_spec(name)) is not None and spec.loader is not None:
                yield prefix + name, spec.submodule_search_locations is not None


_list_modules: Final = pkgutil.iter_importer_modules  # type: ignore[attr-defined]
_list_modules.register(_Folder, _Folder.iter_modules)


def taken_names(root: Path) -> frozenset[str]:
    """The names of the standard library that are imported by now. Python would not look for a user's file of such a
    name either."""
    files = {name: getattr(sys.modules.get(name), "__file__", None) for name in sys.stdlib_module_names}
    imported = (name for name, file in files.items() if file is not None and not Path(file).is_relative_to(root))
    return frozenset((*sys.builtin_module_names, *imported))


class Modules:
    """The modules of one version. While it is in use, it is the first finder of the import system.

    A version that *is_sealed* finds no module of the user's that it has not kept, since that one could change unseen.
    One that may be of an older Quorate is not, because its results must stay as they were. From it only those modules
    are hidden that its `import` statements name, and that were not there when it was kept.
    """

    in_use: ClassVar[Modules | None] = None

    def __init__(self, name: str, path: Path, source: bytes, taken: Set[str], *, is_sealed: bool) -> None:
        own, others = split(source)
        root = root_of(path)
        self._name: Final = name
        files = {name_of(one): (root / one, text) for one, text in others.items()}
        if any(one.startswith(f"{name}.") for one in files):  # it was a package, whatever it is on disk now
            path = root.joinpath(*name.split("."), "__init__.py")
        files = {one: files[one] for one in files if one.partition(".")[0] not in taken}
        self._files: Final = files | {name: (path, own)}
        self._root: Final = root
        self._first: Final = path.relative_to(root).as_posix()
        self._kept: Final = dict(self._files.values())
        self._folders: Final = {folder for file in self._kept for folder in file.parents if folder.is_relative_to(root)}
        is_complete = len(others) < FILES_MAX
        self._is_sealed: Final = is_sealed and is_complete
        sources = {self._first: own, **others} if is_complete else {}
        self._named: Final = {one for file, text in sources.items() for one in imports_of(file, text)}
        self._is_loading = False
        self._unimported = dict(self._files)
        self._packages: set[str] = set()
        """Those without a file of their own."""
        self._unkept: set[str] = set()
        """The user's modules that it found on disk, as it is not sealed. The next version must not inherit them."""
        self._imported: dict[str, ModuleType] = {}
        self._shadowed: dict[str, ModuleType] = {}
        """The libraries whose names mean files of this version while it is in use."""
        self._hidden: dict[str | None, str] = {}

    def adopt(self) -> None:
        """Take what the program has imported itself for this version, unless another version of it is in use."""
        other = Modules.in_use
        if other is None or other._files[other._name][0] != self._files[self._name][0] or other._files == self._files:
            self._packages = {".".join(folder.relative_to(self._root).parts) for folder in self._folders}
            self._note_imported()
            self._imported = {name: one for name, one in self._imported.items() if not self._is_library(name)}

    def use(self) -> None:
        """From now on the names of these modules mean this version."""
        other = Modules.in_use
        if other is self:
            return
        if other is not None:
            other._note_imported()
            if other in sys.meta_path:
                sys.meta_path.remove(other)
            if other._root == self._root and other._name == self._name:
                _bind(dict.fromkeys(other._imported) | other._shadowed)
        Modules.in_use = self
        sys.meta_path.insert(0, self)
        if _Folder.hook not in sys.path_hooks:
            sys.path_hooks.insert(0, _Folder.hook)
        for entry in [entry for entry in sys.path_importer_cache if self.has_folder(Path(os.path.abspath(entry)))]:
            del sys.path_importer_cache[entry]
        tops = {name for name in self._files if name in sys.modules and self._is_library(name)}
        self._shadowed = {name: one for name, one in sys.modules.copy().items() if name.partition(".")[0] in tops}
        unkept = (name for name in self._named if self._is_users(_file_of(name)) and self._is_at(name, _file_of(name)))
        _bind(dict.fromkeys((*self._files, *self._shadowed, *unkept)) | self._imported)

    def load(self) -> ModuleType:
        """Use this version, and import its module."""
        self.use()
        for clear in getattr(typing, "_cleanups", ()):  # else `List["Item"]` keeps meaning another version's class
            clear()
        self._is_loading = True
        try:
            return import_service(self._name)
        except ModuleNotFoundError as error:
            if error.name in self._hidden:
                remedy = f"write `import {error.name}`, or name its folder in a string"
                error.add_note(f"{self._hidden[error.name]} is no part of the version: {remedy}")
            raise
        finally:
            self._is_loading = False
            self._unimported.pop(self._name, None)  # whoever looks for it from now on means the file on disk

    @classmethod
    def running(cls) -> Modules | None:
        """The version whose code is importing; None if the program around it is, such as a test."""
        version = cls.in_use
        if version is None or version._is_loading:
            return version
        files = (Path(frame.f_code.co_filename) for frame, _ in traceback.walk_stack(sys._getframe()))
        return version if any(file in version._kept for file in files) else None

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        """How a kept module is imported under its usual name, also by the program around the version."""
        return self._spec(name, self._unimported[name][0]) if name in self._unimported else None

    def has_folder(self, folder: Path) -> bool:
        """Whether this is a folder of the user's, now or when the version was kept."""
        return folder in self._folders or (self._is_users(str(folder / "__init__.py")) and os.path.isdir(folder))

    def names_in(self, folder: Path) -> set[str]:
        """The names of the kept files and folders in a folder."""
        return {one.stem for one in (*self._kept, *self._folders) if one.parent == folder} - {"__init__"}

    def find_in(self, folder: Path, name: str, on_disk: ModuleSpec | None) -> ModuleSpec | None:
        """What this version finds in a folder, in Python's order. It may have put the folder on `sys.path`, and then a
        file has another name than its path says."""
        package = folder / name.rpartition(".")[2]
        for file in (package / "__init__.py", folder / f"{package.name}.py"):
            if file in self._kept:
                self._files.setdefault(name, (file, self._kept[file]))
                return self._spec(name, file)
        origin = None if on_disk is None else on_disk.origin or str(package / "__init__.py")
        if origin is not None and (not self._is_users(origin) or self._is_installed(folder)):
            return on_disk
        if package in self._folders:
            self._packages.add(name)
            spec = ModuleSpec(name, None)
            spec.submodule_search_locations = [str(package)]
            return spec
        if origin is None:
            return None
        if self._is_sealed or (name in self._named and self._is_at(name, origin)):
            self._hidden[name] = origin
            return None
        self._unkept.add(name)
        return on_disk

    def _spec(self, name: str, file: Path) -> ModuleSpec | None:
        return spec_from_file_location(name, file, loader=_Loader(name, file, self._kept[file]))

    def _is_at(self, name: str, origin: str) -> bool:
        """Whether a file of the user's has this name when it is imported from the root."""
        return name_of(Path(origin).relative_to(self._root).as_posix()) == name

    def _is_users(self, origin: str) -> bool:
        """Whether a file is the user's source, and no library's, not even of an environment in the user's folder."""
        if not origin.endswith(".py") or not (file := Path(origin)).is_relative_to(self._root):
            return False
        libraries = (folder for folder in _SEARCHED_AT_START if self._root in folder.parents)
        path = file.relative_to(self._root).as_posix()
        return is_users(path, self._root, self._first) and not any(map(file.is_relative_to, libraries))

    def _is_installed(self, folder: Path) -> bool:
        """Whether a folder is in a library that was imported from below the root, as `pip install -e` arranges."""
        packages = (one / "__init__.py" for one in (folder, *folder.parents) if self._root in one.parent.parents)
        return any(_file_of(file.parent.name) == str(file) and file not in self._kept for file in packages)

    def _is_library(self, name: str) -> bool:
        """Whether an imported module comes from elsewhere than the user's folder."""
        file = _file_of(name)
        if name == self._name or file == "" or Path(file) in self._kept:
            return False
        return not self._is_users(file) or self._is_installed(Path(file).parent)

    def _note_imported(self) -> None:
        # A package that a library has a part of is shared by all versions.
        packages = (
            name for name in self._packages if not _file_of(name) and name.rpartition(".")[0] in ("", *sys.modules)
        )
        places = {name: set(map(Path, getattr(sys.modules.get(name), "__path__", ()))) for name in packages}
        own = (name for name in places if places[name] and places[name] <= self._folders)
        names = (*own, *self._files, *self._unkept)
        self._imported = {name: sys.modules[name] for name in names if name in sys.modules}


def _file_of(name: str) -> str:
    """The file of an imported module; "" if there is none."""
    return getattr(sys.modules.get(name), "__file__", None) or ""


def _bind(modules: dict[str, ModuleType | None]) -> None:
    """Let these names mean these modules, or none. A package that stays knows its modules too."""
    for name, module in modules.items():
        package, _, last = name.rpartition(".")
        is_shared = package in sys.modules and package not in modules
        for names, key in ((sys.modules, name), (vars(sys.modules[package]) if is_shared else {}, last)):
            names.pop(key, None)
            if module is not None:
                names[key] = module
