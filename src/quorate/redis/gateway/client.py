"""Socket I/O and timers for one Redis client. The protocol logic is in `Connection`."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from contextlib import suppress
from time import perf_counter
from typing import Final, Protocol, cast

from quorate.errors import RequestFailed, RequestTimeout
from quorate.gateways.ports import Invoker, bulk_of, has_long_links, is_throttled
from quorate.gateways.strangers import is_own_user
from quorate.gateways.weight import Weight
from quorate.host import system
from quorate.host.tcp_info import tcp_info_of
from quorate.redis.engine.operation import encode_command
from quorate.redis.gateway import replies
from quorate.redis.gateway.abandoned import STALLED_SECONDS
from quorate.redis.gateway.blocking import WaitCondition, is_nothing
from quorate.redis.gateway.blocking_invoker import BlockingInvoker
from quorate.redis.gateway.connection import OUTPUT_BYTES_MAX, Connection
from quorate.redis.gateway.express import PLAIN_ANSWERS, Express, excludes_heavy_clients
from quorate.redis.gateway.failures import describe_failure
from quorate.redis.gateway.giving_back import PopUndoer
from quorate.redis.gateway.limits import GatewayLimits
from quorate.redis.gateway.operations import encode_pipeline
from quorate.redis.gateway.pause import Pause
from quorate.redis.gateway.pipelines import PIPELINE_BYTES_MAX, long_pipeline_bytes
from quorate.redis.gateway.presence import acknowledges
from quorate.redis.gateway.refusals import Refusals
from quorate.redis.gateway.roster import Roster
from quorate.redis.gateway.script_weight import script_weight
from quorate.redis.gateway.session import Session
from quorate.redis.gateway.users import User
from quorate.redis.gateway.waiting_room import WaitingRoom
from quorate.text.address import Address

HALF_CLOSED_SECONDS: Final = 0.2
"""How long a half-closed client may wait for a pop before it is treated as disconnected.

A time limit is needed because, behind a proxy, a client that is still reading looks the same as one that gave up.
"""
BUFFERED_BYTES_MAX: Final = 4 << 20
"""Maximum input buffered while a client's operation is in progress. Beyond it, reading pauses until the reply.

A close is seen only after all input, so this is also the longest pipeline whose copy can be refused (`abandoned`).
"""
PUSHED_BYTES_MAX: Final = 32 << 20
"""Maximum unsent output for a subscriber. Beyond it, the connection is closed, as in redis-server."""
_TOO_MANY_CLIENTS: Final = replies.error(b"ERR max number of clients reached")


class Server(Protocol):
    """The server interface that `Client` uses."""

    giving_back: PopUndoer
    limits: GatewayLimits
    pause: Pause
    refusals: Refusals
    roster: Roster
    waiting_room: WaitingRoom
    is_stopping: bool

    @property
    def client_count(self) -> int:
        """How many clients are connected."""

    def has_room(self, address: str) -> bool:
        """Whether another connection can be accepted."""

    def admit(self, client: Client, session: Session) -> None:
        """Register a new client."""

    def dismiss(self, session: Session) -> None:
        """Unregister a disconnected client."""

    def carrier_of(self, invoker: Invoker, operation: bytes, *, is_generous: bool) -> Invoker:
        """Return the invoker to use for *operation*, depending on its size and that of its reply."""

    def express(self, user: User) -> Express | None:
        """Return the user's native fast path, or None if it is unavailable."""

    def feed(self, user: User) -> None:
        """Start fetching published messages and key changes for a user's clients."""


class Client(asyncio.Protocol):
    """The asyncio protocol for one Redis client. It writes at most once per event loop iteration."""

    __slots__ = (
        "_after_reply",
        "_answer",
        "_answer_seconds",
        "_condition",
        "_connection",
        "_ended_at",
        "_express",
        "_has_given_up",
        "_is_handing_over",
        "_is_read_paused",
        "_is_trying",
        "_is_write_paused",
        "_next_look",
        "_on_answer",
        "_plain_answers",
        "_script_weight",
        "_sent_bytes",
        "_server",
        "_timer",
        "_transport",
        "session",
        "weight",
    )

    _transport: asyncio.Transport
    session: Session
    _connection: Connection

    def __init__(self, server: Server) -> None:
        self._server = server
        self._answer_seconds = server.limits.answer_seconds
        self._ended_at: float | None = None
        """When the client closed its sending side. Each reply within `HALF_CLOSED_SECONDS` moves this forward."""
        self._has_given_up = False
        self._next_look = 0.0
        """Until then the client's last data are too recent for it to have given up."""
        self._answer: asyncio.Future[bytes] | None = None
        """The result of the operation in progress, unless the fast path submitted it."""
        self._is_handing_over = False
        """Whether a pop's reply is withheld until the client is known to be reading."""
        self._is_read_paused = False
        self._is_write_paused = False
        self._on_answer = self._receive_answer
        self._condition: tuple[Invoker, WaitCondition] | None = None
        """The client's invoker and wait condition, while it is blocked."""
        self._is_trying = False
        """Whether a retry of the blocking command is in flight."""
        self._timer: asyncio.TimerHandle | None = None
        self._after_reply: list[Callable[[], None]] = []
        """Callbacks to run after the pending reply is sent."""
        self._express: Express | None = None
        """The native fast path, while it serves this socket."""
        self._plain_answers = 0
        """Number of operations answered since the last attempt to enter the fast path."""
        self.weight = Weight()
        self._sent_bytes = self._script_weight = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        if not self._server.has_room(self.address):
            transport.set_protocol(asyncio.Protocol())
            self._transport.write(b"" if self._server.is_stopping else _TOO_MANY_CLIENTS)
            transport.close()
            return
        connected: socket.socket = transport.get_extra_info("socket")
        with suppress(OSError):  # the client is gone already: reading will tell
            # As in Redis. By default, a client that has vanished would be counted for more than two hours.
            system.keep_alive(connected, idle=300, interval=100)
        self._transport.set_write_buffer_limits(high=OUTPUT_BYTES_MAX)
        roster = self._server.roster
        peer, local = transport.get_extra_info("peername"), transport.get_extra_info("sockname")
        is_stranger = roster.users.is_open and not is_own_user(peer, local)
        self.session = roster.open(self.address, _address(transport, "sockname"), is_stranger=is_stranger)
        self._connection = Connection(self.session, roster, self._server.limits.scan)
        self._server.admit(self, self.session)

    @property
    def address(self) -> str:
        """The client's address, as `host:port`."""
        return _address(self._transport, "peername")

    def data_received(self, data: bytes) -> None:
        connection = self._connection
        self.session.active_at = self._server.roster.clock()
        connection.receive_data(data)
        self.look_for_close()
        if not connection.is_waiting:
            self._advance()
        elif self._is_far_ahead():
            self._pause_reading()

    def eof_received(self) -> bool:
        self._note_end()
        self._ended_at = self._server.roster.clock()
        if self._condition is not None:
            self._transport.abort()  # a blocked client has disconnected
            return True
        self._advance()
        # Stay open for the replies that are still to come: `_settle` closes. TLS cannot be half open.
        return self._transport.get_extra_info("sslcontext") is None

    def pause_writing(self) -> None:
        self._is_write_paused = True
        self._pause_reading()

    def resume_writing(self) -> None:
        self._is_write_paused = False
        self._advance()

    def connection_lost(self, exc: Exception | None) -> None:
        self._note_end()
        self._connection.abandon()
        if self._answer is not None and self._connection.is_popping:
            self._server.giving_back.expect(self._answer)
        self._leave()
        if self.session.is_stranger and not self.session.is_authenticated:
            self._server.refusals.count("no password, and not traced to the gateway's user", self.session.address)
        self._server.roster.close(self.session)
        self._server.dismiss(self.session)

    def _note_end(self) -> None:
        self.look_for_close()
        if self._connection.is_waiting and perf_counter() - self.session.asked_at > STALLED_SECONDS:
            self._note_giving_up()

    def look_for_close(self, answered: bytes = b"") -> None:
        """Ask the kernel whether the client has given up. *answered* are commands that the fast path has just answered.

        If the gateway itself has stood still, its own times say nothing about how long the client has waited, and the
        event loop would report the close too late: after the reply, or after the copy.
        """
        if (now := perf_counter()) < self._next_look or self._transport.is_closing():
            return
        if (connected := self._transport.get_extra_info("socket")) is None:
            return
        info = tcp_info_of(connected.fileno())
        self._next_look = now - info.last_data_recv / 1000 + STALLED_SECONDS / 2  # the kernel's clock is coarse
        if info.silence_before_close > STALLED_SECONDS:
            is_encrypted = self._transport.get_extra_info("sslcontext") is not None
            self._note_giving_up(answered, b"" if is_encrypted else system.peek(connected, BUFFERED_BYTES_MAX))

    def _note_giving_up(self, answered: bytes = b"", unread: bytes = b"") -> None:
        """At the first sign of the connection's end, expect the client to resend what it has long waited for."""
        if not (self._has_given_up or self._has_ended):
            self._has_given_up = True
            self.leave_express()
            self._connection.remember_unanswered(answered, unread)

    def push(self, output: bytes) -> None:
        """Send a message that the client subscribed to."""
        self.leave_express()
        self._connection.push(output)
        if self._connection.output_bytes + self._transport.get_write_buffer_size() > PUSHED_BYTES_MAX:
            self._server.refusals.count("subscriber that does not read its messages", self.address)
            self.abort()
        else:
            self._advance()

    @property
    def _has_ended(self) -> bool:
        return self._ended_at is not None

    @property
    def is_blocked(self) -> bool:
        """Whether the client is waiting in a blocking command."""
        return self._condition is not None

    @property
    def is_idle(self) -> bool:
        """Whether the client waits neither for a reply nor for messages."""
        is_listening = self.session.topics or self.session.number in self._server.roster.journal.monitors
        return not (self._connection.is_waiting or is_listening)

    @property
    def active_at(self) -> float:
        """When data was last received from the client."""
        return self.session.active_at

    def unblock(self, reply: bytes) -> bool:
        """Unblock the client with *reply*. Return whether it was blocked."""
        if self._condition is None:
            return False
        self._connection.is_time_up = True
        if not self._is_trying:
            self.session.asked_at = perf_counter()  # time spent blocked is not cluster latency
            self._connection.receive_result(reply)
            self._leave()
            self._advance()
        return True

    def apply_rules(self) -> None:
        """Unblock the client with an error if changed ACL rules no longer allow its command."""
        if self._condition is not None and (refusal := self._connection.refusal_by_now()):
            self.unblock(refusal)

    def after_reply(self, action: Callable[[], None]) -> None:
        """Call *action* after the pending reply is sent, or now if there is none or the client is blocked."""
        self.leave_express()
        if self._connection.is_waiting and self._condition is None:
            self._after_reply.append(action)
        else:
            action()

    @property
    def waits_since(self) -> int:
        """When the client blocked, in Unix microseconds."""
        return self._connection.waits_since

    def try_again(self) -> asyncio.Future[bytes] | None:
        """Retry the blocked command. Return its future, or None if it failed at once."""
        following = 0 if self._condition is None else self._server.waiting_room.following(self, *self._condition)
        answer = self._submit(self._connection.repeat(following))
        if answer is None:
            self._leave()
            self._advance()
        self._is_trying = answer is not None
        return answer

    def close_after_reply(self) -> None:
        """Close when the reply to the present command is written."""
        self.leave_express()
        self._connection.is_closing = True

    def stop(self) -> None:
        """Take no more commands, and close when the last reply is written."""
        self.leave_express()
        if self._condition is not None and not self._is_trying:
            self.abort()
            return
        self._connection.is_closing = self._connection.is_time_up = True
        self._pause_reading()
        self._advance()

    def abort(self) -> None:
        """Close the connection at once, discarding unsent output."""
        self.leave_express()
        self._transport.abort()

    @property
    def is_aboard(self) -> bool:
        """Whether the native fast path is serving this client."""
        return self._express is not None

    def leave_express(self, read: bytes = b"", unwritten: bytes = b"") -> None:
        """Take the client back from the fast path, with its unprocessed input *read* and unsent output *unwritten*."""
        if self._express is not None:
            express, self._express, self._plain_answers = self._express, None, 0
            if in_progress := express.dismiss(self):
                self._connection.adopt(*in_progress)
            if not self._transport.is_closing():
                self._transport.write(unwritten)
                self._transport.resume_reading()
        if read and not self._transport.is_closing():
            self.data_received(read)

    def receive_from_express(self, result: bytes | None, failure: RequestFailed | None) -> None:
        """Handle the result or failure of an operation that the fast path submitted."""
        self.leave_express()
        if self._connection.is_waiting:
            self._conclude(result, failure)

    def _board_express(self) -> None:
        """Hand the socket to the native fast path, if the connection is idle and has no special state."""
        self._plain_answers = 0
        is_busy = self._has_ended or self._is_read_paused or self._is_write_paused or self._transport.is_closing()
        if is_busy or self._is_heavy or self._transport.get_write_buffer_size() or not self._connection.is_ordinary:
            return
        if self._transport.get_extra_info("sslcontext") is None:
            express = self._server.express(self.session.user)
            if express is not None and express.admit(self, self._transport.get_extra_info("socket").fileno()):
                self._transport.pause_reading()
                self._express = express

    def _receive_answer(self, answer: asyncio.Future[bytes]) -> None:
        """Handle the result or failure of the operation in progress."""
        self._answer, failure = None, _failure_of(answer)
        if failure is None:
            self.weight.note(self._sent_bytes, len(answer.result()) + self._script_weight)
        self._conclude(answer.result() if failure is None else None, failure)
        self._plain_answers += 1
        if self._plain_answers == PLAIN_ANSWERS:
            asyncio.get_running_loop().call_soon(self._board_express)  # when this reply is written

    def _conclude(self, result: bytes | None, failure: RequestFailed | None) -> None:
        self.look_for_close()
        self._is_trying = False
        may_be_gone = self._has_ended or self._transport.is_closing()
        undoing = self._connection.giving_back(result) if may_be_gone and result is not None else []
        if self._transport.is_closing():  # the client has disconnected
            if undoing:
                self._server.giving_back.begin(undoing, self._send_back)
            return
        if undoing:
            self._is_handing_over = True
            self._server.giving_back.expect(asyncio.create_task(self._hand_over(undoing)))
        if self._ended_at is not None and (now := self._server.roster.clock()) < self._ended_at + HALF_CLOSED_SECONDS:
            self._ended_at = now
        if result is not None:
            if operation := self._connection.resume(result):
                if self._submit(operation) is None:
                    self._advance()
                return
            self._connection.receive_result(result)
        elif failure is not None:
            self._connection.receive_failure(failure)
        if self._connection.waits_for is not None:
            self._wait(self._connection.waits_for)
            return
        self._leave(is_served=result is not None and not is_nothing(result))
        if self.session.topics or self.session.tracking:
            self._server.feed(self.session.user)
        if self._after_reply:
            actions, self._after_reply = self._after_reply, []
            for action in actions:
                action()
        self._advance()

    async def _hand_over(self, undoing: list[list[bytes]]) -> None:
        """Send a pop's reply to a half-closed client, or run the commands *undoing* if the client is gone.

        One byte is sent first as a probe. If TCP does not acknowledge it, the client cannot have received the element.
        """
        output = self._connection.take_output()
        if not self._transport.is_closing():
            self._transport.write(output[:1])
        if await acknowledges(self._transport):
            self._is_handing_over = False
            self._transport.write(output[1:])
            self._advance()
        else:
            self.abort()
            self._server.giving_back.begin(undoing, self._send_back)

    def _send_back(self, command: list[bytes]) -> asyncio.Future[bytes]:
        """Submit a command that undoes a pop, bypassing the user's ACL rules."""
        operation = encode_pipeline(self.session, encode_command(command))
        carrier = self._server.carrier_of(self.session.user.invoker, operation, is_generous=False)
        return self._server.pause.submit(carrier, operation, None, False, lambda: True)

    def _wait(self, condition: WaitCondition) -> None:
        """Block the client until there is data or its timeout expires."""
        if self._condition is not None:
            return  # still blocked: another client got the data first
        if self._has_ended or self._server.is_stopping:
            self._transport.abort()
            return
        self._condition = self.session.user.invoker, condition
        self._server.waiting_room.enter(self, *self._condition)
        if seconds := self._connection.seconds_to_wait:
            self._timer = asyncio.get_running_loop().call_later(seconds, self._receive_time_out)

    def _receive_time_out(self) -> None:
        self.unblock(replies.null_array(2))

    def _leave(self, *, is_served: bool = False) -> None:
        """Remove the client from its wait queue, and cancel its timeout."""
        if self._condition is not None:
            self._server.waiting_room.leave(self, *self._condition, is_served=is_served)
            self._condition = None
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _advance(self) -> None:
        """Write replies and submit the next operation, as long as the client reads its replies."""
        if self._is_handing_over:
            return
        connection = self._connection
        while not self._is_write_paused:
            operation = connection.next_operation(self._pipeline_bytes())
            if output := connection.take_output():
                self._transport.write(output)
            if operation is None:
                if not (output and connection.buffered_bytes):
                    break
            elif self._submit(operation) is not None:
                break
        self._settle()

    def _submit(self, operation: bytes) -> asyncio.Future[bytes] | None:
        """Submit *operation*. If that fails at once, queue the error reply and return None."""
        self.session.asked_at = perf_counter()
        self._sent_bytes, self._script_weight = len(operation), script_weight(operation)
        only_reads, invoker = self._connection.is_reading, self._carrier_of(operation)
        try:
            answer = self._server.pause.submit(invoker, operation, self._answer_seconds, only_reads, self._is_allowed)
        except RequestFailed as failure:
            self._connection.receive_failure(failure)
            return None
        answer.add_done_callback(self._on_answer)
        self._answer = answer
        return answer

    def _is_allowed(self) -> bool:
        return not self._connection.refusal_by_now()

    @property
    def _is_heavy(self) -> bool:
        """Whether this client's traffic is high-volume, and the fast path is no place for that."""
        return self.weight.is_heavy and excludes_heavy_clients(self._invoker, self._server.client_count)

    @property
    def _invoker(self) -> Invoker:
        own = self.session.user.invoker
        return bulk_of(own) if self.weight.is_heavy and self._server.client_count > 1 else own

    def _pipeline_bytes(self) -> int:
        if self.weight.is_heavy and is_throttled(self._invoker):
            return self.weight.throttled_bytes
        if self._connection.buffered_bytes <= PIPELINE_BYTES_MAX or not has_long_links(self.session.user.invoker):
            return PIPELINE_BYTES_MAX
        return long_pipeline_bytes(self.weight, self._server.limits)

    def _carrier_of(self, operation: bytes) -> Invoker:
        own = self._invoker
        carrier = self._server.carrier_of(own, operation, is_generous=self._connection.is_generous)
        if not self._connection.is_blocking:
            return carrier
        large = self._server.carrier_of(own, operation, is_generous=True)
        return BlockingInvoker(carrier, large, self._give_up if self._connection.is_popping else None)

    def _give_up(self) -> None:
        """Close the connection after a pop has timed out, so that a late result is undone."""
        if not self._transport.is_closing():
            late = RequestTimeout("the cluster did not answer in time; `quorate status` says more")
            self._transport.write(self.session.audible(describe_failure(late)))
            self._transport.close()

    def _settle(self) -> None:
        """Close the connection if it is finished, or resume reading if the buffers have drained."""
        connection = self._connection
        if connection.complaint:
            self._server.refusals.count(connection.complaint, self.session.address)
            connection.complaint = ""
        if (connection.is_closing or self._has_ended) and not (connection.is_waiting or self._is_write_paused):
            self._transport.close()
        elif self._ended_at is not None and connection.is_popping and self._timer is None:
            if (left := self._ended_at + HALF_CLOSED_SECONDS - self._server.roster.clock()) > 0:
                self._timer = asyncio.get_running_loop().call_later(left, self._transport.close)
            else:
                self._transport.close()
        elif self._is_read_paused and self._can_read():
            self._is_read_paused = False
            self._transport.resume_reading()

    def _is_far_ahead(self) -> bool:
        """Whether too much input is buffered.

        A blocked client may buffer a maximum-size command, because its disconnect is seen only after all its input.
        """
        more = self._server.limits.scan.command_bytes if self._connection.is_blocking else 0
        return self._connection.buffered_bytes > max(BUFFERED_BYTES_MAX, more)

    def _can_read(self) -> bool:
        connection = self._connection
        is_far_ahead = connection.is_waiting and self._is_far_ahead()
        return not (is_far_ahead or self._is_write_paused or connection.is_closing or self._transport.is_closing())

    def _pause_reading(self) -> None:
        if not self._is_read_paused and not self._transport.is_closing():
            self._is_read_paused = True
            self._transport.pause_reading()


def _failure_of(answer: asyncio.Future[bytes]) -> RequestFailed | None:
    """Return the future's failure, or None. An unexpected error becomes RequestTimeout, as the outcome is unknown."""
    if answer.cancelled():
        return RequestTimeout("the gateway stopped waiting; it may still be executed, once")
    error = answer.exception()
    if error is None or isinstance(error, RequestFailed):
        return error
    return RequestTimeout(f"{type(error).__name__}: {error}; it may be executed, or have been, once")


def _address(transport: asyncio.BaseTransport, which: str) -> str:
    """Format the peer or local address like Redis. It is `?:0` if the client has already disconnected."""
    host, port = (transport.get_extra_info(which) or ("?", 0))[:2]
    return str(Address(host, port))
