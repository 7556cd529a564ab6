"""Answers to INSPECT, of replicas that are well until a test changes something."""

from __future__ import annotations

from typing import Any

import msgspec

from quorate.messages.report import read_report
from quorate.monitor.answers import Answer, NoAnswer
from quorate.monitor.health import Health, assess

SILENT = NoAnswer("connection refused")


def parsed(answers: list[Any]) -> list[Answer | NoAnswer]:
    """JSON objects as a client reads them. They may also have the fields that it measures, such as `lag`."""
    return [
        msgspec.convert(one | {"codes": read_report(one).codes}, Answer) if isinstance(one, dict) else one
        for one in answers
    ]


def health_of(configuration: Any, answers: list[Any]) -> Health:
    return assess(configuration, parsed(answers))


def disk(**changed: Any) -> dict[str, Any]:
    return {"free_bytes": 50 << 30, "size_bytes": 100 << 30, "sync_seconds": 0.002, "waiting_seconds": 0.0, **changed}


def answers_of(count: int) -> list[Any]:
    def answer(own: int) -> dict[str, Any]:
        others = [str(other) for other in range(count) if other != own]
        heard = {"silent_seconds": 0.5, "view": 0, "last_executed": 130, "round_trip_seconds": 0.02}
        heard["ping_seconds"] = 0.02
        return {
            "pid": 100 + own,
            "view": 0,
            "status": "normal",
            "is_primary": own == 0,
            "last_executed": 130,
            "lag": 0,
            "uptime_seconds": 60.0,
            "clock_ahead_us": 0,
            "checkpoints": {"128": "ab" * 32},
            "version": "1",
            "state_format": 7,
            "newest_state_format": 7,
            "links": dict.fromkeys(others, "connected"),
            "peers": {other: dict(heard) for other in others},
            "disk": disk(),
        }

    return [answer(own) for own in range(count)]


def cut(answers: list[Any], *pairs: tuple[int, int]) -> list[Any]:
    """The same answers after these links were refused."""
    for lower, higher in pairs:
        answers[lower]["links"][str(higher)] = "has not connected to us"
        answers[higher]["links"][str(lower)] = "Connection refused"
        del answers[lower]["peers"][str(higher)], answers[higher]["peers"][str(lower)]
    return answers
