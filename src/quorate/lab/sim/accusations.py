"""Checks that evidence of misbehaviour never accuses a correct replica (PROOF-4).

One `OffenceDetector` per configuration sees every signed message that correct replicas send or receive, in all views.
It therefore finds all evidence that any replica could, including any that a Byzantine replica could assemble against a
correct one.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from quorate.config import ClusterConfiguration
from quorate.lab.sim.checkers import Judge
from quorate.messages.protocol import Message
from quorate.proofs.detector import OffenceDetector
from quorate.proofs.evidence import Evidence

_ALL_VIEWS: Final = 1 << 20


class Accusations:
    """Collects the evidence of misbehaviour in one simulation."""

    def __init__(self) -> None:
        self.evidence: Final[list[Evidence]] = []
        self._detectors: dict[int, OffenceDetector] = {}

    def see(self, configuration: ClusterConfiguration, message: Message, frame: bytes) -> None:
        """Check a signed message that a correct replica sent or received for evidence."""
        if configuration.number not in self._detectors:
            self._detectors[configuration.number] = OffenceDetector(configuration, _ALL_VIEWS)
        self.evidence.extend(self._detectors[configuration.number].see(message, frame))

    def check(self, judge: Judge, traitors: Collection[str]) -> None:
        """Report a violation if evidence accuses a key outside *traitors*, the replicas that were ever Byzantine."""
        for evidence in self.evidence:
            if evidence.key not in traitors:
                charge = evidence.charge
                judge.accuse("no false evidence", f"the key of correct replica {charge.replica} signed {charge.text}")
