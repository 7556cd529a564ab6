"""The Redis service: it executes operations on its databases, and returns RESP replies. The databases are tables with
checkpoints."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from itertools import repeat
from typing import Self

from quorate import features
from quorate.config import Settings
from quorate.contract.budget import has_deterministic_access
from quorate.contract.headroom import NO_LIMIT
from quorate.contract.tracking import UNTRACKED, Tracker, has_own_state
from quorate.core.ports import Context
from quorate.errors import MalformedMessage
from quorate.messages.access import STATE_FORMAT
from quorate.messages.tree import Path
from quorate.redis import rdb
from quorate.redis.engine.catalogue import command_for, command_named
from quorate.redis.engine.command import Call, Kind
from quorate.redis.engine.commands.dumping import exported
from quorate.redis.engine.errors import (
    CommandError,
    NeedsOrder,
    out_of_room,
    string_too_long,
)
from quorate.redis.engine.hot import ALL, Begun, new_hot_commands
from quorate.redis.engine.interpreter import Interpreter, is_query, run_pipeline, run_transaction
from quorate.redis.engine.keyspace import Keyspace
from quorate.redis.engine.limits import (
    AROUND_A_STRING,
    EXPIRED_KEYS_A_COMMAND,
    EXPIRED_KEYS_A_STEP,
    LONGEST_STRING,
    Limits,
    limits_for,
)
from quorate.redis.engine.operation import (
    Changes,
    Leave,
    Messages,
    Operation,
    Pipeline,
    Question,
    Tails,
    Track,
    Transaction,
    Turn,
    Waiting,
    decode_operation,
    decode_sourced,
    encode_changed,
    encode_heard,
    encode_position,
    encode_tails,
    encode_versions,
    unwrap_restricted,
)
from quorate.redis.engine.parser import CommandParser
from quorate.redis.engine.permission import check_keys
from quorate.redis.engine.pieces import (
    NO_ROOM,
    PIECE_BYTES,
    Fetch,
    Forget,
    Generous,
    Piece,
    Whole,
    decode_part,
    is_part,
)
from quorate.redis.engine.reply import room_for
from quorate.redis.engine.script_access import is_script_access
from quorate.redis.engine.stream import ZERO, Stream, text_of
from quorate.redis.engine.turns import answer_turn, take_in_turn
from quorate.redis.engine.watcher import Watcher
from quorate.redis.engine.work import A_QUERY, A_WATCHED_ARGUMENT, cost_of_compiled
from quorate.state import HASHED_A_CALL

_MICROSECONDS = 1000
_ASKED = ("execute", "query", "only_reads")
"""The methods that the native fast path replaces. Overriding one disables it."""


class RedisService:
    """A deterministic Redis. `quorate.redis.engine.operation` describes its operations.

    A tick only removes expired keys and fields. Every operation removes some keys too, and a command that gives fields
    deadlines removes as many fields. No command ever sees what has expired.
    """

    deterministic_access = True

    def __init__(self, limits: Limits | None = None) -> None:
        self._limits = limits or Limits()
        self._keyspace = Keyspace()
        self._parser = CommandParser()
        self._interpreter = Interpreter()
        is_changed = any(getattr(type(self), name) is not getattr(RedisService, name) for name in _ASKED)
        self.compiled = None if is_changed else new_hot_commands(self._keyspace, self._limits, self.go_on)
        """The native fast path, which the native core can call without Python. None without the extension, or if a
        subclass overrides execution."""
        if self.compiled is not None:
            self.execute = self.compiled.execute  # type: ignore[method-assign]
        self._looked_at: tuple[bytes, Operation, list[list[bytes]]] | None = None
        """Cache of the last operation decoded by `only_reads`, which `query` usually receives next."""
        self.request_budget = self._keyspace.work.request_budget if has_deterministic_access(self) else None
        self.authority = self._keyspace.denied_scripts.authority
        self.disk_headroom = self._keyspace.work.headroom
        self.release = self._keyspace.release
        self.state_was_repaired = self._keyspace.rebuild_indexes
        self.fetch = self._keyspace.fetch
        self.record_changes = self._keyspace.record_changes
        self.stored_row_count = self._keyspace.row_count

    @classmethod
    def for_settings(cls, settings: Settings) -> Self:
        """Create a service with the limits that follow from a cluster's settings."""
        return cls(limits_for(settings.request_bytes_max, settings.reply_bytes_max, settings.operation_work_ms))

    def execute(self, operation: bytes, context: Context) -> bytes:
        """Execute an operation. A malformed one gets an error reply."""
        return self.go_on(operation, context, None)

    def go_on(self, operation: bytes, context: Context, begun: Begun | None) -> bytes:
        """Execute an operation in Python, after any commands that the fast path has *begun*."""
        if is_part(operation) and context.state_format >= features.PIECES:
            return self._execute_part(operation, context)
        return self._execute(operation, context, self._limits, begun)

    def _execute_part(self, operation: bytes, context: Context) -> bytes:
        """Execute an operation of a chunked transfer (`pieces`)."""
        pieces, client, now = self._keyspace.pieces, context.client, self._keyspace.monotonic(context.time)
        largest = self._keyspace.longest_string + AROUND_A_STRING
        pieces.purge(now)
        try:
            match decode_part(operation, context.state_format):
                case Piece() as piece:
                    if piece.size > largest:
                        raise string_too_long(self._keyspace.longest_string)
                    if context.is_disk_full:
                        raise CommandError(out_of_room(context.state_format))
                    pieces.put(client, piece, now, largest)
                    return b""
                case Fetch() as fetch:
                    if context.state_format >= features.PINNED_REPLIES:
                        pieces.renew(client, fetch.name, now)
                    return pieces.piece(client, fetch)
                case Forget(name):
                    pieces.forget(client, name)
                    return b""
                case Generous(whole):
                    return self._execute_generously(whole, context, largest)
                case Whole() as last:
                    return self._execute_generously(pieces.take(client, last), context, largest)
        except MalformedMessage as error:
            return CommandError(f"ERR {error}").reply
        except CommandError as error:
            return error.reply

    def _execute_generously(self, operation: bytes, context: Context, largest: int) -> bytes:
        """Execute an operation with a reply limit of *largest* bytes, storing a large reply in chunks. That grows
        the state, so the headroom limits it too."""
        pieces, client, state_format = self._keyspace.pieces, context.client, context.state_format
        if not pieces.can_pin(client, largest) and self._needs_pin(operation, state_format):
            raise CommandError(NO_ROOM)
        is_limited = state_format >= features.BOUNDED_REPLIES
        room = max(self._limits.largest_reply, self._keyspace.work.headroom[0] if is_limited else NO_LIMIT)
        limits = self._limits._replace(largest_reply=max(self._limits.largest_reply, min(largest, room)))
        with room_for(limits.largest_reply):
            begun = None if self.compiled is None else self.compiled.begin(operation, context)
            reply = self._execute(operation, context, limits, begun)
        if len(reply) <= self._limits.largest_reply:
            return reply
        if not (is_pinned := self._needs_pin(operation, state_format)):
            pieces.make_room_for_reply(client, len(reply), min(largest, room // 2), state_format)
        size = min(PIECE_BYTES, self._limits.largest_reply) if state_format >= features.SMALL_PIECES else PIECE_BYTES
        name, now = b"%x" % self._keyspace.clock.version, self._keyspace.monotonic(context.time)
        return pieces.keep(client, name, reply, now, size, is_pinned=is_pinned)

    def _needs_pin(self, operation: bytes, state_format: int) -> bool:
        """Whether the operation's stored reply must not be evicted, because it may write and cannot be repeated."""
        is_write = state_format >= features.PINNED_REPLIES and not self.only_reads_in(operation, state_format)
        self._looked_at = None  # no query follows, and it may be large
        return is_write

    def _begin(self, context: Context) -> None:
        self._keyspace.begin(context.time, context.state_format)
        if context.is_disk_full:
            self._keyspace.clock.watcher = Watcher(self._keyspace, is_disk_full=True)

    def _execute(self, operation: bytes, context: Context, limits: Limits, begun: Begun | None) -> bytes:
        """Execute a complete, unchunked operation."""
        if begun is None:
            self._begin(context)
        replies, done = begun or (b"", 0)
        if done == ALL:
            return replies
        source, call = b"", None
        try:
            if is_script_access(operation) and context.state_format >= features.SCRIPT_PERMISSIONS:
                return self._keyspace.denied_scripts.execute(operation, context)
            denied, operation = unwrap_restricted(operation, context.state_format)
            source, decoded = decode_sourced(operation, context.state_format)
            operation = b""  # avoid keeping two copies of a large operation
            if not isinstance(decoded, (Pipeline, Transaction, Waiting)):
                return self._serve_gateway(decoded, context.prefixes)
            waiting, decoded = (decoded, decoded.pipeline) if isinstance(decoded, Waiting) else (None, decoded)
            commands = self._parser.parse(decoded.commands, context.state_format)
            if context.state_format >= features.INCREMENTAL_EXPIRY and begun is None:
                self._keyspace.purge(EXPIRED_KEYS_A_COMMAND * len(commands))
            call = self._call(decoded, context, context.time, context.seed, limits)
            call.room -= len(replies)
            call.denied = denied
            if isinstance(decoded, Transaction):
                check_keys((watched.key for watched in decoded.watched), context.prefixes)
                return self._transaction(decoded, call, commands)
            if waiting is not None and len(commands) == 1:
                return take_in_turn(call, waiting, commands[0], lambda: run_pipeline(call, commands, False))
            if begun is not None:
                self._take_over(call, commands[:done], replies)
            return replies + run_pipeline(call, commands[done:], len(decoded.commands) > LONGEST_STRING, done)
        except MalformedMessage as error:
            return CommandError(f"ERR {error}").reply
        except CommandError as error:
            return error.reply
        finally:
            if call is not None and call.is_counted:
                call.work.request_budget[0] -= limits.work - max(call.work.left, 0)
            self._keyspace.end(source, context.seed)

    def _take_over(self, call: Call, executed: list[list[bytes]], replies: bytes) -> None:
        """Charge the commands that the fast path executed, as if they had run in Python."""
        clock = self._keyspace.clock
        call.work.owe(len(replies) + sum(map(cost_of_compiled, executed)))
        if clock.is_watching and clock.state_format >= features.INCREMENTAL_EXPIRY:
            clock.watcher = Watcher(self._keyspace)
            call.work.owe(A_WATCHED_ARGUMENT * sum(map(len, executed)))

    def tick(self, context: Context) -> None:
        """Remove expired keys and fields, and continue to count keys for `maxmemory`."""
        self._keyspace.begin(context.time, context.state_format)
        if context.state_format >= features.INCREMENTAL_EXPIRY:
            self._keyspace.purge(EXPIRED_KEYS_A_STEP)
            self._keyspace.purge_fields(EXPIRED_KEYS_A_STEP)
            self._keyspace.pieces.purge(self._keyspace.clock.milliseconds)
            self._keyspace.memory.count_some()
            self._keyspace.tracker.change(UNTRACKED)  # the count is in no table
        self._keyspace.end(b"", context.seed)

    def time_set_back(self, microseconds: int) -> None:
        """Adjust for a clock reset: keys keep their TTL, and pending stream entries their idle time."""
        self._keyspace.time_set_back(microseconds)

    def reader_added(self, client: bytes) -> None:
        """Deny scripts to a new read-only key: a script that only reads can still hold up all replicas."""
        self._keyspace.denied_scripts.deny(client)

    def add_denials(self, denials: Iterable[bytes]) -> None:
        """For a restore: deny what was denied after the backup."""
        self._keyspace.denied_scripts.add(denials)

    def forget_clients(self) -> None:
        """Keep no elements for blocked clients. Locks are ordinary keys to Redis, so they stay."""
        self._keyspace.lines.clear()

    def query(self, operation: bytes, context: Context) -> bytes | None:
        """Answer read-only commands or a gateway's query, or return None if the operation must be ordered."""
        if self.compiled is not None and (answer := self.compiled.query(operation, context.prefixes)) is not None:
            return answer
        if is_part(operation) and context.state_format >= features.PIECES:
            return self._answer_part(operation, context.client)
        clock = self._keyspace.clock
        clock.querying, clock.state_format = True, context.state_format
        try:
            decoded, commands = self._take_apart(operation)
            if (
                isinstance(decoded, Messages | Tails | Changes | Turn)
                and context.state_format < features.EXTENDED_OPERATIONS
            ):
                return None
            if isinstance(decoded, Question):
                return self._answer(decoded, context.prefixes)
            are_queries = all(map(is_query, commands, repeat(context.state_format)))
            if isinstance(decoded, Transaction | Track | Waiting | Leave) or not are_queries:
                return None
            call = self._call(decoded, context, 0, b"", self._limits)
            if call.is_counted:
                call.work.begin(min(self._limits.work, A_QUERY))
            return run_pipeline(call, commands, len(decoded.commands) > LONGEST_STRING)
        except (MalformedMessage, CommandError, NeedsOrder):
            return None
        finally:
            clock.querying = False

    def _answer_part(self, operation: bytes, client: bytes) -> bytes | None:
        """Return a chunk of a large reply, or None if it is missing or the operation is not a fetch."""
        with suppress(MalformedMessage):
            part = decode_part(operation)
            return (self._keyspace.pieces.piece(client, part) or None) if isinstance(part, Fetch) else None
        return None

    def only_reads(self, operation: bytes, state_format: int = STATE_FORMAT) -> bool:
        """Whether the operation is read-only, even if it needs ordering."""
        if self.compiled is not None and self.compiled.only_reads(operation):
            return True
        if is_part(operation):
            with suppress(MalformedMessage):
                part = decode_part(operation)
                is_harmless = isinstance(part, Fetch | Forget)
                return self.only_reads(part.operation, state_format) if isinstance(part, Generous) else is_harmless
        try:
            operation = unwrap_restricted(operation, state_format)[1]
            decoded, commands = self._take_apart(operation)
        except (MalformedMessage, CommandError):
            return True  # the error is the answer, and it changes nothing
        if isinstance(decoded, Waiting | Leave) and state_format >= features.WAITING_IS_A_WRITE:
            return False  # they change who is served first
        self._looked_at = operation, decoded, commands
        formats = repeat(state_format)
        return all(map(is_query, commands, formats)) or not any(map(_may_write, commands, formats))

    def methods_of(self, operation: bytes) -> list[str]:
        """Name scripts, so that a key whose scripts are dropped keeps its other commands."""
        with suppress(MalformedMessage, CommandError):
            if is_part(operation) and isinstance(part := decode_part(operation), Generous):
                operation = part.operation
            _, commands = self._take_apart(unwrap_restricted(operation, features.SUSPENDED_CALLS)[1])
            if any(command[0].lower().startswith((b"eval", b"fcall")) for command in commands):
                return ["scripts"]
        return []

    def runs_on_full_disk(self, operation: bytes) -> bool:
        """Return True: on a full disk, commands are refused individually, as at `maxmemory`."""
        return True

    def only_reads_in(self, operation: bytes, state_format: int) -> bool:
        """Whether the operation is read-only under *state_format*. Commands that are too new for it count as reads:
        they only return an error."""
        if state_format >= features.SCRIPT_PERMISSIONS and is_script_access(operation):
            return False
        if state_format >= features.EXTENDED_COMMANDS:
            return self.only_reads(operation, state_format)
        try:
            decoded = decode_operation(operation, state_format)
            commands = self._parser.parse(decoded.commands) if isinstance(decoded, Pipeline | Transaction) else []
        except (MalformedMessage, CommandError):
            return True
        return not any(map(_may_write_in_first_format, commands))

    def _take_apart(self, operation: bytes) -> tuple[Operation, list[list[bytes]]]:
        """Decode an operation and its commands. The copy cached by `only_reads` is used only once, since handlers may
        keep or modify arguments."""
        looked_at, self._looked_at = self._looked_at, None
        if looked_at is not None and looked_at[0] is operation:
            return looked_at[1], looked_at[2]
        decoded = decode_operation(operation)
        if isinstance(decoded, Question | Track | Leave):
            return decoded, []
        pipeline = decoded.pipeline if isinstance(decoded, Waiting) else decoded
        return decoded, self._parser.parse(pipeline.commands)

    @property
    def read_tracker(self) -> Tracker | None:
        """The tracker of the keys that reads depend on (`quorate.contract.tracking`)."""
        return None if has_own_state(self, RedisService) else self._keyspace.tracker

    def checkpoint(self, sequence_number: int) -> bytes | None:
        """Take a checkpoint. Return its digest, or None if hashing is unfinished."""
        self._keyspace.freeze(sequence_number)
        return self.digest(sequence_number)

    def digest(self, sequence_number: int) -> bytes | None:
        """Continue hashing a checkpoint. Return its digest, or None if hashing is unfinished."""
        return self._keyspace.digest(sequence_number, HASHED_A_CALL)

    def revert(self) -> None:
        """Go back to the newest checkpoint."""
        self._keyspace.revert()

    def install(self, sequence_number: int, leaves: Mapping[Path, bytes]) -> None:
        """Apply the state tree *leaves* from a state transfer, making the result checkpoint *sequence_number*."""
        self._keyspace.install(sequence_number, leaves)

    def export(self, context: Context, index: int, names: Iterable[bytes] | None = None) -> Iterator[rdb.Key]:
        """Yield the live keys of a database, or those among *names*. This may remove expired keys, so it is only for
        a copy of the state."""
        self._begin(context)
        database, offset = self._keyspace.databases[index], self._keyspace.clock.offset
        for name in list(database.table) if names is None else names:
            if (entry := database.find(name)) is not None:
                deadline = entry.deadline - offset if entry.deadline else None
                yield rdb.Key(index, name, exported(database, name, entry.value, offset), deadline)

    def next_deadline(self) -> int | None:
        """Return the agreed time of the next expiry, or 0 if keys must be evicted or counted now."""
        clock = self._keyspace.clock
        if self._keyspace.memory.has_to_remove or self._keyspace.memory.cursor is not None:
            return 0  # not the clock's time, which a rollback does not restore
        keyspace = self._keyspace
        deadlines = (keyspace.deadlines.next(), keyspace.field_deadlines.next(), keyspace.pieces.next_deadline())
        deadline = min((each for each in deadlines if each is not None), default=None)
        return None if deadline is None else (deadline + 1 - clock.offset) * _MICROSECONDS

    def _call(
        self, operation: Pipeline | Transaction, context: Context, microseconds: int, seed: bytes, limits: Limits
    ) -> Call:
        return Call(
            self._keyspace, limits, operation, microseconds, seed, context.prefixes, self._interpreter, context.client
        )

    def _serve_gateway(self, operation: Question | Track | Leave, prefixes: tuple[bytes, ...]) -> bytes:
        """Execute a gateway's internal operation: a query, a tracking request, or the removal of a wait queue."""
        if isinstance(operation, Track):
            return encode_position(self._keyspace.changes.track(self._keyspace.clock.milliseconds))
        return self._leave(operation, prefixes) if isinstance(operation, Leave) else self._answer(operation, prefixes)

    def _leave(self, operation: Leave, prefixes: tuple[bytes, ...]) -> bytes:
        check_keys(operation.keys, prefixes)
        for key in operation.keys:
            self._keyspace.lines.wait(self._keyspace.databases[operation.database].number, key, operation.line, 0)
        return b""

    def _answer(self, question: Question, prefixes: tuple[bytes, ...]) -> bytes:
        """Answer a gateway's internal query."""
        if isinstance(question, Messages):
            return encode_heard(self._keyspace.publications.after(question.after, prefixes))
        if isinstance(question, Changes):
            return encode_changed(self._keyspace.changes.after(question.after, prefixes))
        keys = question.keys if isinstance(question, Turn) else [key for _, key in question.keys]
        check_keys(keys, prefixes)
        if isinstance(question, Turn):
            return answer_turn(self._keyspace, question)
        named = dict.fromkeys(question.keys)  # each lookup may copy a long string
        if isinstance(question, Tails):
            tails = {each: self._tail(*each) for each in named}
            return encode_tails([tails[each] for each in question.keys])
        versions = {each: self._version(*each) for each in named}
        return encode_versions([versions[each] for each in question.keys])

    def _tail(self, database: int, key: bytes) -> bytes:
        entry = self._keyspace.databases[database].find(key)
        value = None if entry is None else entry.value
        return text_of(value.last if isinstance(value, Stream) else ZERO)

    def _version(self, database: int, key: bytes) -> int:
        return self._keyspace.databases[database].version(key)

    def _transaction(self, operation: Transaction, call: Call, commands: list[list[bytes]]) -> bytes:
        for watched in dict.fromkeys(operation.watched):
            if self._version(watched.database, watched.key) != watched.version:
                return call.dialect.null_array
        watcher = self._keyspace.clock.watcher
        if watcher is not None:
            watcher.begin_transaction(_names_of(commands, self._keyspace.clock.state_format))
        return b"*%d\r\n" % len(commands) + run_transaction(call, commands, len(operation.commands) > LONGEST_STRING)


def _names_of(commands: list[list[bytes]], state_format: int) -> Iterator[str]:
    """Yield the name of each command in *commands*, skipping invalid ones."""
    for arguments in commands:
        with suppress(CommandError):
            yield command_for(arguments, state_format).name


def _may_write(arguments: list[bytes], state_format: int) -> bool:
    try:
        return Kind.WRITE in command_for(arguments, state_format).kind
    except CommandError:
        return False


def _may_write_in_first_format(arguments: list[bytes]) -> bool:
    command = command_named(arguments[0])
    if command is None or command.state_format >= features.EXTENDED_COMMANDS or not command.accepts(len(arguments)):
        return False
    return Kind.WRITE in command.kind
