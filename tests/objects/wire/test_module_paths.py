"""Module paths in replies and stored values are part of the state's digest, so they must not change when a file moves.

The expected paths are those that commit 49bf786 gives. Besides, `Replica.ask` checks the replies of all other tests."""

import subprocess
import sys
from dataclasses import dataclass
from enum import Enum, IntEnum
from importlib import import_module
from pkgutil import walk_packages

import pytest

import quorate.objects
from quorate.contract.service import digest_of
from quorate.lab.sim.disk import leaves_of
from support.objects.replica import unpinned_paths

ACCOUNT = """
kept: object = None
index: quorate.Map[str, int] = quorate.Map()

def keep(self, value, code):
    self.kept = eval(code)
"""


@dataclass
class Job:
    number: int


Size = Enum("Size", "SMALL")
Level = IntEnum("Level", "LOW")


def stored_bytes(bank):
    return b"".join(leaves_of(bank.service, bank.number, digest_of(bank.service, bank.number)).values())


@pytest.mark.parametrize(
    ("value", "expression", "path"),
    [
        (Job(1), "value", "instances.UnknownRecord"),
        (Job(1), "value.parts", "instances.Parts"),
        (Size.SMALL, "value", "instances._UnknownValue"),
        (Level.LOW, "value", "instances.Unknown"),
        (None, "self.index", "containers.map.Map"),
        (None, "self.index.keys()", "containers.map._Keys"),
    ],
)
def test_the_types_that_a_method_sees_keep_their_paths(bank_of, value, expression, path):
    bank = bank_of(ACCOUNT)
    bank["a"].keep(value, f"value, str(type({expression}).__mro__)")
    stored = stored_bytes(bank)
    assert f"<class 'quorate.objects.{path}'>".encode() in stored
    assert not unpinned_paths(stored)


def test_the_argument_of_a_migration_keeps_its_path(bank_of):
    bank = bank_of(ACCOUNT)
    bank["a"].keep(1, "value")
    bank.switch(ACCOUNT + "def upgrade(self, old): raise ValueError(str(type(old)), old)")
    with pytest.raises(ValueError, match=r"quorate\.objects\.upgrade\._Old") as raised:
        bank["a"].keep(2, "value")
    assert raised.value.args[1]["kept"] == 1, "the client finds the class by its former path"
    assert not unpinned_paths(stored_bytes(bank))


def test_every_exception_of_the_package_has_a_pinned_path():
    """A reply names the module of the exception that a method raised."""
    modules = [import_module(found.name) for found in walk_packages(quorate.objects.__path__, "quorate.objects.")]
    classes = {value for module in modules for value in vars(module).values() if isinstance(value, type)}
    paths = {f"{cls.__module__}.{cls.__name__}" for cls in classes if issubclass(cls, BaseException)}
    assert {path for path in paths if path.startswith("quorate.objects.")} == {
        "quorate.objects.engine.direct._NeedsPython",  # it never leaves the fast path
        "quorate.objects.hints.Misfit",
        "quorate.objects.model_input._LostClass",
        "quorate.objects.values.converters.Unsupported",  # it never leaves the typed codecs
    }


def test_a_path_that_is_not_pinned_is_found():
    text = b"\xbcquorate.objects.values.codec\xa3 quorate.now() quorate.objects.hints.Misfit quorate.core.ports"
    assert unpinned_paths(text) == {"quorate.objects.values.codec", "quorate.core.ports"}


@pytest.mark.parametrize(
    "path", ["quorate.objects.hints:Misfit", "quorate.objects.upgrade:_Old", "quorate.batteries:Grant"]
)
def test_a_new_client_finds_the_class_of_a_pinned_path(path):
    module, name = path.split(":")
    find = f"from quorate.objects.values.scopes import OpenScope; assert OpenScope().find({name!r}, {module!r})"
    subprocess.run([sys.executable, "-c", find], check=True)
