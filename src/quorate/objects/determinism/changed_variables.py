"""Finds the variables of modules that functions visibly change. Types are unknown, so a call may reach any function of
that name. A wrong guess only costs the time to watch a variable."""

from __future__ import annotations

import ast
import random
import re
from collections import defaultdict
from collections.abc import Iterator
from functools import lru_cache
from typing import Final

from quorate.objects.determinism.outline import SOURCES_KEPT, Function, tree_of
from quorate.objects.determinism.static_analysis import MUTATORS

ASSIGNED: Final = "="
MUTATED: Final = "[]"
ADVANCED: Final = "next()"
"""How a variable is changed, unless that is the name of a method that changes its object."""
_ADVANCERS: Final = frozenset(name for name in random.__all__ if name.islower())
_CHANGES_ARGUMENT: Final = re.compile(r"(\w+\.)?(heap(push|pop|pushpop|replace|ify)|insort(_left|_right)?|shuffle)")


@lru_cache(SOURCES_KEPT)
def changes_in(sources: tuple[tuple[str, bytes], ...]) -> list[tuple[str, str, str]]:
    """Return (module, dotted name, how) for each change that a function makes to something that is not local."""
    trees = {name: tree_of(source) for name, source in sources}
    nodes = [(name, node) for name, tree in trees.items() for node in ast.walk(tree)]
    members = {member for _, node in nodes if isinstance(node, ast.ClassDef) for member in node.body}
    functions = [(name, node) for name, node in nodes if isinstance(node, Function | ast.Lambda)]
    named = {_last_name(node) for _, one in functions for node in ast.walk(one)}
    statements = (node.value for tree in trees.values() for node in tree.body if isinstance(node, ast.Expr))
    only_at_import = {ast.unparse(node.func) for node in statements if isinstance(node, ast.Call)} - named
    bodies = [(name, _Body(function, function in members)) for name, function in functions]
    _follow_calls([body for _, body in bodies])
    return [(name, *one) for name, body in bodies if body.name not in only_at_import for one in sorted(body.variables)]


class _Body:
    """What one function changes."""

    def __init__(self, function: Function | ast.Lambda, is_member: bool) -> None:
        nodes, given = list(ast.walk(function)), function.args
        self.name: Final[str] = getattr(function, "name", "")
        self.is_method: Final = is_member and not any(_last_name(node) == "staticmethod" for node in nodes)
        self.positional: Final = [one.arg for one in (*given.posonlyargs, *given.args)]
        self.calls: Final = [node for node in nodes if isinstance(node, ast.Call)]
        self.variables: Final[set[tuple[str, str]]] = set()
        self.parameters: Final[set[tuple[str, str]]] = set()
        """Like `variables`: the name of each that is changed, and how."""
        shared = {name for node in nodes if isinstance(node, ast.Global) for name in node.names}
        stored = {node.id for node in nodes if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)} - shared
        self._local = stored | {node.arg for node in nodes if isinstance(node, ast.arg)}
        self._given = {*self.positional, *(one.arg for one in given.kwonlyargs)} - stored
        self._has_defaults = not is_member and bool(given.defaults or given.kw_defaults)
        self._aliases = list(_aliases_in(nodes))
        for target, how in _changes_by(nodes):
            self.note(target, how)

    def note(self, target: ast.expr, how: str) -> None:
        """Record a change to *target*, or to what it is an alias of."""
        path = _path_of(target)
        if (root := path.partition(".")[0]) not in self._local:
            self._note_path(path, how)
        elif how != ASSIGNED or not isinstance(target, ast.Name):
            for one in (path, *(_path_of(value) for name, value in self._aliases if name == root)):
                self._note_path(one, MUTATED if how == ASSIGNED else how)

    def _note_path(self, path: str, how: str) -> None:
        if (root := path.partition(".")[0]) in self._given:
            self.parameters.add((root, how))
            if self._has_defaults:
                self.variables.add((self.name, MUTATED))  # a function is watched through its default arguments
        elif root and root not in self._local:
            self.variables.add((path, how))


def _follow_calls(bodies: list[_Body]) -> None:
    """Let each call change the receiver and the arguments that the called function changes."""
    callers = defaultdict(list)
    for body in bodies:
        for call in body.calls:
            callers[_last_name(call.func)].append((body, call))
    waiting = [body for body in bodies if body.name]
    while waiting:
        called = waiting.pop()
        for caller, call in callers[called.name]:
            receiver = [call.func.value] if called.is_method and isinstance(call.func, ast.Attribute) else []
            passed = dict(zip(called.positional, (*receiver, *call.args), strict=False))
            passed |= {one.arg: one.value for one in call.keywords if one.arg}
            known = len(caller.parameters)
            for name, how in [one for one in called.parameters if one[0] in passed]:
                caller.note(passed[name], called.name if passed[name] in receiver else how)
            waiting += [caller] if caller.name and len(caller.parameters) > known else []


def _changes_by(nodes: list[ast.AST]) -> Iterator[tuple[ast.expr, str]]:
    constants = set(map(_lazy_constant_in, nodes))
    for node in nodes:
        match node:
            case ast.Name(ctx=ast.Store() | ast.Del()) | ast.Attribute(ctx=ast.Store() | ast.Del()):
                yield from [] if node in constants else [(node, ASSIGNED)]
            case ast.Subscript(ctx=ast.Store() | ast.Del()):
                yield node.value, MUTATED
            case ast.Call(func=function, args=[target, *_]) if _CHANGES_ARGUMENT.fullmatch(ast.unparse(function)):
                yield from ((function, MUTATED), (target, MUTATED))  # both, in `DICE.shuffle(DECK)`
            case ast.Call(func=ast.Attribute(value=target, attr=method)) if method in MUTATORS or method in _ADVANCERS:
                yield target, MUTATED
            case ast.Call(func=ast.Name(id="next"), args=[target, *_]):
                yield target, ADVANCED


def _lazy_constant_in(node: ast.AST) -> ast.expr | None:
    """The attribute that a statement initialises lazily, with a class and literals. Like a `cached_property`, it gets
    the same value in whichever call comes first."""
    match node:
        case ast.Assign([target], ast.BoolOp(ast.Or(), [tested, value])) | ast.If(
            ast.Compare(tested, [ast.Is()], [ast.Constant(None)]), [ast.Assign([target], value)], []
        ) if isinstance(target, ast.Attribute) and ast.unparse(target) == ast.unparse(tested):
            names = [one for one in ast.walk(value) if isinstance(one, ast.Name)]
            if isinstance(value, ast.Call) and names == [value.func] and names[0].id[0].isupper():
                return target
    return None


def _aliases_in(nodes: list[ast.AST]) -> Iterator[tuple[str, ast.expr]]:
    """Yield each name that is bound to a variable or to a part of one, with that variable. A copy does not count."""
    for node in nodes:
        match node:
            case ast.Assign(targets=[target], value=value) | ast.For(target=target, iter=value):
                if isinstance(value, ast.Call) and getattr(value.func, "attr", "") in ("get", "values", "items"):
                    value = value.func
                is_slice = isinstance(getattr(value, "slice", None), ast.Slice)
                if isinstance(value, ast.Name | ast.Attribute | ast.Subscript) and not is_slice:
                    yield from ((one.id, value) for one in getattr(target, "elts", [target]) if type(one) is ast.Name)


def _path_of(node: ast.expr) -> str:
    """The dotted name with which an expression begins, or nothing."""
    return re.split(r"[^\w.]", ast.unparse(node), maxsplit=1)[0]


def _last_name(node: ast.AST) -> str:
    return getattr(node, "id", getattr(node, "attr", ""))
