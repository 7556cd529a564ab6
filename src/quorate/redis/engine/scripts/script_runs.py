"""Runs a script or function within an operation, using the Lua runtime of the current state format.

Since format 3, a script that Quorate aborts is rolled back. One that raises an error keeps its changes, as in Redis.
Lua is imported on first use.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

from quorate import features
from quorate.redis.engine.command import Call, Command, Kind
from quorate.redis.engine.commands.streams import reading_of
from quorate.redis.engine.errors import REPLY_TOO_LARGE, CommandError, NoSpace, OutOfHeadroom, ReplyTooLarge
from quorate.redis.engine.limits import LONGEST_NUMBER, SCRIPT_MEMORY, SCRIPT_STEPS_A_START, SCRIPT_STEPS_AN_OPERATION
from quorate.redis.engine.memory import GROWING
from quorate.redis.engine.reply import RESP2, RESP3
from quorate.redis.engine.scripts.lua_prices import FORMAT_3, Prices
from quorate.redis.engine.sizes import ELEMENT_BYTES
from quorate.redis.engine.work import POSTPONED, OutOfMemory

if TYPE_CHECKING:
    from quorate.legacy.lua.script import OldLuaScript

NOT_IN_SCRIPTS = frozenset(
    {
        *("blmove", "blpop", "brpop", "brpoplpush", "bzpopmax", "bzpopmin"),
        *("config", "eval", "eval_ro", "evalsha", "evalsha_ro", "fcall", "fcall_ro", "function", "script"),
    }
)
_RESERVED_REPLIES = (CommandError(REPLY_TOO_LARGE).reply, CommandError(POSTPONED).reply)
"""Replies that make a gateway resend a command. A script that returned one would run twice."""
_MOVING = frozenset({"lmove", "rpoplpush"})
"""Commands that change two lists, and take twice as long as other writes."""
_LONGEST_SUBCOMMAND = 32
_TOO_MUCH_MEMORY = f"ERR the script needs more than {SCRIPT_MEMORY >> 20} MB of memory, and has changed nothing"

Given = tuple[list[bytes], list[bytes]]
"""The keys and the other arguments of a script."""


class Script(NamedTuple):
    """A script, or a function of a library."""

    source: bytes
    digest: bytes
    function: bytes | None = None
    """The function to call, if the source is a library."""


def check_script(call: Call, script: Script) -> bytes:
    """Compile a script. Return the error reply, or empty bytes if it is valid."""
    if not call.is_counted:
        return _run_old(call, False, lambda lua: lua.check(script.source))
    call.keyspace.denied_scripts.check(call.client, call.keyspace.clock.state_format)
    sandbox = call.interpreter.sandbox(call.keyspace.clock.state_format)
    return sandbox.compile(script.source, script.digest, False, call.work)[1]


def run_script(call: Call, script: Script, given: Given | None, may_write: bool) -> bytes:
    """Run a script or function and return its reply. Raises CommandError and OutOfWork.

    If *given* is None, a library is only loaded, and the reply lists its functions: name, description or null, flags.
    """
    source, digest, function = script
    protocol, work = 2 if given is None else call.dialect.version, call.work
    if not call.is_counted:
        if given is None:
            return _run_old(call, may_write, lambda lua: lua.load(source))
        if function is None:
            return _run_old(call, may_write, lambda lua: lua.evaluate(source, digest, *given, protocol))
        return _run_old(call, may_write, lambda lua: lua.call(source, function, *given, protocol))
    call.keyspace.denied_scripts.check(call.client, call.keyspace.clock.state_format)
    sandbox = call.interpreter.sandbox(call.keyspace.clock.state_format)
    bytecode, problem = sandbox.compile(source, digest, function is not None, work)
    if problem:
        return problem
    call.scripts += 1
    call.keyspace.memory.settle()  # charge for this before saving the budget, as a retry would not repeat it
    before = work.left, work.largest_split

    def run(is_alone: bool) -> bytes:
        context = _CallContext(call.for_script(call.scripts), may_write, sandbox.prices)
        reply = sandbox.run(context, (digest, bytecode, function), given, protocol, is_alone)
        if given is not None and len(reply) > LONGEST_NUMBER:
            call.check_room(reply)  # roll back, or data that the script popped would be lost
        if reply in _RESERVED_REPLIES and call.keyspace.clock.state_format >= features.TYPED_REFUSALS:
            return reply[:-2] + b" (returned by the script)\r\n"
        return reply

    for is_alone in (False, True):
        try:
            return call.keyspace.atomically(run, is_alone)
        except OutOfMemory:
            work.left, work.largest_split = before  # how far the first attempt gets differs between replicas
    work.left = 0
    raise CommandError(_TOO_MUCH_MEMORY)


def _run_old(call: Call, may_write: bool, run: Callable[[OldLuaScript], bytes]) -> bytes:
    from quorate.legacy.lua.script import OldLuaScript

    context = _CallContext(call, may_write)
    if call.script_steps <= 0:
        raise CommandError(
            f"ERR the scripts before this one needed {SCRIPT_STEPS_AN_OPERATION} steps: send fewer at once"
        )
    lua = OldLuaScript(context.execute, context.is_allowed)
    database, dialect, room = call.database, call.dialect, call.room
    call.room = max(call.limits.largest_reply, call.longest_string)  # the replies go to the script
    try:
        return run(lua)
    finally:
        call.script_steps -= lua.used + SCRIPT_STEPS_A_START
        call.database, call.dialect, call.room = database, dialect, room


class _CallContext:
    """Executes the commands that a script issues. Satisfies `lua_script.ScriptContext`."""

    def __init__(self, call: Call, may_write: bool, prices: Prices = FORMAT_3) -> None:
        self._call = call
        self._may_write = may_write
        self._prices = prices
        self._checked: dict[tuple[bytes, int], tuple[Command, bool]] = {}
        """Cached results of `_find`, by command name and argument count."""
        self.work = call.work

    def execute(self, protocol: int, words: list[bytes]) -> bytes:
        """Execute a command for the script, and return its reply."""
        call, is_write = self._call, False
        call.dialect = RESP3 if protocol == 3 else RESP2
        try:
            command, is_write = self._checked.get((words[0], len(words))) or self._find(words)
            if is_write and not self._may_write:
                raise CommandError("ERR Write commands are not allowed from read-only scripts.")
            if is_write:
                call.work.left -= self._prices.moving_write if command.name in _MOVING else self._prices.write
            if command.name in GROWING:  # a script can make arguments that are much larger than its request
                call.work.grow(sum(map(len, words)) + ELEMENT_BYTES * len(words))
            reply = call.interpreter.run(call, command, words)
        except CommandError as error:
            if call.is_counted and isinstance(error, ReplyTooLarge | OutOfHeadroom):
                raise  # the limit is Quorate's, so the script is ended and undone
            call.work.owe(self._prices.failed_command)
            reply = error.reply
            if isinstance(error, NoSpace):
                return reply
        watcher = call.keyspace.clock.watcher
        if watcher is not None and is_write and call.is_counted:
            watcher.is_full = False  # as in Redis, `maxmemory` does not abort a script after its first write
        return reply

    def is_allowed(self, words: list[bytes]) -> bool | None:
        """Whether the client may run a command, or None if the command is unknown."""
        command = self._call.interpreter.find(words[0], self._call.keyspace.clock.state_format)
        if command is None:
            return None
        try:
            self._call.interpreter.check(self._call, command, words)
        except CommandError:
            return False
        return not self._is_denied(command, words)

    def seed(self) -> int:
        """A random number that all replicas agree on."""
        return self._call.choices.below(1 << 32)

    def _is_denied(self, command: Command, words: list[bytes]) -> bool:
        subcommand = b"".join(words[1:2])[:_LONGEST_SUBCOMMAND].lower().decode("latin-1")
        return not self._call.denied.isdisjoint((command.name, f"{command.name}|{subcommand}"))

    def _find(self, words: list[bytes]) -> tuple[Command, bool]:
        """Look up a script's command, and return (command, whether it writes). Raises CommandError if forbidden."""
        command = self._call.interpreter.find(words[0], self._call.keyspace.clock.state_format)
        if command is None:
            raise CommandError("ERR Unknown Redis command called from script")
        if len(words) != command.arity and not command.accepts(len(words)):
            raise CommandError("ERR Wrong number of args calling Redis command from script")
        if command.name in NOT_IN_SCRIPTS:
            raise CommandError("ERR This Redis command is not allowed from script")
        if self._call.denied and self._is_denied(command, words):
            raise CommandError("ERR The user executing the script can't run this command or subcommand")
        may_block = command.name in ("xread", "xreadgroup")
        if may_block and reading_of(words).milliseconds is not None:
            raise CommandError(f"ERR {command.name} command is not allowed with BLOCK option from scripts")
        found = command, Kind.WRITE in command.kind
        if not (may_block or self._call.denied):  # those checks depend on the arguments
            self._checked[words[0], len(words)] = found
        return found
