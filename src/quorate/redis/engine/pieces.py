"""Operations and replies that are too large for one message. They travel in pieces.

A gateway first sends the pieces of a large operation, each as an operation of its own, and then `Whole`, which executes
it. The replicas keep the pieces in the checkpointed state until then, so it makes no difference if the primary changes
in between. A large reply is kept in the same way, and fetched with questions that only read.

What is left behind is forgotten after a minute. All pieces together have a bound. If there is no room for more, the
client that has the most loses what it began first.

That must not happen to the reply of a write, which may be the only copy of a popped job. Since format 3 of the state
such a reply is pinned. Pinned replies have a room of their own, and a `Generous` write waits while it is full.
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
"""How large a piece of a reply is at most."""
KEPT_MILLISECONDS: Final = 60_000
AT_ONCE: Final = 4
"""The pieces of so many operations and replies of the largest size have room together."""
SMALLEST_PIECE: Final = 1 << 10
"""Only the last piece may be smaller, so the number of pieces has a bound too."""
_LEAST_BYTES: Final = 1 << 20
"""A small operation counts as one of so many bytes."""
GONE: Final = "ERR quorate: pieces of the operation are missing, and it was not executed; send it again"
NO_ROOM: Final = "ERR quorate: too many large operations are in progress; send this one again later"
_TRANSFERS: Final = b"transfers"
_KEPT: Final = b"\xc1"
"""No reply begins with this byte, and nothing else that a gateway gets."""

Name = Annotated[bytes, msgspec.Meta(min_length=1, max_length=16)]
Number = Annotated[int, msgspec.Meta(ge=0, lt=2**32)]


class Piece(msgspec.Struct, tag="p", array_like=True, forbid_unknown_fields=True, frozen=True, gc=False):
    """A piece of an operation. The result is empty, or an error reply."""

    name: Name
    """Which operation it is, among those of the same client."""
    size: Annotated[int, msgspec.Meta(ge=1)]
    """The bytes of the whole operation."""
    number: Number
    data: bytes


class Whole(msgspec.Struct, tag="w", array_like=True, forbid_unknown_fields=True, frozen=True, gc=False):
    """Execute the operation that these pieces make."""

    name: Name
    count: Number


class Generous(msgspec.Struct, tag="g", array_like=True, forbid_unknown_fields=True, frozen=True, gc=False):
    """Execute an operation whose reply may be large."""

    operation: bytes


class Fetch(msgspec.Struct, tag="f", array_like=True, forbid_unknown_fields=True, frozen=True, gc=False):
    """Ask for a piece of a reply. If that is ordered, the reply is kept for another minute (since format 3)."""

    name: Name
    number: Number


class Forget(msgspec.Struct, tag="d", array_like=True, forbid_unknown_fields=True, frozen=True, gc=False):
    """All pieces of a reply were fetched. The result is empty."""

    name: Name


Part = Piece | Whole | Generous | Fetch | Forget
_HEADS: Final = frozenset((b"\xa1p", b"\xa1w", b"\xa1g", b"\xa1f", b"\xa1d"))
_decode: Final = msgspec.msgpack.Decoder(Part).decode
encode_part: Final = msgspec.msgpack.Encoder().encode


def is_part(operation: bytes) -> bool:
    """Whether an operation is one of those above."""
    return operation[1:3] in _HEADS


def decode_part(operation: bytes, state_format: int = 2) -> Part:
    """The operation in these bytes. Raises MalformedMessage."""
    try:
        return _decode(operation)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise no_operation(error, state_format) from None


class Kept(NamedTuple):
    """A reply that waits in pieces."""

    name: bytes
    pieces: int


def kept_reply(result: bytes) -> Kept | None:
    """What a result says of a reply that waits in pieces. None: it is the reply."""
    if not result.startswith(_KEPT):
        return None
    return Kept(*msgspec.msgpack.decode(result[1:], type=tuple[bytes, int]))


class Transfer(NamedTuple):
    """The pieces of one operation or reply."""

    client: bytes
    name: bytes
    size: int
    """The bytes that all of them have together."""
    held: int
    """The bytes that are here."""
    numbers: int
    """All numbers are below this one."""
    deadline: int
    """When they are forgotten, in milliseconds."""
    is_pinned: bool = False
    """Whether they never make room for others."""


class Pieces:
    """The pieces of all clients, in a table of the checkpointed state."""

    __slots__ = ("table",)

    def __init__(self, table: Table[Any]) -> None:
        self.table = table

    def put(self, client: bytes, piece: Piece, now: int, largest: int) -> None:
        """Keep a piece. Raises CommandError if there is no room for its operation."""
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
        """The operation that the pieces make. They are forgotten. Raises CommandError if some are missing."""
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
        """Whether there is room for one more pinned reply, of any size. One client alone cannot take all of it."""
        taken = _room_taken(transfer for transfer in self._transfers() if transfer.is_pinned)
        return taken[client] <= largest and taken.total() <= 2 * largest

    def make_room_for_reply(self, client: bytes, size: int, largest: int, state_format: int) -> None:
        """Make room for a reply that is not pinned, or raise CommandError. In format 2 it may be that of a write, so
        the text is not `NO_ROOM`, after which a gateway would send again what was executed."""
        try:
            self._make_room(
                self._transfers(), client, size, AT_ONCE * largest, spares_own=state_format >= features.PINNED_REPLIES
            )
        except CommandError:
            raise CommandError(NO_ROOM if state_format >= features.PINNED_REPLIES else REPLY_HAS_NO_ROOM) from None

    def keep(self, client: bytes, name: bytes, reply: bytes, now: int, size: int, *, is_pinned: bool) -> bytes:
        """Keep a reply in pieces of a size. Returns the result that tells where they are."""
        count = -(-len(reply) // size)
        transfer = Transfer(client, name, len(reply), len(reply), count, now + KEPT_MILLISECONDS, is_pinned)
        for number in range(count):
            self.table.put(_key(transfer, number), reply[number * size : (number + 1) * size])
        self._store([*self._transfers(), transfer])
        return _KEPT + encode_part((name, count))

    def renew(self, client: bytes, name: bytes, now: int) -> None:
        """Keep the pieces with this name for another minute."""
        transfers = self._transfers()
        found = _position(transfers, client, name)
        if found is not None:
            transfers[found] = transfers[found]._replace(deadline=now + KEPT_MILLISECONDS)
            self._store(transfers)

    def piece(self, client: bytes, fetch: Fetch) -> bytes:
        """A piece of a reply. Empty: it is not here any more."""
        transfer = Transfer(client, fetch.name, 0, 0, 0, 0)
        piece: bytes = self.table.get(_key(transfer, fetch.number)) or b""
        return piece

    def forget(self, client: bytes, name: bytes) -> None:
        """Forget the pieces with this name."""
        transfers = self._transfers()
        found = _position(transfers, client, name)
        if found is not None:
            self._drop(transfers, found)

    def next_deadline(self) -> int | None:
        """When the next pieces are forgotten, in milliseconds."""
        return min((transfer.deadline for transfer in self._transfers()), default=None) if len(self.table) else None

    def purge(self, now: int) -> None:
        """Forget what was left behind."""
        transfers = self._transfers() if len(self.table) else []
        for transfer in [each for each in transfers if each.deadline <= now]:
            self._drop(transfers, transfers.index(transfer))

    def _make_room(
        self, transfers: list[Transfer], client: bytes, size: int, room: int, *, spares_own: bool = False
    ) -> None:
        """Forget transfers until there is room for one more of this size. With *spares_own* none of this client's goes:
        gateways that share a key would otherwise drop each other's replies again and again."""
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
        """All transfers. Those that began first stand first."""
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
