"""The source of one version of a service: its module, and the user's other modules that it imports.

It is one text, so that it has one digest and is kept as one file. That is the module's own source. If the module
imports others of its folder, one comment follows, with their paths and sources in JSON. Libraries, data files and
modules that are imported by a computed name are no part of it.
"""

from __future__ import annotations

import ast
import json
import os
import sys
from collections import deque
from collections.abc import Iterator
from functools import lru_cache
from pathlib import Path, PurePosixPath
from typing import Final

_MARK: Final = b"\n# Quorate keeps the modules that this version imports here: "
_PACKAGE: Final = "__init__.py"
_LIBRARIES: Final = ("site-packages", "dist-packages")
FILES_MAX: Final = 1000
"""So many imported modules are kept with a version, those that are imported most directly first."""


def whole_source(module: Path, own: bytes | None = None) -> bytes:
    """The source of the version that is on disk now; with *own* in the place of the module's own source, if it is
    given. Raises OSError."""
    root, own = root_of(module), split(own or module.read_bytes())[0]
    first = module.relative_to(root).as_posix()
    found, unread = {first: own}, deque([first])
    while unread:
        importer = unread.popleft()
        for name in _imports_of(importer, found[importer]):
            for path in _files_of(name, root, first):
                if path not in found and len(found) <= FILES_MAX:
                    found[path] = (root / path).read_bytes()
                    unread.append(path)
    others = {path: source.decode("latin-1") for path, source in found.items() if path != first}
    return own + _MARK + json.dumps(others, sort_keys=True).encode() + b"\n" if others else own


def split(source: bytes) -> tuple[bytes, dict[str, bytes]]:
    """The module's own source, and those of the others by their paths below the root."""
    own, mark, rest = source.rpartition(_MARK)
    try:
        others = (
            {path: text.encode("latin-1") for path, text in json.loads(rest.partition(b"\n")[0]).items()}
            if mark
            else {}
        )
    except (ValueError, AttributeError):
        others = {}
    is_below = all(not path.startswith("/") and ".." not in path.split("/") for path in others)
    return (own, others) if others and is_below else (source, {})


def added_since(module: Path, source: bytes) -> set[str]:
    """The names of the user's modules that a version would import if it could, and that were not there when it was
    kept."""
    (own, others), root = split(source), root_of(module)
    first = module.relative_to(root).as_posix()
    files = {first: own, **others}
    wanted = {name for path, text in files.items() for name in _imports_of(path, text)}
    paths = {path for name in wanted for path in _files_of(name, root, first)} - set(files)
    return set(map(name_of, paths)) if len(others) < FILES_MAX else set()


def root_of(module: Path) -> Path:
    """The folder from which a module and its neighbours are imported."""
    folders = module.parents[1:] if module.name == _PACKAGE else module.parents[:]
    searched = {Path(os.path.abspath(entry)) for entry in ("", *sys.path)}
    return next((folder for folder in folders if folder in searched), folders[0])


def name_of(path: str) -> str:
    """The name of the module in a file below the root."""
    return path.removesuffix(f"/{_PACKAGE}").removesuffix(".py").replace("/", ".")


def _files_of(name: str, root: Path, first: str) -> list[str]:
    """The file of a module below the root, if it is one of the user's; for `package.*` all files of the package. Among
    libraries only the service's own package is the user's."""
    top, stem = name.partition(".")[0], name.replace(".", "/")
    if top == "quorate" or (root.name in _LIBRARIES and top != name_of(first).partition(".")[0]):
        return []
    paths = (f"{stem}/{_PACKAGE}", f"{stem}.py")
    if name.endswith(".*"):
        return sorted(file.relative_to(root).as_posix() for path in paths for file in root.glob(path))
    return [path for path in paths if (root / path).is_file()][:1]


@lru_cache(maxsize=FILES_MAX)  # `quorate status` asks again and again
def _imports_of(path: str, source: bytes) -> tuple[str, ...]:
    """The names of all modules that a file may import, also in its functions, and of their packages and its own."""
    package = PurePosixPath(path).parent.parts
    try:
        named = [package, *(parts for node in ast.walk(ast.parse(source)) for parts in _named(node, package))]
    except (SyntaxError, ValueError, RecursionError):  # the import says so, if it ever comes to this file
        named = [package]
    return tuple(dict.fromkeys(".".join(parts[:end]) for parts in named for end in range(1, len(parts) + 1)))


def _named(node: ast.AST, package: tuple[str, ...]) -> Iterator[tuple[str, ...]]:
    if isinstance(node, ast.Import):
        yield from (tuple(alias.name.split(".")) for alias in node.names)
    elif isinstance(node, ast.ImportFrom):
        above = package[: len(package) + 1 - node.level] if node.level else ()
        yield from ((*above, *filter(None, (node.module or "").split(".")), alias.name) for alias in node.names)
    elif isinstance(node, ast.Call) and node.args and ast.unparse(node.func).endswith(("import_module", "__import__")):
        name = getattr(node.args[0], "value", None)
        if isinstance(name, str) and all(map(str.isidentifier, name.split("."))):
            yield tuple(name.split("."))
