"""The duplicate request cache: recent answers to calls with a token.

PBFT executes a request once, but a kernel's retry through a restarted gateway is a new request. This cache is therefore
part of the replicated state. Each client has its own hash buckets, so storing an answer writes one row. The chance that
an answer is evicted within the next 500 calls is below one in 10 million.
"""

from __future__ import annotations

from hashlib import sha256
from typing import Final
from zlib import crc32

from quorate import features
from quorate.core.ports import Context
from quorate.files.engine.transaction import Table, Transaction
from quorate.files.protocol.calls import Call
from quorate.files.protocol.operations import CheckSize, Write

BUCKETS: Final = 1024
ANSWERS_A_BUCKET: Final = 8

_ANSWERS: Final = Table("answers", list[tuple[bytes, bytes]], [])


class AnswerSlot:
    """One call's slot in the duplicate request cache. *encoded* is the call as it was sent."""

    def __init__(self, context: Context, call: Call, encoded: bytes) -> None:
        if context.state_format >= features.STREAMED_WRITES and _is_idempotent_write(call):
            # Hashing is half the cost of a large write. A checksum is enough to notice that a client reuses a token.
            encoded = b"%d %d %b" % (len(encoded), crc32(encoded), call.token)
        self._digest = sha256(encoded).digest()[:16]
        self._key = (context.client, int.from_bytes(self._digest[:4], "big") % BUCKETS)

    def recall(self, tx: Transaction) -> bytes | None:
        """Return the call's cached answer, or None."""
        return dict(_ANSWERS.get(tx, *self._key)).get(self._digest)

    def remember(self, tx: Transaction, answer: bytes) -> None:
        """Cache the answer, evicting the bucket's oldest if it is full."""
        answers = [*_ANSWERS.get(tx, *self._key), (self._digest, answer)]
        _ANSWERS.put(tx, answers[-ANSWERS_A_BUCKET:], *self._key)


def _is_idempotent_write(call: Call) -> bool:
    """Whether a call has only writes at fixed offsets and size checks, and so is safe to repeat.

    Only these may change their digest with the state format, since a retry across the switch is executed again.
    """
    steps = (*call.after, call.operation)
    return all(isinstance(step, CheckSize) or (isinstance(step, Write) and step.offset is not None) for step in steps)
