"""Where commands get the passphrase of an encrypted key: from a file, from the environment, or from the keyboard."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, TypeVar

import click

from quorate.auth.keyfile import (
    PASSPHRASE_FILE_VARIABLE,
    PASSPHRASE_VARIABLE,
    given_passphrase,
    passphrase_of_environment,
    read_passphrase,
)
from quorate.errors import ConfigurationError

_Command = TypeVar("_Command", bound=Callable[..., Any])
_READ_VARIABLE: Final = "QUORATE_PASSPHRASE_PIPE"
"""Environment variable naming a pipe whose passphrase was already read into the environment. A replica that re-executes
itself would find the pipe empty."""
_COPY_VARIABLE: Final = "QUORATE_PASSPHRASE_DESCRIPTOR"
"""Environment variable with the descriptor of a copy of the passphrase in memory."""
_BYTES_MAX: Final = 1 << 16


def passphrase_option(command: _Command) -> _Command:
    """Give a command the option --passphrase-file. Its value is put into the environment, so that processes that the
    command starts find it too."""
    return click.option(
        "--passphrase-file",
        type=click.Path(path_type=Path),
        envvar=PASSPHRASE_FILE_VARIABLE,
        expose_value=False,
        callback=_note,
        help=f"A file with the passphrase of an encrypted key. The default is {PASSPHRASE_VARIABLE} or a prompt.",
    )(command)


def _note(context: click.Context, parameter: click.Parameter, path: Path | None) -> None:
    if path is None:
        return
    if not path.is_fifo():
        os.environ[PASSPHRASE_FILE_VARIABLE] = str(path.absolute())
    elif os.environ.get(_READ_VARIABLE) != str(path):
        os.environ.pop(PASSPHRASE_FILE_VARIABLE, None)
        os.environ |= {PASSPHRASE_VARIABLE: read_passphrase(path), _READ_VARIABLE: str(path)}


def ask_passphrase(path: Path) -> str:
    """The passphrase of a key file, from the environment or typed. It is asked for only once."""
    given = given_passphrase()
    if given is not None:
        return given
    if not sys.stdin.isatty():
        return passphrase_of_environment(path)
    passphrase: str = click.prompt(f"Passphrase of {path}", hide_input=True, err=True)
    os.environ[PASSPHRASE_VARIABLE] = passphrase
    return passphrase


def ask_passphrase_of_replica(path: Path) -> str:
    """The same for a process that may replace itself. Its successor gets a copy, as the file may be gone by then, and
    one bad call makes all replicas restart."""
    from quorate.runtime.exec_state import pass_on

    if (copy := os.environ.get(_COPY_VARIABLE)) is None:
        passphrase = ask_passphrase(path)
        os.environ[_COPY_VARIABLE] = str(pass_on(os.fsencode(passphrase)))
        return passphrase
    try:
        return ask_passphrase(path)  # it may have been changed, along with the key
    except ConfigurationError:
        return os.fsdecode(os.pread(int(copy), _BYTES_MAX, 0))


def choose_passphrase() -> str:
    """A passphrase for new keys, from the environment or typed twice."""
    passphrase = given_passphrase()
    if passphrase is not None:
        return passphrase
    if not sys.stdin.isatty():
        raise ConfigurationError(
            "--encrypt-keys needs a passphrase, and there is no terminal: give --passphrase-file, or set "
            f"{PASSPHRASE_VARIABLE}"
        )
    chosen: str = click.prompt("Passphrase for all keys", hide_input=True, confirmation_prompt=True, err=True)
    return chosen
