"""The newest messages of PUBLISH, on their way to the subscribers.

A replica has no connection to subscribers, so it keeps the newest messages in the replicated state. The gateways ask
for those that they have not seen yet (`Messages`), and pass them on. An answer counts only if enough replicas agree on
it, so no single replica can invent a message, change it or leave it out.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from quorate.redis.engine.newest_rows import NewestRows
from quorate.redis.engine.operation import Heard, Message
from quorate.state import Table

MESSAGES_MAX: Final = 4096
BYTES_MAX: Final = 1 << 20
"""How many messages are kept, and how many bytes they may have together. The newest one is always kept."""
ANSWER_BYTES: Final = 256 * 1024
"""How large an answer gets before it is ended. The next question continues behind it."""

_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(Message).decode


class Publications:
    """The newest messages, in a table of the checkpointed state."""

    __slots__ = ("_rows",)

    def __init__(self, table: Table[Any]) -> None:
        self._rows = NewestRows(table, b"message", b"messages", MESSAGES_MAX, BYTES_MAX)

    def add(self, is_sharded: bool, channel: bytes, text: bytes) -> None:
        """Keep a message, and forget old ones that have no room any more."""
        self._rows.add(_encode(Message(self._rows.last + 1, is_sharded, channel, text)))

    def add_all(self, messages: list[tuple[bytes, bytes]]) -> None:
        """Keep several messages: their channels and texts. Of very many only the newest ones have room."""
        first = self._rows.last + 1
        skipped = max(len(messages) - MESSAGES_MAX, 0)
        rows = [
            _encode(Message(first + place, False, channel, text))
            for place, (channel, text) in enumerate(messages[skipped:], skipped)
        ]
        self._rows.add_all(rows, skipped)

    def after(self, number: int | None, prefixes: tuple[bytes, ...]) -> Heard:
        """The messages after the one with this number, on channels that begin with one of the prefixes, and about keys
        that do. Without prefixes, all of them. None: no messages, only the number of the newest one."""
        last = self._rows.last
        if number is None or self._rows.are_missing(number):
            return Heard(last, number is not None, [])
        messages: list[Message] = []
        size = 0
        while number < last and size < ANSWER_BYTES:
            row = self._rows.row(number + 1)
            if size and size + len(row) > ANSWER_BYTES:
                break
            number += 1
            message = _decode(row)
            if not prefixes or _concerns(message, prefixes):
                messages.append(message)
                size += len(row)
        return Heard(number, False, messages)


def _concerns(message: Message, prefixes: tuple[bytes, ...]) -> bool:
    """Whether a client that may use only keys with these prefixes may hear a message. A keyspace notification has the
    key in its channel or in its text."""
    channel = message.channel
    if channel.startswith(b"__keyspace@"):
        channel = channel.partition(b"__:")[2]
    elif channel.startswith(b"__keyevent@"):
        channel = message.text
    return channel.startswith(prefixes)
