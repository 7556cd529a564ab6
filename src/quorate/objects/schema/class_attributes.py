"""Finds stored attributes that the catalogue does not know, such as `n = 0`, in the source of a version.

Objects store a value for such an attribute once a method assigns it, but the catalogue knows only annotated fields.
"""

from __future__ import annotations

import ast
from collections import defaultdict
from collections.abc import Iterator, Mapping

from quorate.objects.determinism.outline import Outline, outlines_of


def unannotated_attributes(sources: Mapping[str, bytes]) -> dict[str, list[str]]:
    """Return those of each replicated class in *sources*, with its bases', by the class's name. Constants are left out:
    names in upper case to which no code assigns."""
    outlines, found = outlines_of(sources).values(), defaultdict[str, set[str]](set)
    assigned = _assigned_attributes(sources)
    for outline in outlines:
        for cls in outline.replicated():
            for home, base in outline.lineage(cls):
                names = (name for name in _assigned_in_body(home, base) if not name.endswith("__"))
                found[cls.name].update(_mangled(base, name) for name in names if not name.isupper() or name in assigned)
    return {name: sorted(attributes) for name, attributes in found.items()}


def removed_attributes(before: Mapping[str, bytes], after: Mapping[str, bytes]) -> dict[str, list[str]]:
    """Return, by class name, the attributes that an instance may have stored with the sources *before*, and that its
    class in those *after* no longer has."""
    assigned, kept = _assigned_attributes(before), {(cls, name) for cls, name, _ in _attributes(after)}
    found = defaultdict[str, list[str]](list)
    for cls, name, is_field in dict.fromkeys(_attributes(before)):
        if (is_field or name in assigned) and (cls, name) not in kept and name not in found[cls]:
            found[cls].append(name)
    return found


def _attributes(sources: Mapping[str, bytes]) -> Iterator[tuple[str, str, bool]]:
    """Yield the names of each class and of its attributes, and whether that is a field."""
    for outline in outlines_of(sources).values():
        for cls in (node for node in ast.walk(outline.tree) if isinstance(node, ast.ClassDef)):
            for home, base in outline.lineage(cls):
                for node in (node for node in base.body if isinstance(node, ast.AnnAssign)):
                    yield cls.name, ast.unparse(node.target), "ClassVar" not in ast.unparse(node.annotation)
                own = (node.attr for node in _stores(base) if ast.unparse(node.value) == "self")
                yield from ((cls.name, name, False) for name in (*_assigned_in_body(home, base), *own))


def _stores(tree: ast.AST) -> Iterator[ast.Attribute]:
    return (node for node in ast.walk(tree) if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store))


def _assigned_attributes(sources: Mapping[str, bytes]) -> set[str]:
    return {node.attr for outline in outlines_of(sources).values() for node in _stores(outline.tree)}


def _assigned_in_body(outline: Outline, cls: ast.ClassDef) -> Iterator[str]:
    def is_index(value: ast.expr) -> bool:
        return isinstance(value, ast.Call) and outline.name_of(value.func) == "quorate.Index"

    assignments = (node for node in cls.body if isinstance(node, ast.Assign) and not is_index(node.value))
    targets = (target for node in assignments for target in node.targets)
    return (node.id for target in targets for node in ast.walk(target) if isinstance(node, ast.Name))


def _mangled(cls: ast.ClassDef, name: str) -> str:
    return f"_{cls.name.lstrip('_')}{name}" if name.startswith("__") else name
