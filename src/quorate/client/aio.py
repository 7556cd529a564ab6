"""The asynchronous client: any number of operations at once, over a few sessions and one link to each replica."""

from __future__ import annotations

import asyncio
import secrets
import sys
import time
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from contextlib import asynccontextmanager
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, Final, TypeVar, overload

from msgspec.structs import replace

from quorate.auth.authenticator import ClientAuthenticator
from quorate.auth.keys import KeyPair
from quorate.client import receipted
from quorate.client.administration import Administration
from quorate.client.awaits import Awaits
from quorate.client.backups import BackupQuestions, Pieces
from quorate.client.coalescer import Coalescer
from quorate.client.distance import Distance
from quorate.client.format_check import FormatCheck
from quorate.client.inspection import Inspections
from quorate.client.large_answers import LargeAnswers
from quorate.client.openings import CHANCE_BITS, OPENING_TICKS, opening_timestamp
from quorate.client.pacing import Pacing
from quorate.client.queries import Queries
from quorate.client.reads import NONCE_BITS, Reads
from quorate.client.receipts import Receipts
from quorate.client.replicas import Replicas
from quorate.client.session import Session
from quorate.client.silence import START_THEM, Reach
from quorate.client.single_reads import SingleReads
from quorate.client.solo import SoloSession
from quorate.client.timeouts import INVOKE_SECONDS as INVOKE_SECONDS
from quorate.client.timeouts import WithDefault, seconds_to_send, timeout_of
from quorate.client.waiting import ClientLimits, Operation, Receiver, Waiting, bytes_of, deadline_after
from quorate.config import ClusterConfiguration
from quorate.contract.idempotency_key import refuse_key
from quorate.core.quorum import quorums_of
from quorate.errors import AuthenticationFailed, ClusterReplaced, MalformedMessage, RequestRefused, RequestTimeout
from quorate.errors import ClusterUnreachable as ClusterUnreachable
from quorate.folders.folder import is_behind
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.protocol import SEPARATE_BYTES, BackupPieces, Inspection, Reply
from quorate.messages.reads import ADVICE_NONCE, ReadReply
from quorate.messages.tree import Path
from quorate.net.alarm import microseconds_now
from quorate.net.links import LinkLimits
from quorate.net.switchboard import FRAMES_MAX
from quorate.net.tls import Credentials
from quorate.proofs.receipt import Receipt

if TYPE_CHECKING:
    # `quorate.objects` is large, and gateways and most commands never use it. The methods that do import it.
    from quorate_native import ForReads, ForRequests, Mailbox

    from quorate.client.tails import Tail
    from quorate.client.watches import AsyncWatch
    from quorate.objects.containers import Cursor
    from quorate.objects.proxy.opened import Pending

_Class = TypeVar("_Class")
_Result = TypeVar("_Result")

CONNECT_SECONDS: Final = 5.0
INSPECT_SECONDS: Final = 2.0
_FIRST_TIMESTAMP_BITS: Final = 48
_LIMITS: Final = ClientLimits()
_LINK_LIMITS: Final = LinkLimits()


class AsyncClient:
    """The asynchronous client, made by `connect`. Use it only from the event loop in which it was made. An event loop
    does not survive a fork, so connect in the child process.

    Operations that are submitted while all sessions are busy go into the next request together. They may be executed in
    any order, unless the caller waits for one before submitting the next."""

    def __init__(
        self,
        key_pair: KeyPair,
        configuration: ClusterConfiguration,
        limits: ClientLimits = _LIMITS,
        link_limits: LinkLimits = _LINK_LIMITS,
        credentials: Credentials | None = None,
    ) -> None:
        if limits.sessions < 1:
            raise ValueError(f"a client has at least one session, not {limits.sessions}")
        self.configuration = configuration
        """The cluster's current configuration. It is updated automatically when members or settings change."""
        self.when_moved: Callable[[ClusterConfiguration], None] = lambda configuration: None
        """Called with the new configuration after each reconfiguration."""
        self._has_moved = asyncio.Event()
        self._is_closed = False
        self._bulk: AsyncClient | None = None
        self._loop = asyncio.get_running_loop()
        self._made_of = (key_pair, limits, link_limits, credentials)
        self._authenticator = ClientAuthenticator(key_pair, configuration)
        hearers = (self._receive, self._link_changed, credentials, self._refused, self.follow)
        self._replicas = Replicas(key_pair, configuration, self._authenticator, link_limits, *hearers)
        self._pacing = Pacing(configuration, self._replicas.progress)
        self.inspections = Inspections(self._authenticator, self._replicas)
        self._distance = Distance(self._replicas.round_trips, self.inspections.ask, self._pacing)
        self._backups = BackupQuestions(self._authenticator, self._replicas)
        self.access: Final = Administration(self._make_solo_session)
        """Administrative operations, such as adding and revoking clients. `quorate client` uses them."""
        self._mailbox = self._make_mailbox()
        send, reach = self._replicas.send, self._reach
        self._coalescer = Coalescer(self._make_session, send, configuration, limits, reach, self._mailbox)
        self._coalescer.distance = self._distance
        self.format_check = FormatCheck(self._replicas, self.inspections.ask, self._choose_paths)
        self._receipts = Receipts(configuration, self._make_solo_session, self.inspections, reach, self.format_check)
        reads = Reads(self._authenticator, configuration, secrets.randbits(NONCE_BITS), self._pacing, self._may_probe)
        self._awaits = Awaits(self._authenticator, configuration.replica_count, send)
        self._single_reads = SingleReads(self._authenticator, send)
        self._queries = Queries(reads, send, self._coalescer, configuration, limits, reach, self._mailbox)
        self._choose_paths()
        self._let_mailbox_send()

    def submit(
        self, operation: Operation, timeout: float | None = None, *, only_reads: bool = False
    ) -> asyncio.Future[bytes]:
        """Submit *operation*, and return a future for its result.

        On failure the future raises a `RequestFailed`, whose class says whether a retry is safe. *timeout* is in
        seconds; None waits for ever. Cancelling the future does not undo the operation: it may still be executed, once.

        With *only_reads*, the replicas answer without ordering the operation. The read is linearizable: it sees every
        operation acknowledged before it was submitted. The client falls back to ordering if the replicas find that the
        operation writes, if their answers differ, or while ordering is faster.

        Raises TypeError if the operation is not bytes, or may write in a `quorate.once` block. A bytearray or a
        memoryview is copied.
        """
        if not only_reads:
            refuse_key()
        future: asyncio.Future[bytes] = self._loop.create_future()
        path = self._queries if only_reads and self._asks_directly else self._coalescer
        if not path.put(operation, future, timeout):
            path.submit([Waiting(bytes_of(operation), future, deadline_after(timeout))])
        return future

    def submit_all(self, operations: Iterable[tuple[bytes, bool, Receiver]], timeout: float | None = None) -> None:
        """Like `submit` for many `(operation, only_reads, receiver)` items, with less overhead. A receiver is a future,
        or any object with its methods `done`, `set_result` and `set_exception`.
        """
        for operation, only_reads, receiver in operations:
            path = self._queries if only_reads and self._asks_directly else self._coalescer
            if not path.put(operation, receiver, timeout):
                path.submit([Waiting(operation, receiver, deadline_after(timeout))])

    async def invoke(self, operation: Operation, timeout: float | None = INVOKE_SECONDS) -> bytes:
        """Execute *operation* on a service of bytes and return its result. See `submit` for *timeout* and errors."""
        return await self.submit(operation, seconds_to_send(timeout))

    async def query(self, operation: Operation, timeout: float | None = INVOKE_SECONDS) -> bytes:
        """Execute the read-only *operation* and return its result, as `submit` does with *only_reads*."""
        return await self.submit(operation, seconds_to_send(timeout), only_reads=True)

    def ask_one(self, replica_id: int, operation: bytes) -> asyncio.Future[bytes | None]:
        """Return a future for one replica's answer to the read-only *operation*, or for None if it declines. **It may
        lie**: verify it, for example against a digest from `query`. There is no timeout, so cancel the future in time.
        """
        return self._single_reads.ask(replica_id, operation)

    def open(self, cls: type[_Class], name: str, *, timeout: float | None = INVOKE_SECONDS) -> _Class:
        """Return a proxy for the object *name* of the replicated class *cls*. See `Client.open` for the details.

        Await its `async def` methods directly, as in `await alice.deposit(5)`. Wrap the others in `quorate.aio`.
        """
        from quorate.objects.proxy.opened import open_object

        return open_object(cls, name, self if timeout is INVOKE_SECONDS else WithDefault(self, timeout))

    async def names(
        self,
        cls: type[Any],
        after: str | None = None,
        count: int | None = None,
        *,
        timeout: float | None = INVOKE_SECONDS,
    ) -> list[str]:
        """Return the names of the objects of *cls*, oldest first. See `Client.names` for *after* and *count*."""
        from quorate.objects.proxy.opened import calls_for_names

        names: list[str] = []
        for call in calls_for_names(cls, self, names, after, count):
            names += (await self.together(call, timeout=timeout))[0]
        return names

    async def delete(self, opened: object, *, timeout: float | None = INVOKE_SECONDS) -> bool:
        """Delete an object returned by `open`, and return whether it existed. See `Client.delete`."""
        from quorate.objects.proxy.opened import deletion

        return (await self.together(deletion(opened), timeout=timeout))[0]  # type: ignore[no-any-return]

    async def together(self, *calls: Pending[Any], timeout: float | None = INVOKE_SECONDS) -> list[Any]:
        """Execute *calls* as one atomic transaction, and return their results. See `Client.together` for errors.

        Example: `await client.together(quorate.call(alice.withdraw, 5), quorate.call(bob.deposit, 5))`
        """
        from quorate.objects.proxy.opened import perform_later

        return await perform_later(calls, partial(self.ask_later, timeout=timeout_of(calls, timeout)))

    @overload
    async def with_receipt(self, call: Pending[_Result], *, timeout: float | None = ...) -> tuple[_Result, Receipt]: ...
    @overload
    async def with_receipt(self, call: Operation, *, timeout: float | None = ...) -> tuple[bytes, Receipt]: ...
    @overload
    async def with_receipt(
        self, call: Sequence[Pending[Any]], *, timeout: float | None = ...
    ) -> tuple[list[Any], Receipt]: ...
    async def with_receipt(self, call: Any, *, timeout: float | None = INVOKE_SECONDS) -> tuple[Any, Receipt]:
        """Execute *call*, and return its result and a `Receipt` that proves both to a third party.

        *call* is a `quorate.call`, a list of them for one transaction, or an operation of a service of bytes. It is
        ordered even if it is read-only.

        Raises NoReceipt, which carries the result, if the call was executed but no quorum signed it. If a method
        raises, the receipt is in its exception's `quorate_receipt` attribute.

        Example: `balance, receipt = await client.with_receipt(quorate.call(alice.deposit, 5))`
        """
        self._coalescer.raise_if_refused()
        return await receipted.perform(self._receipts.invoke, call, timeout)

    @overload
    def watch(self, watched: Pending[_Result], *, timeout: float | None = None) -> AsyncWatch[_Result]: ...
    @overload
    def watch(self, watched: _Class, *, timeout: float | None = None) -> AsyncWatch[_Class]: ...
    def watch(self, watched: Any, *, timeout: float | None = None) -> AsyncWatch[Any]:
        """Return an async iterator that yields the current value of *watched*, and a new value after each change.

        *watched* is an object from `open`, whose fields are yielded, or a read-only `quorate.call`. At least one
        correct replica confirms each value. Intermediate values may be skipped, but never the latest.

        Waiting more than *timeout* seconds for a value raises `WatchTimeout`. The iterator stays usable after a timeout
        or a cancellation.

        Example: `async for account in client.watch(alice): print(account.balance)`

        Example: `async for size in client.watch(quorate.call(jobs.size)): print(size)`
        """
        from quorate.client.watches import AsyncWatch

        return AsyncWatch(watched, timeout, self.next_answer)

    def tail(
        self,
        method: Callable[..., tuple[_Result, Cursor]],
        cursor: Cursor | None,
        /,
        *arguments: Any,
        timeout: float | None = None,
    ) -> Tail[_Result]:
        """Like `Client.tail`, for `async for`."""
        from quorate.client.tails import Tail

        return Tail(lambda call: self.watch(call, timeout=timeout), method, cursor, arguments)

    async def next_answer(self, operation: bytes, known: bytes | None) -> bytes:
        """Wait until the result of the read-only *operation* differs from *known*, and return it. No timeout."""
        while True:
            if known is not None:
                await self.until_changed(operation, known)
            answer = await self.submit(operation, only_reads=True)
            if answer != known:
                return answer

    async def until_changed(self, operation: bytes, answer: bytes) -> None:
        """Wait until the result of the read-only *operation* may differ from *answer*. Query again afterwards.

        Nothing is sent meanwhile. Example: wait until a queue kept by a service of bytes is not empty.
        """
        await self._awaits.another(operation, answer)

    def ask(self, operation: bytes, only_reads: bool, timeout: float | None = INVOKE_SECONDS) -> bytes:
        """Raise TypeError, because a blocking call would stall the event loop."""
        raise TypeError("a `def` method cannot be called from asyncio: write `await quorate.aio(alice.deposit)(5)`")

    async def ask_later(self, operation: bytes, only_reads: bool, timeout: float | None = INVOKE_SECONDS) -> bytes:
        """Execute an encoded operation on replicated objects, and return the encoded answer."""
        answer: asyncio.Future[bytes] = self._loop.create_future()
        self.submit_all([(operation, only_reads, answer)], seconds_to_send(timeout))  # it carries its idempotency key
        return await answer

    async def inspect(self, replica_id: int, timeout: float = INSPECT_SECONDS) -> dict[str, object]:
        """Return one replica's own status report. Raises RequestTimeout, or RequestRefused for an unknown id."""
        if not 0 <= replica_id < self.configuration.replica_count:
            raise RequestRefused(f"there is no replica {replica_id}: ids are below {self.configuration.replica_count}")
        _, fields = await self.inspections.ask_with_json(replica_id, timeout)
        return fields

    async def fetch_backup(
        self, replica_id: int, nonce: int, sequence_number: int, paths: tuple[Path, ...], timeout: float
    ) -> Pieces:
        """Fetch nodes of one replica's checkpoint tree, as an administrator. The caller must verify them
        (`quorate.backup`). Raises RequestTimeout if the answer stops arriving (LINK-11).
        """
        try:
            async with self.large_answers.timeout(replica_id, timeout):
                return await self._backups.ask(replica_id, nonce, sequence_number, paths)
        except TimeoutError:
            where = self._replicas.describe(replica_id)
            raise RequestTimeout(f"no answer within {timeout:g} seconds from {where}") from None

    async def wait_connected(self, timeout: float = CONNECT_SECONDS) -> None:
        """Wait until enough replicas are connected. Raises ClusterUnreachable after *timeout* seconds."""
        try:
            async with asyncio.timeout(timeout):
                await self._replicas.until(lambda _: not self.is_cut_off)
        except TimeoutError:
            if not self.is_cut_off:  # the last replica connected just as the timeout expired
                return
            reach = self._reach()
            raise ClusterUnreachable(
                f"{reach.connected} of the {reach.needed} replicas that are needed could be reached within "
                f"{timeout:g} seconds ({reach.failures}); {reach.remedy or START_THEM}"
            ) from None

    async def next_configuration(self) -> None:
        """Wait for the next change of `configuration`."""
        await self._has_moved.wait()

    def follow(self, configuration: ClusterConfiguration) -> None:
        """Switch to a verified or trusted *configuration*, if newer. Pending operations carry over, and run once."""
        present = self.configuration
        if self._is_closed or not is_behind(present, configuration):
            return
        self._coalescer.recall()
        self._queries.recall(microseconds_now())
        self._distance.reset()
        configuration = self.configuration = replace(configuration, clients=present.clients)
        self._choose_paths()
        self._authenticator.follow(configuration)
        self._replicas.connect(configuration)
        self._mailbox = self._make_mailbox()
        self._let_mailbox_send()
        self._pacing.follow(configuration)
        self._coalescer.follow(configuration, self._mailbox)
        self._queries.follow(configuration, self._mailbox)
        self._awaits.follow(configuration.replica_count)
        self._receipts.follow(configuration)
        for solo in self._solo_sessions():
            solo.follow(configuration)
        vars(self).pop("large_answers", None)
        if self._bulk is not None:
            self._bulk.follow(configuration)
        self.when_moved(configuration)
        self._has_moved.set()
        self._has_moved = asyncio.Event()

    @property
    def connected(self) -> list[int]:
        """The ids of the connected replicas."""
        return self._replicas.connected

    @cached_property
    def large_answers(self) -> LargeAnswers:
        """The timeout policy for large answers from a single replica."""
        return LargeAnswers(self.configuration.replica_count, self._replicas.received)

    @property
    def link_progress(self) -> list[int]:
        """A counter per replica that changes while its link transfers a large frame, and is 0 otherwise."""
        return self._replicas.progress()

    @property
    def waiting_operations(self) -> int:
        """Number of operations waiting to be sent."""
        in_bulk = 0 if self._bulk is None else self._bulk.waiting_operations
        return self._coalescer.waiting_operations + self._queries.waiting_operations + in_bulk

    @property
    def is_throttled(self) -> bool:
        """Whether the replicas are throttling this connection in favour of lighter ones."""
        return self._coalescer.advice.limit(microseconds_now()) is not None

    @property
    def has_long_links(self) -> bool:
        """Whether requests are known to travel between distant sites. The first use starts to find that out."""
        return not self._is_closed and self._distance.spacing() > 0

    @property
    def outvoted(self) -> dict[int, int]:
        """Number of replies from each replica that contradicted the quorum, in this configuration. Up to four requests
        a second are sampled.
        """
        return dict(self._coalescer.audit.counts)

    def bulk(self) -> AsyncClient:
        """Return a second client for heavy work, which replicas can throttle without delaying this one. It opens on
        first use and closes with this client. While it reaches fewer replicas, this client is returned instead.
        """
        if self._bulk is None and not self._is_closed:
            self._bulk = self._clone()
        return self if self._bulk is None or len(self._bulk.connected) < len(self.connected) else self._bulk

    @property
    def counters(self) -> dict[str, int]:
        """Connection event counts: opened, closed, refused, and replies that failed authentication."""
        return self._replicas.counters

    def close(self) -> None:
        """Close the links. Operations that are in progress fail with RequestFailed."""
        self._is_closed = True
        self.format_check.close()
        self._distance.close()
        self._awaits.close()
        self._queries.close()
        self._coalescer.close()
        self._receipts.close()
        self._replicas.close()
        if self._bulk is not None:
            self._bulk.close()

    async def wait_closed(self) -> None:
        """Wait until the links are closed, after `close`."""
        await self._replicas.wait_closed()
        if self._bulk is not None:
            await self._bulk.wait_closed()

    @asynccontextmanager
    async def again(self) -> AsyncIterator[AsyncClient]:
        """Create a client with the same key and limits for another event loop. It does not wait for links."""
        client = self._clone()
        try:
            yield client
        finally:
            client.close()
            await client.wait_closed()

    def _clone(self) -> AsyncClient:
        key_pair, limits, link_limits, credentials = self._made_of
        return AsyncClient(key_pair, self.configuration, limits, link_limits, credentials)

    def _choose_paths(self, refusal: RequestRefused | None = None) -> None:
        """Until the state format has passed its check, reads wait with the writes."""
        self._asks_directly = self.format_check.has_passed and self.configuration.settings.read_only_path
        self._coalescer.hold(None if self.format_check.has_passed else self.format_check.start, refusal)

    def _reach(self) -> Reach:
        return self._replicas.reach(self.is_throttled)

    @property
    def is_cut_off(self) -> bool:
        """Whether too few replicas are connected for a result to be trusted."""
        return len(self.connected) < self._reach().needed

    def _may_probe(self) -> bool:
        """Whether a late READ may wait while the replicas are probed for liveness (RO-7). If not, it is ordered
        instead, since that path reports refusals and waits for connections.
        """
        quorum = quorums_of(self.configuration.replica_count).quorum
        return len(self.connected) >= quorum and not self._coalescer.is_refused

    def _make_mailbox(self) -> Mailbox | None:
        """Create the native request sender and reply counter. Returns None without the extension."""
        settings, quorums = self.configuration.settings, quorums_of(self.configuration.replica_count)
        needed = quorums.quorum if settings.read_only_path else quorums.weak
        separate_bytes = SEPARATE_BYTES if settings.separate_requests else sys.maxsize
        return self._authenticator.mailbox(needed, quorums.quorum, separate_bytes)

    def _let_mailbox_send(self) -> None:
        """Let the native extension send requests and read replies directly, if it manages all connections."""
        switchboard = self._replicas.switchboard
        if self._mailbox is None or switchboard is None or switchboard.has_strays:
            self._coalescer.launch = self._queries.ask = None
        else:
            switchboard.receive = self._receive_from_links
            switchboard.use(partial(self._mailbox.wake, switchboard.sockets, FRAMES_MAX, self._take_in_from_links))
            self._coalescer.launch = partial(self._mailbox.launch, switchboard.sockets)
            self._queries.ask = partial(self._mailbox.ask, switchboard.sockets)

    def _make_session(self) -> Session:
        first_timestamp = 1 + secrets.randbits(_FIRST_TIMESTAMP_BITS)
        first_opening = opening_timestamp(time.time_ns() // 1000, secrets.randbits(CHANCE_BITS))
        return Session(
            self._authenticator, self.configuration, first_opening, first_timestamp, OPENING_TICKS, self._pacing
        )

    def _make_solo_session(self) -> SoloSession:
        return SoloSession(self._make_session(), self._replicas.send, self._replicas.refusal)

    def _solo_sessions(self) -> list[SoloSession]:
        return self.access.sessions + self._receipts.sessions

    def _refused(self, error: RequestRefused | None) -> None:
        self._coalescer.refuse(error)
        self._receipts.is_replaced = isinstance(error, ClusterReplaced)
        if error is not None:
            self._awaits.close()

    def _link_changed(self, replica_id: int) -> None:
        self._let_mailbox_send()
        self.format_check.link_changed(replica_id)
        self._coalescer.link_changed(replica_id)
        for solo in self._solo_sessions():
            solo.link_changed(replica_id)
        if replica_id in self.connected:
            self._pacing.link_opened()
            self._coalescer.link_opened(replica_id)
            self._awaits.send_again(replica_id)

    def _receive_from_links(self, frames_max: int) -> list[tuple[int, list[bytes]]]:
        """Read and process replies in the native extension. Return the frames that Python has to handle."""
        assert self._mailbox is not None
        assert self._replicas.switchboard is not None
        sockets = self._replicas.switchboard.sockets
        for_requests, for_reads, rest = self._mailbox.receive(sockets, frames_max)
        self._take_in(for_requests, for_reads)
        return rest

    def _take_in_from_links(
        self, for_requests: ForRequests | None, for_reads: ForReads | None, rest: list[tuple[int, list[bytes]]]
    ) -> None:
        """Process the results and leftover frames that the native mailbox has read."""
        assert self._replicas.switchboard is not None
        self._take_in(for_requests, for_reads)
        self._replicas.switchboard.work(rest)

    def _take_in(self, for_requests: ForRequests | None, for_reads: ForReads | None) -> None:
        if for_requests is not None and (outvoted := self._coalescer.take_in(*for_requests)):
            self.inspections.complain(outvoted)
        if for_reads is not None:
            self._queries.take_in(*for_reads)

    def _receive(self, frames: list[bytes]) -> None:
        if self._mailbox is not None:
            for_requests, for_reads, frames = self._mailbox.take(frames)
            self._take_in(for_requests, for_reads)
        for frame in frames:
            try:
                self._receive_frame(frame)
            except (MalformedMessage, AuthenticationFailed) as error:
                reason = type(error).__name__
                self.counters[reason] = self.counters.get(reason, 0) + 1

    def _receive_frame(self, frame: bytes) -> None:
        """Dispatch a replica's frame. Only awaited messages are authenticated, which saves checking surplus replies."""
        envelope = decode_envelope(frame)
        message = decode(envelope.payload)
        if isinstance(message, Reply):
            if self._coalescer.audit.awaits(message):
                self._authenticator.open(frame)
                self.inspections.complain(self._coalescer.audit.receive(message))
            if self._coalescer.awaits(message):
                verified = self._authenticator.open(frame)
                assert isinstance(verified, Reply)
                self._coalescer.receive(verified)
            elif solo := next((one for one in self._solo_sessions() if one.awaits(message)), None):
                self._authenticator.open(frame)
                solo.receive(message)
        elif isinstance(message, ReadReply) and message.nonce == ADVICE_NONCE:
            self._authenticator.open(frame)
            self._queries.receive_advice(message)
        elif isinstance(message, ReadReply):
            for asker in (self._queries, self._awaits, self._single_reads):
                if asker.awaits(message):
                    self._authenticator.open(frame)
                    asker.receive(message)
                    break
        elif isinstance(message, Inspection):
            self._authenticator.open(frame)
            self._queries.receive_probe(message)
            for inquirer in (self.inspections, self._receipts):
                if inquirer.awaits(message):
                    inquirer.receive(message)
        elif isinstance(message, BackupPieces) and self._backups.awaits(message):
            self._authenticator.open(frame)
            self._backups.receive(message, envelope.attachments)
