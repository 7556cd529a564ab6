"""Prints everything that commands say. It is readable without colours and without a terminal, and by programs with
`--json`.

Only tables need `rich`, so it is imported when the first one is printed: each replica and most commands start a fifth
sooner without it.
"""

from __future__ import annotations

import json
import shutil
import sys
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final, Literal

import click

from quorate.wording import printable

if TYPE_CHECKING:
    from rich.console import Console
    from rich.table import Table

_WIDTH: Final = 132
"""How wide a table may be if no terminal shows it."""
_GAP: Final = 2
"""The space between two columns."""


def terminal_width() -> int | None:
    """How many columns the terminal has. None: the output goes somewhere else."""
    return shutil.get_terminal_size().columns if sys.stdout is not None and sys.stdout.isatty() else None


def console(width: int | None = None) -> Console:
    """Standard output, for tables of this width."""
    from rich.console import Console

    return Console(width=width or _WIDTH, highlight=False, markup=False, emoji=False)


def iso_time(microseconds: int) -> str:
    """An agreed time, in UTC. One that no calendar holds stays a number."""
    try:
        return datetime.fromtimestamp(microseconds / 1_000_000, UTC).isoformat(timespec="seconds")
    except (OverflowError, ValueError, OSError):
        return f"{microseconds} µs since 1970"


def say(line: str = "") -> None:
    """Print one or more lines for people at once, also into a pipe. Nothing in the text can control the terminal."""
    _write("\n".join(map(printable, line.split("\n"))))


def print_json(value: object) -> None:
    """One JSON document for programs. JSON has an escape for every character that is not printable."""
    text = json.dumps(value, indent=2, ensure_ascii=False)
    _write("\n".join(line if line.isprintable() else _escape_json(line) for line in text.split("\n")))


def _escape_json(line: str) -> str:
    return "".join(letter if letter.isprintable() else json.dumps(letter)[1:-1] for letter in line)


def _write(text: str) -> None:
    click.echo(text)
    if sys.stdout is not None:  # a service manager may start us without one
        sys.stdout.flush()


def print_table(columns: list[str], rows: list[list[str]], right: frozenset[str] = frozenset()) -> None:
    """A table. The columns named in *right* hold numbers. If the terminal is too narrow, there are several tables below
    each other, each with the first column. So nothing is left out, and no line is broken."""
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
    """A table of this width, without the spaces that fill its last column."""
    target = console(width)
    with target.capture() as capture:
        target.print(table)
    _write("\n".join(line.rstrip() for line in capture.get().splitlines()))


def split_columns(widths: list[int], room: int | None) -> list[list[int]]:
    """Which columns belong to which table, so that each fits into *room* if possible. The first column is in all of
    them."""
    tables, taken = [[0]], widths[0]
    for place, width in enumerate(widths[1:], start=1):
        if room is not None and taken + _GAP + width > room and len(tables[-1]) > 1:
            tables.append([0])
            taken = widths[0]
        tables[-1].append(place)
        taken += _GAP + width
    return tables
