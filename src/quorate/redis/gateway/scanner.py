"""An incremental scanner that finds command boundaries in a RESP byte stream.

The gateway passes commands on as they came. So the scanner finds their ends and their names, and does not look further.
It makes no difference how the bytes were divided into pieces.

What it returns is canonical RESP: an inline command becomes an array, and line ends that Redis does not check become
CRLF. So the service finds exactly the commands that were counted here. Errors and their texts are those of Redis 7.0.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from quorate.redis.engine.errors import string_too_long
from quorate.redis.engine.numbers import parse_integer
from quorate.redis.engine.operation import encode_command
from quorate.redis.gateway.inline import split_inline
from quorate.redis.gateway.limits import (
    ARGUMENT_BYTES_BEFORE_AUTH,
    ARGUMENTS_BEFORE_AUTH,
    HOPELESS_BYTES,
    LINE_BYTES_MAX,
    ScanLimits,
)
from quorate.redis.gateway.plain import end_of_run

_BULK_HEADER: Final = re.compile(rb"\$(0|[1-9][0-9]{0,8})\r\n")
_ASTERISK, _DOLLAR, _LINE_FEED = b"*$\n"


class ProtocolError(Exception):
    """The input cannot be parsed any further. *reason* is the text that Redis sends before it disconnects."""

    def __init__(self, reason: bytes) -> None:
        super().__init__(reason)
        self.reason = reason


class Command(NamedTuple):
    """One complete command."""

    name: bytes
    """The first argument, in lowercase."""
    argument_count: int
    """The number of arguments, the name included."""
    raw: bytes
    """The command as a canonical RESP array."""
    refusal: bytes = b""
    """The error text, if the command must not be executed. For an oversized command, only the name is kept."""

    def arguments(self) -> list[bytes]:
        """Return all arguments, including the name. They are parsed on demand, as most commands are only forwarded."""
        return split_arguments(self.raw)


def split_arguments(raw: bytes | bytearray) -> list[bytes]:
    """Split one command into its arguments. It must be canonical, except for its line endings."""
    arguments = []
    position = raw.index(b"\r") + 2
    while position < len(raw):
        start = raw.index(b"\r", position) + 2
        end = start + int(raw[position + 1 : start - 2])
        arguments.append(bytes(raw[start:end]))
        position = end + 2
    return arguments


def split_commands(raw: bytes) -> list[bytes]:
    """Split *raw* into single encoded commands. It must be canonical RESP, as `Scanner` returns it."""
    commands = []
    position = 0
    while position < len(raw):
        end = end_of_command(raw, position)
        commands.append(raw[position:end])
        position = end
    return commands


def end_of_command(raw: bytes, start: int) -> int:
    """Return the end offset of the canonical command at *start*."""
    line_end = raw.index(b"\r", start)
    end = line_end + 2
    for _ in range(int(raw[start + 1 : line_end])):
        line_end = raw.index(b"\r", end)
        end = line_end + 4 + int(raw[end + 1 : line_end])
    return end


def name_of_command(raw: bytes) -> str:
    """Return the lowercase name of a canonical command."""
    _, _, rest = raw.partition(b"$")
    size, _, rest = rest.partition(b"\r\n")
    return rest[: int(size)].lower().decode(errors="backslashreplace")


class Scanner:
    """Buffers one connection's input and splits it into commands.

    *special_names* are the commands that the connection handles itself. A run of plain commands ends before them.
    """

    __slots__ = (
        "_announced",
        "_buffer",
        "_bulk_length",
        "_cursor",
        "_is_canonical",
        "_limits",
        "_missing",
        "_name",
        "_next",
        "_refusal",
        "_special_names",
        "error",
        "is_authenticated",
    )

    def __init__(self, special_names: frozenset[bytes], limits: ScanLimits | None = None) -> None:
        self._special_names = special_names
        self._limits = limits or ScanLimits()
        self._buffer: bytes | bytearray = b""
        """The unconsumed input. It is not copied as long as each received chunk holds only complete commands."""
        self._next: Command | None = None
        """The first command in the buffer, once it is complete."""
        self.error: ProtocolError | None = None
        """The protocol error that ended scanning, if any."""
        self.is_authenticated = True
        """Whether the client has authenticated, which lifts the tight size limits. The connection updates it."""
        self._restart()

    def _restart(self) -> None:
        """Reset the parsing state for the next command."""
        self._cursor = 0
        """Offset of the first byte not yet scanned."""
        self._announced = 0
        """How many arguments the first command has."""
        self._missing = 0
        """Number of arguments not yet scanned."""
        self._bulk_length: int | None = None
        """The size of the argument at the cursor, once its header was read."""
        self._name = b""
        self._is_canonical = True
        self._refusal = b""
        """The error for an oversized first command, which is read and discarded."""

    @property
    def buffered_bytes(self) -> int:
        """The number of unconsumed input bytes."""
        return len(self._buffer)

    def feed(self, data: bytes) -> None:
        """Add bytes that have arrived."""
        if not self._buffer:
            self._buffer = data
        elif isinstance(self._buffer, bytearray):
            self._buffer += data
        else:
            self._buffer = bytearray(self._buffer) + data

    def clear(self) -> None:
        """Forget everything that has arrived."""
        self._buffer = b""
        self._next = None
        self._restart()

    def preview(self, before: bytes, after: bytes) -> Iterator[Command]:
        """Yield the complete commands in *before*, the buffer and *after*. The buffer stays as it is."""
        clone = Scanner(self._special_names, self._limits)
        # A part of an oversized command is gone.
        clone.feed(before if self._refusal else before + self._buffer + after)
        while (command := clone.peek()) is not None:
            clone.consume()
            yield command

    def take_run(self, bytes_max: int) -> bytes:
        """Consume and return the raw plain commands at the front of the buffer, if any.

        Stop before a special, incomplete or invalid command, and soon after *bytes_max*.
        """
        pieces = []
        size = 0
        while size < bytes_max and self._buffer:
            piece = self._take_plain(bytes_max - size)
            if not piece:
                command = self.peek()
                if command is None or command.refusal or command.name in self._special_names:
                    break
                piece = command.raw
                self.consume()
            pieces.append(piece)
            size += len(piece)
        return pieces[0] if len(pieces) == 1 else b"".join(pieces)

    def _take_plain(self, bytes_max: int) -> bytes:
        """The fast path of `take_run`. It applies only if the first command has not been partly scanned."""
        if self._cursor or self._refusal:
            return b""
        buffer = self._buffer
        end = end_of_run(buffer, self._special_names, self._limits, bytes_max)
        if end == len(buffer) and isinstance(buffer, bytes):
            self._buffer = b""
            return buffer
        plain = bytes(buffer[:end])
        self._drop_front(end)
        return plain

    def peek(self) -> Command | None:
        """Return the first command without consuming it, or None if it is incomplete or `error` is set."""
        if self._next is None and self.error is None and self._buffer:
            try:
                self._next = self._scan()
            except ProtocolError as error:
                self.error = error
        return self._next

    def consume(self) -> None:
        """Remove the command that `peek` has returned."""
        self._next = None
        self._drop_front(self._cursor)

    def _drop_front(self, end: int) -> None:
        """Forget the first *end* bytes. A bytearray does this without moving the rest."""
        if end == len(self._buffer):
            self._buffer = b""
        elif end:
            if isinstance(self._buffer, bytes):
                self._buffer = bytearray(self._buffer)
            del self._buffer[:end]
        self._restart()

    def _scan(self) -> Command | None:
        """Continue scanning, and return the first command or None if it is incomplete. Empty commands are skipped."""
        while self._buffer:
            if self._cursor == 0 and self._buffer[0] != _ASTERISK and not self._refusal:
                words = self._scan_inline()
                if words is None:
                    return None
                if words:
                    return Command(words[0].lower(), len(words), encode_command(words))
            else:
                if self._cursor == 0 and not self._refusal and not self._scan_argument_count():
                    return None
                if self._announced:
                    return self._finish_array() if self._scan_arguments() else self._step_over()
            self._drop_front(self._cursor)
        return None

    def _scan_inline(self) -> list[bytes] | None:
        """Scan an inline command. Return its words, or None if it is incomplete."""
        line_end = self._find_line_end(b"\n", b"too big inline request")
        if line_end is None:
            return None
        line = bytes(self._buffer[:line_end])
        words = split_inline(line.removesuffix(b"\r"))
        if words is None:
            raise ProtocolError(b"unbalanced quotes in request")
        self._cursor = line_end + 1
        return words

    def _scan_argument_count(self) -> bool:
        """Read `*<number>` at the front. Returns False if it is incomplete."""
        count = self._read_number(b"too big mbulk count string", b"invalid multibulk length")
        if count is None:
            return False
        if count > self._limits.arguments:
            raise ProtocolError(b"invalid multibulk length")
        if count > ARGUMENTS_BEFORE_AUTH and not self.is_authenticated:
            raise ProtocolError(b"unauthenticated multibulk length")
        self._announced = self._missing = max(count, 0)
        return True

    def _scan_arguments(self) -> bool:
        """Scan the first command's arguments. Return False if they are incomplete or one is too large."""
        buffer = self._buffer
        while self._missing:
            if self._bulk_length is None and not self._scan_bulk_header():
                return False
            if self._refusal:
                return False
            end = self._cursor + (self._bulk_length or 0)
            if end + 2 > len(buffer):
                return False
            if buffer[end : end + 2] != b"\r\n":
                self._is_canonical = False
            if self._missing == self._announced:
                self._name = bytes(buffer[self._cursor : end]).lower()
            self._cursor = end + 2
            self._bulk_length = None
            self._missing -= 1
        return True

    def _scan_bulk_header(self) -> bool:
        """Read `$<number>` at the cursor. Returns False if it is incomplete."""
        if match := _BULK_HEADER.match(self._buffer, self._cursor):
            self._cursor = match.end()
            length: int | None = int(match[1])
        else:
            length = self._read_number(b"too big bulk count string", b"invalid bulk length", expected_mark=_DOLLAR)
        if length is None:
            return False
        if not 0 <= length <= HOPELESS_BYTES:
            raise ProtocolError(b"invalid bulk length")
        if length > ARGUMENT_BYTES_BEFORE_AUTH and not self.is_authenticated:
            raise ProtocolError(b"unauthenticated bulk length")
        if not self._refusal:
            self._refusal = self._refusal_of(length)
        self._bulk_length = length
        return True

    def _refusal_of(self, length: int) -> bytes:
        """Return the error text if an argument of *length* bytes at the cursor exceeds a limit, or empty bytes."""
        if length > self._limits.argument_bytes:
            return string_too_long(self._limits.argument_bytes).text
        if self._cursor + length > self._limits.command_bytes:
            return b"ERR quorate: the command is too large, the limit is %d bytes" % self._limits.command_bytes
        return b""

    def _step_over(self) -> Command | None:
        """Skip the rest of an oversized command. Return None if it is incomplete or not oversized."""
        while self._missing and self._refusal:
            if self._bulk_length is None and not self._scan_bulk_header():
                self._forget(self._cursor)
                return None
            end = self._cursor + (self._bulk_length or 0) + 2
            if end > len(self._buffer):
                self._bulk_length = end - len(self._buffer) - 2  # negative if only part of the CRLF is missing
                self._forget(len(self._buffer))
                return None
            self._cursor = end
            self._bulk_length = None
            self._missing -= 1
        return Command(self._name, self._announced, b"", self._refusal) if self._refusal else None

    def _forget(self, end: int) -> None:
        """Forget the first *end* bytes of a command that is too large."""
        self._buffer = bytearray(self._buffer[end:]) if end < len(self._buffer) else b""
        self._cursor = 0

    def _read_number(self, too_long: bytes, invalid: bytes, expected_mark: int | None = None) -> int | None:
        """Scan a `*<n>` or `$<n>` line.

        Return the number, or None if the line is incomplete. Like Redis, this waits for one byte after the CR, and
        accepts any value there.
        """
        buffer = self._buffer
        line_end = self._find_line_end(b"\r", too_long)
        if line_end is None or line_end + 1 == len(buffer):
            return None
        mark = buffer[self._cursor]
        if expected_mark is not None and mark != expected_mark:
            shown = b" " if mark in b"\r\n" else bytes((mark,))
            raise ProtocolError(b"expected '%c', got '%b'" % (expected_mark, shown))
        number = parse_integer(bytes(buffer[self._cursor + 1 : line_end]))
        if number is None:
            raise ProtocolError(invalid)
        if buffer[line_end + 1] != _LINE_FEED:
            self._is_canonical = False
        self._cursor = line_end + 2
        return number

    def _find_line_end(self, ending: bytes, too_long: bytes) -> int | None:
        """Return the offset of the current line's terminator, or None if it has not arrived.

        As in Redis, a terminator after a NUL byte is not seen.
        """
        start, stop = self._cursor, self._cursor + LINE_BYTES_MAX + 1
        line_end = self._buffer.find(ending, start, stop)
        if line_end >= 0 and self._buffer.find(b"\0", start, line_end) < 0:
            return line_end
        if len(self._buffer) >= stop:
            raise ProtocolError(too_long)
        return None

    def _finish_array(self) -> Command:
        raw = bytes(self._buffer[: self._cursor])
        if not self._is_canonical:
            raw = encode_command(split_arguments(raw))
        return Command(self._name, self._announced, raw)
