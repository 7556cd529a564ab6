"""Command output: text and tables that need no colours or terminal, and JSON.

`rich` is imported only for tables, which cuts a fifth off the startup time of replicas and most commands.
"""

from __future__ import annotations

import json
import shutil
import sys
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final, Literal

import click

from quorate.text.wording import printable

if TYPE_CHECKING:
    from rich.console import Console
    from rich.table import Table

_WIDTH: Final = 132
"""Maximum table width when the output is not a terminal."""
_GAP: Final = 2
"""The space between two columns."""


def terminal_width() -> int | None:
    """Return the terminal's width, or None if standard output is not a terminal."""
    return shutil.get_terminal_size().columns if sys.stdout is not None and sys.stdout.isatty() else None


def console(width: int | None = None) -> Console:
    """Return a plain `rich` console on standard output."""
    from rich.console import Console

    return Console(width=width or _WIDTH, highlight=False, markup=False, emoji=False)


def iso_time(microseconds: int, precision: str = "seconds") -> str:
    """Format an agreed time as ISO 8601 in UTC, or as a number if it is out of range."""
    try:
        return datetime.fromtimestamp(microseconds / 1_000_000, UTC).isoformat(timespec=precision)
    except (OverflowError, ValueError, OSError):
        return f"{microseconds} µs since 1970"


def say(line: str = "") -> None:
    """Print and flush text, with control characters escaped."""
    _write("\n".join(map(printable, line.split("\n"))))


def print_json(value: object) -> None:
    """Print one JSON document, with unprintable characters escaped."""
    text = json.dumps(value, indent=2, ensure_ascii=False)
    _write("\n".join(line if line.isprintable() else _escape_json(line) for line in text.split("\n")))


def _escape_json(line: str) -> str:
    return "".join(letter if letter.isprintable() else json.dumps(letter)[1:-1] for letter in line)


def _write(text: str) -> None:
    click.echo(text)
    if sys.stdout is not None:  # a service manager may start us without one
        sys.stdout.flush()


def print_table(columns: list[str], rows: list[list[str]], right: frozenset[str] = frozenset()) -> None:
    """Print a table, right-aligning the columns in *right*. On a narrow terminal it is split into several tables that
    repeat the first column, so nothing is cut or wrapped."""
    from rich.cells import cell_len
    from rich.table import Table
    from rich.text import Text

    rows = [[printable(cell) for cell in row] for row in rows]
    widths = [
        max(cell_len(line) for text in (title, *(row[place] for row in rows)) for line in text.split("\n"))
        for place, title in enumerate(columns)
    ]
    for number, places in enumerate(split_columns(widths, terminal_width())):
        if number:
            say()
        table = Table(box=None, pad_edge=False, header_style="bold")
        for place in places:
            justify: Literal["left", "right"] = "right" if columns[place] in right else "left"
            table.add_column(columns[place], justify=justify, no_wrap=True)
        for row in rows:
            table.add_row(*(Text(row[place]) for place in places))
        print_trimmed(table, sum(widths) + _GAP * len(widths))


def print_trimmed(table: Table, width: int | None) -> None:
    """Print a table without trailing spaces."""
    target = console(width)
    with target.capture() as capture:
        target.print(table)
    _write("\n".join(line.rstrip() for line in capture.get().splitlines()))


def split_columns(widths: list[int], room: int | None) -> list[list[int]]:
    """Group column indexes into tables no wider than *room*, if possible. The first column is in all of them."""
    tables, taken = [[0]], widths[0]
    for place, width in enumerate(widths[1:], start=1):
        if room is not None and taken + _GAP + width > room and len(tables[-1]) > 1:
            tables.append([0])
            taken = widths[0]
        tables[-1].append(place)
        taken += _GAP + width
    return tables
