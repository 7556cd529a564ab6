"""Logs: one line for each event, as key=value or as JSON. Each has the replica's id, its view and its mode. Nothing
secret is logged."""

from __future__ import annotations

import json
import logging
import sys
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from typing import Final, Literal

from quorate.core.effects import Trace
from quorate.runtime.ports import Peer
from quorate.runtime.queued_output import queue_standard_streams

LogFormat = Literal["text", "json"]
Fields = Mapping[str, object]

_NAME: Final = "quorate"
_REPEAT_US: Final = 10_000_000
_KINDS_MAX: Final = 512
TRACED_AS_WARNING: Final = frozenset(
    {
        "state-diverged",
        "execution-stopped",
        "checkpoint-failed",
        "batch-skipped",
        "operation-dropped",
        "operation-resumed",
    }
)
"""Core events that are logged as warnings."""


class _Formatter(logging.Formatter):
    """The common part of both formats: time, level, event and fields as one flat mapping."""

    def flatten(self, record: logging.LogRecord) -> dict[str, object]:
        moment = datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds")
        fields: dict[str, object] = {"time": moment, "level": record.levelname.lower(), "event": record.getMessage()}
        fields.update(getattr(record, "fields", {}))
        if record.exc_info:
            fields["exception"] = self.formatException(record.exc_info)
        return fields


class TextFormatter(_Formatter):
    """Formats log records as `time level event key=value ...`. Values with spaces are quoted."""

    def format(self, record: logging.LogRecord) -> str:
        fields = self.flatten(record)
        exception = fields.pop("exception", None)
        head = [str(fields.pop("time")), str(fields.pop("level")), str(fields.pop("event"))]
        line = " ".join([*head, *(f"{key}={_text(value)}" for key, value in fields.items())])
        return line if exception is None else f"{line}\n{exception}"


class JsonFormatter(_Formatter):
    """Formats each log record as one line of JSON."""

    def format(self, record: logging.LogRecord) -> str:
        return json.dumps(self.flatten(record), default=_plain, ensure_ascii=False)


def _plain(value: object) -> str:
    return value.hex() if isinstance(value, bytes) else str(value)


def _text(value: object) -> str:
    text = _plain(value)
    return text if text and text.isprintable() and not set(text) & set(' "=') else json.dumps(text)


def configure_logging(log_format: LogFormat, level: str) -> None:
    """Send all logs of this process to standard error, and keep its output from blocking it."""
    queue_standard_streams()
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(JsonFormatter() if log_format == "json" else TextFormatter())
    logging.basicConfig(handlers=[handler], level=level.upper(), force=True)


def is_watching() -> bool:
    """Whether the ordinary steps of the protocol are logged too, at level debug."""
    return logging.getLogger(_NAME).isEnabledFor(logging.DEBUG)


class Telemetry:
    """Logs what happens to a replica. `standing` gives the view and the mode for every line."""

    def __init__(self, replica_id: int, now: Callable[[], int], standing: Callable[[], Fields]) -> None:
        self._logger = logging.getLogger(_NAME)
        self._replica_id = replica_id
        self._now = now
        self.standing = standing
        self._last: dict[tuple[str, ...], int] = {}

    def say(self, level: int, event: str, fields: Fields | None = None, error: BaseException | None = None) -> None:
        """Log one line, followed by the traceback of *error*."""
        if self._logger.isEnabledFor(level):
            own = {"replica": self._replica_id, **self.standing()}
            self._logger.log(level, event, exc_info=error, extra={"fields": own | dict(fields or {})})

    def say_now_and_then(
        self, level: int, event: str, kind: tuple[str, ...], fields: Fields, error: BaseException | None = None
    ) -> None:
        """Log one line, unless one of this event and kind was logged in the last ten seconds."""
        key = (event, *kind)
        now = self._now()
        last = self._last.get(key)
        if last is not None and now - last < _REPEAT_US:
            return
        if len(self._last) >= _KINDS_MAX:
            self._last.clear()
        self._last[key] = now
        self.say(level, event, fields, error)

    def trace(self, trace: Trace) -> None:
        """Log an event of the core."""
        level = logging.WARNING if trace.event in TRACED_AS_WARNING else logging.INFO
        self.say(level, trace.event, trace.details)

    def link_changed(self, event: str, peer: Peer, fields: Fields) -> None:
        """Log that a link opened or closed. Lines for clients are rate-limited."""
        fields = {"peer": peer.name, **fields}
        if peer.replica_id is None:
            self.say_now_and_then(logging.INFO, event, (peer.name,), fields)
        else:
            self.say(logging.INFO, event, fields)

    def handshake_refused(self, end: str, peer: str, reason: str) -> None:
        """Log a refused handshake, rate-limited per local endpoint and reason."""
        self.say_now_and_then(logging.WARNING, "handshake-refused", (end, reason), {"peer": peer, "reason": reason})

    def refused(self, peer: str, reason: str, total: int) -> None:
        """Log a refused frame, rate-limited."""
        fields = {"peer": peer, "reason": reason, "total": total}
        self.say_now_and_then(logging.WARNING, "frame-refused", (peer, reason), fields)

    def service_failed(self, kind: tuple[str, ...], fields: Fields, error: BaseException | None) -> None:
        """Log a service exception, rate-limited, with a traceback if *error* is given."""
        self.say_now_and_then(logging.ERROR, "service-raised", kind, fields, error)
