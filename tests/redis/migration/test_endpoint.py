"""Which errors make a migration ask for less."""

import hiredis

from quorate.redis.engine import RedisService
from quorate.redis.engine.limits import Limits
from quorate.redis.migration.endpoint import is_too_much
from support.redis.subjects import Subject


def error_of(subject, *command):
    reader = hiredis.Reader()
    reader.feed(subject.ask(*command))
    return reader.gets()


def test_a_command_over_the_budget_is_too_much():
    subject = Subject()
    subject.service = RedisService(Limits(work=1_000_000))
    for _ in range(300):
        subject.ask("RPUSH", "list", *range(100))
    assert is_too_much(error_of(subject, "SORT", "list"))


def test_an_error_that_only_quotes_the_setting_is_not():
    error = error_of(Subject(), "UNKNOWN", "operation_work_ms")
    assert "operation_work_ms" in str(error)
    assert not is_too_much(error)
