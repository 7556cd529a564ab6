"""Chunked transfer of operations and replies that are too large for one message.

A gateway sends each piece of a large operation as an operation of its own, and then `Whole`, which executes it. Until
then the pieces are in the checkpointed state, so they survive a view change. A large reply is stored in the same way,
and fetched with read-only queries.

Abandoned pieces expire after a minute. Their total size is bounded: when it is reached, the client that holds the most
loses its oldest transfer.

That must not happen to the reply of a write, which may be the only copy of a popped job. Since state format 3 such a
reply is pinned. Pinned replies have their own quota, and a `Generous` write waits while it is full.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import Annotated, Any, Final, NamedTuple

import msgspec

from quorate import features
from quorate.redis.engine.errors import REPLY_HAS_NO_ROOM, CommandError
from quorate.redis.engine.operation import no_operation
from quorate.state import Table

PIECE_BYTES: Final = 1 << 20
"""Maximum size of a reply piece."""
KEPT_MILLISECONDS: Final = 60_000
AT_ONCE: Final = 4
"""Capacity of the piece store, in transfers of the maximum size."""
SMALLEST_PIECE: Final = 1 << 10
"""Minimum size of every piece but the last, which bounds their number."""
_LEAST_BYTES: Final = 1 << 20
"""Minimum bytes charged for a transfer."""
GONE: Final = "ERR quorate: pieces of the operation are missing, and it was not executed; send it again"
NO_ROOM: Final = "ERR quorate: too many large operations are in progress; send this one again later"
_TRANSFERS: Final = b"transfers"
_KEPT: Final = b"\xc1"
"""Prefix of a result that refers to a stored reply. No other result starts with this byte."""

Name = Annotated[bytes, msgspec.Meta(min_length=1, max_length=16)]
Number = Annotated[int, msgspec.Meta(ge=0, lt=2**32)]


class Piece(msgspec.Struct, tag="p", array_like=True, forbid_unknown_fields=True, frozen=True, gc=False):
    """Uploads a chunk of a large operation. The result is empty, or an error."""

    name: Name
    """The transfer's id, unique per client."""
    size: Annotated[int, msgspec.Meta(ge=1)]
    """Total size of the operation."""
    number: Number
    data: bytes


class Whole(msgspec.Struct, tag="w", array_like=True, forbid_unknown_fields=True, frozen=True, gc=False):
    """Assemble and execute an operation that was sent in pieces."""

    name: Name
    count: Number


class Generous(msgspec.Struct, tag="g", array_like=True, forbid_unknown_fields=True, frozen=True, gc=False):
    """Runs the wrapped operation with a higher reply size limit. A large reply is stored for chunked fetching."""

    operation: bytes


class Fetch(msgspec.Struct, tag="f", array_like=True, forbid_unknown_fields=True, frozen=True, gc=False):
    """Fetches a chunk of a large reply. An ordered fetch keeps the reply another minute (since format 3)."""

    name: Name
    number: Number


class Forget(msgspec.Struct, tag="d", array_like=True, forbid_unknown_fields=True, frozen=True, gc=False):
    """Release a reply whose pieces have all been fetched. The result is empty."""

    name: Name


Part = Piece | Whole | Generous | Fetch | Forget
_HEADS: Final = frozenset((b"\xa1p", b"\xa1w", b"\xa1g", b"\xa1f", b"\xa1d"))
_decode: Final = msgspec.msgpack.Decoder(Part).decode
encode_part: Final = msgspec.msgpack.Encoder().encode


def is_part(operation: bytes) -> bool:
    """Whether an encoded operation belongs to a chunked transfer (`Part`)."""
    return operation[1:3] in _HEADS


def decode_part(operation: bytes, state_format: int = 2) -> Part:
    """Decode a chunked-transfer operation. Raises MalformedMessage."""
    try:
        return _decode(operation)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise no_operation(error, state_format) from None


class Kept(NamedTuple):
    """A handle to a reply that is stored in pieces."""

    name: bytes
    pieces: int


def kept_reply(result: bytes) -> Kept | None:
    """Decode the handle of a stored reply, or return None if *result* is the reply itself."""
    if not result.startswith(_KEPT):
        return None
    return Kept(*msgspec.msgpack.decode(result[1:], type=tuple[bytes, int]))


class Transfer(NamedTuple):
    """Metadata of one chunked operation or reply."""

    client: bytes
    name: bytes
    size: int
    """Total size in bytes."""
    held: int
    """Bytes stored so far."""
    numbers: int
    """One more than the highest piece number."""
    deadline: int
    """Expiry time in milliseconds."""
    is_pinned: bool = False
    """Whether the transfer is exempt from eviction."""


class Pieces:
    """Stores the chunks of large operations and replies in the checkpointed state."""

    __slots__ = ("table",)

    def __init__(self, table: Table[Any]) -> None:
        self.table = table

    def put(self, client: bytes, piece: Piece, now: int, largest: int) -> None:
        """Store one chunk of an uploaded operation. Raises CommandError if the whole operation would not fit."""
        transfers = self._transfers()
        found = _position(transfers, client, piece.name)
        if found is None:
            self._make_room(transfers, client, piece.size, AT_ONCE * largest)
            transfers.append(Transfer(client, piece.name, piece.size, 0, 0, 0))
            found = len(transfers) - 1
        transfer = transfers[found]
        key = _key(transfer, piece.number)
        held = transfer.held + len(piece.data) - len(self.table.get(key) or b"")
        if held > transfer.size or piece.number > transfer.size // SMALLEST_PIECE:
            raise CommandError("ERR quorate: the pieces of the operation are more than it says, or too small")
        numbers = max(transfer.numbers, piece.number + 1)
        transfers[found] = transfer._replace(held=held, numbers=numbers, deadline=now + KEPT_MILLISECONDS)
        self.table.put(key, piece.data)
        self._store(transfers)

    def take(self, client: bytes, whole: Whole) -> bytes:
        """Remove an operation's pieces and return them joined. Raises CommandError if any is missing."""
        transfers = self._transfers()
        found = _position(transfers, client, whole.name)
        if found is None:
            raise CommandError(GONE)
        transfer = transfers[found]
        found_pieces = (self.table.get(_key(transfer, number)) for number in range(transfer.numbers))
        pieces = [piece for piece in found_pieces if piece is not None]
        self._drop(transfers, found)
        if len(pieces) != whole.count or transfer.held != transfer.size:
            raise CommandError(GONE)
        return b"".join(pieces)

    def can_pin(self, client: bytes, largest: int) -> bool:
        """Whether the quota of pinned (non-evictable) replies, in total and for *client*, has room for another."""
        taken = _room_taken(transfer for transfer in self._transfers() if transfer.is_pinned)
        return taken[client] <= largest and taken.total() <= 2 * largest

    def make_room_for_reply(self, client: bytes, size: int, largest: int, state_format: int) -> None:
        """Evict transfers to make room for an evictable reply of *size* bytes, or raise CommandError.

        In format 2 the reply may be a write's, so the error is not `NO_ROOM`, which would make the gateway repeat it.
        """
        try:
            self._make_room(
                self._transfers(), client, size, AT_ONCE * largest, spares_own=state_format >= features.PINNED_REPLIES
            )
        except CommandError:
            raise CommandError(NO_ROOM if state_format >= features.PINNED_REPLIES else REPLY_HAS_NO_ROOM) from None

    def keep(self, client: bytes, name: bytes, reply: bytes, now: int, size: int, *, is_pinned: bool) -> bytes:
        """Store a reply in pieces of *size* bytes, and return its encoded handle."""
        count = -(-len(reply) // size)
        transfer = Transfer(client, name, len(reply), len(reply), count, now + KEPT_MILLISECONDS, is_pinned)
        for number in range(count):
            self.table.put(_key(transfer, number), reply[number * size : (number + 1) * size])
        self._store([*self._transfers(), transfer])
        return _KEPT + encode_part((name, count))

    def renew(self, client: bytes, name: bytes, now: int) -> None:
        """Extend the expiry of the client's transfer *name* to a minute from *now*."""
        transfers = self._transfers()
        found = _position(transfers, client, name)
        if found is not None:
            transfers[found] = transfers[found]._replace(deadline=now + KEPT_MILLISECONDS)
            self._store(transfers)

    def piece(self, client: bytes, fetch: Fetch) -> bytes:
        """Return a piece of a stored reply, or b"" if it is gone."""
        transfer = Transfer(client, fetch.name, 0, 0, 0, 0)
        piece: bytes = self.table.get(_key(transfer, fetch.number)) or b""
        return piece

    def forget(self, client: bytes, name: bytes) -> None:
        """Delete the client's transfer *name* and its chunks, if it exists."""
        transfers = self._transfers()
        found = _position(transfers, client, name)
        if found is not None:
            self._drop(transfers, found)

    def next_deadline(self) -> int | None:
        """Return the earliest expiry of a transfer in milliseconds, or None."""
        return min((transfer.deadline for transfer in self._transfers()), default=None) if len(self.table) else None

    def purge(self, now: int) -> None:
        """Drop expired transfers."""
        transfers = self._transfers() if len(self.table) else []
        for transfer in [each for each in transfers if each.deadline <= now]:
            self._drop(transfers, transfers.index(transfer))

    def _make_room(
        self, transfers: list[Transfer], client: bytes, size: int, room: int, *, spares_own: bool = False
    ) -> None:
        """Evict transfers until one of *size* fits. With *spares_own* this client's are kept: gateways that share a key
        would otherwise keep evicting each other's replies."""
        while True:
            others = [transfer for transfer in transfers if not transfer.is_pinned]
            taken = _room_taken(others)
            taken[client] += max(size, _LEAST_BYTES)
            if taken.total() <= room:
                return
            most = max(taken.values())
            greedy = client if taken[client] == most else max(taken, key=lambda each: (taken[each], each))
            found = next((transfer for transfer in others if transfer.client == greedy), None)
            if found is None or (spares_own and greedy == client):
                raise CommandError(NO_ROOM)
            self._drop(transfers, transfers.index(found))

    def _drop(self, transfers: list[Transfer], place: int) -> None:
        transfer = transfers.pop(place)
        for number in range(transfer.numbers):
            self.table.delete(_key(transfer, number))
        self._store(transfers)

    def _transfers(self) -> list[Transfer]:
        """Return all transfers, oldest first."""
        return [Transfer(*row) for row in self.table.get(_TRANSFERS) or ()]

    def _store(self, transfers: list[Transfer]) -> None:
        if transfers:
            # Rows of format 2 lack the last field.
            self.table.put(_TRANSFERS, tuple(tuple(one) if one.is_pinned else one[:-1] for one in transfers))
        else:
            self.table.delete(_TRANSFERS)


def _room_taken(transfers: Iterable[Transfer]) -> Counter[bytes]:
    taken: Counter[bytes] = Counter()
    for transfer in transfers:
        taken[transfer.client] += max(transfer.size, _LEAST_BYTES)
    return taken


def _position(transfers: list[Transfer], client: bytes, name: bytes) -> int | None:
    places = (place for place, each in enumerate(transfers) if (each.client, each.name) == (client, name))
    return next(places, None)


def _key(transfer: Transfer, number: int) -> bytes:
    return transfer.client + transfer.name + number.to_bytes(4)
