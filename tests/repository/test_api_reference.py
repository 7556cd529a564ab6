"""docs/reference/python.md is up to date, describes every public name, and says of each error whether to retry."""

from __future__ import annotations

import re
import runpy
import shutil
from pathlib import Path

import pytest

import quorate
from quorate import batteries, errors
from quorate.objects.declaration.classes import class_infos_in

ROOT = Path(__file__).parents[2]
PAGE = (ROOT / "docs" / "reference" / "python.md").read_text()


def generated(root: Path) -> str:
    return runpy.run_path(str(root / "tools" / "api_reference.py"))["page"]()


def section(name: str) -> str:
    return PAGE.partition(f"\n### {name}\n")[2].partition("\n#")[0]


def test_the_page_is_up_to_date() -> None:
    assert generated(ROOT) == PAGE, "run `.venv/bin/python tools/api_reference.py`"


def test_every_public_name_and_every_method_of_a_battery_is_there() -> None:
    assert [name for name in quorate.__all__ if not section(name)] == []
    for info in class_infos_in(vars(batteries)).values():
        of_client = (name for name in vars(info.cls) if name[0] != "_" and callable(getattr(info.cls, name)))
        named = {name for name in (*info.methods, *of_client) if not name.startswith("__")}
        assert set(re.findall(r"^- `(\w+)\(", section(info.cls.__name__), re.MULTILINE)) == named


def test_everyday_methods_come_before_those_for_gateways() -> None:
    everyday, _, advanced = section("AsyncClient").partition("\nFor gateways")
    assert "- `open(" in everyday
    assert "- `submit_all(" in advanced


def test_every_error_that_a_client_makes_says_whether_to_retry() -> None:
    source = "".join(
        path.read_text() for part in ("client", "objects") for path in (ROOT / "src" / "quorate" / part).glob("*.py")
    )
    known = {name: value for name, value in vars(errors).items() if isinstance(value, type)}
    made = {name for name in known if re.search(rf"\b{name}\(", source)}
    exported = {
        name for name in quorate.__all__ if errors.QuorateError in getattr(getattr(quorate, name), "__mro__", ())
    }
    assert "RequestTimeout" in made
    assert made <= exported
    assert [name for name in exported if "\n- Safe to retry: " not in section(name)] == []


@pytest.mark.parametrize(
    ("file", "old", "new", "complaint"),
    [
        ("batteries/__init__.py", '"""The total."""', "", "Counter.value has no docstring"),
        ("batteries/__init__.py", '"""The item itself."""', "", "Taken.item has no docstring"),
        ("errors.py", "Executed: No.\n", "No.\n", "the docstring of RequestNotSent"),
        ("__init__.py", '"aio",\n', '"aio", "other",\n', "quorate.other is in no section"),
    ],
)
def test_a_missing_description_is_refused(tmp_path: Path, file: str, old: str, new: str, complaint: str) -> None:
    shutil.copytree(ROOT / "src", tmp_path / "src", ignore=shutil.ignore_patterns("__pycache__", "lab", "redis"))
    (tmp_path / "tools").mkdir()
    shutil.copy(ROOT / "tools" / "api_reference.py", tmp_path / "tools")
    path = tmp_path / "src" / "quorate" / file
    path.write_text(path.read_text().replace(old, new))
    with pytest.raises(Exception, match=complaint):
        generated(tmp_path)
