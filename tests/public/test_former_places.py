"""Programs that import a module by an earlier name go on working."""

from __future__ import annotations

from importlib import import_module

import pytest

from quorate.former_places import PLACES


@pytest.mark.parametrize("name", PLACES)
def test_an_old_name_is_the_module_in_its_new_place(name: str) -> None:
    assert import_module(name) is import_module(PLACES[name])


def test_modules_of_a_package_that_moved_are_not_imported_twice() -> None:
    world = import_module("quorate.sim.world")
    assert world is import_module("quorate.lab.sim.world")
    assert world.__spec__ is not None
    assert world.__spec__.name == "quorate.lab.sim.world"


def test_what_never_was_there_is_not_found() -> None:
    with pytest.raises(ModuleNotFoundError, match=r"quorate\.lab\.sim\.nothing"):
        import_module("quorate.sim.nothing")
