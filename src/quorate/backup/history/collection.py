"""Fetches the batches between two certified checkpoints from a running cluster (BACKUP-4)."""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from functools import partial
from typing import BinaryIO

from msgspec import DecodeError, msgpack

from quorate.auth.keys import KeyPair
from quorate.backup.fetching import ATTEMPTS, Fetcher
from quorate.backup.file import BackupReader, Description
from quorate.backup.history.increment import IncrementWriter
from quorate.backup.history.parts import Point
from quorate.backup.live import PAUSE_SECONDS, LiveBackup
from quorate.core.log import open_batch
from quorate.core.tables import TablesSnapshot, next_seed
from quorate.errors import MalformedMessage, QuorateError
from quorate.messages.history import HISTORY, Interval


class Gap(QuorateError):
    """The history cannot be continued."""


def _verified(interval: Interval, body: bytes) -> list[bytes] | None:
    """Split an interval's batches. Returns None unless they lead from its first seed to its last."""
    seed = interval.seed
    try:
        batches = msgpack.decode(body, type=list[bytes])
        for number, batch in zip(range(interval.after + 1, interval.last + 1), batches, strict=True):
            seed = next_seed(seed, number, open_batch(batch).digest)
    except (DecodeError, MalformedMessage, ValueError):
        return None
    return batches if seed == interval.last_seed else None


class Collector(LiveBackup):
    """Makes one increment."""

    async def is_history_kept(self) -> bool:
        """Whether the current settings keep history. Raises RequestFailed."""
        async with self._patiently():
            await self._client.access.mark()  # the client's folder may have missed a change of settings
        settings = self._client.configuration.settings
        return settings.history_bytes > 0 and settings.durability != "memory"

    async def collect(self, file: BinaryIO, start: Point, key_pair: KeyPair, end: BackupReader | None) -> list[int]:
        """Write the batches from *start* to the backup *end*, or else to a new checkpoint. Returns the replicas that
        sent invalid data. Raises Gap and RequestFailed."""
        if start.incarnation != self._configuration.incarnation:
            raise Gap("the cluster was restored, repaired or reset after the last file")
        async with self._patiently():
            description, tables = await self._new_checkpoint() if end is None else (end.description, end.tables)
            writer = IncrementWriter(file, description, tables, *self._signed_supplement(tables))
            number, seed, seconds = start.number, start.seed, defaultdict[int, float](float)
            while number < description.sequence_number:
                interval, batches = await self._fetch_interval(number, seconds)
                if interval.seed != seed:
                    break
                writer.add_interval(interval, batches)
                number, seed = interval.last, interval.last_seed
                self._advance(f"collecting batch {number:,} of {description.sequence_number:,}")
        if (number, seed) != (description.sequence_number, tables.seed):
            raise Gap("the cluster's batches do not continue the last file")
        writer.sign_and_end(key_pair)
        return sorted(self._liars)

    async def _new_checkpoint(self) -> tuple[Description, TablesSnapshot]:
        offer = await self._survey(await self._pass_checkpoint())
        return self._describe(offer), offer.tables

    async def _fetch_interval(self, after: int, seconds: defaultdict[int, float]) -> tuple[Interval, list[bytes]]:
        """Fetch the batches from the replica that has taken the fewest *seconds* so far, to avoid slow ones."""
        fetcher = Fetcher(self._client, self._nonce, partial(self._advance, f"collecting the batches after {after:,}"))
        for _ in range(ATTEMPTS):
            if (agreed := await fetcher.agreed(partial(fetcher.part, after, (HISTORY, 0)))) is not None:
                try:
                    interval, holders = msgpack.decode(agreed[0], type=Interval), agreed[1]
                except DecodeError:
                    break
                for replica in sorted(self._believable(), key=lambda one: (one not in holders, seconds[one])):
                    began = time.monotonic()
                    body = await fetcher.joined(after, (HISTORY,), replica)
                    seconds[replica] += time.monotonic() - began
                    if body is not None:
                        if batches := _verified(interval, body):
                            return interval, batches
                        self._liars.add(replica)
            await asyncio.sleep(PAUSE_SECONDS)
            await self._client.access.mark()  # an outage is no gap: wait for its end, or time out
        raise Gap(
            f"too few replicas have the batches after {after}; if history was on, collect more often or raise "
            "history_bytes"
        )
