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
    outlines: dict[str, Outline] = {}
    for file, source in sources.items():
        with suppress(SyntaxError, ValueError):  # a file that is never imported
            Outline(file, source, outlines)
    nodes = (node for outline in outlines.values() for node in ast.walk(outline.tree))
    assigned = {node.attr for node in nodes if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store)}
    found: defaultdict[str, set[str]] = defaultdict(set)
    for outline in outlines.values():
        for cls in outline.replicated():
            for home, base in outline.lineage(cls):
                names = (name for name in _assigned_in_body(home, base) if not name.endswith("__"))
                found[cls.name].update(_mangled(base, name) for name in names if not name.isupper() or name in assigned)
    return {name: sorted(attributes) for name, attributes in found.items()}


def _assigned_in_body(outline: Outline, cls: ast.ClassDef) -> Iterator[str]:
    def is_index(value: ast.expr) -> bool:
        return isinstance(value, ast.Call) and outline.name_of(value.func) == "quorate.Index"

    assignments = (node for node in cls.body if isinstance(node, ast.Assign) and not is_index(node.value))
    targets = (target for node in assignments for target in node.targets)
    return (node.id for target in targets for node in ast.walk(target) if isinstance(node, ast.Name))


def _mangled(cls: ast.ClassDef, name: str) -> str:
    return f"_{cls.name.lstrip('_')}{name}" if name.startswith("__") else name
