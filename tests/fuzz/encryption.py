"""Targets: true handshakes and records that somebody edits on their way."""

from contextlib import closing

from fuzz.source import Source
from quorate import native
from quorate.net.cipher import Cipher, InvalidRecord, LinkKeys
from quorate.net.framing import frame
from quorate.net.handshake import EPHEMERAL_BYTES, Handshake, HandshakeRefused, Role
from support.net.members import members_of
from support.net.native_end import NativeEnd

KEYS = LinkKeys(bytes(32), bytes(range(32)))
CLUSTERS = [members_of(format=1), members_of(state_format=6), members_of(state_format=7)]


def _edited(source: Source, data: bytes) -> bytes:
    """Usually with a part that is replaced, left out or repeated."""
    start = source.below(len(data) + 1)
    end = start + source.below(40)
    part = data[start:end]
    return data[:start] + source.choose([part, source.take(len(part)), source.piece(40), b"", 2 * part]) + data[end:]


def edited_handshake(data: bytes) -> None:
    """A side that completes its handshake has the true peer, and the keys of the handshake that nobody has edited."""
    source = Source(data)
    members = source.choose(CLUSTERS)

    def run(edit):
        identities = members.client, members.identity(0)
        sides = [Handshake(identities[role], role, bytes([role + 1]) * EPHEMERAL_BYTES) for role in Role]
        on_the_way = [side.hello for side in sides]
        waiting = dict(enumerate(sides))
        for _ in range(2):
            arriving, on_the_way = on_the_way[::-1], [b"", b""]
            for role, side in list(waiting.items()):
                try:
                    on_the_way[role] = side.feed(edit(arriving[role]))
                except HandshakeRefused:
                    del waiting[role]
        return [(side.peer, side.keys) for side in sides]

    for found, true in zip(run(lambda sent: _edited(source, sent)), run(lambda sent: sent), strict=True):
        assert found in (true, (None, None))


def records(data: bytes) -> None:
    """Only a beginning of what was sent arrives, and Python and the extension agree on it."""
    source = Source(data)
    frames = [frame(source.piece(30)) for _ in range(source.below(5))]
    stream = _edited(source, b"".join(map(Cipher(LinkKeys(*reversed(KEYS))).encrypt, frames)))

    def arrived(receive):
        plain = b""
        try:
            for byte in stream:
                plain += receive(bytes([byte]))
        except InvalidRecord:
            return plain, "refused"
        return plain, "open"

    cipher = Cipher(KEYS)
    in_python = arrived(lambda piece: b"".join(cipher.decrypt(piece)))
    assert b"".join(frames).startswith(in_python[0])
    if native.is_used:
        with closing(NativeEnd(KEYS)) as end:
            assert arrived(end.receive) == in_python
