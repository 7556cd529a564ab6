"""INSPECT: requests one replica's status report. The report is that replica's own claim, not a quorum's."""

from __future__ import annotations

import asyncio
import secrets
from typing import Final

import msgspec

from quorate.auth.authenticator import ClientAuthenticator, Question
from quorate.client.replicas import Replicas
from quorate.errors import RequestFailed, RequestRefused, RequestTimeout
from quorate.messages.batch_report import BatchReport, nonce_for_batch
from quorate.messages.proofs import Complaint, FetchEvidence
from quorate.messages.protocol import Inspect, Inspection, StepDown
from quorate.messages.reasons import Code
from quorate.messages.report import Report, read_report

_NONCE_BITS: Final = 62
_PENDING_MAX: Final = 1024


def new_nonce() -> int:
    """Return a random nonce for matching a reply to its request."""
    return secrets.randbits(_NONCE_BITS)


class NoReport(RequestTimeout):
    """A replica has not answered INSPECT in time. `code` says why there is no link to it."""

    def __init__(self, text: str, code: Code = Code.OTHER) -> None:
        super().__init__(text)
        self.code = code


class Inspections:
    """The pending inspection requests, by nonce."""

    def __init__(self, authenticator: ClientAuthenticator, replicas: Replicas) -> None:
        self.client_id: Final = authenticator.client_id
        self._authenticator = authenticator
        self._replicas = replicas
        self._pending: dict[int, tuple[int, asyncio.Future[bytes]]] = {}

    def __len__(self) -> int:
        return len(self._pending)

    def awaits(self, inspection: Inspection) -> bool:
        """Whether an unverified answer matches a pending INSPECT."""
        replica_id, _ = self._pending.get(inspection.nonce, (None, None))
        return replica_id == inspection.replica

    def receive(self, inspection: Inspection) -> None:
        """Process a verified answer."""
        _, future = self._pending[inspection.nonce]
        if not future.done():
            future.set_result(inspection.report)

    async def ask(self, replica_id: int, timeout: float | None = None) -> Report:
        """Ask one replica as soon as it is connected, and return its report."""
        report, _ = await self.ask_with_json(replica_id, timeout)
        return report

    async def ask_with_json(self, replica_id: int, timeout: float | None) -> tuple[Report, dict[str, object]]:
        """Return the report and its raw JSON, which may have fields of a later release."""
        try:
            async with asyncio.timeout(timeout):
                return _parse(replica_id, await self.fetch(replica_id, Inspect(self.client_id, new_nonce())))
        except TimeoutError:
            where, remedy = self._replicas.describe(replica_id), self._replicas.remedy(replica_id) or "is it running?"
            text = f"no answer within {timeout:g} seconds from {where}; {remedy}"
            raise NoReport(text, self._replicas.failure_code(replica_id)) from None

    async def ask_for_batch(self, replica_id: int, sequence_number: int) -> BatchReport | None:
        """Fetch one replica's report on a recent batch. Returns None if it gives none."""
        nonce = nonce_for_batch(new_nonce(), sequence_number)
        report, _ = _parse(replica_id, await self.fetch(replica_id, Inspect(self.client_id, nonce)))
        return report.batch

    def send(self, replica_id: int, question: Question) -> None:
        """Send a message to one replica, if it is connected."""
        if replica_id in self._replicas.connected:
            self._replicas.send(replica_id, self._authenticator.seal_question(question, replica_id))

    def complain(self, outvoted: set[int]) -> None:
        """Report outvoted replicas to the cluster, for `quorate doctor`."""
        for accused in outvoted:
            for replica_id in self._replicas.connected:
                self.send(replica_id, Complaint(self.client_id, accused))

    async def fetch(self, replica_id: int, question: Inspect | FetchEvidence | StepDown) -> bytes:
        """Wait for the link, send *question*, and return the payload of the INSPECTION reply. No timeout."""
        await self._replicas.until(lambda connected: replica_id in connected)
        if len(self._pending) >= _PENDING_MAX:
            raise RequestRefused(f"{_PENDING_MAX} inspections are under way: wait for some of them")
        future: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        self._pending[question.nonce] = (replica_id, future)
        try:
            self.send(replica_id, question)
            return await future
        finally:
            del self._pending[question.nonce]


def _parse(replica_id: int, report: bytes) -> tuple[Report, dict[str, object]]:
    try:
        parsed = msgspec.json.decode(report, type=dict[str, object])
    except (ValueError, RecursionError):  # not JSON, not an object, or not text
        message = f"replica {replica_id} sent a report that is no JSON object: is its version the same?"
        raise RequestFailed(message) from None
    try:
        return read_report(parsed), parsed
    except msgspec.ValidationError as error:
        message = f"replica {replica_id} sent a report with a wrong field ({error}): it lies, or has another version"
        raise RequestFailed(message) from None
