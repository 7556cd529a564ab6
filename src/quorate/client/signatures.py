"""Collects answers to ATTEST into a receipt. Pure."""

from __future__ import annotations

from typing import Final

import msgspec

from quorate.config import ClusterConfiguration
from quorate.core.quorum import quorums_of
from quorate.messages.codec import encode
from quorate.messages.proofs import Attestation, Declined
from quorate.messages.protocol import Request
from quorate.proofs.receipt import Claim, Signed, digests_of, has_signed, statement

_decode_answer: Final = msgspec.msgpack.Decoder(Attestation | int).decode


class Signatures:
    """Collects the replicas' signatures for one request's receipt, within one configuration."""

    def __init__(self, configuration: ClusterConfiguration, request: Request, result: bytes) -> None:
        self.configuration: Final = configuration
        self.quorum: Final = quorums_of(configuration.replica_count).quorum
        self.awaited: Final = set(range(configuration.replica_count))
        """The replicas that may still sign."""
        self.claim: Claim | None = None
        self._payload, self._result = encode(request), result
        self._digests = digests_of(self._payload, result)
        self._by_place: dict[tuple[int, int], list[Signed]] = {}
        """Signatures grouped by sequence number and time, which a faulty replica may misstate."""

    @property
    def is_over(self) -> bool:
        """Whether collection has ended: a quorum has signed, or too few replicas remain to form one."""
        most = max(map(len, self._by_place.values()), default=0)
        return self.claim is not None or most + len(self.awaited) < self.quorum

    def take(self, replica: int, encoded: bytes) -> None:
        """Process a replica's verified answer."""
        try:
            answer = _decode_answer(encoded)
        except (msgspec.DecodeError, UnicodeDecodeError):
            answer = Declined.GONE
        if answer == Declined.LATER or replica not in self.awaited:
            return
        self.awaited.remove(replica)
        if not isinstance(answer, Attestation):
            return
        place, signed = (answer.sequence_number, answer.time), Signed(replica, answer.signature)
        request, reply = self._digests
        if has_signed(
            self.configuration, signed, statement(self.configuration.voting_domain(), request, *place, reply)
        ):
            alike = self._by_place.setdefault(place, [])
            alike.append(signed)
            if len(alike) == self.quorum:
                self.claim = Claim(self._payload, self._result, *place, tuple(alike))
