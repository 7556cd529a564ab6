"""Describes the operations that a replay has executed."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple, Protocol

from msgspec import Struct
from msgspec.structs import asdict

from quorate.backup.replay import Executor
from quorate.contract.hooks import unwrapped
from quorate.core.guard import Skipping
from quorate.core.log import OpenBatch
from quorate.core.ports import Context, Service
from quorate.core.state import ExecutedRequest
from quorate.errors import MalformedMessage
from quorate.messages.access import AuditorOperation, ChangeMembers, Grant, Refused, decode_operation, decode_result
from quorate.messages.approvals import DIGITS
from quorate.messages.members import Membership, decode_members
from quorate.messages.protocol import Outcome
from quorate.objects.engine.service import ObjectsService
from quorate.proofs.readable import describe_exchange, describe_operation
from quorate.services.registry import describe

_KEY_BYTES: Final = 32
_NO_RESULT: Final[dict[int, str]] = {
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


class Narrator(Protocol):
    """Follows a replay, to describe operations with the state of their time. Its texts are printable."""

    def execute(self, service: Service, operation: bytes, context: Context) -> bytes:
        """Let *service* execute an operation."""

    def end_batch(self) -> dict[int, str]:
        """Describe the operations that were executed since the last call, by their `id`."""

    def describe(self, operation: bytes) -> str:
        """Describe an operation that was not executed."""

    def outcome(self, answer: bytes) -> tuple[str, bool]:
        """Describe a result, and say whether it is an error."""

    def close(self) -> None: ...


class Chronicle:
    """Lets *executor* replay batches of the service with the name *service*, and lists their operations."""

    def __init__(self, executor: Executor, service: str) -> None:
        self._executor, self._service = executor, service
        make_narrator = describe(service).narrator
        self._narrator: Narrator | None = make_narrator and make_narrator(executor.service)
        self._executions: list[ExecutedRequest] = []
        self._narrated: dict[int, str] = {}

    def step(self, batch: OpenBatch, skips: Skipping) -> None:
        """Execute the next batch."""
        executor, narrator = self._executor, self._narrator
        if narrator is None:
            self._executions = executor.step(batch, skips)
        else:  # a reconfiguration may replace the service within the step
            self._executions = executor.step(batch, skips, lambda *call: narrator.execute(executor.service, *call))
            self._narrated = narrator.end_batch()

    def entries(self, number: int, client: str | None) -> Iterator[Entry]:
        """Yield the operations of the batch *number*, which was just executed: all, or those of the *client* with this
        name or key. Duplicates, and requests that were refused as a whole, are left out."""
        first, objects = 0, unwrapped(self._executor.service)
        repeats = objects.repeats[1] if isinstance(objects, ObjectsService) and objects.repeats[0] == number else ()
        for request, verdict, *_ in self._executions:
            grant, key = self._executor.grant_of(request.client), request.client.hex()
            if verdict.is_new and grant is not None and client in (None, grant.name, key):
                assert isinstance(verdict.results, tuple), "only stored results are replaced by their digest"
                for place, exchange in enumerate(zip(request.operations, verdict.results, strict=False), first):
                    if request.session:
                        texts = self._describe(*exchange, verdict.outcome)
                    else:
                        texts = _describe_administration(*exchange, self._executor)
                    if texts is not None:
                        yield Entry(place, grant.name, key, grant.owner or None, *texts, place in repeats)
            first += len(request.operations)

    def close(self) -> None:
        """Release what the narrator holds."""
        if self._narrator is not None:
            self._narrator.close()

    def _describe(self, operation: bytes, result: bytes | None, outcome: int) -> tuple[str, str, bool] | None:
        why = _NO_RESULT.get(outcome, "no result: it was skipped or failed, or its result was too large")
        if self._narrator is not None:
            text = self._narrated.get(id(operation)) or self._narrator.describe(operation)
            return (text, why, True) if result is None else (text, *self._narrator.outcome(result))
        if result is None:
            return describe_operation(self._service, operation), why, True
        return describe_exchange(self._service, operation, result)


def unproven_entries(batch: OpenBatch, grants: Mapping[bytes, Grant], service: str) -> Iterator[Entry]:
    """Yield the calls of a batch without executing it. So duplicates and refused requests are among them."""
    calls = ((request, operation) for request in batch.requests for operation in request.operations)
    for place, (request, operation) in enumerate(calls):
        if request.session and (grant := grants.get(request.client)) is not None:
            texts = describe_operation(service, operation), "unproven: the replay differs"
            yield Entry(place, grant.name, request.client.hex(), grant.owner or None, *texts, False, False)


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
