"""Recent CHECKPOINT messages, including those above the window, from which a replica learns that it lags (ST-1).

For each sender a few checkpoints are remembered: the first digest that it signed for each of its highest numbers.
For each checkpoint that anybody named, the signatures of all are kept, whatever else they signed. So a liar can tell
a replica another digest than the rest, or numbers that nobody will reach, and the replica still accepts a
certificate that has the liar's signature too (B11).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from quorate.messages.protocol import Checkpoint, Digest

NAMED_MAX: Final = 4
"""Maximum number of checkpoints remembered per sender."""


class Target(NamedTuple):
    """Identifies a checkpoint."""

    sequence_number: int
    digest: Digest


class Vouchers:
    """Recent CHECKPOINT messages, indexed by sender and by checkpoint."""

    def __init__(self) -> None:
        self.named: dict[int, dict[int, Digest]] = {}
        self.highest: dict[int, int] = {}
        """Each sender's highest sequence number."""
        self.signers: dict[Target, dict[int, bytes]] = {}
        """Checkpoint -> signer -> frame. Only checkpoints in `named` are kept."""

    def add(self, message: Checkpoint, frame: bytes) -> None:
        """Remember a CHECKPOINT."""
        named = self.named.setdefault(message.replica, {})
        if message.sequence_number not in named:
            named[message.sequence_number] = message.digest
            self.signers.setdefault(Target(message.sequence_number, message.digest), {})
            self.highest[message.replica] = max(named)
        if len(named) > NAMED_MAX:
            del named[min(named)]
            self._forget()
        signers = self.signers.get(Target(message.sequence_number, message.digest))
        if signers is not None:
            signers.setdefault(message.replica, frame)

    def frames(self, target: Target) -> tuple[bytes, ...]:
        """The CHECKPOINTs for a checkpoint, in the order of their senders."""
        return tuple(frame for _, frame in sorted(self.signers.get(target, {}).items()))

    def newest(self) -> Iterator[tuple[int, int, bytes]]:
        """Yield (sender, sequence number, frame) for each sender's highest CHECKPOINT."""
        for replica, named in sorted(self.named.items()):
            target = Target(*max(named.items()))
            yield replica, target.sequence_number, self.signers[target][replica]

    def forget(self, replica: int) -> None:
        """EPOCH-2: discard the CHECKPOINTs of *replica*."""
        self.named.pop(replica, None)
        self.highest.pop(replica, None)
        for signers in self.signers.values():
            signers.pop(replica, None)
        self._forget()

    def _forget(self) -> None:
        wanted = {Target(*item) for named in self.named.values() for item in named.items()}
        self.signers = {target: signers for target, signers in self.signers.items() if target in wanted}
