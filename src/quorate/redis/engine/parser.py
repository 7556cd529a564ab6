"""Parses the RESP commands in an operation."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

import hiredis

from quorate import features
from quorate.redis.engine.errors import PROTOCOL_ERROR, CommandError

_NOTHING = object()
_join = b"".join
_pack: Callable[[Any], bytes] = hiredis.pack_command

# hiredis makes room for as many elements as a header announces, before it sees one. Headers of seven digits or more
# are looked at one by one; others ask for a few megabytes at most. A header stands at the start or after a line.
_large_header = re.compile(rb"\n[*%~>|][0-9+-]{7}").search
_SHORT_HEADER = len(b"*123456\r\n")
_header = re.compile(rb"\*(\d{1,9})\r\n|\$(\d{1,9})\r\n")
_SHORTEST_ARGUMENT = len(b"$0\r\n\r\n")

_LARGE = 1 << 20
_LARGE_ARGUMENT = 1 << 10
_array_header = re.compile(rb"\*([1-9][0-9]{0,8})\r\n").match
_bulk_header = re.compile(rb"\$(0|[1-9][0-9]{0,8})\r\n").match


class CommandParser:
    """Splits operations into commands with hiredis."""

    __slots__ = ("_reader",)

    def __init__(self) -> None:
        self._reader = hiredis.Reader(notEnoughData=_NOTHING)

    def parse(self, data: bytes, state_format: int = 2) -> list[list[bytes]]:
        """Parse an operation into commands, each a non-empty list of arguments. Raises CommandError if malformed.

        hiredis also takes other types and spellings, and which ones depends on its version. Format 3 of the state
        refuses them all. Older formats refuse push messages, on which the known versions disagree.
        """
        if len(data) > _LARGE and (cut := _cut(data)) is not None:
            return cut
        if data.find(b"\r\n", 0, _SHORT_HEADER) < 0 or _large_header(data):
            _check_headers(data)
        try:
            commands = self._parse(data)
        except (hiredis.HiredisError, TypeError, ValueError):
            self._reader = hiredis.Reader(notEnoughData=_NOTHING)
            raise CommandError(PROTOCOL_ERROR) from None
        is_checked = state_format >= features.STRICT_PARSING or b">" in data
        if is_checked and _join([_pack(tuple(each)) for each in commands]) != data:
            raise CommandError(PROTOCOL_ERROR)
        return commands

    def _parse(self, data: bytes) -> list[list[bytes]]:
        if not data:
            return []
        reader = self._reader
        reader.feed(data)
        commands: list[list[bytes]] = []
        while True:
            command = reader.gets()
            # Joining is the cheapest check that all items are bytes.
            if type(command) is not list or not command or _join(command) is None:
                raise ValueError("not commands only, or not the whole of one")
            commands.append(command)
            if not reader.has_data():
                return commands


def _cut(data: bytes) -> list[list[bytes]] | None:
    """Parse commands that have a few large arguments. Return None for many arguments or unusual input.

    Each argument is copied once; hiredis would need four times the time and three times the memory.
    """
    room = len(data) // _LARGE_ARGUMENT
    commands, place = [], 0
    while place < len(data):
        header = _array_header(data, place)
        if header is None or int(header[1]) > room:
            return None
        room -= int(header[1])
        place, arguments = header.end(), []
        for _ in range(int(header[1])):
            header = _bulk_header(data, place)
            if header is None:
                return None
            start, end = header.end(), header.end() + int(header[1])
            place = end + 2
            if data[end:place] != b"\r\n":
                return None
            arguments.append(data[start:end])
        commands.append(arguments)
    return commands


def _check_headers(data: bytes) -> None:
    """Raise CommandError unless the bytes are complete arrays of bulk strings."""
    place, elements = 0, 0
    while place < len(data):
        header = _header.match(data, place)
        if header is None or (header[1] is None) != (elements > 0):
            raise CommandError(PROTOCOL_ERROR)
        place = header.end()
        if elements:
            elements -= 1
            place += int(header[2]) + len(b"\r\n")
        else:
            elements = int(header[1])
            if elements * _SHORTEST_ARGUMENT > len(data) - place:
                raise CommandError(PROTOCOL_ERROR)
