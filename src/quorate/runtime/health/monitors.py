"""Monitors: keys that may only request a replica's status.

They are listed in a file in the replica's folder, not in the access table. So the core rejects them like any unknown
key, whatever the service, and each operator controls who monitors their own replica.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Callable
from pathlib import Path
from typing import Final, TypeVar

from msgspec.structs import replace

from quorate.auth.files import read_text
from quorate.errors import ConfigurationError
from quorate.messages.access import CLIENT_NAME
from quorate.messages.reasons import Code
from quorate.messages.report import Report

MONITORS_FILE: Final = "monitors"
LEFT_OUT: Final = "(left out, as it may quote data: the replica's log has it)"
_FILE_BYTES_MAX: Final = 64 << 10
_FRESH_US: Final = 1_000_000
"""Minimum interval between reads of the file, however many unknown keys connect."""
_LINE: Final = re.compile(r"([0-9a-f]{64})\s+(\S+)")
_Report = TypeVar("_Report", bound=Report)


def line_for(public_key: str, name: str) -> str:
    """Format a monitor's line in the monitors file."""
    return f"{public_key} {name}"


class Monitors:
    """The monitors of one replica, as its file lists them at the moment."""

    def __init__(self, folder: Path, now: Callable[[], int], warn: Callable[[int, str, dict[str, str]], None]) -> None:
        self._path = folder / MONITORS_FILE
        self._now = now
        self._warn = warn
        self._names: dict[bytes, str] = {}
        self._read_at: int | None = None
        self._complaint: str | None = None

    def name_of(self, public_key: bytes) -> str | None:
        """Return a monitor's name, or None if the key is not listed."""
        now = self._now()
        if self._read_at is None or now - self._read_at >= _FRESH_US:
            self._read_at = now
            self._names, complaint = _read(self._path)
            if complaint not in (None, self._complaint):
                self._warn(logging.WARNING, "monitors-ignored", {"why": f"{self._path}: {complaint}"})
            self._complaint = complaint
        return self._names.get(public_key)


def _read(path: Path) -> tuple[dict[bytes, str], str | None]:
    """Parse the monitors file. Return the names by public key, and a description of any problem with the file."""
    try:
        if path.stat().st_size > _FILE_BYTES_MAX:
            return {}, f"has more than {_FILE_BYTES_MAX} bytes; remove some lines"
        content = read_text(path, "remove it", errors="replace")  # a comment in Latin-1 shuts out nobody
    except FileNotFoundError:
        return {}, None
    except OSError as error:
        return {}, f"cannot be read: {error.strerror}; let the replica's user read it"
    except ConfigurationError as error:
        return {}, str(error).removeprefix(f"{path} ")
    names, complaint = {}, None
    for number, line in enumerate(content.splitlines(), start=1):
        text = line.partition("#")[0].strip()
        if (match := _LINE.fullmatch(text)) and re.match(CLIENT_NAME, match[2]):
            names[bytes.fromhex(match[1])] = match[2]
        elif text:
            complaint = f"line {number} is not a key and a name; write what `quorate client add --monitor` printed"
    return names, complaint


def without_data(report: _Report) -> _Report:
    """A report without the texts of exceptions and crashes, which may quote operations or values."""
    if report.service_trouble is not None:
        report = replace(report, service_trouble=LEFT_OUT)
    if report.code_of(report.compiled_parts) is Code.NATIVE_CRASHED:
        crashed = f"the process crashed {LEFT_OUT}"
        codes = {crashed if text == report.compiled_parts else text: code for text, code in report.codes.items()}
        report = replace(report, compiled_parts=crashed, codes=codes)
    return report
