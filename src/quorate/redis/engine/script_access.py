"""Which clients may not run scripts. An administrator says so with an operation of its own, which no Redis command
can send. It needs format 3 of the state."""

from __future__ import annotations

from typing import Annotated, Any, Final

import msgspec

from quorate.core.ports import Context
from quorate.errors import MalformedMessage
from quorate.messages.access import CLIENTS_MAX
from quorate.redis.engine.errors import CommandError
from quorate.redis.engine.operation import no_operation
from quorate.state import Table

DENIED: Final = "NOPERM this client may not run scripts or functions: an administrator has denied them"
_KEY: Final = b"no scripts "
_TAG: Final = "script access"
_HEAD: Final = b"\x93" + msgspec.msgpack.encode(_TAG)


class ScriptAccess(msgspec.Struct, tag=_TAG, array_like=True, forbid_unknown_fields=True, frozen=True):
    """Allows or denies scripts to a client. Use `decode_denied` for the result."""

    client: Annotated[bytes, msgspec.Meta(min_length=32, max_length=32)] | None
    """Its public key. None: nothing changes."""
    is_denied: bool


def is_script_access(operation: bytes) -> bool:
    """Whether an operation is meant as a `ScriptAccess`."""
    return operation.startswith(_HEAD)


def decode_denied(result: bytes) -> list[bytes]:
    """The public keys of all clients that may not run scripts. Raises MalformedMessage with the replicas' refusal."""
    try:
        return msgspec.msgpack.decode(result, type=list[bytes])
    except msgspec.DecodeError:
        raise MalformedMessage(result.decode(errors="replace").removeprefix("-").strip()) from None


class DeniedClients:
    """Kept in a table of the checkpointed state, a row for each."""

    def __init__(self, table: Table[Any]) -> None:
        self._table = table

    def check(self, client: bytes) -> None:
        """Raise CommandError if the client may not run scripts."""
        if self._table.get(_KEY + client):
            raise CommandError(DENIED)

    def execute(self, operation: bytes, context: Context) -> bytes:
        """The result of a `ScriptAccess`. Raises MalformedMessage and CommandError."""
        try:
            asked = msgspec.msgpack.decode(operation, type=ScriptAccess)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise no_operation(error, context.state_format) from None
        if not context.is_administrator:
            raise CommandError("NOPERM only an administrator may say who runs scripts")
        if asked.client is not None and not asked.is_denied:
            self._table.delete(_KEY + asked.client)
        elif asked.client is not None:
            if len(self._all()) >= CLIENTS_MAX:
                raise CommandError(f"ERR scripts are denied to {CLIENTS_MAX} clients already")
            self._table.put(_KEY + asked.client, 1)
        return msgspec.msgpack.encode(self._all())

    def _all(self) -> list[bytes]:
        return sorted(key.removeprefix(_KEY) for key in self._table.select(lambda key: key.startswith(_KEY)))
