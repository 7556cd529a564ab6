"""STUCK-8 and STUCK-9: the limit belongs to a key, and a key that repeats dropped calls loses them for a while."""

from itertools import count

import pytest

from quorate.core import penalties
from quorate.core.guard import Guard
from quorate.core.penalties import ALL_CALLS, FIRST_SUSPENSION, Penalties
from quorate.core.ports import Context
from quorate.messages.access import LiftPenalties, encode_access
from quorate.messages.protocol import Outcome, Stuck
from quorate.messages.skips import FIRST_TIMER, TICK, covers, share_of
from quorate.objects.engine.json_calls import encode_call
from quorate.objects.proxy.idempotency import with_key
from quorate.objects.wire.calls import JSON_SUFFIX
from quorate.redis import DESCRIPTION as REDIS
from quorate.redis.engine import RedisService
from quorate.services.loading import load_service
from support.core.compiled import BOTH_RULES
from support.core.slow_group import SLOW, SlowGroup

MINUTE = 60_000_000
KEY = b"a" * 32


class Callers(SlowGroup):
    def __init__(self, *arguments, **named):
        super().__init__(*arguments, **named)
        self.sessions, self.timestamps = (self.session, self.open_session(client=1, timestamp=2)), count(10)

    def call(self, *operations, client=0, session=None):
        """Return the outcome and the results, on which all replicas must agree."""
        timestamp = next(self.timestamps)
        session = self.sessions[client] if session is None else session
        self.submit(self.request(operations, session, timestamp, client))
        self.advance(1500)
        (reply,) = {(reply.outcome, reply.results) for _, reply in self.replies if reply.timestamp == timestamp}
        return reply

    def exceed_share(self, core):
        core.guard.attempts.exceed_share(core, self.clients[0].client_id)


def suspended(rules):
    group = Callers(rules=rules)
    assert group.call(b"add 1", SLOW) == (Outcome.ABORTED, (b"1", None))
    assert group.call(b"add 0", SLOW) == (Outcome.ABORTED, (b"1", None))
    return group


@BOTH_RULES
def test_stuck_8_calls_that_exceed_the_limit_together_run_one_by_one_without_a_restart(rules):
    group = Callers(rules=rules)
    group.fail = group.exceed_share
    assert group.call(b"add 1", SLOW, b"add 100") == (Outcome.EXECUTED, (b"1",))
    assert group.call(SLOW, b"add 100") == (Outcome.EXECUTED, (b"11",))
    assert group.call(b"add 1", b"add 1", client=1) == (Outcome.EXECUTED, (b"12", b"13"))
    assert (len(group.attempts[0].stuck), group.restarts) == (1, {})

    group.wall += FIRST_SUSPENSION
    assert group.call(b"add 1", b"add 1") == (Outcome.EXECUTED, (b"14", b"15"))


@BOTH_RULES
def test_stuck_8_many_sessions_gain_a_key_nothing(rules):
    group = Callers(rules=rules)
    group.fail = group.exceed_share
    sessions = [group.open_session(timestamp=timestamp) for timestamp in range(3, 9)]
    group.call(SLOW, SLOW)
    for session in sessions:
        frame = group.request((b"add 1", b"add 1"), session, 50)
        for number in range(4):
            group.receive(number, frame)
    group.advance(1500)
    replies = {reply.session: reply for _, reply in group.replies if reply.timestamp == 50}
    counts = [len(replies[session].results) for session in sessions]
    assert sum(counts) == group.totals()[0] - 10 < len(sessions)
    assert set(counts) == {0, 1}


@pytest.mark.parametrize(("slow", "state_format"), [(range(3), 6), (range(4), 5)])
def test_stuck_8_nothing_is_cut_if_a_replica_has_finished_or_the_format_is_old(slow, state_format):
    group = Callers(slow, state_format=state_format)
    group.fail = group.exceed_share
    assert group.call(b"add 1", SLOW, b"add 100") == (Outcome.EXECUTED, (b"1", b"11", b"111"))
    assert any(isinstance(message, Stuck) for _, message in group.sent) == (state_format == 6)


@BOTH_RULES
@pytest.mark.parametrize(("state_format", "behind"), [(6, 3), (7, 1)])
def test_stuck_8_behind_a_drop_each_key_gets_one_call(rules, state_format, behind):
    group = Callers(rules=rules, state_format=state_format)
    cheap, second = (b"add 1",) * 3, group.open_session(timestamp=3)
    for frame in (
        group.request(cheap, second, 4),
        group.request((*cheap, SLOW), group.sessions[1], 5, client=1),
        group.request(cheap, group.session, 6),
    ):
        group.replicas[0].receive(group.authenticators[0].open(frame), group.now, group.wall)
    group.settle(0)
    group.advance(1500)
    counts = {reply.timestamp: len(reply.results) for _, reply in group.replies}
    assert [counts[timestamp] for timestamp in (4, 5, 6)] == [3, 4, behind]
    assert group.call(*cheap)[1] == tuple(b"%d" % (6 + behind + at) for at in (1, 2, 3))


def test_stuck_8_behind_a_dropped_timer_each_key_gets_one_timer():
    guard, context = Guard(Penalties()), Context(b"", 0, b"", 1)
    guard.dropped, guard.rationed_after = (FIRST_TIMER + 2,), FIRST_TIMER + 2
    keys = enumerate((KEY, KEY, KEY, KEY, KEY, b"b" * 32))
    fired = [at for at, key in keys if guard.begin_timer(at, key) and not guard.postpones_timer(context)]
    assert fired == [0, 1, 3, 5]


def test_a_skipped_tick_covers_no_share():
    assert not covers((TICK,), share_of(b"\xff" * 32))


@BOTH_RULES
def test_stuck_9_the_second_drop_suspends_only_that_key_from_its_writes_through_a_restart(rules):
    group = suspended(rules)
    for number in range(4):
        group.restart(number)
    assert group.call(b"get", b"add 1") == (Outcome.ABORTED, (b"1", None))
    assert group.call(b"add 1", client=1) == (Outcome.EXECUTED, (b"2",))

    group.wall += FIRST_SUSPENSION
    assert group.call(b"add 1") == (Outcome.EXECUTED, (b"3",))


@BOTH_RULES
def test_stuck_9_an_administrator_lifts_it(rules):
    group = suspended(rules)
    group.call(encode_access(LiftPenalties()), session=0)
    assert group.call(b"add 1") == (Outcome.EXECUTED, (b"2",))


def test_stuck_9_a_suspended_read_is_declined():
    group = Callers()
    group.core(0).tables.penalties.note_drop(group.clients[0].client_id, ["reads"], group.wall, spares_first=False)
    group.read(0), group.read(0, client=1)
    assert [answer.answers == (None,) for answer in group.answers] == [True, False]


def test_suspensions_double_and_are_forgotten():
    table, now, minutes = Penalties(), 0, []
    for _ in range(12):
        table.note_drop(KEY, ["make"], now)
        ends = table.suspensions(KEY, now).get("make", now)
        minutes.append((ends - now) // MINUTE)
        now = ends
        assert not table.expire(KEY, now)
    assert minutes == [0, 5, 10, 20, 40, 80, 160, 320, 640, 1280, 1440, 1440]
    table.note_drop(KEY, ["make"], now := now + penalties.PROBATION)
    assert not table.suspensions(KEY, now)


def test_a_suspension_keeps_its_length_when_the_time_is_set_back():
    table = Penalties()
    table.note_drop(KEY, ["make"], 100 * MINUTE, spares_first=False)
    table.time_set_back(90 * MINUTE)
    assert table.suspensions(KEY, 0) == {"make": 15 * MINUTE}


def test_the_table_is_bounded():
    table = Penalties()
    for number in range(penalties.KEYS_MAX + 5):
        table.note_drop(b"%32d" % number, [], 0)
    for number in range(penalties.METHODS_MAX + 2):
        table.note_drop(KEY, [str(number)], 0)
    assert (len(table.rows), list(table.expire(KEY, 0))) == (penalties.KEYS_MAX, [ALL_CALLS])
    assert penalties.includes(table.expire(KEY, 0), ["another"])


def test_classes_name_their_methods_however_they_are_called():
    plain, as_json = (encode_call("app:Report", "r", method, {}) for method in ("make", "make" + JSON_SUFFIX))
    for operation in (plain, as_json, with_key(plain, "key", 3600)):
        assert load_service("objects").methods_of(operation) == ["Report.make"]


@pytest.mark.parametrize(
    ("command", "names"), [(b"EVAL 1 0", ["scripts"]), (b"fcall f 0", ["scripts"]), (b"GET a", [])]
)
def test_redis_names_its_scripts(command, names):
    assert RedisService().methods_of(REDIS.encode(command.split())) == names
