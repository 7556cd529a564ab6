"""Code digests that identify unnamed migrations. They ignore comments, layout, annotations, variable names and the
Python version."""

from __future__ import annotations

import ast
import inspect
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from hashlib import sha256
from typing import Any, Final

from quorate.objects.determinism.outline import Function, Outline, outlines_of, tree_of

LABEL: Final = "__quorate_migration__"
"""The attribute in which `@quorate.migration` keeps a name."""


def fingerprint(function: Callable[..., Any]) -> str:
    """Return a migration's explicit name, or else the digest of its code."""
    if (label := getattr(function, LABEL, None)) is not None:
        return str(label)
    return digest_of_code(function)


def digest_of_code(function: Callable[..., Any]) -> str:
    """Return the digest of a migration's body, ignoring any explicit name."""
    function = inspect.unwrap(function)
    definition, code = definition_of(function), function.__code__
    if definition is None:
        words = [code.co_code.hex(), *code.co_names, *(repr(one) for one in code.co_consts if type(one) in (int, str))]
    else:
        words = _words_of_body(definition)
    return _digest(words)


def digest_without_names(function: Callable[..., Any]) -> str:
    """Like `digest_of_code`, but unaffected by renaming the classes, functions or constants that the code uses."""
    definition = definition_of(inspect.unwrap(function))
    if definition is None:
        return digest_of_code(function)
    nodes = [node for statement in definition.body for node in ast.walk(statement)]
    names = {node.id for node in nodes if isinstance(node, ast.Name)}
    names |= {node.attr for node in nodes if isinstance(node, ast.Attribute) and node.attr[0].isupper()}
    return _digest([word for word in _words_of_body(definition) if word not in names])


def computation_of(function: Callable[..., Any]) -> list[str]:
    """Return digests of a migration's operators, constants and assigned fields. A migration that includes all those of
    another probably repeats it. Empty if it has no operator, and so may only move values."""
    definition = definition_of(inspect.unwrap(function))
    body = [] if definition is None else definition.body[ast.get_docstring(definition) is not None :]
    nodes = [node for statement in body for node in ast.walk(statement)]
    operators = {type(node).__name__ for node in nodes if isinstance(node, ast.operator)} - {"BitOr"}
    constants = {repr(node.value) for node in nodes if isinstance(node, ast.Constant) and node.value != ""}
    fields = {f".{node.attr}" for node in nodes if isinstance(node, ast.Attribute) and type(node.ctx) is ast.Store}
    return sorted(_digest([word]) for word in operators | constants | fields) if operators else []


def name_of_migration(target: str) -> str:
    """Return the migration method's name: `upgrade_FIELD`, or `upgrade` for the target ""."""
    return f"upgrade_{target}" if target else "upgrade"


def digests_with_helpers(
    cls: type, migrations: Mapping[str, Callable[..., Any]], sources: Mapping[str, bytes]
) -> dict[str, str]:
    """Return a digest per migration, covering its code and all code and constants in *sources* that it uses."""
    modules = outlines_of(sources) if migrations else {}
    digests = {}
    for target, function in migrations.items():
        parts = [*_helpers_of(inspect.unwrap(function), modules), *_makers_of(cls, target, modules)]
        parts += () if name_of_migration(target) in vars(cls) else _overrides_for(cls, function, modules)
        words = (_words_of_body(one) if isinstance(one, Function) else _words(one) for one in parts)
        own = digest_of_code(function)
        digests[target] = _digest([own, *sorted(set(map(_digest, words)))]) if parts else own
    return digests


def constants_of(cls: type, migration: Callable[..., Any], sources: Mapping[str, bytes]) -> set[object]:
    """Return the constants in a migration, and in all that it uses of *sources*."""
    modules, function = outlines_of(sources), inspect.unwrap(migration)
    parts = [definition_of(function), *_helpers_of(function, modules), *_overrides_for(cls, function, modules)]
    return {node.value for part in parts if part for node in ast.walk(part) if isinstance(node, ast.Constant)}


def _helpers_of(function: Callable[..., Any], modules: Mapping[str, Outline]) -> list[ast.stmt]:
    home = modules.get(function.__module__)
    definition = None if home is None else _definition_in(home.tree, function)
    if home is None or definition is None:
        return []
    classes = (node for node in ast.walk(home.tree) if isinstance(node, ast.ClassDef) and definition in node.body)
    return home.used_by(definition, next(classes, None))


def _overrides_for(cls: type, inherited: Callable[..., Any], modules: Mapping[str, Outline]) -> Iterator[ast.AST]:
    """Yield the methods and constants of *cls* that an inherited migration uses through `self`. Fields do not count."""
    home, definition = modules.get(cls.__module__), definition_of(inspect.unwrap(inherited))
    nodes = () if home is None or definition is None else ast.walk(definition)
    for name in (node.attr for node in nodes if isinstance(node, ast.Attribute) and ast.unparse(node.value) == "self"):
        match home and home.member(cls.__name__, name):
            case (_, _, ast.AnnAssign(annotation=annotation)) if "ClassVar" not in ast.unparse(annotation):
                pass
            case (outline, base, member):
                yield from (member, *outline.used_by(member, base))


def _makers_of(cls: type, target: str, modules: Mapping[str, Outline]) -> list[ast.AST]:
    """Return a migration's factory calls, such as `upgrade = scaled(100)` or `@scaled(100)`, whose arguments are not in
    its own source."""
    home = modules.get(cls.__module__)
    match home and home.member(cls.__name__, name_of_migration(target)):
        case (outline, _, ast.FunctionDef() | ast.AsyncFunctionDef() as definition):
            calls = (one for one in definition.decorator_list if isinstance(one, ast.Call))
            return [one for one in calls if outline.name_of(one.func) != "quorate.migration"]
        case (outline, base, assignment):
            return [assignment, *outline.used_by(assignment, base)]
    return []


def _digest(words: Iterable[str]) -> str:
    return sha256("\0".join(words).encode(errors="surrogatepass")).hexdigest()[:8]


def _words_of_body(definition: Function) -> list[str]:
    body = definition.body[1:] if ast.get_docstring(definition) is not None else definition.body
    names = (node for node in ast.walk(definition) if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store))
    in_order = dict.fromkeys(node.id for node in sorted(names, key=_place_of))
    given = {node.arg for node in ast.walk(definition) if isinstance(node, ast.arg)}
    variables = [name for name in in_order if name not in given]
    return list(_words(body, variables))


def _place_of(node: ast.expr) -> tuple[int, int]:
    return node.lineno, node.col_offset


def names_of_quorate(function: Callable[..., Any]) -> set[str]:
    """Return the `quorate` attributes in a function's source, such as "now" for `quorate.now`."""
    definition = definition_of(inspect.unwrap(function))
    nodes = () if definition is None else ast.walk(definition)
    return {node.attr for node in nodes if isinstance(node, ast.Attribute) and ast.unparse(node.value) == "quorate"}


def has_no_result(function: Callable[..., Any]) -> bool:
    """Whether the source of a function shows that it always returns None."""
    definition = definition_of(inspect.unwrap(function))
    nodes = () if definition is None else ast.walk(definition)
    return definition is not None and not any(isinstance(node, ast.Return) and node.value for node in nodes)


def definition_of(function: Any) -> Function | None:
    """Return a function's syntax tree, or None if it has no source file, as with `exec`."""
    with suppress(AttributeError, ImportError, KeyError, SyntaxError, TypeError):
        names = function.__globals__
        return _definition_in(tree_of(names["__loader__"].get_source(names["__name__"])), function)
    return None


def _definition_in(tree: ast.Module, function: Any) -> Function | None:
    for node in ast.walk(tree):
        if isinstance(node, ast.Lambda) and (function.__name__, function.__code__.co_firstlineno) == (
            "<lambda>",
            node.lineno,
        ):
            return ast.FunctionDef(name="", args=node.args, body=[ast.Return(node.body)], decorator_list=[])
        if isinstance(node, Function) and node.name == function.__name__:
            first_line = min([node.lineno, *(one.lineno for one in node.decorator_list)])
            if first_line == function.__code__.co_firstlineno:
                return node
    return None


def _words(node: Any, variables: Sequence[str] = ()) -> Iterator[str]:
    """Serialize a syntax tree into tokens, replacing *variables* by their indexes."""
    if isinstance(node, ast.AnnAssign):
        yield from _words(node.value and ast.Assign([node.target], node.value), variables)
    elif isinstance(node, ast.Name) and node.id in variables:
        yield f"${variables.index(node.id)}"
    elif isinstance(node, ast.Constant):
        yield from [repr(node.value)] if node.value != "" else []  # some Pythons add empty f-string parts
    elif isinstance(node, ast.AST):
        yield f"{type(node).__name__}("
        for name, part in ast.iter_fields(node):
            yield from () if name in ("annotation", "returns") else _words(part, variables)
        yield ")"
    elif isinstance(node, list):
        yield from (word for part in node for word in _words(part, variables))
    elif isinstance(node, str):
        yield node
