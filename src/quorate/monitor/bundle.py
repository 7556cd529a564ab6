"""Extracts log events for a bug report, leaving out all client data."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Final

import msgspec

from quorate.errors import ConfigurationError

_TAIL_BYTES: Final = 1 << 20
_LINES_MAX: Final = 2000
_TIME: Final = r"\d{4}-\d\d-\d\dT[\d:.]{12}\+00:00"
_HEAD: Final = re.compile(rf"({_TIME}) (debug|info|warning|error|critical) ([a-z][a-z-]{{0,50}})(?: |$)")
_FIELD: Final = re.compile(r'(\w+)=("(?:[^"\\]|\\.)*"|\S*)')
_KEPT: Final = {
    **dict.fromkeys(("replica", "view", "sequence_number", "total", "next"), r"\d{1,20}"),
    **dict.fromkeys(("for_seconds", "after_seconds", "by_seconds", "in_days", "in_the_last_minute"), r"\d{1,20}"),
    "status": r"normal|view-change|recovering|lost-votes|learning|joining",
    "peer": r"replica \d{1,3}",
}
"""The log fields to keep, each with the pattern that its value must match. Others may quote client data."""


def events_in(path: Path) -> list[dict[str, str]]:
    """Return the latest events of a text or JSON log: time, level, name, and the fields that hold no client data."""
    try:
        with path.open("rb") as file:
            file.seek(max(0, os.fstat(file.fileno()).st_size - _TAIL_BYTES))
            lines = file.read(_TAIL_BYTES).decode(errors="replace").split("\n")
    except OSError as error:
        raise ConfigurationError(
            f"--log {path}: {error.strerror or error}; name a file with a replica's log"
        ) from error
    return [event for line in lines if (event := _event(line)) is not None][-_LINES_MAX:]


def _event(line: str) -> dict[str, str] | None:
    try:
        fields = msgspec.json.decode(line, type=dict[str, object])
        head = _HEAD.fullmatch(" ".join(str(fields.get(name)) for name in ("time", "level", "event")))
    except (ValueError, RecursionError):
        fields = {name: text.strip('"') for name, text in _FIELD.findall(line)}
        head = _HEAD.match(line)
    kept = {name: str(fields[name]) for name, form in _KEPT.items() if re.fullmatch(form, str(fields.get(name)))}
    if head is None or "replica" not in kept:  # a service's own log lines lack this field
        return None
    return {"time": head[1], "level": head[2], "event": head[3], **kept}
