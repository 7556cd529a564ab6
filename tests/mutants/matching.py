"""Replaces code in a syntax tree, so that layout, comments and parentheses do not matter."""

from __future__ import annotations

import ast


def replace(tree: ast.AST, old: str, new: str) -> int:
    """Replace an expression or consecutive statements in place, and return the number of matches.

    An empty *new* removes *old*: statements, or an operand of `and` or `or`."""
    before, after = ast.parse(old).body, ast.parse(new).body
    match before, after:
        case [ast.Expr(pattern)], []:
            return _replace_statements(tree, before, after) or _Expressions(pattern, None).apply(tree)
        case [ast.Expr(pattern)], [ast.Expr(replacement)]:
            return _Expressions(pattern, replacement).apply(tree)
    return _replace_statements(tree, before, after)


def _replace_statements(tree: ast.AST, old: list[ast.stmt], new: list[ast.stmt]) -> int:
    pattern = list(map(ast.dump, old))
    matches = [
        (block, slice(start, start + len(old)))
        for node in ast.walk(tree)
        for field in ("body", "orelse", "finalbody")
        if isinstance(block := getattr(node, field, None), list)
        for start in range(len(block))
        if list(map(ast.dump, block[start : start + len(old)])) == pattern
    ]
    for block, span in reversed(matches):
        block[span] = new
    return len(matches)


class _Expressions(ast.NodeTransformer):
    def __init__(self, old: ast.expr, new: ast.expr | None) -> None:
        self._type, self._pattern, self._new = type(old), ast.dump(old), new
        self._matches = 0

    def apply(self, tree: ast.AST) -> int:
        self.visit(tree)
        return self._matches

    def visit(self, node: ast.AST) -> ast.AST | None:
        if type(node) is self._type and ast.dump(node) == self._pattern:
            self._matches += 1
            return self._new
        self.generic_visit(node)
        return node.values[0] if isinstance(node, ast.BoolOp) and len(node.values) == 1 else node
