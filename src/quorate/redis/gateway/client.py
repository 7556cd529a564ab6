"""The socket of one Redis client. `Connection` decides everything. Here bytes are read and written, and time passes."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from contextlib import suppress
from time import perf_counter
from typing import Final, Protocol, cast

from quorate.address import Address
from quorate.errors import RequestFailed, RequestTimeout
from quorate.gateways.ports import Invoker, bulk_of, is_throttled
from quorate.gateways.weight import Weight
from quorate.host import system
from quorate.redis.engine.operation import encode_command
from quorate.redis.gateway import replies
from quorate.redis.gateway.blocking import Place, is_nothing
from quorate.redis.gateway.blocking_invoker import BlockingInvoker
from quorate.redis.gateway.connection import OUTPUT_BYTES_MAX, PIPELINE_BYTES_MAX, Connection
from quorate.redis.gateway.express import PLAIN_ANSWERS, Express
from quorate.redis.gateway.failures import describe_failure
from quorate.redis.gateway.giving_back import GivingBack
from quorate.redis.gateway.limits import GatewayLimits
from quorate.redis.gateway.operations import encode_pipeline
from quorate.redis.gateway.pause import Pause
from quorate.redis.gateway.presence import acknowledges
from quorate.redis.gateway.refusals import Refusals
from quorate.redis.gateway.roster import Roster
from quorate.redis.gateway.script_weight import script_weight
from quorate.redis.gateway.session import Session
from quorate.redis.gateway.users import User
from quorate.redis.gateway.waiting_room import WaitingRoom

HALF_CLOSED_SECONDS: Final = 0.2
"""How long a client whose input has ended waits for a reply before it counts as gone, so that nothing is popped for
it. Behind a proxy, a script that still reads looks the same as a worker that has given up while the cluster paused."""
BUFFERED_BYTES_MAX: Final = 512 * 1024
"""How much a client may send while an operation of it is in progress. After that, nothing more is read until the
operation is answered."""
PUSHED_BYTES_MAX: Final = 32 << 20
"""How many bytes of messages may wait for a subscriber that does not read. After that it is closed, as redis-server
does."""
_TOO_MANY_CLIENTS: Final = replies.error(b"ERR max number of clients reached")


class Server(Protocol):
    """What a client needs of the server that accepted it."""

    giving_back: GivingBack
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
        """Whether another client may come."""

    def admit(self, client: Client, session: Session) -> None:
        """A client has come."""

    def dismiss(self, session: Session) -> None:
        """A client is gone."""

    def carrier_of(self, invoker: Invoker, operation: bytes, *, is_generous: bool) -> Invoker:
        """What has an operation executed, in pieces if it is large."""

    def express(self, user: User) -> Express | None:
        """What serves the usual traffic of a user; None: nothing does."""

    def feed(self, user: User) -> None:
        """Begin to fetch messages and changes for the clients of a user."""


class Client(asyncio.Protocol):
    """The socket of one Redis client. It writes at most once in a turn of the event loop."""

    __slots__ = (
        "_after_reply",
        "_answer",
        "_answer_seconds",
        "_connection",
        "_ended_at",
        "_express",
        "_is_handing_over",
        "_is_read_paused",
        "_is_trying",
        "_is_write_paused",
        "_on_answer",
        "_place",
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
        self._answer: asyncio.Future[bytes] | None = None
        """The result of the operation in progress, unless the express has sent it."""
        self._is_handing_over = False
        """Whether the reply to a pop is held back until it is known that the client still reads."""
        self._is_read_paused = False
        self._is_write_paused = False
        self._on_answer = self._receive_answer
        self._place: tuple[Invoker, Place] | None = None
        """What the client waits for, and as which user, while it stands in the waiting room."""
        self._is_trying = False
        """Whether the waiting command was sent again and is not answered yet."""
        self._timer: asyncio.TimerHandle | None = None
        self._after_reply: list[Callable[[], None]] = []
        """What to do when the reply in progress was sent."""
        self._express: Express | None = None
        """What reads the socket and answers in the place of this object; None: nothing does."""
        self._plain_answers = 0
        """How many operations with nothing but plain commands were answered one after the other."""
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
        self.session = roster.open(_address(transport, "peername"), _address(transport, "sockname"))
        self._connection = Connection(self.session, roster, self._server.limits.scan)
        self._server.admit(self, self.session)

    @property
    def address(self) -> str:
        """Where the client is."""
        return _address(self._transport, "peername")

    def data_received(self, data: bytes) -> None:
        connection = self._connection
        self.session.active_at = self._server.roster.clock()
        connection.receive_data(data)
        if not connection.is_waiting:
            self._advance()
        elif self._is_far_ahead():
            self._pause_reading()

    def eof_received(self) -> bool:
        self._ended_at = self._server.roster.clock()
        if self._place is not None:
            self._transport.abort()  # it waits for something to take, and is not there to take it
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
        self._connection.abandon()
        if self._answer is not None and self._connection.is_popping:
            self._server.giving_back.expect(self._answer)
        self._leave()
        self._server.roster.close(self.session)
        self._server.dismiss(self.session)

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
        """Whether the client waits until there is something for its command."""
        return self._place is not None

    @property
    def is_idle(self) -> bool:
        """Whether the client waits neither for a reply nor for messages."""
        is_listening = self.session.topics or self.session.number in self._server.roster.journal.monitors
        return not (self._connection.is_waiting or is_listening)

    @property
    def active_at(self) -> float:
        """When it sent something last."""
        return self.session.active_at

    def unblock(self, reply: bytes) -> bool:
        """End the waiting of a blocked client with this reply. Returns whether it was blocked."""
        if self._place is None:
            return False
        self._connection.is_time_up = True
        if not self._is_trying:
            self.session.asked_at = perf_counter()  # it was not the cluster that took so long
            self._connection.receive_result(reply)
            self._leave()
            self._advance()
        return True

    def apply_rules(self) -> None:
        """The rules of the user have changed. End the waiting of a command that they do not allow."""
        if self._place is not None and (refusal := self._connection.refusal_by_now()):
            self.unblock(refusal)

    def after_reply(self, action: Callable[[], None]) -> None:
        """Do something when the reply in progress was sent, or now if there is none. Who waits for something to take
        has no reply in progress."""
        self.leave_express()
        if self._connection.is_waiting and self._place is None:
            self._after_reply.append(action)
        else:
            action()

    @property
    def waits_since(self) -> int:
        """Since when its command waits, in microseconds since 1970."""
        return self._connection.waits_since

    def try_again(self) -> asyncio.Future[bytes] | None:
        """Send the waiting command again (see `waiting_room.Waiter`)."""
        following = 0 if self._place is None else self._server.waiting_room.following(self, *self._place)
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
        if self._place is not None and not self._is_trying:
            self.abort()
            return
        self._connection.is_closing = self._connection.is_time_up = True
        self._pause_reading()
        self._advance()

    def abort(self) -> None:
        """Close now."""
        self.leave_express()
        self._transport.abort()

    @property
    def is_aboard(self) -> bool:
        """Whether the express serves the client."""
        return self._express is not None

    def leave_express(self, read: bytes = b"", unwritten: bytes = b"") -> None:
        """Serve the client here again. The express has *read* these bytes, and left some of a reply *unwritten*."""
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
        """The result or the failure of an operation that the express has sent."""
        self.leave_express()
        if self._connection.is_waiting:
            self._conclude(result, failure)

    def _board_express(self) -> None:
        """Let compiled code serve the client while it wants nothing special."""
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
        """The operation in progress has a result, or has failed."""
        self._answer, failure = None, _failure_of(answer)
        if failure is None:
            self.weight.note(self._sent_bytes, len(answer.result()) + self._script_weight)
        self._conclude(answer.result() if failure is None else None, failure)
        self._plain_answers += 1
        if self._plain_answers == PLAIN_ANSWERS:
            asyncio.get_running_loop().call_soon(self._board_express)  # when this reply is written

    def _conclude(self, result: bytes | None, failure: RequestFailed | None) -> None:
        self._is_trying = False
        may_be_gone = self._has_ended or self._transport.is_closing()
        undoing = self._connection.giving_back(result) if may_be_gone and result is not None else []
        if self._transport.is_closing():  # nobody is left to be told
            if undoing:
                self._server.giving_back.begin(undoing, self._send_back)
            return
        if undoing:
            self._is_handing_over = True
            self._server.giving_back.expect(asyncio.create_task(self._hand_over(undoing)))
        if self._ended_at is not None and (now := self._server.roster.clock()) < self._ended_at + HALF_CLOSED_SECONDS:
            self._ended_at = now
        if result is not None:
            if operation := self._connection.go_on(result):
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
        """Write the reply to a pop if the client acknowledges its first byte. Otherwise give back what was popped: the
        client cannot have got it."""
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
        """Submit a command that gives something back. No rule of the user forbids that."""
        operation = encode_pipeline(self.session, encode_command(command))
        carrier = self._server.carrier_of(self.session.user.invoker, operation, is_generous=False)
        return self._server.pause.submit(carrier, operation, None, False, lambda: True)

    def _wait(self, place: Place) -> None:
        """The service had nothing to take. Wait until there is something, but not longer than the client wants."""
        if self._place is not None:
            return  # it was another client's turn in the meantime
        if self._has_ended or self._server.is_stopping:
            self._transport.abort()
            return
        self._place = self.session.user.invoker, place
        self._server.waiting_room.enter(self, *self._place)
        if seconds := self._connection.seconds_to_wait:
            self._timer = asyncio.get_running_loop().call_later(seconds, self._receive_time_out)

    def _receive_time_out(self) -> None:
        self.unblock(replies.null_array(2))

    def _leave(self, *, is_served: bool = False) -> None:
        """The command does not wait any more."""
        if self._place is not None:
            self._server.waiting_room.leave(self, *self._place, is_served=is_served)
            self._place = None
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
        """Submit *operation*. None: it failed at once, and the client was told."""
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
        """Weight matters only beside other clients, of this gateway or of the replicas."""
        return self.weight.is_heavy and (self._server.client_count > 1 or is_throttled(self._invoker))

    @property
    def _invoker(self) -> Invoker:
        own = self.session.user.invoker
        return bulk_of(own) if self.weight.is_heavy and self._server.client_count > 1 else own

    def _pipeline_bytes(self) -> int:
        if self.weight.is_heavy and is_throttled(self._invoker):
            return self.weight.throttled_bytes
        return PIPELINE_BYTES_MAX

    def _carrier_of(self, operation: bytes) -> Invoker:
        own = self._invoker
        carrier = self._server.carrier_of(own, operation, is_generous=self._connection.is_generous)
        if not self._connection.is_blocking:
            return carrier
        large = self._server.carrier_of(own, operation, is_generous=True)
        return BlockingInvoker(carrier, large, self._give_up if self._connection.is_popping else None)

    def _give_up(self) -> None:
        """The cluster has not answered a pop in time. Close, so that what it may still pop goes back."""
        if not self._transport.is_closing():
            late = RequestTimeout("the cluster did not answer in time; `quorate status` says more")
            self._transport.write(self.session.audible(describe_failure(late)))
            self._transport.close()

    def _settle(self) -> None:
        """Close if the client can get nothing more. Read on if there is room again."""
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
        """A blocked client may send as much as the longest command: its close is seen only behind what it has sent."""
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
    """Why there is no result. After an error that is no `RequestFailed`, the outcome is unknown."""
    if answer.cancelled():
        return RequestTimeout("the gateway stopped waiting; it may still be executed, once")
    error = answer.exception()
    if error is None or isinstance(error, RequestFailed):
        return error
    return RequestTimeout(f"{type(error).__name__}: {error}; it may be executed, or have been, once")


def _address(transport: asyncio.BaseTransport, which: str) -> str:
    """One end of the connection, as Redis writes it. It is unknown if the client is gone already."""
    host, port = (transport.get_extra_info(which) or ("?", 0))[:2]
    return str(Address(host, port))
