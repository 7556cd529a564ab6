"""Finds a class's attributes without an annotation, such as `n = 0`, in the source of a version.

Objects store a value for such an attribute once a method assigns it, but the catalogue knows only annotated fields.
"""

from __future__ import annotations

import ast
from collections.abc import Iterator, Mapping
from contextlib import suppress

from quorate.objects.determinism.outline import Outline


def unannotated_attributes(sources: Mapping[str, bytes], class_name: str) -> list[str]:
    """Return those of a class and of its bases in *sources*, which are by path. Constants are left out: names in upper
    case to which no code assigns."""
    outlines: dict[str, Outline] = {}
    for file, source in sources.items():
        with suppress(SyntaxError, ValueError):  # a file that is never imported
            Outline(file, source, outlines)
    nodes = (node for outline in outlines.values() for node in ast.walk(outline.tree))
    assigned = {node.attr for node in nodes if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store)}
    classes = ((outline, cls) for outline in outlines.values() for cls in outline.replicated())
    lineage = (base for outline, cls in classes if cls.name == class_name for _, base in outline.lineage(cls))
    found = ((cls, name) for cls in lineage for name in _assigned_in_body(cls) if not name.endswith("__"))
    return sorted({_mangled(cls, name) for cls, name in found if not name.isupper() or name in assigned})


def _assigned_in_body(cls: ast.ClassDef) -> Iterator[str]:
    targets = (target for node in cls.body if isinstance(node, ast.Assign) for target in node.targets)
    return (node.id for target in targets for node in ast.walk(target) if isinstance(node, ast.Name))


def _mangled(cls: ast.ClassDef, name: str) -> str:
    return f"_{cls.name.lstrip('_')}{name}" if name.startswith("__") else name
