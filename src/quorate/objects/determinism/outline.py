"""Symbol tables of a service's source files, for resolving names across them."""

from __future__ import annotations

import ast
import sys
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from functools import cached_property, lru_cache
from importlib import import_module
from typing import Final

Function = ast.FunctionDef | ast.AsyncFunctionDef
SOURCES_KEPT: Final = 16


@lru_cache(SOURCES_KEPT)
def tree_of(source: str | bytes) -> ast.Module:
    """Parse a file. The tree is cached for all its classes and methods, so do not modify it."""
    return ast.parse(source)


def nodes_of(source: bytes) -> Iterator[ast.AST]:
    """Yield all nodes of a file. One that cannot be parsed is never imported, and has none."""
    with suppress(SyntaxError, ValueError):
        yield from ast.walk(tree_of(source))


def module_in(file: str) -> str:
    """Convert a path relative to the import root into a module name."""
    return file.removesuffix("/__init__.py").removesuffix(".py").replace("/", ".")


def outlines_of(sources: Mapping[str, bytes]) -> dict[str, Outline]:
    """Return the outlines of files, by module name."""
    modules: dict[str, Outline] = {}
    for file, source in sources.items():
        with suppress(SyntaxError, ValueError):  # a file that is never imported
            Outline(file, source, modules)
    return modules


class Outline:
    """The top-level definitions and imports of one file. It registers itself in *modules*, by module name."""

    def __init__(self, file: str, source: str | bytes, modules: dict[str, Outline]) -> None:
        self.tree: Final = (tree := tree_of(source))
        self.file: Final = file
        """The file's path, relative to the import root."""
        self._name = module_in(file)
        self._modules = modules
        imports = list(_imports_of(tree, file.split("/")[:-1]))
        self._imported = {name: meaning for name, meaning in imports if name != "*"}
        """Maps each imported name to its origin, such as `dt` to `datetime`."""
        self._starred = [meaning.removesuffix(".*") for name, meaning in imports if name == "*"]
        self._defined: dict[str, ast.stmt] = {}
        for node in tree.body:
            if isinstance(node, Function | ast.ClassDef):
                self._defined[node.name] = node
            elif isinstance(node, ast.Assign | ast.AnnAssign):
                for target in node.targets if isinstance(node, ast.Assign) else [node.target]:
                    if isinstance(target, ast.Name):
                        self._defined.setdefault(target.id, node)
        modules[self._name] = self

    def replicated(self) -> list[ast.ClassDef]:
        """Return the replicated classes declared in this file."""
        classes = [node for node in self._defined.values() if isinstance(node, ast.ClassDef)]
        return [cls for cls in classes if "quorate.replicated" in map(self.name_of, cls.decorator_list)]

    @cached_property
    def records(self) -> list[tuple[Outline, ast.ClassDef]]:
        """The record classes of all files: classes with fields, except replicated classes and their bases."""
        outlines = self._modules.values()
        served = [cls for one in outlines for known in one.replicated() for _, cls in one.lineage(known)]
        classes = ((one, node) for one in outlines for node in one._defined.values() if isinstance(node, ast.ClassDef))
        return [
            (one, cls)
            for one, cls in classes
            if cls not in served and (cls.decorator_list or cls.bases)
            if any(isinstance(node, ast.AnnAssign) for node in cls.body)
        ]

    def name_of(self, node: ast.AST) -> str:
        """Resolve an expression to the dotted name of its definition, or "" if it is not a name."""
        if isinstance(node, ast.Name):
            return self._follow(self._meaning(node.id, set()) or node.id)
        base = self.name_of(node.value) if isinstance(node, ast.Attribute) else ""
        return self._follow(f"{base}.{node.attr}") if base and isinstance(node, ast.Attribute) else ""

    def definition_of(self, node: ast.AST) -> tuple[Outline, ast.stmt] | None:
        """Resolve an expression to (file, definition) of a top-level function, class or variable, or return None."""
        module, _, name = self.name_of(node).rpartition(".")
        outline = self._modules.get(module) if module else self
        return None if outline is None or name not in outline._defined else (outline, outline._defined[name])

    def lineage(self, cls: ast.ClassDef) -> list[tuple[Outline, ast.ClassDef]]:
        """Return (file, class) for *cls* and each of its bases in the service's source, nearest first."""
        found = [(self, cls)]
        for outline, known in found:
            for base in known.bases:
                match outline.definition_of(base.value if isinstance(base, ast.Subscript) else base):
                    case (home, ast.ClassDef() as node) if (home, node) not in found:
                        found.append((home, node))
        return found

    def used_by(self, function: ast.stmt, cls: ast.ClassDef | None) -> list[ast.stmt]:
        """Return the service's definitions that *function*, a member of *cls*, uses directly or indirectly. Types are
        unknown, so `x.scale` counts as a use of `scale` in every class that the code mentions."""
        found: list[tuple[Outline, ast.stmt]] = [(self, function)]
        classes, attributes = [] if cls is None else self.lineage(cls), set()
        for home, definition in found:
            named = []
            for node in ast.walk(definition):
                attributes |= {node.attr} if isinstance(node, ast.Attribute) else set()
                match home.definition_of(node):
                    case (other, ast.ClassDef() as known):
                        classes += [one for one in other.lineage(known) if one not in classes]
                    case (other, known):
                        named.append((other, known))
            members = ((other, one) for other, known in classes for one in known.body)
            named += [(other, one) for other, one in members if attributes & _constants_or_method(one)]
            found += [one for one in dict.fromkeys(named) if one not in found]
        return [definition for _, definition in found[1:]]

    def member(self, cls: str, name: str) -> tuple[Outline, ast.ClassDef, ast.stmt] | None:
        """Find the file, class and statement that define a method or constant of *cls*."""
        known = self._defined.get(cls)
        for outline, base in self.lineage(known) if isinstance(known, ast.ClassDef) else ():
            for statement in reversed(base.body):
                if name in _constants_or_method(statement):
                    return outline, base, statement
        return None

    def _meaning(self, name: str, seen: set[str]) -> str | None:
        """Return the origin of an imported name, following star imports, or None."""
        if name in self._imported or name in self._defined:
            return self._imported.get(name)
        seen.add(self._name)
        for other in [self._modules[one] for one in self._starred if one in self._modules and one not in seen]:
            if name in other._defined or other._meaning(name, seen):
                return f"{other._name}.{name}"
        libraries = (one for one in reversed(self._starred) if one not in self._modules)
        return next((f"{one}.{name}" for one in libraries if name in _exports_of(one)), None)

    def _follow(self, dotted: str) -> str:
        """Resolve a dotted name through the re-exports of the service's modules."""
        seen = set()
        while dotted not in seen:
            seen.add(dotted)
            module, _, name = dotted.rpartition(".")
            if module in self._modules:
                dotted = self._modules[module]._meaning(name, set()) or dotted
        return dotted


def _exports_of(module: str) -> Collection[str]:
    """Return the names that `from module import *` binds. Only the standard library is considered."""
    with suppress(ImportError):
        names = vars(import_module(module)) if module in sys.stdlib_module_names else {}
        return names.get("__all__", names)  # type: ignore[no-any-return]
    return ()


def _constants_or_method(statement: ast.stmt) -> set[str]:
    """The names that a statement in a class defines, other than fields."""
    if isinstance(statement, Function):
        return {statement.name}
    if isinstance(statement, ast.AnnAssign):
        return {ast.unparse(statement.target)} if "ClassVar" in ast.unparse(statement.annotation) else set()
    return set(map(ast.unparse, statement.targets)) if isinstance(statement, ast.Assign) else set()


def _imports_of(tree: ast.Module, package: list[str]) -> Iterator[tuple[str, str]]:
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            for alias in node.names:
                yield (alias.asname, alias.name) if alias.asname else (alias.name.split(".")[0],) * 2
        elif isinstance(node, ast.ImportFrom):
            above = package[: len(package) + 1 - node.level] if node.level else []
            for alias in node.names:
                yield alias.asname or alias.name, ".".join(filter(None, [*above, node.module, alias.name]))
