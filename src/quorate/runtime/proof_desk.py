"""Connects `quorate.proofs` with a running replica's links."""

from __future__ import annotations

import msgspec

from quorate.auth.authenticator import ReplicaAuthenticator
from quorate.core.replica import Replica
from quorate.folders.folder import ReplicaFolder
from quorate.messages.proofs import Attest, Attestation
from quorate.messages.protocol import Inspection
from quorate.proofs.notary import Notary
from quorate.runtime.driver import Outlet
from quorate.runtime.ports import Link


class ProofDesk:
    """Answers the questions of `messages.proofs`."""

    def __init__(
        self, folder: ReplicaFolder, replica: Replica, authenticator: ReplicaAuthenticator, driver: Outlet
    ) -> None:
        self._folder = folder
        self._authenticator = authenticator
        self._driver = driver
        self._notary: Notary[Link] = Notary(folder.key_pair, folder.configuration, replica)
        self._answers: list[tuple[Link, Attest, Attestation | int]] = []

    @property
    def is_waiting(self) -> bool:
        """Whether `end_turn` has to be called after the next turn too."""
        return self._notary.is_waiting

    def answer(self, link: Link, question: Attest, now: int) -> None:
        """Take a client's question."""
        if (answer := self._notary.ask(link, question, now)) is not None:
            self._answers.append((link, question, answer))

    def end_turn(self, now: int) -> None:
        """Send the answers. They wait for the disk, since the replica's own COMMIT counts before it is written."""
        if self._notary.is_waiting:
            self._answers += self._notary.settle(now)
        while self._answers:
            link, question, answer = self._answers.pop()
            inspection = Inspection(question.nonce, msgspec.msgpack.encode(answer), self._folder.replica_id)
            self._driver.send_when_written(link, self._authenticator.seal_inspection(inspection, question.client))
