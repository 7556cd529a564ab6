"""The terminal as the user interface of `quorate.admin`."""

from __future__ import annotations

import shlex
import signal
import sys
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path

import click

from quorate.admin.ui import UI, NotConfirmed
from quorate.cli.common.options import COMMAND_LINE
from quorate.cli.common.passphrase import ask_passphrase
from quorate.host.own_command import own_name
from quorate.text.wording import printable


def has_terminal() -> bool:
    """Whether somebody can answer a question."""
    return sys.stdin is not None and sys.stdin.isatty()


def _command_line_with(flag: str) -> str:
    words = list(click.get_current_context().meta[COMMAND_LINE])
    words.insert(words.index("--") if "--" in words else len(words), flag)
    return f"{own_name()} {shlex.join(words)}"


class Terminal(UI):
    """Terminal prompts and output. *as_json* reserves standard output for the result. *is_confirmed* says whether
    *flag* was given."""

    def __init__(self, as_json: bool = False, is_confirmed: bool = False, flag: str = "--yes") -> None:
        self._as_json = as_json
        self._is_confirmed = is_confirmed
        self._flag = flag

    def tell(self, line: str) -> None:
        """Print a line."""
        click.echo(printable(line), err=self._as_json)

    def warn(self, line: str) -> None:
        """Print a warning on standard error."""
        click.echo(printable(f"WARNING: {line}"), err=True)

    def confirm(self, question: str) -> bool:
        """Decide, for every command, whether something that may lose or misstate data goes on: only with the flag, or
        after a yes at a terminal. Returns whether it prompted. Raises NotConfirmed, or click.Abort on a no."""
        if self._is_confirmed:
            return False
        if not has_terminal():
            raise NotConfirmed(
                f'nothing was changed, as there is no terminal to ask "{question}" To go on, run: '
                f"{_command_line_with(self._flag)}"
            )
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
