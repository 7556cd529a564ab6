"""Large reads: a quorum returns the block digests, and a single replica returns the data.

The read takes effect when the digests are read, so it is linearizable. A faulty, lagging or slow replica only costs
time: the client falls back to an ordinary read, and avoids that replica for a while.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from itertools import count
from time import monotonic
from typing import Final

from msgspec.structs import replace

from quorate.client.aio import AsyncClient
from quorate.files.protocol import limits
from quorate.files.protocol.calls import Call, decode_answer, encode_call
from quorate.files.protocol.errors import Refused
from quorate.files.protocol.operations import GetDigests, Read, ReadBlocks
from quorate.files.protocol.results import Blocks, Data, Digests, Result
from quorate.store import Store

_BLOCK: Final = Store.BLOCK_BYTES
_PATIENCE: Final = 8
_PATIENCE_SECONDS_MIN: Final = 0.1
_PATIENCE_SECONDS_MAX: Final = 2.0
"""The data timeout is `_PATIENCE` times the latency of the digest query, within these bounds.

It is extended while data is arriving (LINK-11).
"""
_SHUNNED_SECONDS: Final = 2.0


def is_large(call: Call) -> bool:
    """Whether a call is a read large enough that a second round trip is cheaper than data from every replica."""
    return isinstance(call.operation, Read) and call.operation.count > limits.SMALL_READ_BYTES and call.only_reads


class LargeReads:
    """Performs large reads, choosing the replica for the data round-robin. *run* executes an ordinary call."""

    def __init__(self, client: AsyncClient, run: Callable[[Call], Awaitable[Result]]) -> None:
        self._client = client
        self._run = run
        self._turns = count()
        self._shunned_until: dict[int, float] = {}

    async def read(self, call: Call) -> Result:
        """Run a read for which `is_large` holds."""
        read = call.operation
        assert isinstance(read, Read)
        if not self._sources(began := monotonic()):
            return await self._run(call)
        listed = await self._run(replace(call, operation=GetDigests(read.inode, read.offset, read.count, read.opened)))
        assert isinstance(listed, Digests)
        patience = min(max(_PATIENCE * (monotonic() - began), _PATIENCE_SECONDS_MIN), _PATIENCE_SECONDS_MAX)
        if not (sources := self._sources(monotonic())):
            return await self._run(call)
        source = sources[next(self._turns) % len(sources)]
        if (blocks := await self._fetch(source, call, read, listed, patience)) is None:
            self._shunned_until[source] = monotonic() + _SHUNNED_SECONDS
            return await self._run(call)
        size = min(read.count, limits.TRANSFER_BYTES_MAX, max(listed.file.size - read.offset, 0))
        start = read.offset % _BLOCK
        return Data(listed.file, b"".join(block.ljust(_BLOCK, b"\0") for block in blocks)[start : start + size])

    def _sources(self, now: float) -> list[int]:
        fit = [one for one in self._client.connected if self._shunned_until.get(one, now) <= now]
        return fit if fit and self._client.configuration.settings.read_only_path else []

    async def _fetch(self, source: int, call: Call, read: Read, listed: Digests, seconds: float) -> list[bytes] | None:
        """Fetch and verify the *listed* blocks from replica *source*. Return None on a timeout or a mismatch."""
        first, step = read.offset // _BLOCK, limits.BLOCKS_MAX
        parts = [listed.blocks[start : start + step] for start in range(0, len(listed.blocks), step)]
        questions = (
            Call(ReadBlocks(listed.file.inode, first + place * step, len(part), read.opened), call.caller)
            for place, part in enumerate(parts)
        )
        answers = [self._client.ask_one(source, encode_call(question)) for question in questions]
        blocks: list[bytes] = []
        try:
            async with self._client.large_answers.timeout(source, seconds):
                for part, answer in zip(parts, answers, strict=True):
                    if (checked := _checked(await answer, part)) is None:
                        return None
                    blocks += checked
        except TimeoutError:
            return None
        finally:
            for answer in answers:
                answer.cancel()
        return blocks


def _checked(answer: bytes | None, wanted: Sequence[tuple[int, bytes]]) -> tuple[bytes, ...] | None:
    """Return the blocks in *answer* if they match the *wanted* numbers and digests, or None."""
    with suppress(Refused, ValueError):
        if answer is not None and isinstance(result := decode_answer(answer), Blocks):
            pairs = zip(wanted, result.blocks, strict=True)
            if all(Store.digest_of(number, block) == digest for (number, digest), block in pairs):
                return result.blocks
    return None
