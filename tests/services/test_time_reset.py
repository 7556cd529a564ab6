"""After TIME-4 each service behaves like a control whose time was never wrong."""

from datetime import UTC, datetime, timedelta
from random import Random

import pytest

import quorate
from quorate.files.protocol import operations as op
from quorate.testing import LocalCluster
from support.files.machine import Machine
from support.redis.subjects import Subject

SECOND = 1_000_000
AHEAD = 8 * 3600 * SECOND


def set_back(host):
    host.time -= AHEAD
    host.service.time_set_back(AHEAD)


def relative_command(draw):
    key = draw.choice("abc")
    return draw.choice(
        [
            f"SET {key} 1 EX {draw.randint(1, 9)}",
            f"PEXPIRE {key} {draw.randint(1, 9000)} GT",
            f"PTTL {key}",
            f"GET {key}",
            "XADD s 1-* f v",
            f"XREADGROUP GROUP g {key} COUNT 1 STREAMS s >",
            f"XAUTOCLAIM s g {key} 5000 0",
            "XPENDING s g - + 9",
            "XINFO CONSUMERS s g",
        ]
    ).split()


def absolute_command(draw, now, payloads):
    key, later = draw.choice("abc"), now + draw.randint(-2000, 9000)
    return draw.choice(
        [
            ("SET", key, 1, "PXAT", later),
            ("PEXPIREAT", key, later),
            ("PEXPIRETIME", key),
            ("RESTORE", key, later, payloads["text"], "ABSTTL", "REPLACE"),
            ("RESTORE", "s", 0, payloads["s"], "REPLACE"),
            ("XCLAIM", "s", "g", key, 0, "1-0", "TIME", later),
            ("XINFO", "STREAM", "s", "FULL"),
            ("XADD", "new", *draw.choice([(), ("MAXLEN", 9)]), "*", "f", "v"),
            ("DUMP", "s"),
            ("TIME",),
        ]
    )


@pytest.mark.parametrize("seed", range(5))
def test_redis(seed):
    draw, subject, control = Random(seed), Subject(), Subject()

    def compare(*command):
        assert subject.ask(*command) == control.ask(*command), command
        step = draw.randrange(SECOND // 2)
        subject.time, control.time = subject.time + step, control.time + step

    subject.time += 2 * AHEAD
    compare("XGROUP", "CREATE", "s", "g", 0, "MKSTREAM")
    compare("SET", "text", 1)
    for _ in range(2):
        for _ in range(30):
            compare(*relative_command(draw))
        set_back(subject)
    subject = subject.successor()
    payloads = {key: control.ask("DUMP", key).partition(b"\r\n")[2][:-2] for key in ("text", "s")}
    for _ in range(100):
        compare(*relative_command(draw))
        compare(*absolute_command(draw, control.time // 1000, payloads))
        assert subject.service.next_deadline() == control.service.next_deadline()


LEASES = {
    "lock": lambda cluster, step: cluster.open(quorate.Lock, "a").acquire(10),
    "semaphore": lambda cluster, step: cluster.open(quorate.Semaphore, "a").acquire(10),
    "delivery": lambda cluster, step: cluster.open(quorate.Queue[int], "a").take(10),
    "leader": lambda cluster, step: cluster.open(quorate.Election, "a").stand(str(step), 10).term,
}


@pytest.mark.parametrize("kind", LEASES)
def test_leases_of_classes(kind):
    now = datetime(2030, 1, 1, tzinfo=UTC)
    subject, control = LocalCluster(now=now + timedelta(microseconds=AHEAD)), LocalCluster(now=now)
    for cluster in (subject, control):
        cluster.open(quorate.Queue[int], "a").put(1)
        assert LEASES[kind](cluster, 0)
    set_back(subject.clock)
    for step in range(1, 10):
        for cluster in (subject, control):
            cluster.advance(3)
        assert LEASES[kind](subject, step) == LEASES[kind](control, step)


def test_tokens_leap_at_a_restore_although_an_earlier_one_had_a_later_time():
    cluster = LocalCluster()
    host = cluster.clock
    host.service.raise_token_floor(host.time)
    lost = cluster.open(quorate.Lock, "a").acquire(1).token
    set_back(host)
    host.service.raise_token_floor(host.time + SECOND)
    assert host.service.token_floor() > lost


def test_leases_and_times_of_files():
    machine = Machine()
    file = machine.create()
    before = machine.run(op.GetAttributes(file))
    lease = machine.run(op.BeginLease(30)).number
    set_back(machine)
    machine.wait(29)
    machine.run(op.Write(file, 0, b"new"), lease=lease)
    after = machine.run(op.GetAttributes(file))
    assert after.mtime == machine.time * 1000
    assert after.ctime > before.ctime
    machine.wait(2)
    assert machine.refusal(op.GetAttributes(file), lease=lease) == "ETIME"
