"""The page of log events has every code that the source logs, and no other."""

import re
import runpy
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
TOOL = runpy.run_path(str(ROOT / "tools" / "log_events.py"))


def test_the_page_is_complete_and_current() -> None:
    assert TOOL["PAGE"].read_text() == TOOL["page"](), "run `.venv/bin/python tools/log_events.py`"


def test_the_native_core_has_no_codes_of_its_own() -> None:
    source = "".join(path.read_text() for path in (ROOT / "native" / "src").rglob("*.rs"))
    codes = set(re.findall(r'\.trace\("([^"]+)"', source))
    assert codes
    assert codes <= set(re.findall(r"(?m)^- `(.+?)`", TOOL["PAGE"].read_text()))


@pytest.mark.parametrize(
    ("call", "found"),
    [
        ('logging.getLogger("quorate").exception("a-b")', [("a-b", "error")]),
        ('say(logging.INFO, "a-b", {})', [("a-b", "info")]),
        ('Condition("a-b", logging.ERROR, {})', [("a-b", "error; a condition")]),
        ('core.note("a-b", view=1)', [("a-b", "info")]),
        ('_log.warning("A sentence")', [(None, "warning")]),
        ('core.note(f"a-{b}")', [(None, "info")]),
        ('parser.error("a-b")', []),
    ],
)
def test_each_way_to_log_is_found(call: str, found: list[tuple[str | None, str]]) -> None:
    assert list(TOOL["events_in"](call)) == found
