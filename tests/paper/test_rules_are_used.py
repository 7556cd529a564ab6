"""Each rule of docs/internals/protocol.md is used by a running replica or client, not only by tests or the lab.

The sources are read. Functions and classes are followed through imports. A method counts as used if its class is, and
used code names an attribute like it.
"""

import ast
from functools import cache
from pathlib import Path
from pkgutil import resolve_name
from types import ModuleType

import pytest

from support.protocol_page import RULES

SOURCES = Path(__file__).parents[2] / "src"
ENTRY_POINTS = (
    "quorate.runtime.bootstrap.run_replica",
    "quorate.client.from_folder.connect",
    "quorate.cli.backup._add_to_folder",
)
Definition = ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef


@cache
def modules():
    """By name the syntax trees of all modules but the lab's."""
    names = {path: path.relative_to(SOURCES).with_suffix("").parts for path in SOURCES.rglob("*.py")}
    return {
        ".".join(parts).removesuffix(".__init__"): ast.parse(path.read_text())
        for path, parts in names.items()
        if parts[1] != "lab"
    }


@cache
def names_in(module):
    """What the names that a module imports or defines stand for."""
    tree = modules()[module]
    imports = [node for node in ast.walk(tree) if isinstance(node, ast.ImportFrom)]
    names = {alias.asname or alias.name: f"{node.module}.{alias.name}" for node in imports for alias in node.names}
    return names | {node.name: f"{module}.{node.name}" for node in tree.body if isinstance(node, Definition)}


def code_in(node):
    """The nodes that are executed. Annotations are not."""
    yield node
    for field, value in ast.iter_fields(node):
        if field not in ("annotation", "returns"):
            for child in value if isinstance(value, list) else [value]:
                if isinstance(child, ast.AST):
                    yield from code_in(child)


@cache
def pieces():
    """By full name each module, class and function: its module, and its own statements."""
    found = {}

    def add(name, module, node):
        is_function = not isinstance(node, ast.Module | ast.ClassDef)
        inner = [] if is_function else [child for child in node.body if isinstance(child, Definition)]
        own = [node] if is_function else [*getattr(node, "bases", ()), *(one for one in node.body if one not in inner)]
        found.setdefault(name, (module, []))[1].extend(own)
        for child in inner:
            add(f"{name}.{child.name}", module, child)

    for module, tree in modules().items():
        add(module, module, tree)
    return found


def used_from(entry_points, without=frozenset()):
    """The full names of all that these lead to, except through *without*."""
    used, attributes, waiting = set(), set(), list(entry_points)
    while waiting:
        while waiting:
            name = waiting.pop()
            module, _, last = name.rpartition(".")
            if name not in pieces() and module in modules():  # a constant, or a name that the module imports
                waiting += {module, names_in(module).get(last, name)} - {name}
            if name in used or name in without or name not in pieces():
                continue
            used.add(name)
            module, statements = pieces()[name]
            names = names_in(module)
            waiting.append(module)
            for node in (node for statement in statements for node in code_in(statement)):
                if isinstance(node, ast.Name) and node.id in names:
                    waiting.append(names[node.id])
                elif isinstance(node, ast.Attribute):
                    owner = names.get(node.value.id) if isinstance(node.value, ast.Name) else None
                    if owner in modules():
                        waiting.append(f"{owner}.{node.attr}")
                    else:
                        attributes.add(node.attr)
        for name in pieces().keys() - used - without:
            owner, _, method = name.rpartition(".")
            if owner in used and owner not in modules() and (method in attributes or method.startswith("__")):
                waiting.append(name)
    return used


@pytest.fixture(scope="module")
def used():
    return used_from(ENTRY_POINTS)


def test_every_rule_is_used(used):
    found = {row[0]: resolve_name("quorate." + row[3].strip("`")) for row in RULES}
    names = {
        rule: one.__name__ if isinstance(one, ModuleType) else f"{one.__module__}.{one.__qualname__}"
        for rule, one in found.items()
    }
    assert {rule: name for rule, name in names.items() if name not in used} == {}


def test_a_rule_whose_caller_is_gone_is_noticed():
    for caller, rule in (
        (
            "quorate.runtime.assembly.Assembly.__init__",
            "quorate.auth.authenticator.ReplicaAuthenticator.greet_clients",
        ),
        ("quorate.core.session_keys.refresh", "quorate.core.session_keys.forget_unfinished"),
    ):
        assert rule not in used_from(ENTRY_POINTS, without={caller})
