"""Merges the method output of the replicas of `quorate up`, so that each line appears once."""

from __future__ import annotations

import asyncio
import json
from collections import Counter, OrderedDict
from collections.abc import AsyncIterator
from typing import Final

import msgspec

from quorate.objects.engine.output import Line
from quorate.objects.values.messages import without_addresses

_REMEMBERED_MAX: Final = 50_000


class MergedOutput:
    """Deduplicates output by taking each line from the first replica to print it, so any replica may lag or exit.

    Batches up to *replayed_until* belong to an earlier run and are skipped, even if a replica has yet to execute them.
    """

    def __init__(self, replayed_until: int) -> None:
        self._replayed_until: Final = replayed_until
        self._counts: Final[OrderedDict[int, Counter[int]]] = OrderedDict()
        """Hash of a recent line -> pid -> number of times printed."""

    async def new_lines(self, pid: int, stream: asyncio.StreamReader) -> AsyncIterator[Line]:
        """The lines of one replica that no other has printed yet."""
        while not stream.at_eof():
            try:
                line = msgspec.convert(json.loads(await stream.readline()), Line)
            except (ValueError, RecursionError, msgspec.ValidationError):  # printed outside of a method
                continue
            if not 0 < line.sequence_number <= self._replayed_until and self._is_first(pid, line):
                yield line

    def _is_first(self, pid: int, line: Line) -> bool:
        key = hash(line._replace(text=without_addresses(line.text)))
        counts = self._counts.setdefault(key, Counter())
        if len(self._counts) > _REMEMBERED_MAX:
            self._counts.popitem(last=False)
        shown = max(counts.values(), default=0)
        counts[pid] += 1
        return counts[pid] > shown
