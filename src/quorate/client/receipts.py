"""Executes operations and collects receipts for them: quorums of signatures over request and result.

PROOF-3  A replica can sign only the last request of a session. So such an operation is ordered alone, in a session that
         stays idle until a quorum of one configuration has signed the same result.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final, NamedTuple

from quorate.client.coalescer import error_of
from quorate.client.format_check import FormatCheck
from quorate.client.inspection import Inspections, new_nonce
from quorate.client.request_sizes import check_operation
from quorate.client.signatures import Signatures
from quorate.client.silence import NO_ANSWER, Reach, explain
from quorate.client.solo import SoloSession
from quorate.client.waiting import CLOSED
from quorate.config import ClusterConfiguration
from quorate.errors import NoReceipt, RequestFailed, RequestNotSent, RequestRefused, RequestTimeout
from quorate.messages.proofs import Attest
from quorate.messages.protocol import Inspection, Request
from quorate.net.alarm import microseconds_now
from quorate.proofs.receipt import Receipt

IN_PROGRESS_MAX: Final = 8
"""Maximum number of concurrent operations with receipts. Further ones wait."""
CALLERS_MAX: Final = 65_536
_PAUSE_SECONDS: Final = (0.02, 1.0)
"""Minimum and maximum delay between ATTEST retries."""


class _Gathering(NamedTuple):
    signatures: Signatures
    is_due: asyncio.Event


class Receipts:
    """Executes operations in dedicated sessions, and collects their signed receipts. Use it from one event loop."""

    def __init__(
        self,
        configuration: ClusterConfiguration,
        make_session: Callable[[], SoloSession],
        inspections: Inspections,
        reach: Callable[[], Reach],
        format_check: FormatCheck,
    ) -> None:
        self.sessions: Final[list[SoloSession]] = []
        """The receipt sessions. The client forwards replies and link events to them."""
        self._configuration = configuration
        self._make_session, self._inspections, self._reach = make_session, inspections, reach
        self._format_check = format_check
        self._idle: list[SoloSession] = []
        self._room = asyncio.Semaphore(min(IN_PROGRESS_MAX, configuration.settings.sessions_per_client))
        self._callers = 0
        self._gatherings: dict[int, _Gathering] = {}
        """The signature collections in progress, by nonce."""
        self._last_signers: set[int] = set()
        self._is_closed = False
        self.is_replaced = False
        """Whether the cluster was restored or replaced. If so, requests fail and no signatures can be collected."""

    def awaits(self, answer: Inspection) -> bool:
        """Whether an unverified answer is still needed."""
        return answer.nonce in self._gatherings

    def receive(self, answer: Inspection) -> None:
        """Process a verified answer."""
        signatures, is_due = self._gatherings[answer.nonce]
        if not signatures.is_over:
            signatures.take(answer.replica, answer.report)
        if signatures.is_over:
            is_due.set()

    def follow(self, configuration: ClusterConfiguration) -> None:
        """Restart signature collection in a new configuration, since signatures of different ones cannot be mixed."""
        self._configuration, self.is_replaced = configuration, False
        for gathering in self._gatherings.values():
            gathering.is_due.set()

    def close(self) -> None:
        """Fail all pending operations."""
        self._is_closed = True
        for gathering in self._gatherings.values():
            gathering.is_due.set()
        for solo in self.sessions:
            solo.close()

    async def invoke(self, operation: bytes, timeout: float | None) -> tuple[bytes, Receipt]:
        """Have an operation ordered, and return its result and its receipt."""
        self._require_room_and_durability()
        solo, result = None, None
        self._callers += 1
        try:
            async with asyncio.timeout(timeout), self._room:
                await self._format_check.require()
                solo, began = self._take_session(), asyncio.get_running_loop().time()
                result = await self._execute(solo, operation)
                request = Request(self._inspections.client_id, *solo.sent, (operation,))
                return result, await self.collect(request, result, asyncio.get_running_loop().time() - began)
        except TimeoutError:
            raise self._timed_out(solo, result) from None
        finally:
            self._callers -= 1
            if solo is not None:
                solo.session.abandon()
                self._idle.append(solo)

    def _timed_out(self, solo: SoloSession | None, result: bytes | None) -> RequestFailed:
        if solo is None:
            return RequestTimeout(f"the operation could not be sent in time; {explain(self._reach())}")
        if result is None:
            why = solo.session.explain(self._reach())
            return RequestTimeout(f"{NO_ANSWER}; {why}; it may still be executed, once, without a receipt")
        return _no_receipt(f"no quorum has signed in time; {explain(self._reach())}", result)

    def _require_room_and_durability(self) -> None:
        if (durability := self._configuration.settings.durability) != "sync":
            raise RequestNotSent(
                f'receipts need durability = "sync", as "{durability}" can lose what was signed: stop all replicas, '
                "change that line in every cluster.toml, and start them; or make the cluster with --durability sync"
            )
        if self._callers >= CALLERS_MAX:
            raise RequestNotSent(f"{CALLERS_MAX} operations wait for receipts already: wait for some of them")

    def _take_session(self) -> SoloSession:
        if not self._idle:
            self.sessions.append(self._make_session())
            return self.sessions[-1]
        return self._idle.pop()

    async def _execute(self, solo: SoloSession, operation: bytes) -> bytes:
        while not self._is_closed:
            check_operation(self._configuration, operation)
            solo.session.begin((operation,), microseconds_now())
            completed = await solo.complete()
            if completed.results:  # otherwise it was not executed (EXEC-3, SESS-3)
                if (result := completed.results[0]) is None:
                    raise error_of(completed)
                return result
        raise RequestRefused(CLOSED)

    async def collect(self, request: Request, result: bytes, took: float) -> Receipt:
        """Collect a quorum's signatures for an executed request, and return the receipt. Raises NoReceipt. *took* is
        the request's latency in seconds, which sets the retry interval.
        """
        while not self._is_closed:
            signatures = Signatures(self._configuration, request, result)
            await self._gather(signatures, request, 2 * took)
            if signatures.claim is not None:
                self._last_signers = {signed.replica for signed in signatures.claim.signatures}
                return Receipt(signatures.configuration, signatures.claim)
            if self.is_replaced:
                raise _no_receipt("the cluster was restored or replaced", result)
            if signatures.is_over and signatures.configuration is self._configuration:
                raise _no_receipt("its session was closed before a quorum had signed", result)
        raise _no_receipt("the client was closed", result)

    async def _gather(self, signatures: Signatures, request: Request, pause: float) -> None:
        """Request signatures, first from the signers of the last receipt, then with backoff from all missing ones."""
        question = Attest(request.client, new_nonce(), request.session, request.timestamp)
        is_due, (shortest, longest) = asyncio.Event(), _PAUSE_SECONDS
        self._gatherings[question.nonce] = _Gathering(signatures, is_due)
        asked = self._last_signers if len(self._last_signers) == signatures.quorum else signatures.awaited
        try:
            while not (signatures.is_over or self._is_closed) and signatures.configuration is self._configuration:
                if self.is_replaced:
                    return
                is_due.clear()
                for replica_id in asked & signatures.awaited:
                    self._inspections.send(replica_id, question)
                pause = min(max(pause, shortest), longest)
                timer = asyncio.get_running_loop().call_later(pause, is_due.set)
                await is_due.wait()
                timer.cancel()
                asked, pause = signatures.awaited, 2 * pause
        finally:
            del self._gatherings[question.nonce]


def _no_receipt(why: str, result: bytes) -> NoReceipt:
    error = NoReceipt(f"the operation was executed, but has no receipt: {why}")
    error.result = result
    return error
