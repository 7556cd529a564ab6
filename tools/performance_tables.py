"""Write the tables of figures in README.md and docs/operations/performance.md: `python tools/performance_tables.py`.

They come from benchmarks/results/PERFORMANCE.md. Each stands between `<!-- figures: NAME -->` and `<!-- end -->`.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).parents[1]
PAGES: Final = (ROOT / "README.md", ROOT / "docs" / "operations" / "performance.md")
RESULTS: Final = (ROOT / "benchmarks" / "results" / "PERFORMANCE.md").read_text()
BLOCK: Final = re.compile(r"(<!-- figures: (\w+) -->\n).*?(<!-- end -->)", re.DOTALL)

DEFAULT: Final = "the default configuration"
QUORATE: Final = "Quorate, 4 replicas, on disk"
ETCD: Final = "etcd, 3 nodes, on disk"
IN_FLIGHT: Final = {"1": "one at a time", "64": "64 concurrent", "1,000": "1,000 concurrent"}


def recorded(heading: str) -> dict[str, dict[str, str]]:
    """A table of the results, by row and column. Remarks in parentheses, such as ranges, are dropped."""
    found = re.search(rf"^### {re.escape(heading)}(?: \(.*\))?\n\n((?:\|.*\n)+)", RESULTS, re.MULTILINE)
    if found is None:
        raise SystemExit(f"the recorded results lack the table {heading!r}: measure that part too")
    columns, _, *rows = (
        [cell.partition(" (")[0].strip(" *") for cell in line.strip("|").split("|")] for line in found[1].splitlines()
    )
    return {row[0]: dict(zip(columns, row, strict=True)) for row in rows}


def table(columns: list[str], rows: list[list[str]]) -> str:
    """A Markdown table with labels on the left and figures on the right."""
    rule = ["---", *["---:"] * (len(columns) - 1)]
    return "\n".join(f"| {' | '.join(row)} |" for row in (columns, rule, *rows))


def beside_etcd(*columns: str) -> str:
    """These columns of the results, for writes to Quorate and to etcd."""
    systems = (QUORATE, ETCD, f"{ETCD}, 64 puts a transaction")
    rows = []
    for count, workload in IN_FLIGHT.items():
        found = recorded(f"{DEFAULT}: {workload}")
        rows.append([count, *(" / ".join(found[system][column] for column in columns) for system in systems)])
    return table(["writes in flight", "Quorate", "etcd", "etcd, up to 64 puts per transaction"], rows)


def reads() -> str:
    """Linearizable reads in the default configuration."""
    rows = []
    for count in IN_FLIGHT:
        workload = "one GET at a time" if count == "1" else f"{count} concurrent GETs"
        found = recorded(f"{DEFAULT}: {workload}, not ordered")[QUORATE]
        rows.append([count, found["operations/s"], f"{found['p50 ms']} ms"])
    return table(["reads in flight", "reads per second", "median latency"], rows)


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
        "workloads": workloads(),
        "attacks": attacks(),
        "machine": machine(),
    }
    return BLOCK.sub(lambda block: f"{block[1]}\n{blocks[block[2]]}\n\n{block[3]}", page)


if __name__ == "__main__":
    for path in PAGES:
        path.write_text(updated(path.read_text()))
