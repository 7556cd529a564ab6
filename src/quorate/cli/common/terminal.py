"""The terminal as the user interface of `quorate.admin`."""

from __future__ import annotations

import signal
import sys
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path

import click

from quorate.admin.ui import UI
from quorate.cli.common.passphrase import ask_passphrase
from quorate.wording import printable


class Terminal(UI):
    """Terminal prompts and output. *as_json* reserves standard output for the result. *is_confirmed* is `--yes`."""

    def __init__(self, as_json: bool = False, is_confirmed: bool = False) -> None:
        self._as_json = as_json
        self._is_confirmed = is_confirmed

    def tell(self, line: str) -> None:
        """Print a line."""
        click.echo(printable(line), err=self._as_json)

    def warn(self, line: str) -> None:
        """Print a warning on standard error."""
        click.echo(printable(f"WARNING: {line}"), err=True)

    def confirm(self, question: str) -> bool:
        """Prompt if there is a terminal and no `--yes`, and return whether it prompted. Raises click.Abort on a no."""
        if self._is_confirmed or not sys.stdin.isatty():
            return False
        handler = signal.signal(signal.SIGINT, signal.default_int_handler)  # asyncio's cannot interrupt a prompt
        try:
            click.confirm(question, err=True, abort=True)
        finally:
            signal.signal(signal.SIGINT, handler)
        return True

    def passphrase(self, path: Path) -> str:
        """Return a key's passphrase, from the environment or a prompt."""
        return ask_passphrase(path)

    def progress(self, what: str, total: int) -> AbstractContextManager[Callable[..., None]]:
        """Return a context manager that shows a progress bar and yields its update callback."""
        from quorate.cli.common.reading_bar import reading_bar  # `rich` is slow to import

        return reading_bar(what, total, not self._as_json)
