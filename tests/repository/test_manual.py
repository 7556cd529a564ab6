"""The pages for users: their programs are those of examples/, and their figures are measured."""

from __future__ import annotations

import re
import runpy
from pathlib import Path

ROOT = Path(__file__).parents[2]
README = ROOT / "README.md"
PRINTED = re.compile(r"\]\((\S+\.py)\):\n\n```python\n(.*?)```", re.DOTALL)
"""A link to a file, and below it the file."""


def test_every_example_is_printed_as_it_is() -> None:
    printed = [
        ((page.parent / target).resolve(), source)
        for page in (README, *(ROOT / "docs").glob("**/*.md"))
        for target, source in PRINTED.findall(page.read_text())
    ]
    for file, source in printed:
        assert source == file.read_text(), file
    examples = [*(ROOT / "examples").glob("*.py"), *(ROOT / "examples" / "web").glob("*.py")]
    assert {file for file, _ in printed} == {file.resolve() for file in examples}


def test_the_figures_are_the_recorded_ones() -> None:
    tool = runpy.run_path(str(ROOT / "tools" / "performance_tables.py"))
    for page in tool["PAGES"]:
        text = page.read_text()
        emptied = tool["BLOCK"].sub(r"\1\3", text)
        assert emptied != text
        assert tool["updated"](emptied) == text, "run tools/performance_tables.py"
