"""The native fast path ("express") for clients that send only plain commands.

After a few answered operations, an eligible client's socket is handed to `quorate_native.PlainTraffic`, which reads all
such sockets in one pass. At the first input that is not a plain command, `Client` transparently takes over again.

Commands that inspect or affect all clients (MONITOR, CLIENT LIST, CLIENT PAUSE, CONFIG SET) call `Express.stop`, which
returns every client to Python and briefly suspends the fast path. Subscriptions and INFO do not. An operation that
stalls does, and so does a stall of the event loop, because the fast path would not notice that a client gives up
(`abandoned`).
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Iterable, Mapping
from operator import itemgetter
from time import perf_counter
from typing import TYPE_CHECKING, Final, Protocol, runtime_checkable

from quorate import native
from quorate.errors import RequestFailed
from quorate.gateways.ports import Invoker, has_long_links, is_throttled
from quorate.gateways.weight import HEAVY_BYTES, Weight
from quorate.messages.error_texts import RESEND_SUFFIX
from quorate.redis.engine.catalogue import COMMANDS
from quorate.redis.gateway.abandoned import STALLED_SECONDS
from quorate.redis.gateway.forms import SPECIAL_NAMES
from quorate.redis.gateway.limits import ScanLimits
from quorate.redis.gateway.operations import encode_pipeline
from quorate.redis.gateway.pipelines import PIPELINE_BYTES_MAX
from quorate.redis.gateway.reading import QUERIES
from quorate.redis.gateway.roster import Roster
from quorate.redis.gateway.script_weight import script_weight
from quorate.redis.gateway.session import Session
from quorate.redis.gateway.tools.statistics import names_of

if TYPE_CHECKING:
    from quorate_native import Answer, PlainTraffic

CLIENTS_MAX: Final = 1000
"""Maximum number of clients on the fast path. Each needs a second file descriptor."""
PLAIN_ANSWERS: Final = 8
"""Number of answered operations after which a client tries to enter the fast path."""
_END_OF_TOO_LARGE: Final = f"{RESEND_SUFFIX}\r\n".encode()
"""Suffix of the errors that require a resend. The native code hands such a result to Python unwritten."""
_PAUSE_SECONDS: Final = 1.0
"""How long the fast path is suspended after a command that concerns all clients."""
_NOT_PLAIN: Final = SPECIAL_NAMES | {b"publish", b"spublish"}
"""Commands that cannot be forwarded as is. PUBLISH's reply counts this gateway's subscribers."""


@runtime_checkable
class BatchInvoker(Protocol):
    """An Invoker that takes many operations at once."""

    def submit_all(self, operations: Iterable[tuple[bytes, bool, Answer]], timeout: float | None = None) -> None:
        """Submit a batch of (operation, only_reads, result receiver) tuples."""


class ExpressClient(Protocol):
    """The client interface that the fast path uses."""

    session: Session
    weight: Weight

    @property
    def is_aboard(self) -> bool:
        """Whether the fast path is serving this client."""

    def leave_express(self, read: bytes = b"", unwritten: bytes = b"") -> None:
        """Take the client back from the fast path, with its unprocessed input *read* and unsent output *unwritten*."""

    def receive_from_express(self, result: bytes | None, failure: RequestFailed | None) -> None:
        """Handle the result or failure of an operation that the fast path submitted."""

    def look_for_close(self, answered: bytes = b"") -> None:
        """Find out whether the client had given up before the commands *answered* got their replies."""


def plain_traffic(
    limits: ScanLimits,
    on_answer: Callable[[int, bytes | None, RequestFailed | None], None],
    on_remarkable: Callable[[int, bytes, bytes, float], None],
) -> PlainTraffic:
    """Create the native socket handler, with the list of commands that it may forward directly."""
    from quorate_native import PlainTraffic

    names = [(name, name in QUERIES) for name in map(str.encode, COMMANDS) if name not in _NOT_PLAIN]
    sizes = (limits.command_bytes, limits.argument_bytes, limits.arguments, PIPELINE_BYTES_MAX)
    return PlainTraffic(names, sizes, on_answer, on_remarkable)


def excludes_heavy_clients(invoker: object, client_count: int) -> bool:
    """Whether heavy clients are left to Python, which gives them a client and a size of pipelines of their own."""
    return client_count > 1 or is_throttled(invoker) or has_long_links(invoker)


class Express:
    """The native fast path for one user's clients."""

    def __init__(
        self,
        invoker: BatchInvoker,
        clients: Mapping[int, ExpressClient],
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
        self._recent: list[Answer] = []
        """The operations that were submitted since the last look for stalls."""
        self._next_look: asyncio.TimerHandle | None = None
        """It is set as long as there are clients."""
        self._looked_at = 0.0
        self._traffic = plain_traffic(limits, self._hand_back, self._note_later)
        self._loop.add_reader(self._traffic.fileno(), self._turn)

    def admit(self, client: ExpressClient, descriptor: int) -> bool:
        """Move a client onto the fast path, unless that is suspended or full. Return whether it was moved."""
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
        if self._next_look is None:
            self._look_later([])
        return True

    def dismiss(self, client: ExpressClient) -> tuple[bytes, bool] | None:
        """Remove a client. Return its commands in flight and whether they are read-only, or None if it has none."""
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
        """Return all clients to Python, collect their statistics, and briefly suspend the fast path."""
        self._opens_at = self._roster.clock() + _PAUSE_SECONDS
        for number in self._traffic.clients():
            self._clients[number].leave_express()
        self.count()

    def count(self) -> None:
        """Add the fast path's counters to the gateway's statistics."""
        self._roster.journal.statistics.add(self._traffic.take_usage())

    def close(self) -> None:
        """Shut down the fast path permanently."""
        self.stop()
        if self._next_look is not None:
            self._next_look.cancel()
        self._recent.clear()
        self._loop.remove_reader(self._traffic.fileno())
        del self._traffic  # break the reference cycle through the native object

    @property
    def _excludes_heavy_clients(self) -> bool:
        return excludes_heavy_clients(self._invoker, len(self._clients))

    @property
    def _has_loop_stalled(self) -> bool:
        return perf_counter() - self._looked_at > STALLED_SECONDS

    def _turn(self) -> None:
        if self._has_loop_stalled:  # input may be handled before the overdue look
            self.stop()
        self._traffic.heavy_bytes = HEAVY_BYTES if self._excludes_heavy_clients else None
        submitted, left = self._traffic.turn()
        if submitted:
            self._invoker.submit_all(submitted, self._answer_seconds)
            self._recent += map(itemgetter(2), submitted)
        for number, data in left:
            self._clients[number].leave_express(read=data)

    def _look_for_stalls(self, earlier: list[Answer]) -> None:
        """Stop if one of the operations that were in progress at the last look still is, or if this look is late."""
        if self._has_loop_stalled or not all(answer.done() for answer in earlier):
            self.stop()
        self._next_look = None
        recent, self._recent = self._recent, []
        if self._traffic.client_count:
            self._look_later([answer for answer in recent if not answer.done()])

    def _look_later(self, waiting: list[Answer]) -> None:
        self._looked_at = perf_counter()
        self._next_look = self._loop.call_later(STALLED_SECONDS / 2, self._look_for_stalls, waiting)

    # The invoker calls these while it delivers results, so anything that may submit an operation is deferred.

    def _note_later(self, number: int, commands: bytes, result: bytes, seconds: float) -> None:
        """Schedule the recording of an operation that was slow or large, or partly failed."""
        self._loop.call_soon(self._note, self._clients[number], commands, result, seconds)

    def _note(self, client: ExpressClient, commands: bytes, result: bytes, seconds: float) -> None:
        session = client.session
        session.asked_at = perf_counter() - seconds
        client.look_for_close(commands)
        self._roster.journal.note(session, commands, result)
        self._roster.journal.statistics.native_commands += len(names_of(commands))
        client.weight.note(len(commands), len(result) + script_weight(commands))
        if client.weight.is_heavy and self._excludes_heavy_clients:
            client.leave_express()

    def _hand_back(self, number: int, result: bytes | None, failure: RequestFailed | None) -> None:
        """Pass an outcome that the native code cannot handle to the Python client.

        Either the socket is full and *result* is the unsent rest of a reply, or the operation failed, or a reply is too
        large for one message, or the client left the fast path while its operation was in flight.
        """
        client = self._clients.get(number)
        if client is None:
            return
        if client.is_aboard and result is not None and not result.endswith(_END_OF_TOO_LARGE):
            client.leave_express(unwritten=result)  # now, before more input is read
        else:
            self._loop.call_soon(client.receive_from_express, result, failure)


def express_for(
    invoker: Invoker,
    clients: Mapping[int, ExpressClient],
    roster: Roster,
    limits: ScanLimits,
    answer_seconds: float | None,
) -> Express | None:
    """Create a user's fast path. Return None without the native extension, or if *invoker* lacks `submit_all`."""
    if native.is_used and isinstance(invoker, BatchInvoker):
        return Express(invoker, clients, roster, limits, answer_seconds)
    return None
