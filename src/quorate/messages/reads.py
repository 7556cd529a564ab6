"""The messages of read-only requests (OSDI'99 5.1; docs/internals/protocol.md, RO-1 to RO-9)."""

from __future__ import annotations

from typing import Annotated, Final

from msgspec import Meta, Struct

from quorate.messages.fields import ClientId, Digest, Natural, ReplicaId

READ_OPERATIONS_MAX: Final = 512
"""Maximum number of operations per READ. More would not lower the cost per operation."""
READ_BYTES_MAX: Final = 256 << 10
"""Maximum size of a READ's results, which every replica sends in full. Larger ones are cheaper to order, as only one
replica then sends them (DIG-1)."""


AWAIT_BYTES_MAX: Final = 4096
"""Maximum size of a watched operation, which every replica stores."""

ADVICE_NONCE: Final = 2**63 - 1
"""Nonce reserved for throttling advice. A READ-REPLY with it asks a heavy client to put at most `sequence_number`
operations into a message. Older clients ignore it, but would count a new message type as malformed."""
ADVICE_LASTS: Final = 300_000
"""How long throttling advice (`ADVICE_NONCE`) applies, in microseconds."""


class Read(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=20):
    """READ: operations that only read. Each replica answers from its own state, without ordering them.

    A client uses each nonce once, so an answer belongs to one READ only."""

    client: ClientId
    nonce: Natural
    operations: Annotated[tuple[bytes, ...], Meta(min_length=1, max_length=READ_OPERATIONS_MAX)]


class Await(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=22):
    """AWAIT: watch a read-only operation. A replica sends READ-REPLY once its result differs from the known one.

    That READ-REPLY has no answers and proves nothing: it tells the client to ask again. It has one None instead if the
    replica cannot tell, because the answer depends on the time or it has no room for the AWAIT."""

    client: ClientId
    nonce: Natural
    operation: Annotated[bytes, Meta(max_length=AWAIT_BYTES_MAX)]
    known: Digest
    """The digest of the known answer (`digests.answer_digest`)."""


class Answer(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The result of one read, unchanged at this replica since sequence number `since`."""

    result: bytes
    since: Natural


class ReadReply(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=21):
    """READ-REPLY: the answers to a READ, in the order of its operations, from the state after this sequence number.

    An answer is None if the operation has to be ordered: it may change something, it depends on the time, its result
    has no room, or the replica does not trust its own state at the moment."""

    client: ClientId
    nonce: Natural
    sequence_number: Natural
    answers: Annotated[tuple[Answer | None, ...], Meta(max_length=READ_OPERATIONS_MAX)]
    replica: ReplicaId
