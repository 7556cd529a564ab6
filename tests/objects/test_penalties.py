"""A key that repeats dropped calls loses their methods for a while."""

from datetime import timedelta
from types import SimpleNamespace

import pytest

import quorate
from quorate.contract.authority import Authority
from quorate.core.ports import Context
from quorate.messages.access import STATE_FORMAT
from quorate.objects import penalties
from quorate.objects.calls import JSON_SUFFIX, Returned, decode_answer
from quorate.objects.classes import kind_of
from quorate.objects.engine.service import ObjectsService
from quorate.objects.idempotency import with_key
from quorate.objects.json_calls import describe_error, encode_call

MINUTE = timedelta(minutes=1) // timedelta(microseconds=1)
OFFENDER, OTHER = b"a" * 32, b"b" * 32


@quorate.replicated
class Report:
    made: int = 0

    def make(self) -> None:
        self.made += 1

    @quorate.reads
    def count(self) -> int:
        return self.made


class Cluster:
    def __init__(self):
        self.service, self.time = ObjectsService({"Report": kind_of(Report)}), 0
        assert self.error_of("make") is None  # the native fast path needs an object that exists

    def context(self, client=OFFENDER, **named):
        return Context(client, self.time, b"", 1, state_format=STATE_FORMAT, **named)

    def drop(self, method="make", client=OFFENDER):
        self.service.skip_operation(call(method), self.context(client))

    def error_of(self, method, run=None, **named):
        operation = call(method) if isinstance(method, str) else method
        answer = decode_answer((run or self.service.execute)(operation, self.context(**named)))
        return None if isinstance(answer, Returned) else describe_error(answer)["type"]

    def wait(self):
        """Go to the next deadline, and return the minutes that have passed."""
        before, self.time = self.time, self.service.next_deadline()
        self.service.tick(self.context(b""))
        return (self.time - before) / MINUTE


def call(method):
    return encode_call("Report", "r", method, {})


def test_the_second_drop_suspends_only_that_method_for_that_key():
    cluster = Cluster()
    cluster.drop()
    assert cluster.error_of("make") is None
    cluster.drop("make" + JSON_SUFFIX)
    assert [cluster.error_of(one) for one in ("make", "make" + JSON_SUFFIX)] == ["CallAborted"] * 2
    assert [cluster.error_of("count"), cluster.error_of("make", client=OTHER)] == [None, None]


def test_a_suspended_read_is_answered_without_running():
    cluster = Cluster()
    assert cluster.error_of("count", cluster.service.query) is None
    cluster.drop("count"), cluster.drop("count")
    for _ in range(2):
        assert cluster.error_of("count", cluster.service.query) == "CallAborted"


def test_suspensions_double_end_by_themselves_and_are_forgotten():
    cluster, waits = Cluster(), []
    cluster.drop()
    for _ in range(11):
        cluster.drop()
        waits.append(cluster.wait())
        assert cluster.error_of("make") is None
    assert waits == [5, 10, 20, 40, 80, 160, 320, 640, 1280, 1440, 1440]
    assert (cluster.wait(), cluster.service.next_deadline()) == (60, None)


def test_a_refusal_uses_up_no_idempotency_key_and_only_an_administrator_lifts_it():
    cluster, keyed = Cluster(), with_key(call("make"), "key", 3600)
    cluster.drop(), cluster.drop()
    assert cluster.error_of(keyed) == "CallAborted"
    assert cluster.error_of(penalties.RESUME.name) == "PermissionError"
    assert cluster.error_of(penalties.RESUME.name, client=OTHER, is_administrator=True) is None
    assert cluster.error_of(keyed) is None


@pytest.mark.parametrize(("administrator", "error"), [(OFFENDER, "CallAborted"), (OTHER, None)])
def test_an_organisation_cannot_lift_its_own_penalty(administrator, error):
    cluster = Cluster()
    cluster.service.authority = Authority(True, lambda key: SimpleNamespace(owner=key.decode()))
    cluster.drop(), cluster.drop()
    assert cluster.error_of(penalties.RESUME.name, client=administrator, is_administrator=True) is None
    assert cluster.error_of("make") == error


def test_the_table_is_bounded():
    cluster = Cluster()
    for number in range(penalties.KEYS_MAX + 5):
        cluster.drop(client=b"%32d" % number)
    assert len(penalties.read(cluster.service.table)) == penalties.KEYS_MAX
