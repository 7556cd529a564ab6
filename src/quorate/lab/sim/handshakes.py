"""Runs the real handshake between two simulated nodes, in zero virtual time."""

from __future__ import annotations

from quorate.net.handshake import EPHEMERAL_BYTES, Handshake, HandshakeRefused, Identity, Role


def dial(dialer: Identity, listener: Identity) -> bool:
    """Run a handshake. Return whether the listener proved that it is a member of the dialer's configuration."""
    ours = Handshake(dialer, Role.DIALER, bytes(EPHEMERAL_BYTES), listener.public_key)
    theirs = Handshake(listener, Role.LISTENER, bytes(EPHEMERAL_BYTES))
    try:
        ours.feed(theirs.hello + _answer(theirs, ours.hello))
    except HandshakeRefused as error:
        if error.answer:  # may carry the configuration chain
            _answer(theirs, error.answer)
    return ours.peer is not None


def _answer(handshake: Handshake, data: bytes) -> bytes:
    try:
        return handshake.feed(data)
    except HandshakeRefused as error:
        return error.answer
