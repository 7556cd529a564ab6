"""B7: a replica whose VIEW-CHANGEs hold false proofs, made of signatures of the traitors and of old votes."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from quorate.core.effects import Broadcast, Effect, Send
from quorate.core.ports import Opened
from quorate.core.quorum import primary_of
from quorate.lab.adversary.traitor import Strategy, Tools
from quorate.messages.codec import without_attachments
from quorate.messages.protocol import Prepare, PreparedClaim, PrePrepare, ViewChange

KEPT = 512
"""Maximum number of peers' votes kept."""


class ForgeCertificates(Strategy):
    """Forges certificates of the right size from the traitors' votes and any matching honest votes, padded with
    duplicates or votes for other digests."""

    row = "B7"

    def __init__(self, tools: Tools) -> None:
        super().__init__(tools)
        self._votes: list[tuple[PrePrepare | Prepare, bytes]] = []

    def hears(self, opened: Opened, now: int) -> Opened | None:
        """Keep the signed votes of others."""
        if isinstance(opened.message, PrePrepare | Prepare):
            self._votes.append((opened.message, without_attachments(opened.frame)))
            del self._votes[:-KEPT]
        return opened

    def says(self, effect: Effect, now: int) -> Sequence[Effect]:
        """Add a forged prepared certificate to our VIEW-CHANGE."""
        if not isinstance(effect, Broadcast | Send) or not isinstance(effect.message, ViewChange):
            return (effect,)
        message = effect.message
        above = [vote for vote, _ in self._votes if vote.sequence_number > message.low_watermark]
        if not self.tools.is_own(message) or not above:
            return (effect,)
        claim = self._claim(self.tools.random.choice(above), message)
        kept = [other for other in message.prepared if other.sequence_number != claim.sequence_number]
        forged = sorted([*kept, claim], key=lambda held: held.sequence_number)
        return (self.tools.instead(effect, replace(message, prepared=tuple(forged))),)

    def _claim(self, vote: PrePrepare | Prepare, message: ViewChange) -> PreparedClaim:
        """Forge a claim that *vote*'s digest, or another, prepared in its view."""
        digest = self.tools.random.choice((vote.digest, self.tools.digest()))
        view = min(vote.view, message.view - 1)
        return PreparedClaim(vote.sequence_number, digest, view, self._certificate(view, vote.sequence_number, digest))

    def _certificate(self, view: int, number: int, digest: bytes) -> tuple[bytes, ...]:
        primary = None if self.tools.settings.early_proposals else primary_of(view, self.tools.quorums.replica_count)
        forged = [
            authenticator.seal((PrePrepare if replica == primary else Prepare)(view, number, digest, replica))
            for replica, authenticator in sorted(self.tools.conspiracy.authenticators.items())
        ]
        matching = [
            frame
            for vote, frame in self._votes
            if (vote.view, vote.sequence_number, vote.digest) == (view, number, digest)
        ]
        filling = self.tools.random.choices([*forged, *(frame for _, frame in self._votes)], k=REPEATED)
        return tuple([*forged, *matching, *filling][: self.tools.quorums.quorum])


REPEATED = 64
"""Maximum copies of one vote: more than any quorum needs."""
