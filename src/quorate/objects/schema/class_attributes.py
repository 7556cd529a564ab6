"""Finds a class's attributes without an annotation, such as `n = 0`, in the source of a version.

Objects store a value for such an attribute once a method assigns it, but the catalogue knows only annotated fields.
"""

from __future__ import annotations

import ast
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import suppress

from quorate.objects.determinism.outline import Outline


def unannotated_attributes(sources: Mapping[str, bytes]) -> dict[str, list[str]]:
    """Return those of each replicated class in *sources*, with its bases', by the class's name. Constants are left out:
    names in upper case to which no code assigns."""
    outlines, found = _outlines_of(sources), defaultdict[str, set[str]](set)
    assigned = _assigned_attributes(sources)
    for outline in outlines:
        for cls in outline.replicated():
            for home, base in outline.lineage(cls):
                names = (name for name in _assigned_in_body(home, base) if not name.endswith("__"))
                found[cls.name].update(_mangled(base, name) for name in names if not name.isupper() or name in assigned)
    return {name: sorted(attributes) for name, attributes in found.items()}


def removed_attributes(before: Mapping[str, bytes], after: Mapping[str, bytes]) -> dict[str, list[str]]:
    """Return, by class name, the attributes beside a record's fields to which the sources *before* assign, and which
    those *after* no longer declare: those without an annotation, and pydantic's private ones."""
    found = defaultdict[str, list[str]](list)
    assigned = _assigned_attributes(before)
    kept = {name for _, name, _ in _declared(after)}
    for cls, name, is_field in _declared(before):
        if name in assigned and name not in kept and not is_field:
            found[cls].append(name)
    return found


def _declared(sources: Mapping[str, bytes]) -> Iterator[tuple[str, str, bool]]:
    """Yield the names of each class and of its attributes, and whether that is annotated and public."""
    for outline in _outlines_of(sources):
        for cls in (node for node in ast.walk(outline.tree) if isinstance(node, ast.ClassDef)):
            for home, base in outline.lineage(cls):
                annotated = (ast.unparse(node.target) for node in base.body if isinstance(node, ast.AnnAssign))
                yield from ((cls.name, name, not name.startswith("_")) for name in annotated)
                yield from ((cls.name, name, False) for name in _assigned_in_body(home, base))


def _outlines_of(sources: Mapping[str, bytes]) -> list[Outline]:
    outlines: dict[str, Outline] = {}
    for file, source in sources.items():
        with suppress(SyntaxError, ValueError):  # a file that is never imported
            Outline(file, source, outlines)
    return list(outlines.values())


def _nodes(sources: Mapping[str, bytes]) -> Iterator[ast.AST]:
    return (node for outline in _outlines_of(sources) for node in ast.walk(outline.tree))


def _assigned_attributes(sources: Mapping[str, bytes]) -> set[str]:
    return {one.attr for one in _nodes(sources) if isinstance(one, ast.Attribute) and isinstance(one.ctx, ast.Store)}


def _assigned_in_body(outline: Outline, cls: ast.ClassDef) -> Iterator[str]:
    def is_index(value: ast.expr) -> bool:
        return isinstance(value, ast.Call) and outline.name_of(value.func) == "quorate.Index"

    assignments = (node for node in cls.body if isinstance(node, ast.Assign) and not is_index(node.value))
    targets = (target for node in assignments for target in node.targets)
    return (node.id for target in targets for node in ast.walk(target) if isinstance(node, ast.Name))


def _mangled(cls: ast.ClassDef, name: str) -> str:
    return f"_{cls.name.lstrip('_')}{name}" if name.startswith("__") else name
