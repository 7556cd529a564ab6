"""P2, P3, C5: traitors that propose two batches for one sequence number, and all vote for both."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from quorate.core.effects import Broadcast, Effect, Send
from quorate.core.ports import Authenticator
from quorate.lab.adversary.liar import request_of
from quorate.lab.adversary.proposals import BatchForger, proposal
from quorate.lab.adversary.traitor import Rivals
from quorate.messages.protocol import (
    Batch,
    Commit,
    Prepare,
    PreparedClaim,
    PrePrepare,
    PrePreparedClaim,
    ViewChange,
)


class Collude(BatchForger):
    """Equivocates as primary, and votes for both batches with the keys of all traitors.

    One group of correct replicas is just large enough for a quorum with the traitors. In the view change, all traitors
    omit that group's batch and claim that the other was prepared. If Byzantine clients lent their keys, the two batches
    hold different requests with the same timestamp.
    """

    row = "P2"

    def says(self, effect: Effect, now: int) -> Sequence[Effect]:
        """Forge proposals and VIEW-CHANGEs, and drop votes that could contradict those already cast in our name."""
        if not isinstance(effect, Broadcast | Send) or not self.tools.is_own(effect.message):
            return (effect,)
        message, said = effect.message, self.tools.conspiracy.rivals
        if isinstance(message, ViewChange):
            return (self.tools.instead(effect, self._testify(message)),)
        if isinstance(message, PrePrepare | Prepare | Commit) and (message.view, message.sequence_number) in said:
            return ()
        return super().says(effect, now)

    def forge(self, effect: Broadcast, message: PrePrepare, batch: Batch) -> Sequence[Effect]:
        """Send one batch to just enough replicas for a quorum with the traitors, and another to the rest."""
        tools = self.tools
        other, frame = proposal(tools, message, self._rival(batch))
        tools.conspiracy.remember_rivals(message.view, message.sequence_number, Rivals(message.digest, other.digest))
        traitors = tools.conspiracy.authenticators
        correct = [peer for peer in tools.peers if peer not in traitors]
        tools.random.shuffle(correct)
        enough = max(1, min(tools.quorums.quorum - len(self._voices()), len(correct) - 1))
        accomplices = [peer for peer in tools.peers if peer in traitors]
        return [
            *tools.send_each(accomplices, message, effect.frame),
            *self._back(message, effect.frame, correct[:enough]),
            *self._back(other, frame, correct[enough:]),
        ]

    def _back(self, message: PrePrepare, frame: bytes, side: list[int]) -> list[Effect]:
        """Return effects that send a PRE-PREPARE to the replicas in *side*, with every Byzantine replica's votes for
        it.
        """
        tools = self.tools
        effects = tools.send_each(side, message, frame)
        vote = (message.view, message.sequence_number, message.digest)
        for replica, authenticator in sorted(self._voices().items()):
            if replica != tools.replica_id or tools.settings.early_proposals:
                prepare = Prepare(*vote, replica)
                effects += tools.send_each(side, prepare, authenticator.seal(prepare))
            commit = Commit(*vote, replica)
            effects += tools.send_each(side, commit, authenticator.seal(commit))
        return effects

    def _voices(self) -> dict[int, Authenticator]:
        """Return the authenticators to vote with: the traitors' own, plus stolen session keys if votes use MACs."""
        conspiracy = self.tools.conspiracy
        has_macs = self.tools.settings.replica_authentication == "mac"
        return conspiracy.authenticators | (conspiracy.stolen if has_macs else {})

    def _rival(self, batch: Batch) -> Batch:
        """Return a conflicting batch: another order and time, and other operations for Byzantine clients."""
        requests = [self._second_face(frame) for frame in batch.requests]
        self.tools.random.shuffle(requests)
        return Batch(batch.time + 1, tuple(requests))

    def _second_face(self, frame: bytes) -> bytes:
        request = request_of(frame)
        client = None if request is None else self.tools.conspiracy.clients.get(request.client)
        if request is None or client is None or not request.operations:
            return frame
        return client.seal(replace(request, operations=(b"append liar rival.",) * len(request.operations)))

    def _testify(self, message: ViewChange) -> ViewChange:
        """Forge a VIEW-CHANGE claiming that the minority's batch prepared at each equivocated sequence number."""
        rivals = {
            number: (rivals.other, view)
            for (view, number), rivals in sorted(self.tools.conspiracy.rivals.items())
            if view < message.view and 0 < number - message.low_watermark <= self.tools.settings.window
        }
        prepared = [claim for claim in message.prepared if claim.sequence_number not in rivals]
        pre_prepared = [claim for claim in message.pre_prepared if claim.sequence_number not in rivals]
        for number, (digest, view) in rivals.items():
            pre_prepared.append(PrePreparedClaim(number, digest, view))
            if self.tools.settings.replica_authentication == "mac":
                prepared.append(PreparedClaim(number, digest, view))
        return replace(
            message,
            prepared=tuple(sorted(prepared, key=lambda claim: claim.sequence_number)),
            pre_prepared=tuple(sorted(pre_prepared, key=lambda claim: (claim.sequence_number, claim.digest))),
        )
