"""The rules in docs/internals/protocol.md."""

from __future__ import annotations

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
PAGE = (ROOT / "docs" / "internals" / "protocol.md").read_text()


def rows(columns: int) -> list[list[str]]:
    """The rows of the page's tables that have so many columns, without their heads."""
    cells = [
        [cell.strip() for cell in line.strip("| \n").split(" | ")] for line in PAGE.splitlines() if line[:1] == "|"
    ]
    return [row for row in cells if len(row) == columns and row[0] != "message" and not row[0].startswith("-")]


_RULE = re.compile(r"^- \*\*([A-Z]+-\w+)\.\*\* (.+) \((?:([^()]+): )?(`[\w.]+`)(?:; (`[^()]+`))?\)$", re.M)
RULES = [list(rule.groups("-")) for rule in _RULE.finditer(PAGE)]
"""Id, rule, source or a dash, Python function, and Rust functions or a dash."""
