"""Describes the operations that a replay has executed."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from msgspec import Struct
from msgspec.structs import asdict

from quorate.backup.replay import Executor
from quorate.contract.hooks import unwrapped
from quorate.core.state import Execution
from quorate.errors import MalformedMessage
from quorate.messages.access import AuditorOperation, ChangeMembers, Refused, decode_operation, decode_result
from quorate.messages.approvals import DIGITS
from quorate.messages.members import Membership, decode_members
from quorate.messages.protocol import Outcome
from quorate.objects.engine.service import ObjectsService
from quorate.proofs.readable import describe_exchange, describe_operation

_KEY_BYTES: Final = 32
_NO_RESULT: Final = {
    Outcome.READ_ONLY: "refused: the client is read-only",
    Outcome.DISK_FULL: "refused: the disks were full",
    Outcome.ABORTED: "aborted: it was dropped, or failed",
}


class Entry(NamedTuple):
    """One executed operation."""

    place: int
    """Its index among all operations of its batch."""
    client: str
    key: str
    organisation: str | None
    operation: str
    result: str
    failed: bool
    is_repeat: bool
    """Whether it was not executed, but got the stored outcome of its idempotency key."""


def entries_of(
    number: int, executions: list[Execution], executor: Executor, service: str, client: str | None
) -> Iterator[Entry]:
    """Yield the operations of the batch *number*, which *executor* has just executed: all, or those of the *client*
    with this name or key. Duplicates, and requests that were refused as a whole, are left out."""
    first, objects = 0, unwrapped(executor.service)
    repeats = objects.repeats[1] if isinstance(objects, ObjectsService) and objects.repeats[0] == number else ()
    for request, verdict, *_ in executions:
        grant, key = executor.grant_of(request.client), request.client.hex()
        if verdict.is_new and grant is not None and client in (None, grant.name, key):
            assert isinstance(verdict.results, tuple), "only stored results are replaced by their digest"
            for place, (operation, result) in enumerate(zip(request.operations, verdict.results, strict=False), first):
                if not request.session:
                    texts = _describe_administration(operation, result, executor)
                elif result is None:
                    why = _NO_RESULT.get(
                        verdict.outcome, "no result: it was skipped or failed, or its result was too large"
                    )
                    texts = describe_operation(service, operation), why, True
                else:
                    texts = describe_exchange(service, operation, result)
                if texts is not None:
                    yield Entry(place, grant.name, key, grant.owner or None, *texts, place in repeats)
        first += len(request.operations)


def _describe_administration(encoded: bytes, answer: bytes | None, executor: Executor) -> tuple[str, str, bool] | None:
    """Describe an administrator's change. Returns None for reads, and for the no-ops that every backup sends."""
    try:
        operation, result = decode_operation(encoded), answer and decode_result(answer)
        if isinstance(operation, AuditorOperation):
            return None
        return _show(operation, executor), repr(result), isinstance(result, Refused)
    except MalformedMessage:
        return repr(encoded), "refused", True


def _show(value: object, executor: Executor) -> str:
    """Like `repr`, but with the names of keys, and with what a reconfiguration changes."""
    match value:
        case ChangeMembers(encoded):
            membership, before = decode_members(encoded, Membership), asdict(executor.settings)
            replicas = [f"{one.name or at} at {one.address}" for at, one in enumerate(membership.replicas)]
            changed = {name: one for name, one in membership.settings.items() if before.get(name) != one}
            return f"ChangeMembers(replicas={replicas}, settings={changed})"
        case Struct():
            fields = (f"{name}={_show(one, executor)}" for name, one in asdict(value).items())
            return f"{type(value).__name__}({', '.join(fields)})"
        case tuple():
            return f"[{', '.join(_show(one, executor) for one in value)}]"
        case bytes() if len(value) == _KEY_BYTES:
            grant = executor.grant_of(value)
            return f"<{'' if grant is None else grant.name + ' '}{value.hex()[:DIGITS]}>"
    return repr(value)
