"""`help()` and `inspect.signature` describe the public API, with and without the native extension."""

import inspect
import pydoc

import quorate
from quorate.state.table import Table as PythonTable
from quorate.testing import LocalCluster


def test_every_public_name_has_a_docstring():
    assert [name for name in quorate.__all__ if not getattr(quorate, name).__doc__] == []


def test_help_describes_the_table_and_its_methods():
    text = " ".join(pydoc.plain(pydoc.render_doc(quorate.Table)).replace("\n |", " ").split())
    members = [member for name, member in vars(PythonTable).items() if not name.startswith("_")]
    for one in (PythonTable, *members):
        assert " ".join(one.__doc__.split()) in text


def test_the_table_has_the_signatures_of_the_python_class():
    assert inspect.signature(quorate.Table) == inspect.signature(PythonTable)
    for name, method in inspect.getmembers(PythonTable, inspect.isfunction):
        if not name.startswith("_"):
            actual = inspect.signature(getattr(quorate.Table, name))
            assert list(actual.parameters) == list(inspect.signature(method).parameters), name


def test_a_subclass_of_the_table_keeps_its_own_signature():
    class Named(quorate.Table):
        def __new__(cls, codec, name):
            return super().__new__(cls, codec)

    assert list(inspect.signature(Named).parameters) == ["codec", "name"]


def test_an_opened_object_has_the_signatures_of_its_class():
    opened, plain = LocalCluster().open(quorate.Lock, "report"), quorate.Lock()
    for name in ("acquire", "release", "hold"):
        assert inspect.signature(getattr(opened, name)) == inspect.signature(getattr(plain, name))
        assert getattr(opened, name).__doc__ == getattr(plain, name).__doc__
