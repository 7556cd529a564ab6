"""Fetches the changes and the batches between two certified checkpoints from a running cluster (BACKUP-4, BACKUP-6)."""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path as FilePath
from tempfile import TemporaryFile
from typing import BinaryIO

from msgspec import DecodeError, msgpack

from quorate.auth.keys import KeyPair
from quorate.backup.fetching import ATTEMPTS, Fetcher
from quorate.backup.file import LENGTH, BackupReader
from quorate.backup.gathering import Node
from quorate.backup.history.archive import Span
from quorate.backup.history.chain import open_chain
from quorate.backup.history.changes import Change, change_between
from quorate.backup.history.increment import IncrementWriter, Start
from quorate.backup.history.parts import Point, keeps_history
from quorate.backup.live import PAUSE_SECONDS, LiveBackup
from quorate.core.log import open_batch
from quorate.core.tables import next_seed
from quorate.errors import MalformedMessage, QuorateError
from quorate.messages.history import HISTORY, Interval
from quorate.messages.tree import NodeKind, Path


class Gap(QuorateError):
    """The history cannot be continued."""


class _BatchesLost(Gap):
    """The state can still be continued."""


class _Spool:
    """Blocks in a temporary file, as they may not fit in memory."""

    def __init__(self, file: BinaryIO) -> None:
        self._file, self._size = file, 0

    def add(self, block: bytes) -> int:
        """Append a block, and return its offset."""
        at, self._size = self._size, self._size + LENGTH.size + len(block)
        self._file.write(LENGTH.pack(len(block)) + block)
        return at

    def read(self, at: int) -> bytes:
        self._file.seek(at)
        return self._file.read(LENGTH.unpack(self._file.read(LENGTH.size))[0])

    def clear(self) -> None:
        self._size = self._file.seek(0)

    def __iter__(self) -> Iterator[bytes]:
        at = 0
        while at < self._size:
            yield (block := self.read(at))
            at += LENGTH.size + len(block)


@contextmanager
def _spool(folder: FilePath) -> Iterator[_Spool]:
    with TemporaryFile(dir=folder) as file:
        yield _Spool(file)


@contextmanager
def inner_nodes(span: Span) -> Iterator[Callable[[Path], bytes]]:
    """Yield a lookup of the verified inner nodes at the end of *span*. Raises BackupRefused."""
    with _spool(span[0].path.parent) as spool:
        with open_chain(span) as chain:
            offsets = {node.path: spool.add(node.data) for node in chain.nodes(with_leaves=False)}
        yield lambda path: spool.read(offsets[path]) if path in offsets else b""


def _encoded(node: Node) -> bytes:
    return msgpack.encode((node.path, node.kind.value, node.data))


def _changes(span: Span, nodes: _Spool) -> Iterator[Change]:
    with open_chain(span) as chain:
        for block in nodes:
            path, kind, data = msgpack.decode(block, type=tuple[Path, bytes, bytes])
            yield change_between(chain.node(path), Node(path, NodeKind(kind), data))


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

    @property
    def liars(self) -> set[int]:
        """The replicas that sent invalid data."""
        return self._liars

    async def collect(self, file: BinaryIO, span: Span, key: KeyPair, earlier: Callable[[Path], bytes]) -> str | None:
        """Write what has changed since *span*, whose inner nodes are *earlier*. Returns why batches that the replicas
        should have kept are missing. Raises Gap and RequestFailed."""
        start, gap, folder = self._start_after(span), None, span[0].path.parent
        has_batches = span[-1].keeps_history and keeps_history(self._configuration.settings)
        # Replicas hold a checkpoint only while they are asked for it, so the folder is read afterwards.
        with _spool(folder) as nodes, _spool(folder) as history:
            async with self._patiently():
                offer = await self._gather_new(lambda node: nodes.add(_encoded(node)), nodes.clear, earlier)
                if offer.target.sequence_number <= start.number:
                    raise Gap("the cluster has not come as far as the last file")
                try:
                    if has_batches:
                        await self._fetch_history(start, offer.target.sequence_number, offer.tables.seed, history)
                except _BatchesLost as error:
                    has_batches, gap = False, str(error)
                    history.clear()
            writer = IncrementWriter(file, self._describe(offer), offer.tables, *self._signed_supplement(offer.tables))
            writer.add_contents(Start(start.number, start.seed, True, has_batches), _changes(span, nodes), history)
        writer.sign_and_end(key)
        return gap

    async def lead_up_to(self, file: BinaryIO, span: Span, key: KeyPair, end: BackupReader) -> None:
        """Write the batches between *span* and the new full backup *end*. Raises Gap and RequestFailed."""
        start = self._start_after(span)
        if end.description.sequence_number <= start.number:
            raise Gap("the cluster has not come as far as the last file")
        with _spool(span[0].path.parent) as history:
            async with self._patiently():
                await self._fetch_history(start, end.description.sequence_number, end.tables.seed, history)
            writer = IncrementWriter(file, end.description, end.tables, *self._signed_supplement(end.tables))
            writer.add_contents(Start(start.number, start.seed, False, True), (), history)
        writer.sign_and_end(key)

    def _start_after(self, span: Span) -> Point:
        if span[-1].end.incarnation != self._configuration.incarnation:
            raise Gap("the cluster was restored, repaired or reset after the last file")
        return span[-1].end

    async def _fetch_history(self, start: Point, last: int, last_seed: bytes, history: _Spool) -> None:
        number, seed, seconds = start.number, start.seed, defaultdict[int, float](float)
        while number < last:
            interval, batches = await self._fetch_interval(number, seconds)
            if interval.seed != seed:
                break
            for block in (msgpack.encode(interval), *batches):
                history.add(block)
            number, seed = interval.last, interval.last_seed
            self._advance(f"collecting batch {number:,} of {last:,}")
        if (number, seed) != (last, last_seed):
            raise Gap("the cluster's batches do not continue the last file")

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
        raise _BatchesLost(
            f"too few replicas have the batches after {after}; if history was on, collect more often or raise "
            "history_bytes"
        )
