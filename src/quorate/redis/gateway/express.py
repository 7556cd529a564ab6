"""The usual traffic of Redis clients, which compiled code reads and answers.

A client that has sent nothing but plain commands for a while comes aboard. Its socket is then read by
`quorate_native.PlainTraffic`, for all such clients in one turn. It leaves with the first bytes that are anything else,
and `Client` goes on as if it had never been away.

Nobody is aboard while somebody wants to know what all clients do, or changes it: MONITOR, CLIENT LIST, CLIENT PAUSE,
CONFIG SET. `Express.stop` ends every journey, and the next ones begin a little later. Subscribers and INFO do not.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Iterable, Mapping
from time import perf_counter
from typing import TYPE_CHECKING, Final, Protocol, runtime_checkable

from quorate import native
from quorate.errors import RequestFailed
from quorate.gateways.ports import Invoker, is_throttled
from quorate.gateways.weight import HEAVY_BYTES, Weight
from quorate.messages.legacy import RESEND_SUFFIX
from quorate.redis.engine.catalogue import COMMANDS
from quorate.redis.gateway.connection import PIPELINE_BYTES_MAX
from quorate.redis.gateway.forms import SPECIAL_NAMES
from quorate.redis.gateway.limits import ScanLimits
from quorate.redis.gateway.operations import encode_pipeline
from quorate.redis.gateway.reading import QUERIES
from quorate.redis.gateway.roster import Roster
from quorate.redis.gateway.script_weight import script_weight
from quorate.redis.gateway.session import Session
from quorate.redis.gateway.tools.statistics import names_of

if TYPE_CHECKING:
    from quorate_native import Answer, PlainTraffic

CLIENTS_MAX: Final = 1000
"""So many clients are aboard at most. Each needs a second file descriptor."""
PLAIN_ANSWERS: Final = 8
"""After so many answers to plain commands, one after the other, a client comes aboard."""
_END_OF_TOO_LARGE: Final = f"{RESEND_SUFFIX}\r\n".encode()
"""Compiled code hands a result that ends like this over before it has written anything of it."""
_PAUSE_SECONDS: Final = 1.0
"""For so long nobody comes aboard after a command that concerns all clients."""
_NOT_PLAIN: Final = SPECIAL_NAMES | {b"publish", b"spublish"}
"""The reply to PUBLISH counts the subscribers at this gateway."""


@runtime_checkable
class Carrier(Protocol):
    """An Invoker that takes many operations at once."""

    def submit_all(self, operations: Iterable[tuple[bytes, bool, Answer]], timeout: float | None = None) -> None:
        """Start operations, each with whether it only reads and what gets its result."""


class Passenger(Protocol):
    """What the express needs of a client."""

    session: Session
    weight: Weight

    @property
    def is_aboard(self) -> bool:
        """Whether the express serves the client."""

    def leave_express(self, read: bytes = b"", unwritten: bytes = b"") -> None:
        """Be served in Python again. The express has *read* these bytes, and left some of a reply *unwritten*."""

    def receive_from_express(self, result: bytes | None, failure: RequestFailed | None) -> None:
        """Take the result or the failure of an operation that the express has sent."""


def plain_traffic(
    limits: ScanLimits,
    on_answer: Callable[[int, bytes | None, RequestFailed | None], None],
    on_remarkable: Callable[[int, bytes, bytes, float], None],
) -> PlainTraffic:
    """What reads the sockets. It knows the commands of the service that no connection handles itself."""
    from quorate_native import PlainTraffic

    names = [(name, name in QUERIES) for name in map(str.encode, COMMANDS) if name not in _NOT_PLAIN]
    sizes = (limits.command_bytes, limits.argument_bytes, limits.arguments, PIPELINE_BYTES_MAX)
    return PlainTraffic(names, sizes, on_answer, on_remarkable)


class Express:
    """The clients of one user that are aboard."""

    def __init__(
        self,
        invoker: Carrier,
        clients: Mapping[int, Passenger],
        roster: Roster,
        limits: ScanLimits,
        answer_seconds: float | None,
    ) -> None:
        self._invoker = invoker
        self._clients = clients
        self._roster = roster
        self._answer_seconds = answer_seconds
        self._loop = asyncio.get_running_loop()
        self._opens_at = 0.0
        self._traffic = plain_traffic(limits, self._hand_back, self._note_later)
        self._loop.add_reader(self._traffic.fileno(), self._turn)

    def admit(self, client: Passenger, descriptor: int) -> bool:
        """Take a client aboard, if it is time for that."""
        journal = self._roster.journal
        if self._roster.clock() < self._opens_at or self._traffic.client_count >= CLIENTS_MAX:
            return False
        if journal.monitors or any(self._roster.trackers.values()):
            return False
        if self._roster.pause.holds(only_reads=False):
            return False
        self._traffic.slow_seconds = min(journal.slow_seconds, journal.sampled_seconds)
        head = encode_pipeline(client.session, b"").removesuffix(b"\xc4\x00")
        try:
            copy = os.dup(descriptor)
        except OSError:  # there are too many open files
            return False
        self._traffic.admit(client.session.number, copy, head)
        return True

    def dismiss(self, client: Passenger) -> tuple[bytes, bool] | None:
        """Let a client go. Returns the commands that it has in progress, and whether they only read."""
        left = self._traffic.dismiss(client.session.number)
        if left is None:
            return None
        in_progress, last_command, idle_seconds = left
        client.session.last_command = last_command or client.session.last_command
        client.session.active_at = self._roster.clock() - idle_seconds
        if in_progress is None:
            return None
        commands, only_reads, seconds = in_progress
        client.session.asked_at = perf_counter() - seconds
        return commands, only_reads

    def stop(self) -> None:
        """Let all clients go, and note what they did. For a while nobody comes aboard."""
        self._opens_at = self._roster.clock() + _PAUSE_SECONDS
        for number in self._traffic.clients():
            self._clients[number].leave_express()
        self.count()

    def count(self) -> None:
        """Add what the clients aboard have done to the statistics."""
        self._roster.journal.statistics.add(self._traffic.take_usage())

    def close(self) -> None:
        """End for good."""
        self.stop()
        self._loop.remove_reader(self._traffic.fileno())
        del self._traffic  # it knows this object, so neither would ever be freed

    @property
    def _has_contention(self) -> bool:
        return len(self._clients) > 1 or is_throttled(self._invoker)

    def _turn(self) -> None:
        self._traffic.heavy_bytes = HEAVY_BYTES if self._has_contention else None
        submitted, left = self._traffic.turn()
        if submitted:
            self._invoker.submit_all(submitted, self._answer_seconds)
        for number, data in left:
            self._clients[number].leave_express(read=data)

    # The invoker calls these while it hands out results. So what may submit something new comes later.

    def _note_later(self, number: int, commands: bytes, result: bytes, seconds: float) -> None:
        """An operation was slow or large, or has failed in part."""
        self._loop.call_soon(self._note, self._clients[number], commands, result, seconds)

    def _note(self, client: Passenger, commands: bytes, result: bytes, seconds: float) -> None:
        session = client.session
        session.asked_at = perf_counter() - seconds
        self._roster.journal.note(session, commands, result)
        self._roster.journal.statistics.native_commands += len(names_of(commands))
        client.weight.note(len(commands), len(result) + script_weight(commands))
        if client.weight.is_heavy and self._has_contention:
            client.leave_express()

    def _hand_back(self, number: int, result: bytes | None, failure: RequestFailed | None) -> None:
        """A client that is aboard does not read its replies, and *result* is the rest of one; or its operation has
        failed, or has replies that are too large for one message. Or it has left, and this is what its operation came
        to."""
        client = self._clients.get(number)
        if client is None:
            return
        if client.is_aboard and result is not None and not result.endswith(_END_OF_TOO_LARGE):
            client.leave_express(unwritten=result)  # now, before more is read of it
        else:
            self._loop.call_soon(client.receive_from_express, result, failure)


def express_for(
    invoker: Invoker, clients: Mapping[int, Passenger], roster: Roster, limits: ScanLimits, answer_seconds: float | None
) -> Express | None:
    """The express for the clients of one user. None: the compiled parts are not there, or *invoker* takes operations
    only one by one."""
    if native.is_used and isinstance(invoker, Carrier):
        return Express(invoker, clients, roster, limits, answer_seconds)
    return None
