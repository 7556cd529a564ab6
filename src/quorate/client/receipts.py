"""Operations with receipts.

PROOF-3  A replica can sign only the last request of a session. So such an operation is ordered alone, in a session that
         stays idle until a quorum of one configuration has signed the same.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Iterator
from contextlib import contextmanager
from typing import Any, Final, TypeVar

import msgspec

from quorate import features
from quorate.client.coalescer import error_of
from quorate.client.inspection import Inspections, new_nonce
from quorate.client.request_sizes import largest_operation
from quorate.client.session import Session
from quorate.client.silence import NO_ANSWER, Reach, explain
from quorate.client.solo import SoloSession
from quorate.client.waiting import CLOSED
from quorate.config import ClusterConfiguration
from quorate.core.quorum import quorums_of
from quorate.errors import NoReceipt, OperationTooLarge, RequestFailed, RequestNotSent, RequestRefused, RequestTimeout
from quorate.messages.codec import encode
from quorate.messages.proofs import Attest, Attestation, Declined
from quorate.messages.protocol import Request
from quorate.net.alarm import microseconds_now
from quorate.proofs.receipt import Claim, Receipt, Signed, digests_of, has_signed, statement

IN_PROGRESS_MAX: Final = 8
"""So many operations with receipts are in progress at a time. Further ones wait."""
CALLERS_MAX: Final = 65_536
_ANSWER_SECONDS: Final = 1.0
_PAUSE_SECONDS: Final = (0.005, 0.25)
"""The first and the longest pause after a replica has declined for the moment."""
_decode_answer: Final = msgspec.msgpack.Decoder(Attestation | int).decode
_Result = TypeVar("_Result")


class Receipts:
    """The sessions for operations with receipts. Used inside one event loop."""

    def __init__(
        self,
        configuration: ClusterConfiguration,
        make_session: Callable[[], Session],
        send: Callable[[int, bytes], bool],
        inspections: Inspections,
        reach: Callable[[], Reach],
    ) -> None:
        self.sessions: Final[list[SoloSession]] = []
        """The client tells them what the links bring."""
        self._configuration = configuration
        self._make_session, self._send = make_session, send
        self._inspections, self._reach = inspections, reach
        self._idle: list[SoloSession] = []
        self._room = asyncio.Semaphore(min(IN_PROGRESS_MAX, configuration.settings.sessions_per_client))
        self._callers = 0
        self._has_format = False
        self._is_closed = False
        self._interruption: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        """Done when the configuration ends, or the client is closed."""

    def follow(self, configuration: ClusterConfiguration) -> None:
        """Signatures of different configurations do not add up, so ask the new replicas."""
        self._configuration = configuration
        self._interrupt()

    def close(self) -> None:
        """Let all operations fail."""
        self._is_closed = True
        self._interrupt()
        for solo in self.sessions:
            solo.close()

    def _interrupt(self) -> None:
        self._interruption.set_result(None)
        self._interruption = self._interruption.get_loop().create_future()

    async def invoke(self, operation: bytes, timeout: float | None) -> tuple[bytes, Receipt]:
        """Have an operation ordered, and return its result and its receipt."""
        deadline = None if timeout is None else asyncio.get_running_loop().time() + timeout
        solo = await self._take_session(deadline)
        try:
            result = await self._execute(solo, operation, deadline)
            request = Request(self._inspections.client_id, *solo.sent, (operation,))
            return result, await self._collect(request, result, deadline)
        finally:
            solo.session.abandon()
            self._idle.append(solo)
            self._room.release()

    # ------------------------------------------------------------------------------------------- before it is sent

    async def _take_session(self, deadline: float | None) -> SoloSession:
        if (durability := self._configuration.settings.durability) != "sync":
            raise RequestNotSent(
                f'receipts need durability = "sync", as "{durability}" can lose what was signed: stop all replicas, '
                "change that line in every cluster.toml, and start them; or make the cluster with --durability sync"
            )
        if self._callers >= CALLERS_MAX:
            raise RequestNotSent(f"{CALLERS_MAX} operations wait for receipts already: wait for some of them")
        self._callers += 1
        try:
            async with asyncio.timeout_at(deadline):
                await self._room.acquire()
                with _released_on_error(self._room):
                    await self._require_format()
        except TimeoutError:
            raise RequestTimeout(f"the operation could not be sent in time; {explain(self._reach())}") from None
        finally:
            self._callers -= 1
        if not self._idle:
            self.sessions.append(SoloSession(self._make_session(), self._send))
            return self.sessions[-1]
        return self._idle.pop()

    async def _require_format(self) -> None:
        """Ask the replicas, as `cluster.toml` has only the format with which the cluster began."""
        while not self._has_format and not self._is_closed:
            quorums, interruption = quorums_of(self._configuration.replica_count), self._interruption
            formats: list[int] = []
            with _tasks(map(self._format_at, range(quorums.replica_count))) as pending:
                while not interruption.done() and not self._has_format:
                    patience = _ANSWER_SECONDS if len(formats) >= quorums.quorum else None
                    answers = await _next_results(pending, interruption, patience)
                    if not answers and not interruption.done():
                        raise RequestNotSent(f"receipts need state format {features.RECEIPTS}: run `quorate upgrade`")
                    formats += answers
                    self._has_format = sum(one >= features.RECEIPTS for one in formats) >= quorums.weak
        if self._is_closed:
            raise RequestRefused(CLOSED)

    async def _format_at(self, replica_id: int) -> int:
        while True:
            try:
                return (await self._inspections.ask(replica_id, 5 * _ANSWER_SECONDS)).state_format or 0
            except RequestTimeout:
                continue
            except RequestFailed:
                return 0

    # ---------------------------------------------------------------------------------------------- the operation

    async def _execute(self, solo: SoloSession, operation: bytes, deadline: float | None) -> bytes:
        try:
            async with asyncio.timeout_at(deadline):
                while True:
                    self._check_size(operation)
                    solo.session.begin((operation,), microseconds_now())
                    if (completed := await solo.complete()).results:  # otherwise it was not executed (EXEC-3, SESS-3)
                        break
        except TimeoutError:
            why = solo.session.explain(self._reach())
            raise RequestTimeout(f"{NO_ANSWER}; {why}; it may still be executed, once, without a receipt") from None
        if (result := completed.results[0]) is None:
            raise error_of(completed)
        return result

    def _check_size(self, operation: bytes) -> None:
        if len(operation) > (room := largest_operation(self._configuration)):
            why = f"the operation has {len(operation)} bytes; request_bytes_max leaves room for {room}: divide it"
            raise OperationTooLarge(why, room)

    # --------------------------------------------------------------------------------------------- the signatures

    async def _collect(self, request: Request, result: bytes, deadline: float | None) -> Receipt:
        try:
            async with asyncio.timeout_at(deadline):
                while not self._is_closed:
                    configuration = self._configuration
                    if (claim := await self._claim(configuration, request, result)) is not None:
                        return Receipt(configuration, claim)
                    if configuration is self._configuration:
                        break
            why = "the client was closed" if self._is_closed else "its session was closed before a quorum had signed"
        except TimeoutError:
            why = f"no quorum has signed in time; {explain(self._reach())}"
        error = NoReceipt(f"the operation was executed, but has no receipt: {why}")
        error.result = result
        raise error

    async def _claim(self, configuration: ClusterConfiguration, request: Request, result: bytes) -> Claim | None:
        """None: this configuration has ended, or too many of its replicas will never sign."""
        payload, interruption = encode(request), self._interruption
        (request_digest, reply), domain = digests_of(payload, result), configuration.voting_domain()
        quorum = quorums_of(configuration.replica_count).quorum
        places: dict[tuple[int, int], list[Signed]] = {}
        with _tasks(self._ask(one, request) for one in range(configuration.replica_count)) as pending:
            while not interruption.done() and len(pending) + max(map(len, places.values()), default=0) >= quorum:
                for replica_id, answer in filter(None, await _next_results(pending, interruption)):
                    place, signed = (answer.sequence_number, answer.time), Signed(replica_id, answer.signature)
                    if has_signed(configuration, signed, statement(domain, request_digest, *place, reply)):
                        places.setdefault(place, []).append(signed)
                        if len(places[place]) == quorum:
                            return Claim(payload, result, *place, tuple(places[place]))
        return None

    async def _ask(self, replica_id: int, request: Request) -> tuple[int, Attestation] | None:
        """Ask one replica until it signs. None: it never will."""
        patience, (pause, pause_max) = _ANSWER_SECONDS, _PAUSE_SECONDS
        while True:
            question = Attest(request.client, new_nonce(), request.session, request.timestamp)
            try:
                async with asyncio.timeout(patience):
                    answer = _decode_answer(await self._inspections.fetch(replica_id, question))
            except TimeoutError:
                patience += _ANSWER_SECONDS
                continue
            except RequestRefused:  # too many questions are under way
                answer = Declined.LATER
            except msgspec.DecodeError:
                return None
            if answer != Declined.LATER:
                return (replica_id, answer) if isinstance(answer, Attestation) else None
            await asyncio.sleep(pause)
            pause = min(2 * pause, pause_max)


@contextmanager
def _released_on_error(room: asyncio.Semaphore) -> Iterator[None]:
    try:
        yield
    except BaseException:
        room.release()
        raise


@contextmanager
def _tasks(work: Iterable[Coroutine[Any, Any, _Result]]) -> Iterator[set[asyncio.Future[_Result]]]:
    """Run coroutines until the block ends."""
    pending: set[asyncio.Future[_Result]] = set(map(asyncio.create_task, work))
    try:
        yield pending
    finally:
        for task in pending:
            task.cancel()


async def _next_results(
    pending: set[asyncio.Future[_Result]], interruption: asyncio.Future[None], timeout: float | None = None
) -> list[_Result]:
    """Wait until some of the tasks have ended, and take them out of *pending*."""
    if pending:
        awaited: list[asyncio.Future[Any]] = [interruption, *pending]
        await asyncio.wait(awaited, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
    done = [task for task in pending if task.done()]
    pending.difference_update(done)
    return [task.result() for task in done]
