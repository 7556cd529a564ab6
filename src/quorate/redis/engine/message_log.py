"""The log of recently published messages (since state format 3). It also records the channels of dropped messages.

Each new message is stored in its own row, and these rows are packed into a block once they are large enough. So the
cost of publishing is proportional to the message, and a checkpoint hashes only new blocks.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator
from struct import Struct
from typing import Any, Final

import msgspec

from quorate.redis.engine.operation import Forgotten, Message
from quorate.state import Table

BURST_BYTES: Final = 32 << 20
BURST_MILLISECONDS: Final = 60_000
QUIET_BYTES: Final = 1 << 20
"""Retention: the newest `BURST_BYTES` for `BURST_MILLISECONDS`, and the newest `QUIET_BYTES` indefinitely."""
NAMES_MAX: Final = 512
NAME_BYTES_MAX: Final = 128
"""Limits on the channel names remembered for dropped messages: their number and their length."""
_BLOCK_BYTES: Final = 32 << 10
_AROUND_A_MESSAGE: Final = 28
"""Bytes counted per message besides channel and text. A subscriber's reply has more overhead."""
_AGED_AT_ONCE: Final = 2
"""Maximum number of blocks dropped because of their age each time a block is added."""
_HEAD: Final = b"head"
_FORGOTTEN: Final = b"forgotten"
_label: Final = Struct("<QqQ")
"""A block's header: the number of its first message, its time, and its size."""


class _Head(msgspec.Struct, array_like=True, gc=False):
    """The log's metadata row."""

    last: int
    """The number of the newest message."""
    first_block: int = 0
    next_block: int = 0
    size: int = 0
    """The size of all blocks."""
    loose: int = 0
    """Number of recent messages not yet packed into a block."""
    loose_size: int = 0


_encode: Final = msgspec.msgpack.Encoder().encode
_decode_head: Final = msgspec.msgpack.Decoder(_Head).decode
_decode_message: Final = msgspec.msgpack.Decoder(Message).decode
_decode_messages: Final = msgspec.msgpack.Decoder(list[Message]).decode
_decode_forgotten: Final = msgspec.msgpack.Decoder(list[Forgotten]).decode


def size_of(channel: bytes, text: bytes) -> int:
    """Return the bytes that a message counts towards the limits."""
    return len(channel) + len(text) + _AROUND_A_MESSAGE


class MessageLog:
    """The bounded log of published messages. It has its own table, whose values never change in place."""

    __slots__ = ("_table",)

    def __init__(self, table: Table[Any]) -> None:
        self._table = table

    @property
    def has_begun(self) -> bool:
        """Whether the log is in use."""
        return self._table.get(_HEAD) is not None

    def begin(self, last: int) -> None:
        """Start the log after message number *last*. Earlier messages count as dropped, on unknown channels."""
        self._table.put(_HEAD, _encode(_Head(last)))
        self._table.put(_FORGOTTEN, _encode([Forgotten(b"", False, last)]))

    @property
    def span(self) -> tuple[int, int]:
        """The numbers of the newest dropped message and of the newest message."""
        head = _decode_head(self._row(_HEAD))
        has_blocks = head.first_block < head.next_block
        return self._first_in(head.first_block) - 1 if has_blocks else head.last - head.loose, head.last

    def add(self, messages: Iterable[tuple[bool, bytes, bytes]], milliseconds: int) -> None:
        """Append messages, each given as (is sharded, channel, text)."""
        head = _decode_head(self._row(_HEAD))
        for is_sharded, channel, text in messages:
            size = size_of(channel, text)
            if head.loose and size >= _BLOCK_BYTES:  # a large message has a block to itself
                self._seal(head, milliseconds)
            head.last += 1
            self._table.put(b"loose %d" % head.loose, _encode(Message(head.last, is_sharded, channel, text)))
            head.loose += 1
            head.loose_size += size
            if head.loose_size >= _BLOCK_BYTES:
                self._seal(head, milliseconds)
        self._table.put(_HEAD, _encode(head))

    def after(self, number: int) -> Iterator[Message]:
        """Yield the messages after *number*, which must be within `span`."""
        head = _decode_head(self._row(_HEAD))
        packed = head.last - head.loose
        if number < packed:
            blocks = range(head.first_block, head.next_block)
            for block in blocks[bisect_right(blocks, number + 1, key=self._first_in) - 1 :]:
                yield from (message for message in self._messages_in(block) if message.number > number)
        for place in range(max(number - packed, 0), head.loose):
            yield _decode_message(self._row(b"loose %d" % place))

    def forgotten(self, after: int) -> list[Forgotten]:
        """Return the channels of the dropped messages with a number above *after*."""
        return [each for each in _decode_forgotten(self._row(_FORGOTTEN)) if each.number > after]

    def _seal(self, head: _Head, milliseconds: int) -> None:
        """Pack the loose messages into a block, and drop the blocks beyond the retention limits."""
        keys = [b"loose %d" % place for place in range(head.loose)]
        label = _label.pack(head.last - head.loose + 1, milliseconds, head.loose_size)
        self._table.put(b"block %d" % head.next_block, label + _encode([msgspec.Raw(self._row(key)) for key in keys]))
        for key in keys:
            self._table.delete(key)
        head.next_block += 1
        head.size += head.loose_size
        head.loose = head.loose_size = 0
        start = head.first_block
        while True:
            _, time, size = _label.unpack_from(self._row(b"block %d" % head.first_block))
            is_aged = time < milliseconds - BURST_MILLISECONDS and head.first_block < start + _AGED_AT_ONCE
            if head.size - size < (QUIET_BYTES if is_aged else BURST_BYTES):
                break
            head.size -= size
            head.first_block += 1
        if head.first_block > start:
            self._forget(range(start, head.first_block))

    def _forget(self, blocks: range) -> None:
        """Drop blocks, remembering only their channels."""
        numbers = {(each.name, each.is_whole): each.number for each in self.forgotten(0)}
        for block in blocks:
            numbers.update({(each.channel, True): each.number for each in self._messages_in(block)})
            self._table.delete(b"block %d" % block)
            if len(numbers) > NAMES_MAX:
                numbers = _shortened(numbers, NAMES_MAX // 2)
        rows = [Forgotten(*name, number) for name, number in sorted(_cut(numbers, NAME_BYTES_MAX).items())]
        self._table.put(_FORGOTTEN, _encode(rows))

    def _first_in(self, block: int) -> int:
        return int(_label.unpack_from(self._row(b"block %d" % block))[0])

    def _messages_in(self, block: int) -> list[Message]:
        return _decode_messages(memoryview(self._row(b"block %d" % block))[_label.size :])

    def _row(self, key: bytes) -> bytes:
        row: bytes = self._table.get(key) or b""
        return row


_Numbers = dict[tuple[bytes, bool], int]
"""Maps (channel name or prefix, is whole name) to the newest message number."""


def _shortened(numbers: _Numbers, most: int) -> _Numbers:
    """Truncate the channel names in *numbers* to the longest prefix that leaves at most *most* distinct names.

    Keeping prefixes means that a flood of messages under one prefix does not affect subscribers of another.
    """
    lengths = range(1, NAME_BYTES_MAX + 1)
    length = bisect_right(lengths, most, key=lambda length: len({name[:length] for name, _ in numbers}))
    return _cut(numbers, length)


def _cut(numbers: _Numbers, length: int) -> _Numbers:
    cut: _Numbers = {}
    for (name, is_whole), number in numbers.items():
        short = name[:length], is_whole and len(name) <= length
        cut[short] = max(number, cut.get(short, 0))
    return cut
