"""The manual's pages point at pages and files that are there, and README.md leads to all of them."""

from __future__ import annotations

import re
import runpy
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
README = ROOT / "README.md"
PAGES = [
    README,
    ROOT / "CHANGELOG.md",
    *sorted((ROOT / "docs").glob("**/*.md")),
    *sorted((ROOT / "tests").glob("**/*.md")),
    *sorted((ROOT / "benchmarks").glob("**/*.md")),
]
MANUAL_BYTES_MAX = 760_000
LINK = re.compile(r"\]\(([^)#:\s]+)(?:#[^)]*)?\)")


def name_of(page: Path) -> str:
    return str(page.relative_to(ROOT))


@pytest.mark.parametrize("page", PAGES, ids=name_of)
def test_every_link_leads_somewhere(page: Path) -> None:
    lost = [target for target in LINK.findall(page.read_text()) if not (page.parent / target).exists()]
    assert lost == []


QUOTED = re.compile(r"`([\w.-]+(?:/[\w.-]+)+/?)(?::[\w:]+)?`")
SOURCE_SUFFIXES = {".py", ".pyi", ".rs", ".md", ".lua", ".js", ".sh"}
HOMES = [ROOT, ROOT / "src" / "quorate", ROOT / "tests", ROOT / "native" / "src"]


def lost_paths(text: str, folder: Path) -> list[str]:
    """Quoted paths that are nowhere. A path is the repository's if it names a source file or begins with one of the
    repository's folders; others, like `replica-0/votes.log`, are the reader's."""
    ours = {"benchmarks", "docs", "examples", "native", "src", "tests", "tools"}
    ours |= {package.parent.name for package in (ROOT / "src" / "quorate").glob("*/__init__.py")}
    ours.remove("text")  # it also begins media types, such as `text/event-stream`
    return [
        path
        for path in QUOTED.findall(text)
        if (Path(path).suffix in SOURCE_SUFFIXES or path.split("/")[0] in ours)
        if not any((home / path).exists() for home in (*HOMES, folder))
    ]


@pytest.mark.parametrize("page", sorted({*PAGES, *ROOT.glob("*.md"), *ROOT.glob("[!.]*/*.md")}), ids=name_of)
def test_every_quoted_path_exists(page: Path) -> None:
    assert lost_paths(page.read_text(), page.parent) == []


def test_a_quoted_path_that_is_gone_is_found() -> None:
    text = "`core/state.py`, `core/gone.py`, `tests/gone`, `gone/server.py:12`, `DIR/replica-0`, `tests/paper`"
    assert lost_paths(text, ROOT) == ["core/gone.py", "tests/gone", "gone/server.py"]


def test_every_page_can_be_reached_from_the_first() -> None:
    reached: set[Path] = set()
    waiting = [README]
    while waiting:
        page = waiting.pop()
        if page not in reached and page.suffix == ".md":
            reached.add(page)
            waiting += [(page.parent / target).resolve() for target in LINK.findall(page.read_text())]
    assert set(PAGES) - reached == set()


def test_the_manual_explains_the_exceptions_among_the_tests_of_redis_py(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(ROOT / "tools")
    exceptions = runpy.run_path(str(ROOT / "tools" / "redis_py.py"))["EXCEPTIONS"]
    page = (ROOT / "docs" / "reference" / "redis.md").read_text()
    assert [name for name, reason in exceptions.items() if f"| `{name}` | {reason} |" not in page] == []


def test_the_manual_lists_the_programs_that_are_tried() -> None:
    programs = runpy.run_path(str(ROOT / "tools" / "applications" / "programs.py"))["PROGRAMS"]
    page = (ROOT / "docs" / "reference" / "redis.md").read_text()
    rows = [f"| {program.name} | {program.version} | {program.tried} |" for program in programs]
    assert [row for row in rows if row not in page] == []


def test_the_manual_stays_within_its_size() -> None:
    size = sum(page.stat().st_size for page in (ROOT / "docs").glob("**/*.md"))
    assert size <= MANUAL_BYTES_MAX, "cut what another page, `--help` or the code says already"
