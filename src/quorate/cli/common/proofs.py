"""Shared options and helpers of the receipt and evidence commands."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeVar

import click

from quorate.cli.common.directory import DEFAULT_HELP, keys_or_default
from quorate.client.aio import AsyncClient
from quorate.errors import ConfigurationError, NoReceipt
from quorate.exit_codes import ExitCode
from quorate.proofs.trust import Anchor, anchor_of
from quorate.text.wording import printable

_Command = TypeVar("_Command", bound=Callable[..., Any])


def trust_options(command: _Command) -> _Command:
    """Decorator that adds --keys and --fingerprint."""
    keys = f"The public keys to trust: the cluster's folder, a member's folder, or a cluster.toml.  {DEFAULT_HELP}"
    command = click.option("--fingerprint", metavar="HEX", help="Instead of --keys: the cluster's fingerprint.")(
        command
    )
    return click.option("--keys", "--dir", type=click.Path(path_type=Path), help=keys)(command)


def chosen_anchor(keys: Path | None, fingerprint: str | None) -> tuple[Anchor, str]:
    """Return the trust anchor selected by `trust_options`, and its description."""
    keys = keys_or_default(keys, fingerprint)
    if (keys is None) == (fingerprint is None):
        raise ConfigurationError("say whose signatures you trust: give either --keys DIR or --fingerprint HEX")
    return anchor_of(keys, fingerprint), f"the fingerprint {fingerprint}" if keys is None else f"the keys in {keys}"


def _check_new_file(ctx: click.Context, param: click.Parameter, path: Path | None) -> Path | None:
    """Check before execution that the receipt file is new and writable: a receipt cannot be fetched again."""
    if path == Path("-"):
        raise click.BadParameter("standard output has the result: name a file.")
    if path is not None and os.path.lexists(path):
        raise click.BadParameter(f"{path} exists: choose another name.")
    if path is not None and not (path.parent.is_dir() and os.access(path.parent, os.W_OK | os.X_OK)):
        raise click.BadParameter(f"{path.parent} is no folder that can be written to.")
    return path


receipt_option: Final = click.option(
    "--receipt",
    metavar="FILE",
    type=click.Path(path_type=Path),
    callback=_check_new_file,
    help="Write a receipt to this new file, for `quorate receipt verify`.",
)


class Answered(NamedTuple):
    """The result of an executed operation, and whether its receipt is missing."""

    result: bytes
    is_receipt_missing: bool = False

    def exit_if_receipt_is_missing(self) -> None:
        """Exit with `ExitCode.NO_RECEIPT` if the receipt is missing. Call this after printing the result."""
        if self.is_receipt_missing:
            sys.exit(ExitCode.NO_RECEIPT)


async def invoke_with_receipt(client: AsyncClient, operation: bytes, timeout: float, file: Path | None) -> Answered:
    """Execute an operation, and write its receipt if there is a *file*."""
    if file is None:
        return Answered(await client.invoke(operation, timeout))
    try:
        result, receipt = await client.with_receipt(operation, timeout=timeout)
    except NoReceipt as error:
        click.echo(printable(f"Error: {error}"), err=True)
        return Answered(error.result, is_receipt_missing=True)
    try:
        receipt.save(file)
    except OSError as error:
        problem = f"the operation was executed, but {file} cannot be written: {error.strerror}. Its receipt follows."
        click.echo(f"Error: {printable(problem)}\n{receipt.to_bytes().decode()}", err=True)
        return Answered(result, is_receipt_missing=True)
    return Answered(result)
