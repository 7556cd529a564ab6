"""Which ends of a process count as crashes."""

import time
from contextlib import suppress

import pytest

from quorate.errors import ConfigurationError
from quorate.messages.report import Crashes
from quorate.runtime.runs import FILE, RECENT_SECONDS, read_crashes, recent, record_run


@pytest.mark.parametrize(
    ("error", "follows_last", "crashes"), [(KeyError, True, 1), (KeyError, False, 0), (ConfigurationError, True, 0)]
)
def test_neither_a_refused_start_nor_the_watchdog_is_a_crash(tmp_path, error, follows_last, crashes):
    with suppress(error), record_run(tmp_path, follows_last=True):
        raise error("it ends")
    with record_run(tmp_path, follows_last=follows_last):
        assert recent(read_crashes(tmp_path)).count == crashes


def test_old_crashes_and_a_damaged_file_are_ignored(tmp_path):
    now = int(time.time())
    assert recent([(now - RECENT_SECONDS, 5), (now, 6), (now, 7)]) == Crashes(2, 7)
    (tmp_path / FILE).write_bytes(b"x" * 50)
    assert read_crashes(tmp_path) == []
