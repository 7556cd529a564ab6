"""Clients that wait for a change."""

from __future__ import annotations

from quorate.core.execution import shut_out
from quorate.messages.access import AccessRow
from quorate.messages.digests import answer_digest
from quorate.messages.reads import Await
from support.core.group import Group


def wait_for_another(group: Group, known: bytes, nonce: int = 1, operation: bytes = b"get", client: int = 0) -> None:
    """A client that knows the answer to an operation sends AWAIT to all replicas."""
    authenticator = group.clients[client]
    message = Await(authenticator.client_id, nonce, operation, answer_digest(known))
    group.submit(authenticator.seal_read(message))


def shut_out_from(group: Group, replica: int, client: int) -> None:
    """As if an administrator had revoked the client."""
    core, key = group.core(replica), group.clients[client].client_id
    grant = core.tables.access.grant(key)
    assert grant is not None
    core.tables.access._rows[key] = AccessRow(grant, 1)
    shut_out(core, key)
