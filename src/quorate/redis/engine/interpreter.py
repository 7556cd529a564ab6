"""Runs an operation's commands within its reply size limit and work budget."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from quorate import features
from quorate.redis.engine.catalogue import command_for, command_named
from quorate.redis.engine.command import Call, Command
from quorate.redis.engine.costs import BY_DEFAULT, COSTS
from quorate.redis.engine.errors import (
    ARGUMENT_TOO_LARGE,
    REPLY_HAS_NO_ROOM,
    CommandError,
    NeedsOrder,
    NoSpace,
    ReplyTooLarge,
    string_too_long,
    unknown_command,
)
from quorate.redis.engine.limits import LONGEST_NUMBER
from quorate.redis.engine.memory import OUT_OF_MEMORY
from quorate.redis.engine.permission import check_command
from quorate.redis.engine.scripts.lua_prices import prices_in
from quorate.redis.engine.watcher import discarded_transaction
from quorate.redis.engine.work import A_COMMAND, A_WATCHED_ARGUMENT, AN_ARGUMENT, POSTPONED, OutOfWork, too_much_work

if TYPE_CHECKING:
    from quorate.redis.engine.scripts.lua_script import Sandbox

_POSTPONED: Final = CommandError(POSTPONED).reply
_WITHOUT_ROOM: Final = ReplyTooLarge().reply
_AGGREGATES: Final = b"*%~"
_A_REFUSED_REPLY: Final = 200_000_000
"""Cost of building a reply that turns out too large."""


def run_pipeline(call: Call, commands: list[list[bytes]], may_be_large: bool, done: int = 0) -> bytes:
    """Run a pipeline's commands and return their replies. *done* counts those that the fast path has already run.

    A command that exceeds the budget changes nothing, and neither do later ones. The gateway resends them as a new
    operation. Only an operation's first command fails permanently.
    """
    replies: list[bytes] = []
    try:
        for reply in _replies(call, commands, may_be_large):
            replies.append(reply)
    except OutOfWork:
        if call.keyspace.clock.querying:
            raise NeedsOrder from None
        if not (done or replies):
            what = "script" if commands[0][0].lower().startswith((b"eval", b"fcall")) else "command"
            replies.append(CommandError("ERR " + too_much_work(what, call.limits.work)).reply)
        replies += [_POSTPONED] * (len(commands) - len(replies))
    return b"".join(replies)


def run_transaction(call: Call, commands: list[list[bytes]], may_be_large: bool) -> bytes:
    """Run a transaction's commands and return their replies.

    If they exceed the work budget, the reply size limit or `maxmemory`, roll them back and raise CommandError.
    """
    replies = _replies(call, commands, may_be_large)
    try:
        return call.keyspace.atomically(_all_or_none, call, replies) if call.is_counted else b"".join(replies)
    except OutOfWork:
        reason = too_much_work("transaction", call.limits.work)
        raise CommandError(f"EXECABORT Transaction discarded because {reason}") from None


def _all_or_none(call: Call, replies: Iterator[bytes]) -> bytes:
    found = list(replies)
    if _WITHOUT_ROOM in found:
        raise CommandError(
            "EXECABORT Transaction discarded because its replies exceed the limit of this service: ask for less"
        )
    if call.keyspace.clock.state_format < features.TYPED_REFUSALS:
        if NoSpace(OUT_OF_MEMORY).reply in found:
            raise discarded_transaction(OUT_OF_MEMORY)
    elif call.refusal is not None:
        raise discarded_transaction(call.refusal.decode())
    return b"".join(found)


def _replies(call: Call, commands: list[list[bytes]], may_be_large: bool) -> Iterator[bytes]:
    """Run commands and yield their replies, enforcing the operation's reply size limit.

    Once the limit is reached, the remaining commands are refused without running. A write whose reply would not fit is
    refused before it changes anything (`Call.check_room`); numbers and ids always fit. So an error replaces an
    oversized reply only for a read, or for a script in state format 2. *may_be_large* enables the argument length
    check.
    """
    state_format = call.keyspace.clock.state_format
    always = 0 if state_format < features.PIECES else LONGEST_NUMBER
    for arguments in commands:
        try:
            if call.room <= 0:
                raise ReplyTooLarge
            if may_be_large and max(map(len, arguments)) > call.longest_string:
                is_old = state_format < features.CONFIGURABLE_STRING_LIMIT
                raise CommandError(ARGUMENT_TOO_LARGE) if is_old else string_too_long(call.longest_string)
            reply = _run_one(call, command_for(arguments, state_format), arguments)
            call.room -= len(reply)
            if call.room < 0 and len(reply) > always:
                is_harmless = state_format >= features.PIECES and is_query(arguments, state_format)
                raise ReplyTooLarge if is_harmless else CommandError(REPLY_HAS_NO_ROOM)
        except CommandError as error:
            if isinstance(error, ReplyTooLarge) and state_format >= features.PIECES:
                call.room = 0  # so a gateway can send this command and all after it once more (`pieces.Generous`)
            if isinstance(error, NoSpace):
                call.refusal = error.text
            reply = error.reply
        yield reply


def _run_one(call: Call, command: Command, arguments: list[bytes]) -> bytes:
    clock = call.keyspace.clock
    if command.state_format > clock.state_format:
        raise unknown_command(arguments)
    if call.prefixes:
        check_command(command, arguments, call.prefixes)
    work, watcher, reply = call.work, clock.watcher, b""
    if not call.is_counted:
        return command.handler(call, arguments) if watcher is None else watcher.run(call, command, arguments)
    before, a_line, owed = COSTS.get(command.name, BY_DEFAULT)
    an_argument = AN_ARGUMENT if watcher is None else AN_ARGUMENT + A_WATCHED_ARGUMENT
    work.spend(A_COMMAND + an_argument * len(arguments) + sum(map(len, arguments)))
    if before is not None:
        for amount in before(call, arguments):
            work.spend(amount)
    try:
        reply = command.handler(call, arguments) if watcher is None else watcher.run(call, command, arguments)
    except ReplyTooLarge:
        work.owe(_A_REFUSED_REPLY)
        raise
    finally:
        work.left -= len(reply)
        if work.looked_at:
            work.owe(max(work.looked_at - len(reply), 0))  # a string that is in the reply is paid for once
            work.looked_at = 0
    if a_line and reply[0] in _AGGREGATES:
        work.owe(a_line * reply.count(b"\r\n"))
    if owed is not None:
        work.owe(sum(owed(call, arguments)))
    return reply


class Interpreter:
    """Finds, checks and runs commands for scripts (`command.Interpreter`)."""

    find = staticmethod(command_named)
    run = staticmethod(_run_one)

    def __init__(self) -> None:
        self._sandboxes: dict[int, Sandbox] = {}

    def check(self, call: Call, command: Command, arguments: list[bytes]) -> None:
        """Raise CommandError unless the client may run the command."""
        check_command(command, arguments, call.prefixes)

    def sandbox(self, state_format: int) -> Sandbox:
        """Return the Lua sandbox for a state format. Lua is imported on first use."""
        if state_format not in self._sandboxes:
            from quorate.redis.engine.scripts.lua_script import Sandbox

            self._sandboxes = {state_format: Sandbox(prices_in(state_format))}  # frees that of the previous format
        return self._sandboxes[state_format]


def is_query(arguments: list[bytes], state_format: int) -> bool:
    """Whether a command can be answered without being ordered."""
    try:
        return command_for(arguments, state_format).is_query
    except CommandError:
        return True  # the error is the answer, and it changes nothing
