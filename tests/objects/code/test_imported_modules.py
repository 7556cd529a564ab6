"""A version includes the user's modules that it imports. An edit of one never changes what was answered before."""

from __future__ import annotations

import asyncio
import importlib.util
import os
import shutil
import sys
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest

from quorate.admin.versions import switch
from quorate.backup import classes
from quorate.core.ports import Context
from quorate.errors import ConfigurationError, NotReady
from quorate.objects.code.archive import folder_of, version_of
from quorate.objects.code.sources import split, whole_source
from quorate.objects.code.versions import Versions, last_used, stage
from quorate.objects.declaration.builtin_methods import SWITCH, VERSION
from quorate.objects.wire.calls import Call, decode_answer, encode, encode_all
from quorate.services.loading import load_service, source_of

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
    "from no __init__": ("till", {"till.py": till("from fees import a", "a.FEE"), "fees/a.py": "FEE = <fee>"}),
    "from no __init__, in a method": (
        "till",
        {"till.py": till(fee="a.FEE", lazily="from fees import a"), "fees/a.py": "FEE = <fee>"},
    ),
    "a star": (
        "till",
        {
            "till.py": till("from fees import *", "a.FEE"),
            "fees/__init__.py": "__all__ = ['a']",
            "fees/a.py": "FEE = <fee>",
        },
    ),
    "a name of the standard library": ("till", {"till.py": till("from wave import FEE"), "wave.py": "FEE = <fee>"}),
    "import_module": (
        "till",
        {"till.py": till("import importlib", "importlib.import_module('fees').FEE"), "fees.py": "FEE = <fee>"},
    ),
    **{
        way: ("till", {"till.py": till(f"import importlib, os, sys\n{imports}", fee), "fees/a.py": "FEE = <fee>"})
        for way, (imports, fee) in {
            "sys.path": ("sys.path.insert(0, os.path.join(os.path.dirname(__file__), 'fees'))\nimport a", "a.FEE"),
            "sys.path, at its end": ("from sys import path\npath.append('./fees')", "__import__('a').FEE"),
            "addsitedir": ("import site\nsite.addsitedir('fees')\nimport a", "a.FEE"),
            "a relative name": ("a = importlib.import_module('.a', 'fees')", "a.FEE"),
            "import_module by another name": ("from importlib import import_module as get", "get('fees.a').FEE"),
            "a keyword": ("", "importlib.import_module(name='fees.a').FEE"),
            "fromlist": ("", "__import__('fees', fromlist=['a']).a.FEE"),
            "a computed name": ("", "importlib.import_module(f'fees.{chr(97)}').FEE"),
        }.items()
    },
    "a loader in another module": (
        "till",
        {
            "till.py": till("from tariff import load", "load('fees').FEE"),
            "tariff.py": "from importlib import import_module as load",
            "fees.py": "FEE = <fee>",
        },
    ),
    "all modules of its package": (
        "till",
        {
            "till/__init__.py": till(
                "import importlib, pkgutil\n"
                "[a] = [importlib.import_module('.' + m.name, __name__) for m in pkgutil.iter_modules(__path__)]",
                "a.FEE",
            ),
            "till/a.py": "FEE = <fee>",
        },
    ),
    "a folder with a library's name": (
        "till",
        {"till.py": till("wave = __import__('wave')", "<fee> * bool(wave.open)"), "wave/a.py": ""},
    ),
    "all modules of a folder without __init__": (
        "till",
        {
            "till.py": till(
                "import importlib, pkgutil, fees\n[m] = pkgutil.iter_modules(fees.__path__, fees.__name__ + '.')",
                "importlib.import_module(m.name).FEE",
            ),
            "fees/a.py": "FEE = <fee>",
        },
    ),
    "a quoted type": (
        "till",
        {
            "till.py": till(
                "from typing import List, get_type_hints\n"
                "class Item:\n    fee = <fee>\ndef take(items: List['Item']): ...",
                "get_type_hints(take)['items'].__args__[0].fee",
            )
        },
    ),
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
    tops = ("till", "tariff", "fees", "wave", "a", "library")
    for name in [name for name in sys.modules if name.partition(".")[0] in tops]:
        del sys.modules[name]
    sys.path[:] = [entry for entry in sys.path if not entry.endswith("fees")]
    sys.path_importer_cache.clear()
    importlib.invalidate_caches()


def write(files, fee):
    """Sizes and times stay the same, so cached bytecode looks right."""
    for name, text in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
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


OPTIONAL = till("try:\n    from tariff import FEE\nexcept ImportError:\n    FEE = 2")
MOVES = {
    "a module is removed": ({"till.py": OPTIONAL, "tariff.py": "FEE = 1"}, {"till.py": OPTIONAL}),
    "a folder is renamed": (
        {"till.py": till("from fees.a import FEE"), "fees/a.py": "FEE = 1"},
        {"till.py": till("from tariff.a import FEE"), "tariff/a.py": "FEE = 2"},
    ),
    "the module becomes a package": (
        {"till.py": till(fee="1")},
        {"till/__init__.py": till("from .tariff import FEE"), "till/tariff.py": "FEE = 2"},
    ),
}


@pytest.mark.parametrize("is_restarted", [False, True], ids=["running", "restarted"])
@pytest.mark.parametrize("move", MOVES)
def test_files_may_go_and_move_between_versions(move, is_restarted):
    before, after = MOVES[move]
    write(before, 0)
    service = load_service("till")
    first = stage(source_of("till"))
    for top in {Path(path).parts[0] for path in before}:
        shutil.rmtree(top) if Path(top).is_dir() else Path(top).unlink()
    write(after, 0)
    second = stage(Path(next(iter(after))).absolute())
    if is_restarted:
        forget()
        service = load_service("till")
        service.first_version = first
    assert ask(service) == 1
    ask(service, SWITCH, second)
    assert ask(service) == 2


LISTED = "import pkgutil, fees; FEE = len(list(pkgutil.{}(fees.__path__, 'fees.')))"
SOUGHT = "import importlib.util; FEE = 1 + bool(importlib.util.find_spec('{}'))"
TRIED = "FEE = 1\nwith suppress(ImportError): import {}; FEE = 2"
PACKAGE = {"fees/__init__.py": ""}
VIEWS = {  # code whose FEE is 1 with the first files, and 2 with the second ones too
    "iter_modules": (LISTED.format("iter_modules"), {**PACKAGE, "fees/a.py": ""}, {"fees/b.py": ""}),
    "iter_modules, no __init__": (LISTED.format("iter_modules"), {"fees/a.py": ""}, {"fees/b.py": ""}),
    "walk_packages": (LISTED.format("walk_packages"), {**PACKAGE, "fees/a/__init__.py": ""}, {"fees/a/b.py": ""}),
    "iter_modules of a path": (
        "import pkgutil; FEE = len(list(pkgutil.iter_modules(['fees'])))",
        {"fees/a.py": ""},
        {"fees/b.py": ""},
    ),
    "find_spec": (SOUGHT.format("fees"), {}, {"fees.py": ""}),
    "find_spec and import": (SOUGHT.format("fees") + "\nif FEE == 2: import fees", {}, {"fees.py": ""}),
    "find_spec in a package": (SOUGHT.format("fees.a"), PACKAGE, {"fees/a.py": ""}),
    "a folder": (TRIED.format("fees"), {}, {"fees/a.py": ""}),
    "a folder and its module": (TRIED.format("fees") + "; import fees.a", {}, {"fees/a.py": ""}),
    "a folder of data": (TRIED.format("fees"), {}, {"fees/a.txt": ""}),
    "the standard library": ("import wave; FEE = getattr(wave, 'FEE', 1)", {}, {"wave.py": "FEE = 2"}),
    "a library": (
        "import library.part; FEE = library.part.FEE",
        {},
        {"library/__init__.py": "", "library/part.py": "FEE = 2"},
    ),
}


@pytest.mark.parametrize("is_lazy", [False, True], ids=["at its import", "in a method"])
@pytest.mark.parametrize("is_removed", [False, True], ids=["added", "removed"])
@pytest.mark.parametrize("view", VIEWS)
def test_the_import_system_shows_a_version_the_files_that_it_was_kept_with(view, is_removed, is_lazy, tmp_path_factory):
    code, few, more = VIEWS[view]
    libraries = tmp_path_factory.mktemp("libraries")
    write({libraries / "library/__init__.py": "", libraries / "library/part.py": "FEE = 1"}, 0)
    sys.path.append(str(libraries))
    head = "from contextlib import suppress\n"
    source = till(head, lazily=code.replace("\n", "\n        ")) if is_lazy else till(head + code)
    steps = [(1, few), (2, few | more)][:: -1 if is_removed else 1]
    fees, service = {}, None
    for fee, files in steps:
        for top in filter(os.path.exists, ("fees", "fees.py", "wave.py", "library")):
            shutil.rmtree(top) if Path(top).is_dir() else Path(top).unlink()
        write({"till.py": source, **files}, 0)
        service = service or load_service("till")
        fees[stage(Path("till.py").absolute())] = fee
        assert ask(service) == steps[0][0]
    assert len(fees) == 2
    for is_restarted in (False, True):
        if is_restarted:
            forget()
            service = load_service("till")
        for version in [*fees, *fees]:
            ask(service, SWITCH, version)
            assert ask(service) == fees[version]


def test_a_version_reads_data_files_beside_its_modules():
    imports = "import fees, pathlib, importlib.resources as resources"
    fee = "int(resources.files(fees).joinpath('a').read_text() + pathlib.Path(__file__).with_name('b').read_text())"
    write({"till.py": till(f"{imports}\nFEE = {fee}"), "fees/a": "1", "b": "2"}, 0)
    assert ask(load_service("till")) == 12


@pytest.mark.parametrize("is_old", [False, True])
def test_only_for_a_version_of_an_older_quorate_is_the_remedy_to_find_its_imports_again(is_old):
    write({"till.py": till("import tariff", "1")}, 0)
    module = Path("till.py").absolute()
    first = version_of(module.read_bytes())
    write({f"till.versions/{first}.py": module.read_text()}, 0) if is_old else stage(module)
    write({"till.py": till(fee="2")}, 0)
    stage(module)
    with pytest.raises(NotReady, match="tariff") as raised:
        Versions("till", module, lambda module: {}).class_infos(first)
    assert (".imports" in str(raised.value)) == is_old


def test_a_version_of_one_file_finds_no_later_module_after_a_restore_either():
    write({"till.py": OPTIONAL}, 0)
    first = stage(source_of("till"))
    write({"tariff.py": "FEE = 1"}, 0)
    second, sources = stage(source_of("till")), classes.sources_of("till")
    empty()
    classes.unpack("till", sources, second)
    restarted = load_service("till")
    restarted.first_version = first
    assert ask(restarted) == 2


def test_an_upgrade_to_a_file_that_cannot_be_used_is_refused_before_the_cluster_hears_of_it():
    write({"till.py": till("import nothing_of_this_name")}, 1)
    client = SimpleNamespace(configuration=SimpleNamespace(service="till"))
    with pytest.raises(ConfigurationError, match="nothing_of_this_name"):
        asyncio.run(switch(client, "till", 1, lambda _: False))
    assert not Path("till.versions").exists()


def test_a_module_that_is_added_later_is_not_found_by_an_earlier_version():
    write({"till.py": till("try:\n    from tariff import FEE\nexcept ImportError:\n    FEE = 1")}, 1)
    first = stage(source_of("till"))
    write({"tariff.py": "FEE = <fee>"}, 2)
    restarted = load_service("till")
    restarted.first_version = first
    assert ask(restarted) == 1
    ask(restarted, SWITCH, stage(source_of("till")))
    assert ask(restarted) == 2


def test_a_module_that_is_added_while_a_version_runs_is_not_found_either():
    write({"till.py": till(lazily="import tariff")}, 1)
    running = load_service("till")
    write({"tariff.py": ""}, 1)
    with pytest.raises(AttributeError, match="Raised"):
        ask(running)
    assert "tariff" not in sys.modules


UNNAMED = till("import importlib", "importlib.import_module('f' + 'ees').FEE")


def test_a_version_finds_no_module_of_the_user_that_it_has_not_kept():
    write({"till.py": UNNAMED, "fees.py": "FEE = <fee>"}, 1)
    with pytest.raises(AttributeError, match="Raised"):
        ask(load_service("till"))
    assert importlib.import_module("fees").FEE == 1, "the rest of the program finds it"


def test_if_it_needs_that_module_to_load_the_error_has_the_remedy():
    write({"till.py": UNNAMED + "importlib.import_module('f' + 'ees')", "fees.py": ""}, 1)
    with pytest.raises(ConfigurationError, match=r"fees\.py is no part of the version.*import fees"):
        load_service("till")


def test_a_version_of_an_older_quorate_still_finds_that_module():
    write({"till.py": UNNAMED, "fees.py": "FEE = <fee>"}, 1)
    module = source_of("till")
    old = version_of(module.read_bytes())
    folder_of(module).mkdir()
    shutil.copy(module, folder_of(module) / f"{old}.py")
    stage(module)
    restarted = load_service("till")
    restarted.first_version = old
    assert ask(restarted) == 1
    ask(restarted, SWITCH, stage(module))
    ask(restarted, VERSION)
    assert "fees" not in sys.modules, "the next version does not inherit it"


def test_a_library_that_is_installed_for_editing_below_the_folder_is_found_whole():
    files = {"till.py": till("import tariff\nfrom library.part import FEE"), "tariff.py": ""}
    write({**files, "work/library/__init__.py": "", "work/library/part.py": "FEE = 1"}, 0)
    spec = importlib.util.spec_from_file_location("library", Path("work/library/__init__.py").absolute())
    sys.meta_path.append(SimpleNamespace(find_spec=lambda name, *_: spec if name == "library" else None))
    assert ask(load_service("till")) == 1


def test_a_version_of_an_older_quorate_keeps_the_modules_that_were_found_first():
    """Also through a backup and a restore on a new machine."""
    name, files = LAYOUTS["a constant"]
    write(files, 1)
    module = source_of(name)
    old = version_of(module.read_bytes())
    folder_of(module).mkdir()
    shutil.copy(module, folder_of(module) / f"{old}.py")
    stage(module)
    write(files, 2)
    stage(module)
    for is_restored in (False, True):
        forget()
        if is_restored:
            sources = classes.sources_of(name)
            empty()
            classes.unpack(name, sources, old)
        restarted = load_service(name)
        restarted.first_version = old
        assert ask(restarted) == 1


@pytest.mark.parametrize("has_newer_files", [False, True])
@pytest.mark.parametrize("layout", LAYOUTS)
def test_a_backup_of_folders_that_only_an_older_quorate_has_used_has_the_imported_modules(layout, has_newer_files):
    name, files = LAYOUTS[layout]
    write(files, 1)
    module = source_of(name)
    old = version_of(module.read_bytes())
    folder_of(module).mkdir()
    if has_newer_files:  # otherwise the folder of versions was not rescued
        shutil.copy(module, folder_of(module) / f"{old}.py")
    sources = classes.sources_of(name)
    empty()
    if has_newer_files:
        write(files, 2)
    classes.unpack(name, sources, old)
    restarted = load_service(name)
    restarted.first_version = old
    assert ask(restarted) == 1


def empty():
    for path in Path().iterdir():
        shutil.rmtree(path) if path.is_dir() else path.unlink()
    forget()


@pytest.mark.parametrize("layout", LAYOUTS)
def test_a_restore_on_a_new_machine_makes_all_files(layout):
    name, files = LAYOUTS[layout]
    write(files, 1)
    version, sources = classes.present_version(name), classes.sources_of(name)
    empty()
    classes.unpack(name, sources, version)
    assert classes.present_version(name) == version
    assert ask(load_service(name)) == 1


def test_libraries_are_no_part_of_a_version_and_one_file_is_its_own_source():
    write({"till.py": till("import json, msgspec, missing"), "unused.py": ""}, 1)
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


def test_the_version_that_the_log_changes_to_is_not_the_first_one_whatever_the_times_of_copies_say():
    module = Path("till.py").absolute()
    folder_of(module).mkdir()
    for text in ("a", "b"):
        module.write_text(text)
        shutil.copy(module, folder_of(module) / f"{version_of(text.encode())}.py")
    assert last_used(module, 100 * 10**9, lambda version: version == version_of(b"b")) == version_of(b"a")
