"""The pages for users: their programs are those of examples/, their figures are measured, their words are the usual."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
README = ROOT / "README.md"
PERFORMANCE = ROOT / "docs" / "operations" / "performance.md"
PAGES = [README, ROOT / "SECURITY.md", ROOT / "docs" / "install.md"]
PAGES += sorted(page for part in ("guide", "operations", "concepts") for page in (ROOT / "docs" / part).glob("*.md"))
PRINTED = re.compile(r"\]\((\S+\.py)\):\n\n```python\n(.*?)```", re.DOTALL)
"""A link to a file, and below it the file."""

USUAL_WORDS = [
    *("fencing token", "lease", "dead letter", "visibility timeout", "leader election", "idempotent", "atomic"),
    *("rolling upgrade", "caught up", "health check", "access control", "rate limit", "native extension"),
    *("pub/sub", "geospatial", "blocking commands", "eviction"),
    *("threat model", "compromised", "model checking", "linearizable", "proactive recovery"),
]
UNUSUAL_WORDS = ["broken into", "commands that wait", "compiled parts", "compiled rules", "believe", "put aside"]

DEFAULT, MEMORY = "Quorate, 4 replicas, on disk", "Quorate, 4 replicas"
MACS = "Quorate, 4 replicas, requests with MACs"
ETCD = "etcd, 3 nodes, on disk"
WORKLOADS = {"1": "one at a time", "64": "64 concurrent", "1,000": "1,000 concurrent"}


def prose(page: Path) -> str:
    """A page on one line, without what programs print."""
    return " ".join(re.sub(r"```.*?```|`[^`]*`", "", page.read_text(), flags=re.DOTALL).lower().split())


def measured(table: str, system: str, column: str = "operations/s") -> str:
    """A figure of the page of results, without its range."""
    results = (ROOT / "benchmarks" / "results" / "PERFORMANCE.md").read_text()
    lines = results.split(f"{table}\n\n")[1].split("\n\n")[0].splitlines()
    heads, *rows = ([cell.strip() for cell in line.strip("|").split("|")] for line in lines)
    [row] = [row for row in rows if row[0].partition(" (")[0] == system]
    return row[heads.index(column)].split()[0]


def test_every_example_is_printed_as_it_is() -> None:
    printed = [
        ((page.parent / target).resolve(), source)
        for page in PAGES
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


@pytest.mark.parametrize(
    ("page", "part", "systems"),
    [
        (README, "the default configuration", [DEFAULT, ETCD, f"{ETCD}, 64 puts a transaction"]),
        (PERFORMANCE, "beside its peers", [MEMORY, MACS, "PySyncObj at its best, 3 nodes"]),
    ],
    ids=["README", "performance"],
)
def test_tables_repeat_the_page_of_results(page: Path, part: str, systems: list[str]) -> None:
    for count, workload in WORKLOADS.items():
        figures = [measured(f"{part}: {workload}", system) for system in systems]
        assert f"\n| {count} | {' | '.join(figures)} |\n" in page.read_text()


def test_sentences_repeat_the_page_of_results() -> None:
    alone, tool = "beside its peers: one at a time", "the default configuration: redis-benchmark, 50 connections"
    many, few = (f"the default configuration: 64 concurrent, {keys} keys" for keys in ("1,000,000", "1,000"))
    clients = "the default configuration: 64 clients with keys of their own, one operation each"
    sentences = [
        f"gets {measured(tool, DEFAULT)} operations a second, and {measured(tool, 'redis-server')} from",
        f"clients reach {measured(clients, DEFAULT)} operations",
        f"{measured(alone, MACS, 'p50 ms')} ms in place of {measured(alone, MEMORY, 'p50 ms')} ms",
        f"{measured(many, DEFAULT)} sets a second, and {measured(few, DEFAULT)} ",
    ]
    assert [sentence for sentence in sentences if sentence not in prose(PERFORMANCE)] == []
    [disk] = re.findall(r"`fdatasync` took ([\d.]+ ms)", README.read_text())
    assert f"fdatasync takes {disk}" in (ROOT / "benchmarks" / "results" / "PERFORMANCE.md").read_text()
