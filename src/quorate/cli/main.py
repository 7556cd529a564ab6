"""The `quorate` entry point: lazily imported commands, and error reporting."""

from __future__ import annotations

import errno
import gc
import importlib
import os
import sys
from contextlib import suppress
from difflib import get_close_matches
from typing import Final, NamedTuple, cast

import click

import quorate
from quorate.cli.common.options import COMMAND_LINE, WANTS_JSON
from quorate.cli.common.output import print_json
from quorate.errors import AwaitsApproval, ConfigurationError, QuorateError
from quorate.exit_codes import ExitCode
from quorate.host import system
from quorate.local.parent import end_with_parent
from quorate.text.wording import printable

_UNWRITABLE: Final = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EIO, errno.EBADF})
"""Errors after which an open file, such as standard output, accepts nothing more. Click handles a closed pipe
itself."""


class Failure(click.ClickException):
    """The cluster is unhealthy, or the command has failed."""

    exit_code = ExitCode.FAILED


class BadInput(click.ClickException):
    """The command line, a file or a folder is wrong."""

    exit_code = ExitCode.BAD_INPUT


class _Command(NamedTuple):
    """A command's import path and summary, available without importing it."""

    target: str
    help: str
    executes_service: bool = False
    """Whether it may run a user's service, and so needs the replicas' hash seed. `replica` and `up` know their service,
    and choose the seed themselves."""


GROUPS: Final = {
    "Run a cluster": {
        "up": _Command("quorate.cli.up:up", "Start a cluster on this machine, with a gateway for Redis clients."),
        "init": _Command("quorate.cli.init:init", "Make the folders of a new cluster."),
        "replica": _Command("quorate.cli.replica:replica", "Run one replica."),
        "gateway": _Command("quorate.cli.gateway:gateway", "Run a gateway for the clients of another protocol."),
    },
    "Use it": {
        "invoke": _Command("quorate.cli.invoke:invoke", "Execute one operation."),
        "objects": _Command("quorate.cli.objects:objects", "List, show and call replicated objects."),
        "mount": _Command("quorate.cli.mount:mount", "Mount the cluster's files on a folder."),
        "files": _Command("quorate.cli.files:files", "List, copy and remove the cluster's files, without a mount."),
        "bench": _Command("quorate.cli.bench:bench", "Measure throughput and latency."),
        "redis": _Command("quorate.cli.redis:redis", "Import and export data; restrict scripts and FLUSHALL."),
        "check": _Command("quorate.cli.check:check", "Find non-determinism in replicated classes."),
    },
    "Operate it": {
        "status": _Command("quorate.cli.status:status", "Show the health of each replica, and what to do."),
        "doctor": _Command("quorate.cli.doctor:doctor", "Examine links, disks, clocks and backups; pack a bug report."),
        "rolling": _Command("quorate.cli.rolling:rolling", "Restart the replicas one at a time, without downtime."),
        "primary": _Command("quorate.cli.primary:primary", "Move the primary to another replica."),
        "client": _Command("quorate.cli.client:client", "Access control: add, list and revoke clients."),
        "volume": _Command("quorate.cli.volume:volume", "Manage volumes and quotas; show who holds locks."),
        "member": _Command("quorate.cli.member:member", "Add, remove, replace and move replicas, without downtime."),
        "settings": _Command("quorate.cli.settings:settings", "Show the settings, or change them without downtime."),
        "stage": _Command("quorate.cli.stage:stage", "Stage a new version of replicated classes."),
        "upgrade": _Command("quorate.cli.upgrade:upgrade", "Switch to staged classes, or finish a rolling upgrade."),
        "recover": _Command("quorate.cli.recover:recover", "Recover a replica that was compromised or lost its disk."),
        "repair": _Command(
            "quorate.cli.repair:repair",
            "Show how replicas have diverged, and repair the cluster.",
            executes_service=True,
        ),
        "skip": _Command("quorate.cli.skip:skip", "Skip an operation or a batch that stops every replica."),
        "reset-time": _Command("quorate.cli.reset_time:reset_time", "Set the cluster's time back to the clocks."),
    },
    "Run it with others": {
        "found": _Command(
            "quorate.cli.founding:found", "Assemble a cluster from its members' public files.", executes_service=True
        ),
        "join": _Command("quorate.cli.founding:join", "Install cluster.toml in a replica or client folder."),
        "proposal": _Command("quorate.cli.proposals:proposal", "Require approvals; list, approve and withdraw."),
        "audit": _Command("quorate.cli.proposals:audit", "Show which administrators have changed what."),
        "receipt": _Command("quorate.cli.receipt:receipt", "Check the receipt of an operation, without a cluster."),
        "evidence": _Command("quorate.cli.evidence:evidence", "Gather and check evidence that a replica has lied."),
        "endorse": _Command(
            "quorate.cli.founding:endorse", "Endorse the successor of a lost cluster.", executes_service=True
        ),
    },
    "Back it up": {
        "backup": _Command(
            "quorate.cli.backup:backup", "Write a signed backup of a cluster to a file.", executes_service=True
        ),
        "verify": _Command("quorate.cli.backup:verify_backup", "Check a backup, without a cluster."),
        "restore": _Command("quorate.cli.backup:restore", "Restore a cluster from a backup.", executes_service=True),
        "history": _Command(
            "quorate.cli.history:history", "List who did what, from incremental backups.", executes_service=True
        ),
    },
    "Test the protocol": {
        "sim": _Command("quorate.cli.laboratory.sim:sim", "Run deterministic simulations with faults."),
        "campaign": _Command("quorate.cli.laboratory.campaign:campaign", "Run many simulations, and write a report."),
        "explore": _Command(
            "quorate.cli.laboratory.explore:explore", "Model checking: explore small clusters exhaustively."
        ),
        "twins": _Command(
            "quorate.cli.laboratory.twins:twins", "Run replicas twice under one identity, in every partition."
        ),
        "attack": _Command(
            "quorate.cli.laboratory.attack:attack", "Turn replicas of a running laboratory into traitors."
        ),
        "chaos": _Command(
            "quorate.cli.laboratory.chaos:chaos",
            "Inject faults into real processes, and check linearizability.",
            executes_service=True,
        ),
    },
    "Learn the protocol": {
        "lab": _Command("quorate.cli.laboratory.lab:lab", "Watch the protocol run in your browser, and break it."),
        "play": _Command("quorate.cli.laboratory.play:play", "Play a lesson on PBFT: who says what to whom."),
        "generals": _Command("quorate.cli.laboratory.generals:generals", "The Byzantine Generals: OM(m) and SM(m)."),
    },
}
"""The commands under their headings, for `quorate --help` and for the manual's reference."""
LISTED: Final = {name: command for group in GROUPS.values() for name, command in group.items()}
COMMANDS: Final = LISTED | {
    "lab-replica": _Command("quorate.lab.attack.replica:lab_replica", "Run one replica of a laboratory."),
}
"""All commands, including the internal ones."""


class LazyGroup(click.Group):
    """A group that imports a command only when it is called, so that no command waits for the imports of others."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the names of all commands, in the order of `COMMANDS`."""
        return list(COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Import the command."""
        command = COMMANDS.get(cmd_name)
        if command is None:
            return None
        module, _, attribute = command.target.partition(":")
        return cast(click.Command, getattr(importlib.import_module(module), attribute))

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Find the command. If there is none, suggest those with a similar name."""
        alike = get_close_matches(args[0], LISTED)
        if alike and args[0] not in COMMANDS:
            ctx.fail(f"No such command {args[0]!r}. Did you mean {' or '.join(map(repr, alike))}?")
        ctx.meta[COMMAND_LINE] = tuple(args)
        return super().resolve_command(ctx, args)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the commands into the help, grouped and aligned."""
        width = max(map(len, LISTED))
        for title, group in GROUPS.items():
            with formatter.section(title):
                formatter.write_dl([(name.ljust(width), command.help) for name, command in group.items()])

    def format_epilog(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the exit codes, below the commands."""
        with formatter.section("Exit codes"):
            formatter.write_dl([(str(code), code.meaning) for code in ExitCode])

    def invoke(self, ctx: click.Context) -> object:
        """Run the command. An error of Quorate becomes one line and an exit code."""
        try:
            return super().invoke(ctx)
        except AwaitsApproval as waiting:
            click.echo(f"{waiting}; the others run `quorate proposal approve`", err=True)
            if ctx.meta.get(WANTS_JSON):
                print_json({"proposal": waiting.proposal, "approvals": waiting.approvals, "needed": waiting.needed})
            ctx.exit(ExitCode.AWAITS_APPROVAL)
        except QuorateError as error:
            kind = BadInput if isinstance(error, ConfigurationError) else Failure
            raise kind(printable(str(error))) from error
        except PermissionError as error:
            if error.filename is None:
                raise
            remedy = "run the command as its owner, or give this user access"
            raise BadInput(printable(f"{os.fsdecode(error.filename)}: {error.strerror}; {remedy}")) from error


@click.group(cls=LazyGroup, context_settings={"help_option_names": ["-h", "--help"]})
@click.version_option(quorate.__version__, prog_name="quorate")
def cli() -> None:
    """Byzantine fault tolerance for Python: Castro and Liskov's PBFT.

    A cluster of 3f+1 replicas stays correct while f of them crash, lie or are compromised.

    Name a cluster with the argument DIRECTORY or with --dir; the default is $QUORATE_DIR, or quorate-data. To pass an
    optional argument, name the cluster too, as in `quorate files ls shop /notes`. `invoke` and `rolling` use the
    default cluster if no argument comes before `--`.

    \b
    Example:  quorate up
              redis-cli set greeting hello
    """


def main() -> None:
    """The entry point of the command `quorate`."""
    if not system.IS_UNIX and set(sys.argv[1:2]) & (COMMANDS.keys() - {"receipt"}):
        sys.exit("Error: only `quorate receipt` runs on Windows; use WSL for the other commands")
    end_with_parent()
    if any(name in COMMANDS and COMMANDS[name].executes_service for name in sys.argv[1:2]):
        from quorate.runtime.lifetime import use_common_hash_seed

        use_common_hash_seed(None)
    if len(sys.argv) > 1:
        _preload(sys.argv[1])
    try:
        cli(prog_name="quorate")
    except OSError as error:
        if error.filename is not None or error.errno not in _UNWRITABLE:
            raise
        _give_up_output()
        with suppress(OSError):
            click.echo(f"Error: the output cannot be written: {error.strerror}", err=True)
        sys.exit(Failure.exit_code)


def _preload(command: str) -> None:
    """Import a command with the garbage collector off. Modules live as long as the process, so scanning them during
    the import and again at exit only wastes CPU time."""
    gc.disable()
    cli.get_command(click.Context(cli), command)
    gc.freeze()
    gc.enable()


def _give_up_output() -> None:
    """Flush standard output, or discard its buffer if that fails, so that Python reports no error at exit."""
    try:
        sys.stdout.flush()
    except OSError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
