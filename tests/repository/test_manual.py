"""The pages for users: their programs are those of examples/."""

from __future__ import annotations

import re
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
