"""The replicas' status reports, as a client receives them."""

from __future__ import annotations

from typing import Final, NamedTuple

import msgspec

from quorate.messages.reasons import Code
from quorate.messages.report import Report

UNREACHABLE: Final = "unreachable"
_IN_STATUS: Final = (
    *("pid", "view", "last_executed", "low_watermark", "stable_checkpoint", "state_digest", "view_changes"),
    *("needs_state", "transfer", "waiting_requests", "uptime_seconds", "links", "incidents", "refused"),
    *("storage_trouble", "service_trouble", "votes_lost", "epoch", "recovery_point", "version", "python"),
    *("class_version", "core", "compiled_parts", "turns", "native_turns", "state_format", "newest_state_format"),
    *("checkpoints", "clock_ahead_us", "agreed_time_ahead_us", "stalled_seconds", "recent_view_changes"),
    *("certificate_days", "certificate_refused", "peers", "disk", "disk_alarm", "lag", "lag_seconds", "role"),
    *("busiest_clients", "throttled_messages", "damaged_files", "is_catching_up", "backlog_bytes"),
    *("duplicates", "forgotten_checkpoint", "lacking_versions", "libraries"),
    *("memory", "crashes", "dropped_calls", "access_percent"),
)
"""The part of an answer that `quorate status --json` shows."""


class Answer(Report, frozen=True, kw_only=True):
    """A replica's status report, plus the clock offset, certificate lifetime and lag that the client derives."""

    clock_ahead_us: int | None = None
    certificate_days: int | None = None
    lag: int | None = None
    lag_seconds: float | None = None

    @property
    def role(self) -> str:
        """The replica's role in its view."""
        return "primary" if self.is_primary else "backup"


class NoAnswer(NamedTuple):
    """The outcome of a status request that a replica did not answer."""

    reason: str
    code: Code = Code.OTHER


class Replica(Answer, frozen=True, kw_only=True):
    """A replica's id and name, with its status report. If it did not answer, the report's fields have defaults."""

    id: int
    name: str
    has_other_classes: bool = False
    reason: str | None = None
    """Why the replica did not answer."""
    reason_code: Code = Code.OTHER

    @property
    def reachable(self) -> bool:
        """Whether the replica answered."""
        return self.reason is None

    @property
    def is_silent(self) -> bool:
        """Whether the replica accepts connections but does not answer, as during a long call."""
        return self.reason_code is Code.HANDSHAKE_SILENT

    def as_json(self) -> dict[str, object]:
        """The replica's row in `quorate status --json`."""
        always = ("id", "name", "address", "reachable", "has_other_classes", "status", "reason")
        answered = {name: msgspec.to_builtins(getattr(self, name)) if self.reachable else None for name in _IN_STATUS}
        return {name: getattr(self, name) for name in always} | answered
