"""Loads one certified checkpoint of a running cluster into this process, for exports."""

from __future__ import annotations

import asyncio
from pathlib import Path

from quorate.admin.backups import until_settled
from quorate.admin.connecting import connect
from quorate.backup.live import LiveBackup, Offer
from quorate.core.ports import Context, Service
from quorate.services.emptying import emptied, move_into


class Snapshot:
    """A service with the state of one checkpoint. Its clock stands still. Implements `gateways.ports.Invoker`."""

    def __init__(self, service: Service, offer: Offer) -> None:
        self._service, tables = service, offer.tables
        number = offer.target.sequence_number
        self.context = Context(bytes(32), tables.time, tables.seed, number, (), tables.state_format, True)

    def submit(
        self, operation: bytes, timeout: float | None = None, *, only_reads: bool = False
    ) -> asyncio.Future[bytes]:
        """Execute an operation on this copy."""
        result = asyncio.get_running_loop().create_future()
        result.set_result(self._service.execute(operation, self.context))
        return result


async def load_snapshot(directory: Path, service: Service, timeout: float) -> Snapshot:
    """Fill a new *service* with a state that has every acknowledged write, as the administrator or auditor in
    *directory*. *timeout* is the longest time without progress. Raises RequestFailed."""
    async with connect(directory, timeout) as client:
        offer, leaves = await until_settled(client, lambda: LiveBackup(client, lambda step: None, timeout).leaves())
    move_into(emptied(service), offer.target.sequence_number, leaves)
    return Snapshot(service, offer)
