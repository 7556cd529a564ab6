"""A version includes the user's modules that it imports. An edit of one never changes what was answered before."""

from __future__ import annotations

import importlib
import os
import sys
from pathlib import Path

import msgspec
import pytest

from quorate.backup import classes
from quorate.core.ports import Context
from quorate.objects.calls import Call, decode_answer, encode, encode_all
from quorate.objects.classes import SWITCH
from quorate.services.loading import load_service, source_of
from quorate.services.sources import split, whole_source
from quorate.services.versions import folder_of, last_used, stage, version_of

CLASS = """
import quorate

@quorate.replicated
class Till:
    def fee(self) -> int:
        {lazily}
        return {fee}
"""


def till(imports="", fee="FEE", lazily="pass"):
    return imports + CLASS.format(fee=fee, lazily=lazily)


LAYOUTS = {
    "one file": ("till", {"till.py": till(fee="<fee>")}),
    "a constant": ("till", {"till.py": till("from tariff import FEE"), "tariff.py": "FEE = <fee>"}),
    "the class": ("till", {"till.py": "from tariff import Till", "tariff.py": till(fee="<fee>")}),
    "in a method": ("till", {"till.py": till(lazily="from tariff import FEE"), "tariff.py": "FEE = <fee>"}),
    "two steps": (
        "till",
        {"till.py": till("from tariff import FEE"), "tariff.py": "from fees import *", "fees.py": "FEE = <fee>"},
    ),
    "a renamed name": ("till", {"till.py": till("from tariff import F<fee>", "F<fee>"), "tariff.py": "F<fee> = <fee>"}),
    "a package": ("till", {"till/__init__.py": till("from .tariff import FEE"), "till/tariff.py": "FEE = <fee>"}),
    "in a package": (
        "till.main",
        {"till/__init__.py": "FEE = <fee>", "till/main.py": till("from . import FEE")},
    ),
    "no __init__": ("till", {"till.py": till("import fees.a", "fees.a.FEE"), "fees/a.py": "FEE = <fee>"}),
    "its own name and file": (
        "till",
        {"till.py": till(fee="<fee> * (__name__ == 'till' and __file__.endswith('/till.py'))")},
    ),
}


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", False)
    monkeypatch.setattr(sys, "meta_path", sys.meta_path[:])
    yield
    forget()


def forget():
    """As a new process would."""
    for name in [name for name in sys.modules if name.partition(".")[0] in ("till", "tariff", "fees")]:
        del sys.modules[name]
    importlib.invalidate_caches()


def write(files, fee):
    """Sizes and times stay the same, so cached bytecode looks right."""
    for name, text in files.items():
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(text.replace("<fee>", str(fee)))
        os.utime(name, (1e9, 1e9))
    importlib.invalidate_caches()


def ask(service, method="fee", *arguments):
    call = Call(*(("Till", "a") if method == "fee" else ("", "")), method, msgspec.Raw(encode(list(arguments))))
    context = Context(b"c" * 32, 1, b"s" * 32, 1, is_administrator=True)
    return msgspec.msgpack.decode(decode_answer(service.execute(encode_all([call], ()), context)).values[0])


@pytest.mark.parametrize("layout", LAYOUTS)
def test_a_replay_uses_the_modules_that_answered_and_an_upgrade_the_new_ones(layout):
    name, files = LAYOUTS[layout]
    write(files, 1)
    running = load_service(name)
    first = stage(source_of(name))
    write(files, 2)
    second = stage(source_of(name))
    assert ask(running) == 1
    for version, fee in ((second, 2), (first, 1), (second, 2)):
        ask(running, SWITCH, version)
        assert ask(running) == fee

    forget()
    restarted = load_service(name)
    assert restarted.first_version == second
    restarted.first_version = first
    assert ask(restarted) == 1
    ask(restarted, SWITCH, second)
    assert ask(restarted) == 2


def test_a_restore_on_a_new_machine_makes_all_files():
    name, files = LAYOUTS["two steps"]
    write(files, 1)
    version, sources = classes.present_version(name), classes.sources_of(name)
    for file in files:
        Path(file).unlink()
    forget()
    classes.unpack(name, sources, version)
    assert classes.present_version(name) == version
    assert ask(load_service(name)) == 1


def test_libraries_are_no_part_of_a_version_and_one_file_is_its_own_source():
    write({"till.py": till("import json, msgspec, missing"), "json.py": "", "unused.py": ""}, 1)
    assert whole_source(Path("till.py").absolute()) == Path("till.py").read_bytes()


def test_a_kept_version_names_no_file_outside_its_folder():
    write(LAYOUTS["a constant"][1], 1)
    source = whole_source(Path("till.py").absolute())
    assert list(split(source)[1]) == ["tariff.py"]
    assert split(source.replace(b'"tariff.py"', b'"../tariff.py"'))[1] == {}


@pytest.mark.parametrize(
    ("kept", "edited", "used"),
    [
        ({"a": 101}, ("a", 50), "a"),
        ({"a": 101}, ("a", 500), "a"),
        ({"a": 101}, ("b", 500), "a"),
        ({"a": 101, "b": 104}, ("b", 103), "a"),
        ({"a": 20, "b": 500}, ("b", 499), "a"),
        ({"a": 20, "b": 101}, ("b", 90), "b"),
        ({"a": 20, "b": 101, "c": 500}, ("c", 499), "b"),
    ],
    ids=["same", "touched", "edited", "staged at once", "staged later", "restarted with it", "and staged another"],
)
def test_the_version_that_an_older_quorate_was_started_with(kept, edited, used):
    """It was started at second 100. The numbers say when versions were kept, and when the file was written."""
    module = Path("till.py").absolute()
    folder_of(module).mkdir()
    files = {folder_of(module) / f"{version_of(text.encode())}.py": (text, at) for text, at in kept.items()}
    for path, (text, at) in {**files, module: edited}.items():
        path.write_text(text)
        os.utime(path, (at, at))
    assert last_used(module, 100 * 10**9, lambda version: False) == version_of(used.encode())
