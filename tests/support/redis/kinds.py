"""A Redis service without compiled parts, in a process that has them."""

from __future__ import annotations

from unittest.mock import patch

from quorate.redis.engine import RedisService
from quorate.redis.engine.limits import Limits
from quorate.state.table import Table as PythonTable


def python_service(limits: Limits | None = None) -> RedisService:
    """A service whose tables and commands are Python's."""
    with (
        patch("quorate.redis.engine.database.Table", PythonTable),
        patch("quorate.redis.engine.keyspace.Table", PythonTable),
        patch("quorate.redis.engine.service.new_hot_commands", lambda *_: None),
    ):
        return RedisService(limits)
