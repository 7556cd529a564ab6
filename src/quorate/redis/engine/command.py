"""Command table entries, and the context passed to their handlers."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from enum import Flag, auto
from typing import TYPE_CHECKING, NamedTuple, Protocol

from quorate import features
from quorate.redis.engine.choice import Choices
from quorate.redis.engine.database import Database
from quorate.redis.engine.errors import (
    STRING_TOO_LONG,
    CommandError,
    ReplyTooLarge,
    string_too_long,
    unknown_subcommand,
    wrong_arity,
)
from quorate.redis.engine.keyspace import Keyspace
from quorate.redis.engine.limits import LONGEST_STRING, SCRIPT_STEPS_AN_OPERATION, Limits
from quorate.redis.engine.operation import Pipeline, Transaction
from quorate.redis.engine.reply import RESP2, RESP3, Dialect
from quorate.redis.engine.work import UNLIMITED

if TYPE_CHECKING:
    from quorate.redis.engine.scripts.lua_script import Sandbox


class Interpreter(Protocol):
    """Finds and runs commands, for scripts."""

    def find(self, name: bytes, state_format: int) -> Command | None:
        """Return the command called *name*, or None if it is unknown in *state_format*."""

    def check(self, call: Call, command: Command, arguments: list[bytes]) -> None:
        """Raise CommandError unless the client may run the command."""

    def run(self, call: Call, command: Command, arguments: list[bytes]) -> bytes:
        """Run a command whose arity has been checked, and return its reply. Raises CommandError and OutOfWork."""

    def sandbox(self, state_format: int) -> Sandbox:
        """Return the Lua sandbox for a state format."""


class Call:
    """The execution context of one operation, passed to each command handler."""

    __slots__ = (
        *("_choices", "_seed", "client", "database", "denied", "dialect", "interpreter", "is_counted", "keyspace"),
        *("limits", "longest_string", "microseconds", "prefixes", "refusal", "room", "script_steps", "scripts", "work"),
    )

    def __init__(
        self,
        keyspace: Keyspace,
        limits: Limits,
        operation: Pipeline | Transaction,
        microseconds: int,
        seed: bytes,
        prefixes: tuple[bytes, ...],
        interpreter: Interpreter,
        client: bytes = b"",
    ) -> None:
        self.client = client
        self.interpreter = interpreter
        self.keyspace = keyspace
        self.limits = limits
        self.database: Database = keyspace.databases[operation.database]
        self.dialect: Dialect = RESP2 if operation.protocol == 2 else RESP3
        self.microseconds = microseconds
        """The agreed time. It is 0 in a query, which never runs a command that needs the time."""
        self.prefixes = prefixes
        """The key prefixes that the client may use. Empty allows all keys."""
        is_fixed = keyspace.clock.state_format < features.CONFIGURABLE_STRING_LIMIT
        self.longest_string = LONGEST_STRING if is_fixed else keyspace.longest_string
        """Maximum string length in bytes."""
        self.room = limits.largest_reply
        """Remaining reply bytes of the operation."""
        self.script_steps = SCRIPT_STEPS_AN_OPERATION
        """Number of Lua instructions that the operation's scripts may still run. Used only in state format 2."""
        self.is_counted = keyspace.clock.state_format >= features.WORK_BUDGET
        """Whether the operation has a budget of work."""
        self.work = keyspace.work
        self.work.begin(limits.work if self.is_counted else UNLIMITED)
        self.denied: frozenset[str] = frozenset()
        """Commands and subcommands that the caller's scripts may not run."""
        self.scripts = 0
        """Number of scripts that the operation has run."""
        self.refusal: bytes | None = None
        """The error of a command refused for lack of memory or disk, outside scripts."""
        self._seed = seed
        self._choices: Choices | None = None

    @property
    def choices(self) -> Choices:
        """Random choices, one stream for the whole operation."""
        if self._choices is None:
            self._choices = Choices(self._seed, self.keyspace.clock.version)
        return self._choices

    def for_script(self, number: int) -> Call:
        """Return a separate context for the operation's script *number*, so that SELECT and the like end with the
        script. It has its own random stream, so a rerun makes the same choices."""
        clone = Call.__new__(Call)
        clone.client, clone.interpreter, clone.keyspace, clone.limits = (
            self.client,
            self.interpreter,
            self.keyspace,
            self.limits,
        )
        clone.database, clone.microseconds, clone.prefixes = self.database, self.microseconds, self.prefixes
        clone.longest_string, clone.is_counted, clone.work = self.longest_string, self.is_counted, self.work
        clone.denied = self.denied
        clone.room = max(self.limits.largest_reply, self.longest_string)  # the replies go to the script
        clone._seed, clone._choices = b"%b script %d " % (self._seed, number), None
        return clone

    def check_length(self, size: int) -> None:
        """Raise CommandError if *size* exceeds the maximum string length."""
        if size > self.longest_string:
            is_old = self.keyspace.clock.state_format < features.CONFIGURABLE_STRING_LIMIT
            raise CommandError(STRING_TOO_LONG) if is_old else string_too_long(self.longest_string)

    def check_room(self, reply: bytes) -> None:
        """Raise CommandError if *reply* exceeds the remaining reply bytes. A write whose reply is more than a number or
        an id calls this before changing anything."""
        if len(reply) > self.room and self.keyspace.clock.state_format >= features.PIECES:
            self.room = 0  # later commands assume that the client got this reply
            raise ReplyTooLarge


Handler = Callable[[Call, list[bytes]], bytes]
"""A command handler: takes the context and the arguments (command name first), and returns the encoded reply.

If it raises CommandError, it must not have changed anything.
"""


class Kind(Flag):
    """Command flags, which decide whether a command must be ordered."""

    READ = auto()
    """The command is read-only."""
    WRITE = auto()
    """The command may modify keys."""
    UNSTEADY = auto()
    """The reply depends on the agreed time or on randomness, so even a read is ordered."""


class Keys(NamedTuple):
    """Which arguments are keys, as COMMAND INFO says it: the first one, the last one (negative: counted from the end),
    and the step."""

    first: int = 0
    last: int = 0
    step: int = 0


ONE_KEY = Keys(1, 1, 1)
TWO_KEYS = Keys(1, 2, 1)
ALL_KEYS = Keys(1, -1, 1)
NO_KEYS = Keys()


def is_arity_right(arity: int, argument_count: int) -> bool:
    """Whether *argument_count*, including the command name, satisfies *arity*. A negative arity is a minimum."""
    return argument_count == arity or 0 < -arity <= argument_count


def subcommand_of(arguments: list[bytes], arities: Mapping[bytes, int]) -> bytes:
    """Return the subcommand in lower case. Raises CommandError if it is unknown or has the wrong arity."""
    subcommand, name = arguments[1].lower(), arguments[0].lower().decode()
    if subcommand not in arities:
        raise unknown_subcommand(name, arguments[1])
    if not is_arity_right(arities[subcommand], len(arguments)):
        raise wrong_arity(f"{name}|{subcommand.decode()}")
    return subcommand


class Command(NamedTuple):
    """A row of the command table."""

    name: str
    handler: Handler
    arity: int
    """Number of arguments, including the name. -n means at least n."""
    kind: Kind
    keys: Keys = ONE_KEY
    state_format: int = 1
    """The first state format in which the command exists. Older formats reject it, as replicas of version 0.1 do."""
    subcommands: Mapping[bytes, Command] | None = None
    """Subcommands with their own table entry, because they differ from the rest in whether they write."""

    def accepts(self, count: int) -> bool:
        """Whether the command takes *count* arguments, including its name."""
        return is_arity_right(self.arity, count)

    @property
    def is_query(self) -> bool:
        """Whether the command can be answered without ordering, provided that none of its keys has a TTL."""
        return self.kind == Kind.READ
