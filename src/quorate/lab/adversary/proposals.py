"""Base classes and helpers for Byzantine primaries that forge PRE-PREPAREs or NEW-VIEWs."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.core.effects import Broadcast, Effect
from quorate.errors import MalformedMessage
from quorate.lab.adversary.traitor import Strategy, Tools, attachments_of
from quorate.messages.codec import decode_batch, decode_envelope, encode_batch
from quorate.messages.digests import DIGEST_BYTES, batch_digest, request_digest
from quorate.messages.protocol import Batch, NewView, PrePrepare


def batch_of(frame: bytes) -> Batch | None:
    """Decode the batch attached to a PRE-PREPARE frame, or return None if it is missing or malformed."""
    attachments = attachments_of(frame)
    try:
        return decode_batch(attachments[0]) if attachments else None
    except MalformedMessage:
        return None


def digest_of(batch: Batch) -> bytes:
    """The digest that a PRE-PREPARE names for a batch."""
    return batch_digest(
        batch.time,
        [
            frame if len(frame) == DIGEST_BYTES else request_digest(decode_envelope(frame).payload)
            for frame in batch.requests
        ],
    )


def proposal(tools: Tools, message: PrePrepare, batch: Batch) -> tuple[PrePrepare, bytes]:
    """Build a PRE-PREPARE for *batch* with the view and sequence number of *message*. Return it and its frame."""
    other = PrePrepare(message.view, message.sequence_number, digest_of(batch), tools.replica_id)
    return other, tools.authenticator.seal(other, (encode_batch(batch),))


class BatchForger(Strategy):
    """Base class for strategies that replace the wrapped replica's proposals."""

    def says(self, effect: Effect, now: int) -> Sequence[Effect]:
        """Pass PRE-PREPAREs through `forge`, and leave other effects unchanged."""
        if not isinstance(effect, Broadcast) or not isinstance(effect.message, PrePrepare):
            return (effect,)
        batch = batch_of(effect.frame)
        return (effect,) if batch is None else self.forge(effect, effect.message, batch)

    def forge(self, effect: Broadcast, message: PrePrepare, batch: Batch) -> Sequence[Effect]:
        """Return the effects to perform instead of broadcasting the correct PRE-PREPARE."""
        raise NotImplementedError


class NewViewForger(Strategy):
    """Base class for strategies that replace the wrapped replica's NEW-VIEWs."""

    def says(self, effect: Effect, now: int) -> Sequence[Effect]:
        """Pass our NEW-VIEWs through `forge`, and leave other effects unchanged."""
        if not isinstance(effect, Broadcast) or not isinstance(effect.message, NewView):
            return (effect,)
        if effect.message.replica != self.tools.replica_id:
            return (effect,)
        forged = self.forge(effect.message)
        return (self.tools.broadcast(forged, attachments_of(effect.frame)),)

    def forge(self, message: NewView) -> NewView:
        """The NEW-VIEW that is sent instead of the honest one."""
        raise NotImplementedError
