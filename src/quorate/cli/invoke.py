"""`quorate invoke`: one operation from the shell."""

from __future__ import annotations

import asyncio
import os
import sys
from pathlib import Path

import click

from quorate.admin.connecting import connect
from quorate.admin.monitors import load_requester
from quorate.cli.common.directory import (
    ForwardingCommand,
    directory_argument,
)
from quorate.cli.common.options import Seconds
from quorate.cli.common.passphrase import ask_passphrase, passphrase_option
from quorate.cli.common.proofs import Answered, invoke_with_receipt, receipt_option
from quorate.errors import RequestFailed
from quorate.exit_codes import ExitCode
from quorate.objects.wire.calls import Returned, decode_answer
from quorate.services.registry import describe, has_classes


class _Operation(ForwardingCommand):
    """The `invoke` command. Operation words that start with a dash must follow `--`, so that a mistyped option is
    noticed."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parse the arguments, suggesting `--` after an unknown option."""
        try:
            return super().parse_args(ctx, args)
        except click.NoSuchOption as error:
            remedy = f"If {error.option_name} is part of the operation, write -- before the operation."
            text = f"{error.message.rstrip('.')}. {remedy}"
            raise click.NoSuchOption(error.option_name, text, error.possibilities, ctx) from None


@click.command(cls=_Operation)
@directory_argument
@click.argument("operation", nargs=-1, required=True)
@click.option(
    "--timeout",
    default=10.0,
    show_default=True,
    type=Seconds(),
    help="Seconds to wait for enough matching replies.",
)
@receipt_option
@passphrase_option
def invoke(directory: Path, operation: tuple[str, ...], timeout: float, receipt: Path | None) -> None:
    """Execute OPERATION once, as the client of DIRECTORY.

    For the service redis OPERATION is a command; other services get its words, joined by spaces. The answer is printed
    once a quorum of replicas (2f+1 of 3f+1) has sent the same one; with read_only_path off, f+1 final replies are
    enough. It is quoted in a terminal, and unchanged in a pipe. After a timeout the operation may still be executed.

    \b
    Example:  quorate invoke quorate-data/client -- SET greeting hello

    Exit codes: 0 executed; 1 the service answered with an error or failed, or the request timed out; 2 DIRECTORY is
    wrong; 6 it was executed, and has no receipt.
    """
    _, configuration = load_requester(directory, ask_passphrase)
    service = describe(configuration.service)
    encoded = service.encode([os.fsencode(word) for word in operation])
    answered = asyncio.run(_invoke(directory, encoded, timeout, receipt))
    result = answered.result
    if has_classes(configuration.service) and not isinstance(decode_answer(result), Returned):
        raise RequestFailed("the operation failed: call a method with `quorate objects call`")
    click.echo(service.for_people(result) if sys.stdout.isatty() else service.for_programs(result))
    if service.is_error(result):
        sys.exit(ExitCode.FAILED)
    answered.exit_if_receipt_is_missing()


async def _invoke(directory: Path, operation: bytes, timeout: float, receipt: Path | None) -> Answered:
    async with connect(directory, timeout) as client:
        return await invoke_with_receipt(client, operation, timeout, receipt)
