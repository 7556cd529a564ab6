"""native/quorate_native.pyi, by which mypy checks all calls, says what the native extension really has."""

import ast
import inspect
from pathlib import Path

import pytest

from quorate import native
from quorate.client.operation_queue import OperationQueue
from quorate.contract.call_log import CallLog
from quorate.persistence.state_entries import Replay
from quorate.state.table import Table
from support.needs import NO_NATIVE

if not native.is_used:
    pytest.skip(NO_NATIVE, allow_module_level=True)

import quorate_native

STUB = ast.parse((Path(__file__).parents[2] / "native" / "quorate_native.pyi").read_text())
CLASSES = [node for node in STUB.body if isinstance(node, ast.ClassDef) and hasattr(quorate_native, node.name)]
COUNTERPARTS = {"CallLog": CallLog, "OperationQueue": OperationQueue, "Replay": Replay, "Table": Table}
"""The stub says that these are like the Python classes whose work they do."""


def declared(body):
    """By name the classes, functions and variables. Aliases of types, and protocols, exist only for mypy."""
    named = {node.target.id: node for node in body if isinstance(node, ast.AnnAssign)}
    named |= {node.name: node for node in body if isinstance(node, ast.FunctionDef | ast.ClassDef)}
    return {name: node for name, node in named.items() if not is_for_mypy(node)}


def is_for_mypy(node):
    marks = [*getattr(node, "bases", ()), getattr(node, "annotation", ast.Constant(None))]
    return any(ast.unparse(mark) in ("Protocol", "TypeAlias") for mark in marks)


def public(names):
    return {name for name in names if not name.startswith("_")} - {"quorate_native"}


def parameters_in_stub(function):
    """The name of each, and whether it has a default."""
    plain, keywords = [*function.args.posonlyargs, *function.args.args], function.args.kwonlyargs
    defaults = [None] * (len(plain) - len(function.args.defaults)) + function.args.defaults + function.args.kw_defaults
    pairs = zip([*plain, *keywords], defaults, strict=True)
    return [(one.arg, default is not None) for one, default in pairs if one.arg not in ("self", "cls")]


def parameters_of(function):
    parameters = [one for one in inspect.signature(function).parameters.values() if one.name != "self"]
    return [(one.name, one.default is not one.empty) for one in parameters]


@pytest.mark.parametrize("node", [STUB, *CLASSES], ids=lambda node: getattr(node, "name", "module"))
def test_names_and_parameters_are_the_same(node):
    real = quorate_native if node is STUB else getattr(quorate_native, node.name)
    members = declared(node.body)
    assert public(members) == public(vars(real)) - set(COUNTERPARTS)
    for name, member in members.items():
        assert hasattr(real, name), name
        if not isinstance(member, ast.FunctionDef):
            continue
        is_property = any(ast.unparse(one).endswith(("property", ".setter")) for one in member.decorator_list)
        assert is_property != callable(getattr(real, name)), name
        is_constructor = name in ("__init__", "__new__")
        if is_constructor or (name in public(members) and not is_property):
            stub, found = parameters_in_stub(member), parameters_of(real if is_constructor else getattr(real, name))
            unused = {place for place, (parameter, _) in enumerate(found) if parameter.startswith("_")}
            assert [stub[place] if place in unused else one for place, one in enumerate(found)] == stub, name


@pytest.mark.parametrize("name", COUNTERPARTS)
def test_a_native_class_has_the_methods_of_its_python_class(name):
    assert public(vars(COUNTERPARTS[name])) <= public(dir(getattr(quorate_native, name)))
