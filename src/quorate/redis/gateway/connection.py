"""The sans-I/O state machine of a client connection: turns input into cluster operations and output.

    receive_data ----> scanner ----> next_operation ----> (submitted by the server)
                                          |                        |
    take_output <--- replies, in order <--+---- receive_result <---+

At most one operation of a connection is outstanding. What arrives meanwhile waits as raw bytes and goes into the
next operation as one pipeline, so a busy connection batches by itself and replies keep their order. Commands on the
connection itself (`SESSION_COMMANDS`, EXEC, WATCH, QUIT) cut the pipeline: they are answered here, in their place.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import Final

from quorate.errors import PermissionDenied, RequestFailed
from quorate.messages.reasons import Code
from quorate.redis.engine.errors import CommandError, no_permission_for
from quorate.redis.engine.operation import (
    Restricted,
    Sourced,
    decode_heard,
    decode_position,
    decode_tails,
    encode_command,
    encode_operation,
)
from quorate.redis.gateway import replies
from quorate.redis.gateway.abandoned import REFUSED_COPY
from quorate.redis.gateway.blocking import BLOCKING, BlockingCommand, WaitCondition, is_nothing, parse_blocking
from quorate.redis.gateway.commands import NOT_INSIDE_MULTI, SESSION_COMMANDS
from quorate.redis.gateway.failures import describe_failure
from quorate.redis.gateway.forms import ATTACKS, COUNTING, SPECIAL_NAMES, UNQUEUED, concerns_others
from quorate.redis.gateway.limits import ScanLimits
from quorate.redis.gateway.listening import (
    SUBSCRIBING,
    UNSUBSCRIBING,
    WHILE_LISTENING,
    not_while_listening,
    pong,
    subscribe,
    with_receivers,
)
from quorate.redis.gateway.operations import (
    decode_versions,
    encode_pipeline,
    encode_question_for_messages,
    encode_question_for_tails,
    encode_transaction,
    encode_versions,
    encode_waiting,
)
from quorate.redis.gateway.pipelines import PIPELINE_BYTES_MAX as PIPELINE_BYTES_MAX
from quorate.redis.gateway.pipelines import take_pipeline
from quorate.redis.gateway.reading import first_that_writes, only_reads
from quorate.redis.gateway.roster import Roster
from quorate.redis.gateway.scanner import Command, Scanner, name_of_command, split_arguments, split_commands
from quorate.redis.gateway.screening import refuse
from quorate.redis.gateway.session import Session, WatchedKey, size_of_watched
from quorate.redis.gateway.tools.completion import COMPLETED, complete
from quorate.redis.gateway.tracking import Tracking
from quorate.redis.gateway.tracking_command import read_tracking, turns_on
from quorate.redis.gateway.tracking_feed import TRACK
from quorate.redis.gateway.transaction import (
    ABORTED,
    WITHOUT_MULTI,
    commands_to_ship,
    enqueue,
    finish_transaction,
    judge_again,
    may_have_large_reply,
)
from quorate.redis.gateway.unanswered import as_transaction, forms_of_transaction, resendable

OUTPUT_BYTES_MAX: Final = 1 << 20
"""Maximum bytes of locally generated replies to buffer before waiting for the client to read them."""

_RULES_CHANGED: Final = replies.error(b"NOPERM the rules of this user have changed since the script was sent")


class Connection:
    """The protocol state of one connection. It does no I/O: the server drives it by calling its methods."""

    __slots__ = (
        "_blocked",
        "_denied",
        "_finish",
        "_limits",
        "_output",
        "_output_bytes",
        "_roster",
        "_scanner",
        "_singly",
        "_transaction",
        "_unanswered",
        "_watched",
        "complaint",
        "is_closing",
        "is_generous",
        "is_reading",
        "is_time_up",
        "session",
        "waits_for",
        "waits_since",
    )

    def __init__(self, session: Session, roster: Roster, limits: ScanLimits) -> None:
        self.session = session
        self._roster = roster
        self._limits = limits
        self._scanner = Scanner(SPECIAL_NAMES, limits)
        self._output: list[bytes] = []
        self._output_bytes = 0
        self._unanswered = b""
        """The raw commands of the operation in progress. Empty: there is none."""
        self._transaction = b""
        """The raw commands between MULTI and EXEC, while EXEC is in progress."""
        self._watched: Collection[WatchedKey] = ()
        """The keys that `_transaction` watches."""
        self._denied: list[str] = []
        """The commands that scripts in the current operation may not call."""
        self._singly: deque[bytes] = deque()
        """Commands to send one by one: their pipeline was refused for lack of permission, or may contain a copy."""
        self._finish: Callable[[bytes], bytes] | None = None
        """Converts the operation's result to the client's reply, or None if the result is forwarded as it is."""
        self._blocked: BlockingCommand | None = None
        """The blocking command in progress, if any."""
        self.waits_since = 0
        """When the client blocked, in Unix microseconds."""
        self.waits_for: WaitCondition | None = None
        """The condition to wait for, set once the blocking command has returned null."""
        self.is_time_up = False
        """Whether the blocking command has timed out or been unblocked."""
        self.is_reading = False
        """Whether the operation in progress only reads."""
        self.is_generous = False
        """Whether the replies to the operation in progress may be too large for one message."""
        self.is_closing = False
        """Whether reading has stopped. The connection closes once output is flushed."""
        self.complaint = ""
        """The protocol violation for which the connection is being closed, if any."""

    @property
    def is_waiting(self) -> bool:
        """Whether an operation is in progress."""
        return bool(self._unanswered)

    @property
    def is_blocking(self) -> bool:
        """Whether a blocking command is in progress."""
        return self._blocked is not None

    @property
    def is_popping(self) -> bool:
        """Whether a blocking pop or move is in progress."""
        return self._blocked is not None and self._blocked.is_pop

    @property
    def is_ordinary(self) -> bool:
        """Whether the connection is idle and eligible for the native fast path."""
        is_busy = self._unanswered or self._singly or self._output or self._blocked or self._scanner.buffered_bytes
        is_checked = self._roster.abandoned.concerns(self.session)
        return not (is_busy or is_checked or self.is_closing) and self.session.is_ordinary

    def adopt(self, commands: bytes, only_reads: bool) -> None:
        """Take over an operation that the native fast path submitted."""
        self._unanswered, self.is_reading = commands, only_reads

    @property
    def buffered_bytes(self) -> int:
        """The number of input bytes not yet processed."""
        return self._scanner.buffered_bytes

    def receive_data(self, data: bytes) -> None:
        """Buffer input from the client."""
        self._scanner.feed(data)

    def receive_result(self, result: bytes) -> None:
        """Handle the result of the operation in progress: queue its reply, or set `waits_for` if it must block."""
        if self._blocked is not None and is_nothing(result):
            refusal = self.refusal_by_now()
            if not (self.is_time_up or refusal):
                self.waits_for = self._blocked.condition(self.session.database)
                return
            result = refusal or replies.null_array(self.session.protocol)
        finish, self._finish = self._finish, None
        self.is_generous = False
        commands, self._unanswered = self._unanswered, b""
        transaction, self._transaction = self._transaction, b""
        self._blocked = self.waits_for = None
        if finish is None and not self.is_reading and (audiences := self._roster.listening()):
            result = with_receivers(commands, result, audiences)
        reply = self.session.audible(result) if finish is None else finish(result)
        self._send(reply)
        if self._blocked is None:
            self._note(commands, transaction, result if finish is None or transaction else reply)
        if self._roster.trackers and not self.is_reading:
            self._roster.announce_written(self.session, transaction or commands)

    def refusal_by_now(self) -> bytes | None:
        """Return an error reply if the user's current ACL rules forbid the operation in progress, or None."""
        if self.session.user.rules is None:
            return None
        sent = self._transaction or self._unanswered
        if not set(self._roster.denied_to_scripts(self.session, sent)).issubset(self._denied):
            return _RULES_CHANGED
        commands = map(split_arguments, split_commands(sent))
        return next(filter(None, (self._roster.refusal(self.session, words) for words in commands)), None)

    def resume(self, result: bytes) -> bytes | None:
        """Return an operation for the rest of a partly executed pipeline, and queue the replies so far.

        A pipeline stops when it exhausts its work budget, or when a reply is too large for one message; in that case
        the new operation allows large replies. Return None if everything was executed, or a retry would not help.
        """
        if (code := replies.last_code(result)) not in (Code.REPLY_TOO_LARGE, Code.POSTPONED):
            return None
        lacks_room = code is Code.REPLY_TOO_LARGE
        if self._finish is not None or self._blocked is not None:
            return None
        gets_more_room = lacks_room and not self.is_generous
        commands, start = split_commands(self._unanswered), 0
        for number in range(len(commands)):
            end = replies.end_of_reply(result, start)
            if replies.code_of(result[start:end]) is code and (gets_more_room or number):
                if number:
                    self._unanswered = b"".join(commands[:number])
                    self.receive_result(result[:start])
                operation = self._start_pipeline(b"".join(commands[number:]))
                self.is_generous = lacks_room
                return operation
            start = end
        return None

    @property
    def seconds_to_wait(self) -> float:
        """The timeout of the blocking command, or 0 for none."""
        return 0.0 if self._blocked is None else self._blocked.seconds

    def repeat(self, following: int) -> bytes:
        """Return the operation that retries the blocking command.

        *following* is when the next client in its wait queue blocked, or 0 if there is none.
        """
        if self._blocked is None or not self._blocked.is_pop:
            return encode_pipeline(self.session, self._unanswered)
        return self._in_turn(self._line_of(self._blocked), following)

    def _line_of(self, blocked: BlockingCommand) -> bytes:
        """Return the name of this gateway's wait queue for the command."""
        return self._roster.line_of(blocked.condition(self.session.database).question)

    def _in_turn(self, line: bytes, following: int | None) -> bytes:
        """Encode a blocking pop so that the replicas serve earlier waiters first."""
        return self._sourced(encode_waiting(self.session, self._unanswered, line, self.waits_since, following))

    def giving_back(self, result: bytes) -> list[list[bytes]]:
        """Return the commands that undo the pop in *result*, for a client that has disconnected."""
        return [] if self._blocked is None else self._blocked.giving_back(result)

    def receive_failure(self, failure: RequestFailed) -> None:
        """Handle the failure of the current operation. Each command gets an error, to keep the replies aligned."""
        commands = [self._unanswered] if self._finish else split_commands(self._unanswered)
        transaction, self._transaction = self._transaction, b""
        self._finish = self._blocked = self.waits_for = None
        self.is_generous = False
        self._unanswered = b""
        if not isinstance(failure, PermissionDenied):
            reply = describe_failure(failure) * len(commands)
        elif len(commands) == 1:
            name = first_that_writes(transaction) or name_of_command(commands[0])
            reply = no_permission_for(name).reply
        else:
            # The client is read-only or revoked, so nothing was executed. Retry singly, as the reads may succeed.
            self._singly.extend(commands)
            return
        self._note(b"".join(commands), transaction, reply)
        self._reply(reply)

    def _note(self, commands: bytes, transaction: bytes, answer: bytes) -> None:
        """Record answered commands, or an EXEC and its commands, in the journal."""
        if transaction:
            self._roster.journal.note_transaction(self.session, transaction, answer)
        else:
            self._roster.journal.note(self.session, commands, answer)

    def remember_unanswered(self, answered: bytes, unread: bytes) -> None:
        """Have a copy refused of each write that may still be executed, since the client has given up waiting.

        *answered* are earlier commands, whose replies came too late. *unread* is input that is still in the socket.
        """
        session = self.session
        if self._blocked is not None or not session.is_authenticated:
            return
        sent = as_transaction(self._transaction) if self._transaction else self._unanswered + b"".join(self._singly)
        watched = self._watched if self._transaction else session.watched
        received = self._scanner.preview(answered + sent, unread)
        if commands := resendable(received, session.database, watched, session.queue):
            self._roster.abandoned.remember(session, commands)
            self._roster.stop_express()

    def abandon(self) -> None:
        """Discard all buffered input and output after a disconnect."""
        self.is_closing = True
        self._singly.clear()
        self._scanner.clear()
        self._output.clear()

    def push(self, output: bytes) -> None:
        """Queue a push message after the buffered replies."""
        self._send(output)

    @property
    def output_bytes(self) -> int:
        """The number of output bytes not yet written."""
        return self._output_bytes

    def take_output(self) -> bytes:
        """Return and clear the buffered output."""
        output = self._output
        if not output:
            return b""
        joined = output[0] if len(output) == 1 else b"".join(output)
        output.clear()
        self._output_bytes = 0
        return joined

    def next_operation(self, pipeline_bytes: int = PIPELINE_BYTES_MAX) -> bytes | None:
        """Process input, answering local commands, and return the next cluster operation or None.

        It also returns None when the output buffer is full. Write the output, then call it again.
        """
        session, scanner = self.session, self._scanner
        while not (self._unanswered or self.is_closing or (self._output_bytes > OUTPUT_BYTES_MAX and not self._singly)):
            if self._blocked is not None:
                return self._start_pipeline(encode_command(self._blocked.arguments))
            if self._singly:
                session.begin_command()
                if not self._refuses_copy(raw := self._singly.popleft()):
                    return self._start_pipeline(raw)
                continue
            if session.is_plain and (run := take_pipeline(scanner, pipeline_bytes)):
                if self._may_have_copy(run):
                    self._singly.extend(split_commands(run))
                    continue
                session.begin_command()
                return self._start_pipeline(run)
            scanner.is_authenticated = session.is_authenticated
            command = scanner.peek()
            if command is None:
                if scanner.error is not None:
                    session.begin_command()
                    self._reply(replies.error(b"ERR Protocol error: " + scanner.error.reason))
                    self._close_for(scanner.error.reason.decode("ascii", "backslashreplace"))
                return None
            scanner.consume()
            session.begin_command()
            if operation := self._perform(command):
                return operation
        return None

    def _may_have_copy(self, commands: bytes) -> bool:
        session, abandoned = self.session, self._roster.abandoned
        return abandoned.concerns(session) and any(abandoned.has(session, raw) for raw in split_commands(commands))

    def _refuses_copy(self, raw: bytes, *forms: bytes) -> bool:
        """Answer a command with an error if it may repeat an abandoned one. EXEC has the *forms* of its transaction."""
        taken = [self._roster.abandoned.take(self.session, form) for form in forms or (raw,)]
        if is_copy := any(taken):
            self._roster.journal.note_refusal(self.session, raw, REFUSED_COPY)
            self._reply(REFUSED_COPY)
        return is_copy

    def _close_for(self, complaint: str) -> None:
        self.is_closing = True
        self.complaint = complaint

    def _perform(self, command: Command) -> bytes | None:
        """Handle one command. Returns the operation that it needs, if it needs one."""
        session, name = self.session, command.name
        if concerns_others(command):
            self._roster.stop_express()
        elif name in COUNTING:
            self._roster.count_express()
        if name in ATTACKS:
            self._close_for(ATTACKS[name])
        elif name == b"quit":
            self._reply(replies.OK)
            self.is_closing = True
        elif refusal := refuse(session, self._roster, command):
            self._reply(refusal)
            if command.raw:
                self._roster.journal.note_refusal(session, command.raw, refusal)
        elif session.queue is not None and name not in UNQUEUED:
            self._reply(enqueue(session.queue, command, self._limits.command_bytes))
        elif session.is_listening and name not in WHILE_LISTENING:
            self._reply(not_while_listening(name))
        elif session.is_listening and name == b"ping":
            self._reply(pong(command.arguments()))
        elif name == b"client" and turns_on(command.arguments()):
            return self._track(command)
        elif known := SESSION_COMMANDS.get(name):
            self._answer(command, known.answer(session, self._roster, command.arguments()))
        elif name == b"exec":
            return self._execute(command)
        elif name == b"watch":
            return self._watch(command)
        elif name in SUBSCRIBING:
            return self._subscribe(command)
        elif self._refuses_copy(command.raw):
            return None
        elif name in BLOCKING:
            return self._take(command)
        elif name in COMPLETED:
            return self._complete(command)
        else:
            return self._start_pipeline(command.raw)
        return None

    def _start_pipeline(self, commands: bytes) -> bytes:
        self._unanswered = commands
        self.is_reading = only_reads(commands)
        if (tracking := self.session.tracking) is not None:
            self._roster.remember(self.session, tracking, commands)
            return self._restricted(self._sourced(encode_pipeline(self.session, commands)), commands)
        return self._restricted(encode_pipeline(self.session, commands), commands)

    def _restricted(self, operation: bytes, commands: bytes) -> bytes:
        """Wrap *operation*, if needed, so that the replicas enforce the user's ACL rules inside its scripts."""
        self._denied = self._roster.denied_to_scripts(self.session, commands)
        return encode_operation(Restricted(self._denied, operation)) if self._denied else operation

    def _sourced(self, operation: bytes) -> bytes:
        """Tag a write with its source, so that a client with NOLOOP can recognize its own changes."""
        tracking = self.session.tracking
        if self.is_reading or tracking is None or not tracking.source:
            return operation
        return encode_operation(Sourced(tracking.source, operation))

    def _execute(self, command: Command) -> bytes | None:
        """EXEC: send the queued commands with the versions of the watched keys."""
        session = self.session
        queue, watched = session.queue, dict(session.watched)
        if queue is None:
            self._reply(WITHOUT_MULTI)
            return None
        is_refused = queue.is_broken or session.is_watch_lost
        session.end_transaction()
        if is_refused:
            self._reply(ABORTED)
            return None
        judge_again(session, self._roster, queue)
        commands = commands_to_ship(queue)
        if not commands and not watched:
            self._send(finish_transaction(session, self._roster, queue, replies.array([])))
            return None
        if self._refuses_copy(command.raw, *forms_of_transaction(commands, watched)):
            return None
        self._unanswered = command.raw
        self._transaction, self._watched = commands, watched
        self.is_reading = False
        self.is_generous = may_have_large_reply(queue)
        self._finish = partial(finish_transaction, session, self._roster, queue)
        if session.tracking is not None:
            self._roster.remember(session, session.tracking, commands, is_transaction=True)
        return self._restricted(self._sourced(encode_transaction(session, commands, watched)), commands)

    def _watch(self, command: Command) -> bytes | None:
        """WATCH: ask for the versions of the keys that are not watched yet."""
        session = self.session
        if session.queue is not None:
            self._reply(replies.error(b"ERR WATCH inside MULTI is not allowed"))
            return None
        asked = dict.fromkeys((session.database, key) for key in command.arguments()[1:])
        keys = [key for key in asked if key not in session.watched]
        if not keys:
            self._reply(replies.OK)
            return None
        if session.watched_bytes + size_of_watched(keys) > self._limits.command_bytes:
            session.is_watch_lost = True
            self._reply(replies.error(b"ERR quorate: too many keys are watched"))
            return None
        self._unanswered = command.raw
        self.is_reading = True
        self._finish = partial(self._finish_watch, keys, session.is_watch_lost)
        session.is_watch_lost = True
        return encode_versions(keys)

    def _finish_watch(self, keys: Sequence[WatchedKey], was_lost: bool, result: bytes) -> bytes:
        """Record the watched keys' versions and return the WATCH reply. If this never runs, EXEC is refused."""
        if result.startswith(b"-"):
            return self.session.audible(result)  # the service refuses it
        versions = decode_versions(result, len(keys))
        if versions is None:
            return self.session.audible(replies.error(b"ERR quorate: the service knows no versions of keys"))
        self.session.watch(keys, versions)
        self.session.is_watch_lost = was_lost
        return self.session.audible(replies.OK)

    def _take(self, command: Command) -> bytes:
        """Start a blocking command. For XREAD with `$`, first query the streams' last ids."""
        blocked = parse_blocking(command)
        self.is_time_up = False
        if blocked is None or not (keys := blocked.new_entries_of):
            self._blocked = blocked
            operation = self._start_pipeline(command.raw)
            return operation if blocked is None or not blocked.is_pop else self._begin_to_wait(blocked)
        self._unanswered = command.raw
        self.is_reading = True
        self._finish = partial(self._finish_asking_for_ids, blocked)
        return encode_question_for_tails(self.session.database, keys)

    def _begin_to_wait(self, blocked: BlockingCommand) -> bytes:
        """Return the first attempt of a blocking pop. Clients already blocked at this gateway take priority."""
        self.waits_since = time.time_ns() // 1000
        line = self._line_of(blocked)
        return self._in_turn(line, None if line in self._roster.lines else 0)

    def _finish_asking_for_ids(self, blocked: BlockingCommand, result: bytes) -> bytes:
        """Substitute the latest stream ids into the command, for `next_operation` to send."""
        if result.startswith(b"-"):
            return self.session.audible(result)
        self._blocked = blocked.after(decode_tails(result))
        return b""

    def _complete(self, command: Command) -> bytes | None:
        """INFO and CONFIG: ask the replicas for their part of the reply."""
        try:
            completion = complete(self.session, self._roster, command.arguments())
        except CommandError as error:
            self._answer(command, error.reply)
            return None
        if not completion.shipped:
            self._answer(command, completion.finish(b""))
            return None
        self._finish = lambda result: self.session.audible(completion.finish(result))
        return self._start_pipeline(completion.shipped)

    def _track(self, command: Command) -> bytes | None:
        """CLIENT TRACKING ON: ask the replicas to record key changes, and report those from now on."""
        try:
            tracking = read_tracking(self.session, self._roster, command.arguments()[3:])
        except CommandError as error:
            self._answer(command, error.reply)
            return None
        self._unanswered = command.raw
        self.is_reading = False
        self._finish = partial(self._finish_track, tracking)
        return TRACK

    def _finish_track(self, tracking: Tracking, result: bytes) -> bytes:
        if result.startswith(b"-"):
            return self.session.audible(result)
        tracking.tracker.add(self.session, tracking, decode_position(result))
        return self.session.audible(replies.OK)

    def _subscribe(self, command: Command) -> bytes | None:
        """Start a subscription by querying the latest message number. The client receives all later messages."""
        if self.session.queue is not None:
            self._reply(NOT_INSIDE_MULTI)
            return None
        self._unanswered = command.raw
        self.is_reading = True
        self._finish = partial(self._finish_subscribe, command)
        return encode_question_for_messages(None)

    def _finish_subscribe(self, command: Command, result: bytes) -> bytes:
        if result.startswith(b"-"):
            return self.session.audible(result)
        if refusal := self._roster.refusal(self.session, command.arguments()):
            return self.session.audible(refusal)  # the rules have changed meanwhile
        audience = self._roster.audience_of(self.session.user)
        return subscribe(self.session, audience, command.name, command.arguments()[1:], decode_heard(result).position)

    def _answer(self, command: Command, reply: bytes) -> None:
        """Send and record a local reply. As in Redis, CLIENT REPLY does not suppress unsubscribe confirmations."""
        is_confirmation = command.name in UNSUBSCRIBING and not reply.startswith(b"-")
        self._send(reply if is_confirmation else self.session.audible(reply))
        self._roster.journal.note_own(self.session, command.raw, reply)

    def _reply(self, reply: bytes) -> None:
        self._send(self.session.audible(reply))

    def _send(self, output: bytes) -> None:
        if output:
            self._output.append(output)
            self._output_bytes += len(output)
