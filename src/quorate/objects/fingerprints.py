"""The name of a migration that has none: a digest of its code. Comments, layout, annotations and the version of Python
do not change it."""

from __future__ import annotations

import ast
import inspect
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from hashlib import sha256
from typing import Any, Final

from quorate.objects.outline import Function, Outline

LABEL: Final = "__quorate_migration__"
"""The attribute in which `@quorate.migration` keeps a name."""


def fingerprint(function: Callable[..., Any]) -> str:
    """The name of a migration."""
    if (label := getattr(function, LABEL, None)) is not None:
        return str(label)
    return digest_of_code(function)


def digest_of_code(function: Callable[..., Any]) -> str:
    """What the code of a migration says, whatever its name is."""
    function = inspect.unwrap(function)
    definition, code = definition_of(function), function.__code__
    if definition is None:
        words = [code.co_code.hex(), *code.co_names, *(repr(one) for one in code.co_consts if type(one) in (int, str))]
    else:
        words = _words_of_body(definition)
    return _digest(words)


def digests_with_helpers(migrations: Mapping[str, Callable[..., Any]], sources: Mapping[str, bytes]) -> dict[str, str]:
    """For each migration a digest of its code, and of all code and constants in *sources* that it uses."""
    modules: dict[str, Outline] = {}
    for file, source in sources.items() if migrations else ():
        with suppress(SyntaxError, ValueError):  # a file that is never imported
            Outline(file, source, modules)
    return {target: _digest_with_helpers(function, modules) for target, function in migrations.items()}


def _digest_with_helpers(function: Callable[..., Any], modules: Mapping[str, Outline]) -> str:
    own, function = digest_of_code(function), inspect.unwrap(function)
    home = modules.get(function.__module__)
    definition = None if home is None else _definition_in(home.tree, function)
    if home is None or definition is None:
        return own
    classes = (node for node in ast.walk(home.tree) if isinstance(node, ast.ClassDef) and definition in node.body)
    helpers = home.used_by(definition, next(classes, None))
    words = (_words_of_body(one) if isinstance(one, Function) else _words(one) for one in helpers)
    return _digest([own, *sorted(map(_digest, words))]) if helpers else own


def _digest(words: Iterable[str]) -> str:
    return sha256("\0".join(words).encode(errors="surrogatepass")).hexdigest()[:8]


def _words_of_body(definition: Function) -> list[str]:
    body = definition.body[1:] if ast.get_docstring(definition) is not None else definition.body
    return [word for statement in body for word in _words(statement)]


def names_of_quorate(function: Callable[..., Any]) -> set[str]:
    """What the source of a function takes from the package, as "now" for `quorate.now`."""
    definition = definition_of(inspect.unwrap(function))
    nodes = () if definition is None else ast.walk(definition)
    return {node.attr for node in nodes if isinstance(node, ast.Attribute) and ast.unparse(node.value) == "quorate"}


def has_no_result(function: Callable[..., Any]) -> bool:
    """Whether the source of a function shows that it always returns None."""
    definition = definition_of(inspect.unwrap(function))
    nodes = () if definition is None else ast.walk(definition)
    return definition is not None and not any(isinstance(node, ast.Return) and node.value for node in nodes)


def definition_of(function: Any) -> ast.FunctionDef | None:
    """A function in the syntax tree of its module. None: it was made without a file, as by `exec`."""
    with suppress(AttributeError, ImportError, KeyError, SyntaxError, TypeError):
        names = function.__globals__
        return _definition_in(ast.parse(names["__loader__"].get_source(names["__name__"])), function)
    return None


def _definition_in(tree: ast.Module, function: Any) -> ast.FunctionDef | None:
    for node in ast.walk(tree):
        if isinstance(node, ast.FunctionDef) and node.name == function.__name__:
            first_line = min([node.lineno, *(one.lineno for one in node.decorator_list)])
            if first_line == function.__code__.co_firstlineno:
                return node
    return None


def _words(node: Any) -> Iterator[str]:
    if isinstance(node, ast.Constant):
        yield from [repr(node.value)] if node.value != "" else []  # some Pythons put empty ones into f-strings
    elif isinstance(node, ast.AST):
        yield f"{type(node).__name__}("
        for name, part in ast.iter_fields(node):
            yield from () if name in ("annotation", "returns") else _words(part)
        yield ")"
    elif isinstance(node, list):
        yield from (word for part in node for word in _words(part))
    elif isinstance(node, str):
        yield node
