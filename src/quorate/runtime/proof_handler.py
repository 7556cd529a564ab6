"""Connects `quorate.proofs` with a running replica's links and folder."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from functools import partial
from typing import Final

import msgspec
from msgspec.structs import replace

from quorate.auth.authenticator import ReplicaAuthenticator
from quorate.core.ports import Opened
from quorate.core.replica import Replica
from quorate.folders.folder import ReplicaFolder
from quorate.messages.proofs import Attest, Attestation, Complaint, FetchEvidence, ForProofs
from quorate.messages.protocol import Inspection
from quorate.messages.report import Report
from quorate.proofs.detector import WATCHED, OffenceDetector
from quorate.proofs.evidence import Evidence
from quorate.proofs.observations import Observations, is_from_sender
from quorate.proofs.signer import RateLimit, ReceiptSigner
from quorate.proofs.store import EvidenceStore
from quorate.runtime.driver import Driver
from quorate.runtime.ports import Link
from quorate.runtime.telemetry import Telemetry

_PER_SECOND: Final = 100
"""Rate limit for each client's FETCH-EVIDENCE and COMPLAINT messages."""
_BURST: Final = 200


class ProofHandler:
    """Signs receipts, stores evidence of misbehaviour, and counts refusals and complaints against other replicas."""

    def __init__(
        self,
        folder: ReplicaFolder,
        replica: Replica,
        authenticator: ReplicaAuthenticator,
        driver: Driver,
        telemetry: Telemetry,
    ) -> None:
        configuration = folder.configuration
        self._replica_id, self._replica = folder.replica_id, replica
        self._authenticator, self._driver, self._telemetry = authenticator, driver, telemetry
        self._signer: ReceiptSigner[Link] = ReceiptSigner(folder.key_pair, configuration, replica)
        self._answers: list[tuple[Link, Attest, Attestation | int]] = []
        self._detector = OffenceDetector(configuration)
        self._store = EvidenceStore(folder.path, configuration)
        self._observations = Observations(configuration.replica_count)
        self._limit = RateLimit(_PER_SECOND, _BURST)

    @property
    def is_waiting(self) -> bool:
        """Whether receipt requests are waiting for their batches to commit, so that `end_turn` must be called again."""
        return self._signer.is_waiting

    def take(self, link: Link, message: ForProofs, now: int) -> None:
        """Handle a client's ATTEST, FETCH-EVIDENCE or COMPLAINT."""
        if link.peer.replica_id is not None:
            return
        match message:
            case Attest() if (answer := self._signer.ask(link, message, now)) is not None:
                self._answers.append((link, message, answer))
            case FetchEvidence() if self._limit.admits(message.client, now):
                link.send(self._seal(message, self._store.piece(message.name, message.offset)))
            case Complaint() if self._limit.admits(message.client, now):
                self._observations.hear_complaint(message.client, message.accused, now)

    def watch(
        self, peer: int, opened: Opened, receive: Callable[[Opened, int, int], None], now: int, wall: int
    ) -> None:
        """Pass a peer's message to *receive*, and record any refusal or evidence of misbehaviour."""
        refusals = self._replica.refusals_of(peer)
        receive(opened, now, wall)
        if self._replica.refusals_of(peer) > refusals and is_from_sender(peer, opened.message):
            self._observations.object_to(peer, now)
        if type(opened.message) in WATCHED:
            for evidence in self._detector.see(opened.message, opened.frame):
                writing = asyncio.get_running_loop().run_in_executor(None, self._store.keep, evidence)
                writing.add_done_callback(partial(self._log, evidence))

    def end_turn(self, now: int) -> None:
        """Send the answers to ATTEST that are ready. They are queued behind pending disk writes, since the replica
        counts its own COMMIT before it is written."""
        if self._signer.is_waiting:
            self._answers += self._signer.settle(now)
        while self._answers:
            link, question, answer = self._answers.pop()
            self._driver.send_when_written(link, self._seal(question, msgspec.msgpack.encode(answer)))

    def add_to(self, report: Report, now: int) -> Report:
        """Add the evidence and observations to a report."""
        objections, complaints = self._observations.objections(now), self._observations.complaints(now)
        return replace(report, evidence=self._store.names(), objections=objections, complaints=complaints)

    def _seal(self, question: Attest | FetchEvidence, answer: bytes) -> bytes:
        inspection = Inspection(question.nonce, answer, self._replica_id)
        return self._authenticator.seal_inspection(inspection, question.client)

    def _log(self, evidence: Evidence, writing: asyncio.Future[bool]) -> None:
        fields = {"key": evidence.key, "signed": evidence.charge.text}
        if (error := writing.exception()) is not None:
            self._telemetry.say(logging.WARNING, "evidence-not-kept", fields | {"why": str(error)})
        elif writing.result():
            self._telemetry.say(logging.WARNING, "evidence-kept", fields)
