"""Per-client deny lists for scripts and for commands that empty a database. An administrator changes them with an
operation that no Redis command can send. They need state format 3."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Annotated, Any, Final

import msgspec

from quorate import features
from quorate.contract.authority import Authority, how_to_permit
from quorate.core.ports import Context
from quorate.errors import MalformedMessage
from quorate.messages.access import CLIENTS_MAX
from quorate.messages.approvals import DIGITS
from quorate.messages.tree import Path
from quorate.redis.engine.errors import CommandError
from quorate.redis.engine.journal import Journal
from quorate.redis.engine.operation import DATABASES, no_operation
from quorate.state import Table

DENIED: Final = "NOPERM this client may not run scripts or functions: an administrator has denied them"
NOT_ALLOWED: Final = (
    "NOPERM this client may not run scripts or functions: an administrator can allow them with "
    "`quorate redis scripts DIRECTORY --allow {}`"
)
ERASING_DENIED: Final = "NOPERM this client may not run {}: an administrator has denied them"
_TAG: Final = "script access"
_ERASE_TAG: Final = "erase access"
_HEADS: Final = tuple(b"\x93" + msgspec.msgpack.encode(tag) for tag in (_TAG, _ERASE_TAG))


class ScriptAccess(msgspec.Struct, tag=_TAG, array_like=True, forbid_unknown_fields=True, frozen=True):
    """Allows or denies scripts to a client. Use `decode_denied` for the result."""

    client: Annotated[bytes, msgspec.Meta(min_length=32, max_length=32)] | None
    """The client's public key, or None to only list the denied clients."""
    is_denied: bool


class EraseAccess(ScriptAccess, tag=_ERASE_TAG, frozen=True):
    """Allows or denies a client the commands that can empty a database."""


_KEYS: Final = {ScriptAccess: b"no scripts ", EraseAccess: b"no erasing "}


def is_script_access(operation: bytes) -> bool:
    """Whether an encoded operation is a `ScriptAccess` or an `EraseAccess`."""
    return operation.startswith(_HEADS)


def decode_denied(result: bytes) -> list[bytes]:
    """Decode the public keys of the denied clients. If *result* is an error reply, raise it as MalformedMessage."""
    try:
        return msgspec.msgpack.decode(result, type=list[bytes])
    except msgspec.DecodeError:
        raise MalformedMessage(result.decode(errors="replace").removeprefix("-").strip()) from None


def read_denials(leaves: Mapping[Path, bytes], operations: Iterable[bytes], *, may_lift: bool) -> set[bytes]:
    """Return the row keys of the deny lists, from a checkpoint's *leaves* and the administrators' later *operations*.

    An operation that lifts a denial counts only with *may_lift*.
    """
    # The service's own table follows those of the databases. A leaf has keys and values in turn.
    own_leaves = (msgspec.msgpack.decode(leaf) for path, leaf in leaves.items() if leaf and path[:1] == (DATABASES,))
    denials = {key for rows in own_leaves for key in rows[::2] if key.startswith(tuple(_KEYS.values()))}
    for operation in filter(is_script_access, operations):
        with suppress(msgspec.DecodeError, UnicodeDecodeError):
            asked = msgspec.msgpack.decode(operation, type=ScriptAccess | EraseAccess)
            if asked.client is not None and asked.is_denied:
                denials.add(_KEYS[type(asked)] + asked.client)
            elif asked.client is not None and may_lift:
                denials.discard(_KEYS[type(asked)] + asked.client)
    return denials


class DeniedClients:
    """The deny lists in the checkpointed state, with a row per client and list."""

    def __init__(self, table: Table[Any], journal: Journal) -> None:
        self._table = table
        self._journal = journal
        self.authority: Final = Authority()

    def deny(self, client: bytes) -> None:
        """Deny scripts to a client."""
        self._table.put(_KEYS[ScriptAccess] + client, 1)

    def add(self, denials: Iterable[bytes]) -> None:
        """Add the rows that `read_denials` has found in another state."""
        for key in denials:
            self._table.put(key, 1)

    def check(self, client: bytes, state_format: int) -> None:
        """Raise CommandError if the client may not run scripts."""
        if self._table.get(_KEYS[ScriptAccess] + client):
            has_remedy = state_format >= features.READERS_WITHOUT_SCRIPTS
            raise CommandError(NOT_ALLOWED.format(client.hex()[:DIGITS]) if has_remedy else DENIED)

    def check_erasing(self, client: bytes, what: str = "commands that empty a database") -> None:
        """Raise CommandError if the client is denied the commands that can empty a database."""
        if self._table.get(_KEYS[EraseAccess] + client):
            raise CommandError(ERASING_DENIED.format(what))

    def use_permit(self, client: bytes, action: str, time: int) -> None:
        """With `multi_party`, consume the client's permit for an action, or raise CommandError."""
        restore = self.authority.save_permits()
        if not self.authority.authorise(client, action, time):
            raise CommandError(f"NOPERM {how_to_permit(client, action)}")
        if self._journal.level is not None:  # a script may be undone and run again at only some replicas
            self._journal.level.steps.append((restore,))

    def execute(self, operation: bytes, context: Context) -> bytes:
        """Apply a `ScriptAccess` or `EraseAccess`, and return the encoded deny list. Raises MalformedMessage and
        CommandError."""
        kind = ScriptAccess if operation.startswith(_HEADS[0]) else EraseAccess
        try:
            asked = msgspec.msgpack.decode(operation, type=kind)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise no_operation(error, context.state_format) from None
        if not context.is_administrator:
            raise CommandError("NOPERM only an administrator may say who runs scripts, or erases")
        prefix = _KEYS[kind]
        if asked.client is not None and not asked.is_denied:
            self._authorise(asked, asked.client, context)
            self._table.delete(prefix + asked.client)
        elif asked.client is not None:
            if len(self._all(prefix)) >= CLIENTS_MAX:
                raise CommandError(f"ERR this is denied to {CLIENTS_MAX} clients already")
            self._authorise(asked, asked.client, context)
            self._table.put(prefix + asked.client, 1)
        return msgspec.msgpack.encode(self._all(prefix))

    def _authorise(self, asked: ScriptAccess, subject: bytes, context: Context) -> None:
        """An organisation alone may only restrict its own clients. A denial may have been a joint decision."""
        own = self.authority.owner_of(context.client)
        if not (asked.is_denied and own and own == self.authority.owner_of(subject)):
            verb, what = "deny" if asked.is_denied else "allow", "erasing" if type(asked) is EraseAccess else "scripts"
            self.use_permit(context.client, f"{verb} {what} to {subject.hex()}", context.time)

    def _all(self, prefix: bytes) -> list[bytes]:
        return sorted(key.removeprefix(prefix) for key in self._table.select(lambda key: key.startswith(prefix)))
