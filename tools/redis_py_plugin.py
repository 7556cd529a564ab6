"""A pytest plugin that chooses among redis-py's tests, for `redis_py.py`."""

import re

import pytest

NEWER = re.compile(r"test_(?!.*(ifne|ifd|delex_pipeline))(.*_)?(delex|hgetdel|hgetex|hsetex|msetex|set_ifeq)(_|$)")
"""The tests of those commands and conditions of Redis 8 that Quorate has. They would be skipped for version 7.4."""
AT_FIXED_PORTS = {
    "test_client_setinfo",
    "test_client_setinfo_with_driver_info",
    "test_psync",
    "test_subscriber_mode_rejects_regular_command_after_ssubscribe",
}
"""Tests that ignore the given address, and would talk to whichever server is at a port such as 6379."""


def pytest_collection_modifyitems(items: list[pytest.Function]) -> None:
    """Run the tests of `NEWER`, and skip those of `AT_FIXED_PORTS`."""
    for item in items:
        if NEWER.match(item.originalname):
            item.own_markers[:] = [marker for marker in item.own_markers if marker.name != "skipif"]
        elif item.originalname in AT_FIXED_PORTS:
            item.add_marker(pytest.mark.skip("it needs a server at a fixed port"))
