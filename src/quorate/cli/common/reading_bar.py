"""A progress bar for the commands that read a backup."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from rich.console import Console
from rich.progress import BarColumn, Progress, TextColumn


@contextmanager
def reading_bar(what: str, total: int, visible: bool) -> Iterator[Callable[..., None]]:
    """Show a progress bar for reading a file."""
    console = Console(stderr=True, soft_wrap=True)
    hidden = not (visible and console.is_terminal)
    columns = (TextColumn("{task.description}"), BarColumn(), TextColumn("{task.percentage:>3.0f} %"))
    with Progress(*columns, console=console, disable=hidden, transient=True) as progress:
        task = progress.add_task(what, total=total)
        yield lambda position, step=what: progress.update(task, completed=position, description=step)
