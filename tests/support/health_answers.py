"""Answers of replicas, for the tests of health and diagnosis."""

from __future__ import annotations

from typing import Any

from quorate.monitor.answers import NoAnswer

SILENT = NoAnswer("connection refused")


def answer(view: int = 0, status: str = "normal", **more: Any) -> dict[str, Any]:
    return {
        "pid": 7,
        "view": view,
        "status": status,
        "is_primary": False,
        "last_executed": 130,
        "low_watermark": 128,
        "stable_checkpoint": 128,
        "state_digest": "ab" * 32,
        "view_changes": 0,
        "needs_state": False,
        "transfer": None,
        "refused": [],
        "state_format": 7,
        "newest_state_format": 7,
        **more,
    }
