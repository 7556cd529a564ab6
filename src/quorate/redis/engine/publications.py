"""Stores recently published messages until gateways fetch them for their subscribers.

A replica has no connection to subscribers, so it keeps the newest messages in the replicated state. The gateways ask
for those that they have not seen yet (`Messages`), and pass them on. An answer counts only if enough replicas agree on
it, so no single replica can invent a message, change it or leave it out.

State format 2 keeps only a few messages, in the global table. The first message in format 3 moves these to the
`message_log`.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from quorate import features
from quorate.redis.engine.clock import Clock
from quorate.redis.engine.message_log import MessageLog, size_of
from quorate.redis.engine.newest_rows import NewestRows
from quorate.redis.engine.operation import Forgotten, Heard, Message
from quorate.state import Table

MESSAGES_MAX: Final = 4096
BYTES_MAX: Final = 1 << 20
"""Retention limits of state format 2: messages, and total bytes. The newest one is always kept."""
ANSWER_BYTES: Final = 256 * 1024
"""Size limit of one response to a `Messages` query. The next query resumes where it ended."""
_SEARCHED_BYTES: Final = 1 << 20
"""Maximum bytes scanned per answer, including messages that the client may not see."""
_KEYSPACE: Final = b"__keyspace@"
_KEYEVENT: Final = b"__keyevent@"

_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(Message).decode


class Publications:
    """Recently published messages, kept in the checkpointed state for gateways to fetch.

    PUBLISH can write to both the global table *whole* and the message log's table *own*.
    """

    __slots__ = ("_clock", "_log", "_rows")

    def __init__(self, whole: Table[Any], own: Table[Any], clock: Clock) -> None:
        self._rows = NewestRows(whole, b"message", b"messages", MESSAGES_MAX, BYTES_MAX)
        self._log = MessageLog(own)
        self._clock = clock

    def add(self, is_sharded: bool, channel: bytes, text: bytes) -> None:
        """Append a message, dropping old ones beyond the retention limits."""
        if self._clock.state_format >= features.MESSAGE_LOG:
            self._add_to_log([(is_sharded, channel, text)])
        else:
            self._rows.add(_encode(Message(self._rows.last + 1, is_sharded, channel, text)))

    def add_all(self, messages: list[tuple[bytes, bytes]]) -> None:
        """Append (channel, text) messages. If there are too many, only the newest are retained."""
        if self._clock.state_format >= features.MESSAGE_LOG:
            self._add_to_log([(False, channel, text) for channel, text in messages])
            return
        first = self._rows.last + 1
        skipped = max(len(messages) - MESSAGES_MAX, 0)
        rows = [
            _encode(Message(first + place, False, channel, text))
            for place, (channel, text) in enumerate(messages[skipped:], skipped)
        ]
        self._rows.add_all(rows, skipped)

    def _add_to_log(self, messages: list[tuple[bool, bytes, bytes]]) -> None:
        if not self._log.has_begun:
            numbers = self._rows.numbers
            older = [_decode(self._rows.row(number)) for number in numbers]
            messages = [(each.is_sharded, each.channel, each.text) for each in older] + messages
            self._log.begin(numbers.start - 1)
            self._rows.interrupt()
        self._log.add(messages, self._clock.milliseconds)

    def after(self, number: int | None, prefixes: tuple[bytes, ...]) -> Heard:
        """Return the messages after *number* that a client limited to the key *prefixes* (if any) may receive.

        If *number* is None, return only the log's current position.
        """
        if not self._log.has_begun:
            return self._in_rows(number, prefixes)
        gone, last = self._log.span
        if number is None or number > last:
            return Heard(last, number is not None, [])
        forgotten = None
        if number < gone:
            forgotten = [each for each in self._log.forgotten(number) if not prefixes or _may_concern(each, prefixes)]
            number = gone
        messages: list[Message] = []
        size = searched = 0
        for message in self._log.after(number):
            own = size_of(message.channel, message.text)
            if searched >= _SEARCHED_BYTES or (size and size + own > ANSWER_BYTES):
                break
            number = message.number
            searched += own
            if not prefixes or _concerns(message, prefixes):
                messages.append(message)
                size += own
        return Heard(number, forgotten is not None, messages, forgotten)

    def _in_rows(self, number: int | None, prefixes: tuple[bytes, ...]) -> Heard:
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
    if channel.startswith(_KEYSPACE):
        channel = channel.partition(b"__:")[2]
    elif channel.startswith(_KEYEVENT):
        channel = message.text
    return channel.startswith(prefixes)


def _may_concern(forgotten: Forgotten, prefixes: tuple[bytes, ...]) -> bool:
    """Whether a client with these prefixes may have missed dropped messages, judging by their channel or its prefix."""
    name, is_whole = forgotten.name, forgotten.is_whole
    if name.startswith(_KEYEVENT) or (not is_whole and (_KEYEVENT.startswith(name) or _KEYSPACE.startswith(name))):
        return True
    if name.startswith(_KEYSPACE):
        name = name.partition(b"__:")[2]
    return name.startswith(prefixes) or (not is_whole and any(prefix.startswith(name) for prefix in prefixes))
