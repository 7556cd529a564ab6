"""Recent answers to calls with a token.

The protocol executes a request once. But a kernel repeats a call to a gateway that has restarted, and then it is a new
request. So these answers are part of the replicated state. Each client has its own buckets, which a call's hash
chooses among, so remembering costs one row. An answer is lost within the next 500 calls less than once in 10 million.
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


class Memo:
    """The place of one call's answer. *encoded* is the call as it was sent."""

    def __init__(self, context: Context, call: Call, encoded: bytes) -> None:
        if context.state_format >= features.STREAMED_WRITES and _is_idempotent_write(call):
            # Hashing is half the cost of a large write. A checksum is enough to notice that a client reuses a token.
            encoded = b"%d %d %b" % (len(encoded), crc32(encoded), call.token)
        self._digest = sha256(encoded).digest()[:16]
        self._key = (context.client, int.from_bytes(self._digest[:4], "big") % BUCKETS)

    def recall(self, tx: Transaction) -> bytes | None:
        """The answer that the call got before; None: it is new, or forgotten."""
        return dict(_ANSWERS.get(tx, *self._key)).get(self._digest)

    def remember(self, tx: Transaction, answer: bytes) -> None:
        """Keep the answer, in place of the bucket's oldest."""
        answers = [*_ANSWERS.get(tx, *self._key), (self._digest, answer)]
        _ANSWERS.put(tx, answers[-ANSWERS_A_BUCKET:], *self._key)


def _is_idempotent_write(call: Call) -> bool:
    """No other call may change its digest with the state format: a retry across the switch would be executed again."""
    steps = (*call.after, call.operation)
    return all(isinstance(step, CheckSize) or (isinstance(step, Write) and step.offset is not None) for step in steps)
