"""The pages for users: their programs are those of examples/, their figures are measured, their words are the usual."""

from __future__ import annotations

import re
import runpy
from pathlib import Path

ROOT = Path(__file__).parents[2]
README = ROOT / "README.md"
PAGES = [README, ROOT / "SECURITY.md", *sorted((ROOT / "docs").glob("*.md"))]
PAGES += sorted(page for part in ("guide", "operations", "concepts") for page in (ROOT / "docs" / part).glob("*.md"))
PRINTED = re.compile(r"\]\((\S+\.py)\):\n\n```python\n(.*?)```", re.DOTALL)
"""A link to a file, and below it the file."""

USUAL_WORDS = [
    *("fencing token", "lease", "dead letter", "visibility timeout", "leader election", "idempotent", "atomic"),
    *("rolling upgrade", "caught up", "health check", "access control", "rate limit", "native extension"),
    *("pub/sub", "geospatial", "blocking commands", "eviction"),
    *("threat model", "compromised", "model checking", "linearizable", "proactive recovery"),
    *("cpu", "buffer", "credentials", "reconfiguration", "disaster recovery"),
]
UNUSUAL_WORDS = ["broken into", "commands that wait", "compiled parts", "compiled rules", "believe", "put aside"]
UNUSUAL_WORDS += ["the way out", "processor time", "what was tried"]


def prose(page: Path) -> str:
    """A page on one line, without what programs print."""
    return " ".join(re.sub(r"```.*?```|`[^`]*`", "", page.read_text(), flags=re.DOTALL).lower().split())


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


def test_a_search_finds_the_usual_words() -> None:
    text = " ".join(map(prose, PAGES))
    assert [word for word in USUAL_WORDS if not re.search(rf"\b{word}", text)] == []
    technical = [page for page in PAGES if page.name != "generals.md"]  # generals do believe one another
    assert [(page.name, word) for page in technical for word in UNUSUAL_WORDS if word in prose(page)] == []


def test_guides_stay_short() -> None:
    """Edge cases belong in docs/reference."""
    guides = [page for page in PAGES if page.parent.name in ("guide", "operations")]
    assert [page.name for page in guides if page.stat().st_size > 8192] == []


def test_the_figures_are_the_recorded_ones() -> None:
    tool = runpy.run_path(str(ROOT / "tools" / "performance_tables.py"))
    for page in tool["PAGES"]:
        text = page.read_text()
        emptied = tool["BLOCK"].sub(r"\1\3", text)
        assert emptied != text
        assert tool["updated"](emptied) == text, "run tools/performance_tables.py"
