"""Write the tables of figures in README.md and the manual: `python tools/performance_tables.py`.

They come from PERFORMANCE.md and RATIOS.md in benchmarks/results. Each stands between `<!-- figures: NAME -->` and
`<!-- end -->`.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).parents[1]
PAGES: Final = (ROOT / "README.md", ROOT / "docs/operations/performance.md", ROOT / "docs/reference/measurements.md")
RESULTS: Final = (ROOT / "benchmarks" / "results" / "PERFORMANCE.md").read_text()
RATIOS: Final = (ROOT / "benchmarks" / "results" / "RATIOS.md").read_text()
BLOCK: Final = re.compile(r"(<!-- figures: (\w+) -->\n).*?(<!-- end -->)", re.DOTALL)

DEFAULT: Final = "the default configuration"
QUORATE: Final = "Quorate, 4 replicas, on disk"
IN_FLIGHT: Final = ("1", "64", "1,000")


def printed(heading: str) -> str:
    """A table of the results, as it stands there."""
    found = re.search(rf"^### {re.escape(heading)}(?: \(.*\))?\n\n((?:\|.*\n)+)", RESULTS + RATIOS, re.MULTILINE)
    if found is None:
        raise SystemExit(f"the recorded results lack the table {heading!r}: measure that part too")
    return found[1].rstrip()


def recorded(heading: str) -> dict[str, dict[str, str]]:
    """The same by row and column. Remarks in parentheses, such as ranges, are dropped."""
    lines = printed(heading).splitlines()
    columns, _, *rows = ([cell.partition(" (")[0].strip(" *") for cell in line.strip("|").split("|")] for line in lines)
    return {row[0]: dict(zip(columns, row, strict=True)) for row in rows}


def table(columns: list[str], rows: list[list[str]]) -> str:
    """A Markdown table with labels on the left and figures on the right."""
    rule = ["---", *["---:"] * (len(columns) - 1)]
    return "\n".join(f"| {' | '.join(row)} |" for row in (columns, rule, *rows))


def beside_etcd(*columns: str) -> str:
    """These columns of the results, for writes to Quorate and to etcd."""
    systems = ("Quorate", "etcd", "etcd, 64 in a transaction")
    rows = []
    for count in IN_FLIGHT:
        found = recorded(f"writes, {count} in flight")
        rows.append([count, *(" / ".join(found[system][column] for column in columns) for system in systems)])
    return table(["writes in flight", "Quorate", "etcd", "etcd, up to 64 puts per transaction"], rows)


def reads() -> str:
    """Linearizable reads in the default configuration."""
    rows = []
    for count in IN_FLIGHT:
        found = recorded(f"reads, {count} in flight")
        rows.append([count, *(row["operations/s"] for row in found.values())])
    return table(["reads in flight", "Quorate", "etcd", "etcd, up to 64 reads per transaction"], rows)


def against_release() -> str:
    """Slow syncs and idle clusters, against the release before."""
    _, _, idle = printed("Idle, against the other installation").split("\n", 2)
    return f"{printed('With slow syncs, against the other installation')}\n{idle}"


def workloads() -> str:
    """The default configuration under other loads."""
    cases = {
        "1,000 keys": ("64 concurrent, 1,000 keys", QUORATE),
        "1,000,000 keys": ("64 concurrent, 1,000,000 keys", QUORATE),
        "TLS": ("64 concurrent", f"{QUORATE}, with TLS"),
        "values of 4 KiB": ("64 concurrent SETs of 4,096 bytes", QUORATE),
        "64 separate clients, one write each": ("64 clients with keys of their own, one operation each", QUORATE),
        "redis-benchmark, 50 connections": ("redis-benchmark, 50 connections", QUORATE),
        "redis-benchmark against one redis-server": ("redis-benchmark, 50 connections", "redis-server"),
    }
    columns = ["operations/s", "p50 ms", "p99 ms"]
    found = {label: recorded(f"{DEFAULT}: {workload}")[system] for label, (workload, system) in cases.items()}
    return table(["workload", *columns], [[label, *(row[name] for name in columns)] for label, row in found.items()])


def attacks() -> str:
    """The throughput under each attack."""
    found = recorded("Under attack, with a flooding client")
    return table(
        ["attack", "remaining throughput"], [[f"`{name}`", row["share of that"]] for name, row in found.items()]
    )


def machine() -> str:
    """Where the results were recorded."""
    [description] = re.findall(r"^Measured .*? form: (.*)$", RESULTS, re.MULTILINE)
    return f"Machine: {description}"


def updated(page: str) -> str:
    """The text of a page with the recorded figures."""
    blocks = {
        "writes": beside_etcd("operations/s"),
        "latency": beside_etcd("p50 ms", "p99 ms"),
        "reads": reads(),
        "etcd": printed("Against etcd"),
        "release": against_release(),
        "workloads": workloads(),
        "attacks": attacks(),
        "machine": machine(),
    }
    return BLOCK.sub(lambda block: f"{block[1]}\n{blocks[block[2]]}\n\n{block[3]}", page)


if __name__ == "__main__":
    for path in PAGES:
        path.write_text(updated(path.read_text()))
