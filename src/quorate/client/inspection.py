"""INSPECT: ask one replica how it is. The answer is that replica's own word. Nobody else vouches for it."""

from __future__ import annotations

import asyncio
import secrets
from typing import Annotated, Final

import msgspec
from msgspec import Meta, Struct

from quorate.auth.authenticator import ClientAuthenticator
from quorate.client.replicas import Replicas
from quorate.errors import RequestFailed, RequestRefused
from quorate.messages.protocol import Inspect, Inspection, Natural

_NONCE_BITS: Final = 62
_PENDING_MAX: Final = 1024
_Seconds = Annotated[float, Meta(ge=0, lt=2**53)]
_Digits = Annotated[str, Meta(pattern=r"^[0-9]{1,19}\Z")]


class _Transfer(Struct):
    """How far the fetch of a checkpoint is."""

    sequence_number: Natural
    nodes: Natural
    size: Natural
    outstanding: Natural


class _Refusal(Struct):
    """A message that a replica refused, and how often."""

    peer: str
    reason: str
    count: Natural


class _Peer(Struct):
    """What a replica hears of another one."""

    silent_seconds: _Seconds
    view: Natural | None
    last_executed: Natural | None
    round_trip_seconds: _Seconds | None
    brings_bytes: bool = False
    executed_earlier: Natural | None = None


class _Disk(Struct):
    """The disk of a replica's storage."""

    free_bytes: Natural | None
    size_bytes: Natural | None
    sync_seconds: _Seconds | None
    waiting_seconds: _Seconds


class _Change(Struct):
    since: Natural
    membership: str
    unready: list[str]
    border: Natural


class _Report(Struct):
    """The fields of a report that this version knows. Other versions may have fewer or more. A field that is there
    with another type is refused."""

    replica_id: Natural | None = None
    pid: Natural | None = None
    address: str | None = None
    view: Natural | None = None
    status: str | None = None
    primary: Natural | None = None
    is_primary: bool | None = None
    last_executed: Natural | None = None
    low_watermark: Natural | None = None
    stable_checkpoint: Natural | None = None
    state_digest: str | None = None
    view_changes: Natural | None = None
    needs_state: bool | None = None
    waiting_requests: Natural | None = None
    epoch: Natural | None = None
    recovery_point: Natural | None = None
    transfer: _Transfer | None = None
    incidents: dict[str, Natural] | None = None
    uptime_seconds: _Seconds | None = None
    durability: str | None = None
    links: dict[str, str] | None = None
    client_links: Natural | None = None
    outdated_clients: list[str] | None = None
    dropped_frames: Natural | None = None
    storage_trouble: str | None = None
    service_trouble: str | None = None
    votes_lost: str | None = None
    refused: list[_Refusal] | None = None
    state_format: Natural | None = None
    newest_state_format: Natural | None = None
    checkpoints: dict[_Digits, str] | None = None
    version: str | None = None
    python: str | None = None
    core: str | None = None
    compiled_parts: str | None = None
    settings: dict[str, str | int | bool] | None = None
    clock_us: Natural | None = None
    agreed_time_ahead_us: Natural | None = None
    stalled_seconds: _Seconds | None = None
    recent_view_changes: Natural | None = None
    turns: Natural | None = None
    native_turns: Natural | None = None
    certificate_expires: Natural | None = None
    class_versions: list[str] | None = None
    class_version: str | None = None
    approved_version: str | None = None
    peers: dict[_Digits, _Peer] | None = None
    batches_behind: Natural | None = None
    not_ready: str | None = None
    disk: _Disk | None = None
    conditions: list[str] | None = None
    configuration: Natural | None = None
    configuration_read_only: bool | None = None
    change: _Change | None = None


class Inspections:
    """By nonce the questions that are not answered yet."""

    def __init__(self, authenticator: ClientAuthenticator, replicas: Replicas) -> None:
        self._authenticator = authenticator
        self._replicas = replicas
        self._pending: dict[int, tuple[int, asyncio.Future[bytes]]] = {}

    def __len__(self) -> int:
        return len(self._pending)

    def awaits(self, inspection: Inspection) -> bool:
        """Whether an answer, not verified yet, is to one of the questions."""
        replica_id, _ = self._pending.get(inspection.nonce, (None, None))
        return replica_id == inspection.replica

    def receive(self, inspection: Inspection) -> None:
        """Take in a verified answer."""
        _, future = self._pending[inspection.nonce]
        if not future.done():
            future.set_result(inspection.report)

    async def ask(self, replica_id: int) -> dict[str, object]:
        """Ask one replica as soon as it is connected, and return its report. Waits until it answers."""
        await self._replicas.until(lambda connected: replica_id in connected)
        if len(self._pending) >= _PENDING_MAX:
            raise RequestRefused(f"{_PENDING_MAX} inspections are under way: wait for some of them")
        nonce = secrets.randbits(_NONCE_BITS)
        future: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        self._pending[nonce] = (replica_id, future)
        try:
            inspect = Inspect(self._authenticator.client_id, nonce)
            self._replicas.send(replica_id, self._authenticator.seal_question(inspect, replica_id))
            return _parse(replica_id, await future)
        finally:
            del self._pending[nonce]


def _parse(replica_id: int, report: bytes) -> dict[str, object]:
    """The report as it came, after the type of every known field was checked. So a lying replica cannot confuse
    whoever shows or compares reports."""
    try:
        parsed = msgspec.json.decode(report, type=dict[str, object])
    except (ValueError, RecursionError):  # what is no JSON, no object or no text
        message = f"replica {replica_id} sent a report that is no JSON object: is its version the same?"
        raise RequestFailed(message) from None
    try:
        msgspec.convert(parsed, _Report)
    except msgspec.ValidationError as error:
        message = f"replica {replica_id} sent a report with a wrong field ({error}): it lies, or has another version"
        raise RequestFailed(message) from None
    return parsed
