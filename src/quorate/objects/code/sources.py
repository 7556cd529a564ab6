"""Bundles the source of one service version: its main module, and the user modules that this imports.

A bundle is a single text, so that it has one digest and is archived as one file. It starts with the main module's
source. Any imported user modules follow in one comment, as JSON that maps paths to sources. Libraries and data files
are not included.

Dynamic imports cannot be resolved statically. A version that uses them therefore bundles every file and folder that its
string literals name. It cannot import a user module outside its bundle (`objects.code.modules`).
"""

from __future__ import annotations

import ast
import json
import os
import re
import sys
import warnings
from codecs import BOM_UTF8
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from functools import lru_cache
from importlib.machinery import PathFinder, SourceFileLoader
from pathlib import Path, PurePosixPath
from typing import Final

from quorate.objects.determinism.outline import module_in

_MARK: Final = b"\n# Quorate keeps the modules that this version imports here: "
_PACKAGE: Final = "__init__.py"
_LIBRARIES: Final = ("site-packages", "dist-packages")
_DYNAMIC: Final = re.compile(
    rb"import_module|__import__|__path__|addsitedir|resolve_name|run_module|sys\.path|from sys import .*\bpath\b"
    rb"|find_spec|iter_modules|walk_packages"
)
FILES_MAX: Final = 1000
"""Maximum number of imported modules archived with a version. More direct imports come first."""


def read_source(path: Path) -> bytes:
    """Read a file with Unix line endings and no byte order mark. Python ignores both, so versions should too."""
    return path.read_bytes().removeprefix(BOM_UTF8).replace(b"\r\n", b"\n").replace(b"\r", b"\n")


def whole_source(module: Path, own: bytes | None = None, read: Callable[[Path], bytes] = read_source) -> bytes:
    """Bundle a module on disk with the user modules that it imports. Raises OSError.

    If *own* is given, it replaces the module's own source.
    """
    root, own = root_of(module), split(own or read(module))[0]
    first = module.relative_to(root).as_posix()
    found = {first: own}
    _gather(found, root, read, with_mentioned=False)
    if is_dynamic := imports_dynamically(found.values()):
        _gather(found, root, read, with_mentioned=True)
    others = {path: source for path, source in found.items() if path != first}
    return join(own, others) if others or is_dynamic else own


def files_of(module: Path) -> dict[str, bytes]:
    """Read *module* and the user modules that it imports, keyed by path below the import root. Raises OSError."""
    return files_in(module, whole_source(module))


def files_in(module: Path, source: bytes) -> dict[str, bytes]:
    """Like `files_of`, for the version of *module* with this *source*."""
    own, others = split(source)
    return {path_below_root(module): own, **others}


def named_files_of(module: Path) -> dict[str, bytes]:
    """Like `files_of`, but without the files that only a dynamic import could reach."""
    _gather(found := {path_below_root(module): read_source(module)}, root_of(module), read_source, with_mentioned=False)
    return found


def path_below_root(module: Path) -> str:
    """The path by which messages name a module's file: `bank.py`, or `shop/__init__.py`."""
    return module.relative_to(root_of(module)).as_posix()


def syntax_errors(files: dict[str, bytes]) -> dict[str, SyntaxError]:
    """Compile *files* without running them, and return the syntax errors by path."""
    errors = {}
    for path, source in files.items():
        try:
            with warnings.catch_warnings(action="ignore"):
                SourceFileLoader(module_in(path), path).source_to_code(source, path)
        except SyntaxError as error:
            errors[path] = error
        except (ValueError, RecursionError) as error:
            errors[path] = SyntaxError(str(error))
    return errors


def imported_by_name(files: dict[str, bytes]) -> set[str]:
    """Return the files that an `import` statement names, as opposed to those only mentioned in a string."""
    names = {name for path, source in files.items() for name in imports_of(path, source)}
    return {path for path in files if module_in(path) in names}


def join(own: bytes, others: dict[str, bytes]) -> bytes:
    """Bundle a module's source with *others*, which are keyed by path below the root."""
    texts = {path: source.decode("latin-1") for path, source in others.items()}
    return own + _MARK + json.dumps(texts, sort_keys=True).encode() + b"\n"


def _gather(found: dict[str, bytes], root: Path, read: Callable[[Path], bytes], *, with_mentioned: bool) -> None:
    """Add the transitive imports of *found*, whose first file is the service's module."""
    first, unread = next(iter(found)), deque(found)
    while unread and len(found) <= FILES_MAX:
        importer = unread.popleft()
        paths = [path for name in imports_of(importer, found[importer]) for path in _files_of(name, root, first)]
        if with_mentioned:
            paths += (path for path in _mentioned(importer, found[importer], root) if is_users(path, root, first))
        for path in paths:
            if path not in found and len(found) <= FILES_MAX:
                found[path] = read(root / path)
                unread.append(path)
    # A version knows its folders by their files. So an imported folder without any is kept as an empty package.
    for name in sorted({name for path, source in found.items() for name in imports_of(path, source)}):
        stem = name.replace(".", "/")
        is_unknown = os.path.isdir(root / stem) and not any(
            path.startswith((f"{stem}/", f"{stem}.py")) for path in found
        )
        if is_unknown and len(found) <= FILES_MAX and is_users(stem, root, first) and not _is_library(name, root):
            found[f"{stem}/{_PACKAGE}"] = b""


def _is_library(name: str, root: Path) -> bool:
    """Whether importing *name* finds a library. Python prefers that to a folder in *root* without `__init__.py`."""
    top = name.partition(".")[0]
    elsewhere = [entry for entry in sys.path if Path(os.path.abspath(entry)) != root]
    return not (root / top / _PACKAGE).is_file() and (
        top in sys.stdlib_module_names or PathFinder.find_spec(top, elsewhere) is not None
    )


def imports_dynamically(sources: Iterable[bytes]) -> bool:
    """Whether any of these sources may import or look for modules by computed names, or changes where Python looks."""
    return any(map(_DYNAMIC.search, sources))


def is_whole(source: bytes) -> bool:
    """Whether a version bundles its imported modules. False if it imports none, or an older Quorate stored it."""
    return split(source)[0] != source


def split(source: bytes) -> tuple[bytes, dict[str, bytes]]:
    """Split a bundle into the module's own source and the other sources by path. The inverse of `join`."""
    own, mark, rest = source.rpartition(_MARK)
    if not mark:
        return source, {}
    try:
        others = {path: text.encode("latin-1") for path, text in json.loads(rest.partition(b"\n")[0]).items()}
    except (ValueError, AttributeError):
        return source, {}
    is_below = all(not path.startswith("/") and ".." not in path.split("/") for path in others)
    return (own, others) if is_below else (source, {})


def root_of(module: Path) -> Path:
    """The folder from which a module and its neighbours are imported."""
    folders = module.parents[1:] if module.name == _PACKAGE else module.parents[:]
    searched = {Path(os.path.abspath(entry)) for entry in ("", *sys.path)}
    return next((folder for folder in folders if folder in searched), folders[0])


def is_users(path: str, root: Path, first: str) -> bool:
    """Whether *path*, relative to *root*, is user code. If *root* is a library folder such as `site-packages`, only the
    package that contains the service's main file, *first*, counts.
    """
    top = module_in(path).partition(".")[0]
    return top != "quorate" and (root.name not in _LIBRARIES or top == module_in(first).partition(".")[0])


def _files_of(name: str, root: Path, first: str) -> list[str]:
    """Return the path of the user module *name* relative to *root*, if any, or all module paths for `package.*`."""
    stem = name.replace(".", "/")
    if not is_users(f"{stem}.py", root, first):
        return []
    paths = (f"{stem}/{_PACKAGE}", f"{stem}.py")
    if name.endswith(".*"):
        return sorted(file.relative_to(root).as_posix() for path in paths for file in root.glob(path))
    return [path for path in paths if (root / path).is_file()][:1]


@lru_cache(maxsize=FILES_MAX)  # `quorate status` asks again and again
def imports_of(path: str, source: bytes) -> tuple[str, ...]:
    """Return the names of all modules that a file may import, even inside functions, including parent packages."""
    package = PurePosixPath(path).parent.parts
    try:
        named = [package, *(parts for node in ast.walk(ast.parse(source)) for parts in _named(node, package))]
    except (SyntaxError, ValueError, RecursionError):  # reported if the file is ever imported
        named = [package]
    return tuple(dict.fromkeys(".".join(parts[:end]) for parts in named for end in range(1, len(parts) + 1)))


def _named(node: ast.AST, package: tuple[str, ...]) -> Iterator[tuple[str, ...]]:
    if isinstance(node, ast.Import):
        yield from (tuple(alias.name.split(".")) for alias in node.names)
    elif isinstance(node, ast.ImportFrom):
        above = package[: len(package) + 1 - node.level] if node.level else ()
        yield from ((*above, *filter(None, (node.module or "").split(".")), alias.name) for alias in node.names)


def _mentioned(path: str, source: bytes, root: Path) -> Iterator[str]:
    """Yield candidate files for a dynamic import: the file's package, and any named by its string literals."""
    package = PurePosixPath(path).parent
    if package.parts:
        yield from _files_below(root / package, root)
    for folder in (package, *package.parents):
        for word in _words_in(source):
            if os.path.isfile(root / folder / f"{word}.py"):
                yield f"{folder / word}.py"
            yield from _files_below(root / folder / word, root)


@lru_cache(maxsize=FILES_MAX)
def _words_in(source: bytes) -> tuple[str, ...]:
    """Return the words in those string literals of *source* that could be a path or a dotted module name."""
    try:
        values = [node.value for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Constant)]
    except (SyntaxError, ValueError, RecursionError):
        return ()
    names = [value for value in values if isinstance(value, str) and len(value.split()) == 1]
    return tuple(sorted({word for name in names for word in re.findall(r"[\w-]+", name)}))


def _files_below(folder: Path, root: Path) -> Iterator[str]:
    """Yield the Python files under *folder*, skipping virtual environments, hidden folders and version archives."""
    for place, folders, files in os.walk(folder):
        is_environment = "pyvenv.cfg" in files or "conda-meta" in folders
        folders[:] = sorted(name for name in folders if "." not in name and not is_environment)
        paths = (Path(place, name) for name in sorted(files) if name.endswith(".py") and not is_environment)
        yield from (path.relative_to(root).as_posix() for path in paths if path.is_file())
