"""The clients that use most of the replicas' time."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from quorate.messages.report import ClientWork, Report

SHARE_MIN: Final = 0.02


def describe_busiest(reports: Iterable[Report], weak: int) -> Iterator[str]:
    """Yield a line for each busy client, busiest first. Each claim needs *weak* (f + 1) reports, as f may lie."""
    by_name: dict[str, list[ClientWork]] = {}
    for report in reports:
        for name, row in {row.name: row for row in report.busiest_clients}.items():
            by_name.setdefault(name, []).append(row)
    shares = [(sorted(row.share for row in rows)[-weak], name) for name, rows in by_name.items() if len(rows) >= weak]
    for share, name in sorted(shares, reverse=True):
        if share >= SHARE_MIN:
            is_throttled = sum(row.is_throttled for row in by_name[name]) >= weak
            remark = ", and is throttled while others are active" if is_throttled else ""
            yield f"the client {name!r} uses {share:.0%} of the replicas' time{remark}"
