"""A job stays in its queue, or goes back there, however the worker that asked for it has left."""

import socket
import time

import pytest
import redis

from quorate.errors import RequestTimeout
from quorate.redis.gateway import GatewayLimits, ScanLimits, client


def until(condition):
    patience = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < patience
        time.sleep(0.01)


@pytest.fixture
def gateway(start_gateway, monkeypatch):
    monkeypatch.setattr(client, "HALF_CLOSED_SECONDS", 0.05)
    scan = ScanLimits()
    scan.allow(8 << 20)
    with start_gateway(limits=GatewayLimits(scan=scan, answer_seconds=1.0)) as running:
        yield running


def connect(gateway, sent):
    worker = socket.create_connection(("127.0.0.1", gateway.port), timeout=20)
    worker.sendall(sent)
    return worker


def resume(gateway):
    """Let the cluster execute what has waited, and what the gateway does about it."""
    gateway.invoker.is_holding = False
    gateway.call(gateway.invoker.release)


QUEUES = {  # how a job gets there, how a worker waits for it, and how the jobs are counted
    "list": ("RPUSH jobs job", b"BLPOP jobs 0\r\n", "LLEN jobs"),
    "sorted set": ("ZADD jobs 1 job", b"BZPOPMIN jobs 0\r\n", "ZCARD jobs"),
}


@pytest.mark.parametrize("queue", QUEUES)
@pytest.mark.parametrize("trouble", ["none", "a command ahead", "full memory", "time-out"])
def test_a_job_goes_back_if_its_worker_left_while_the_cluster_paused(gateway, queue, trouble):
    (push, wait, count), other = QUEUES[queue], redis.Redis(port=gateway.port)
    other.execute_command(push)
    if trouble == "full memory":
        other.set("ballast", bytes(1000))
        other.config_set("maxmemory", 1)
    gateway.invoker.is_holding = True
    with connect(gateway, (b"SET a b\r\n" if trouble == "a command ahead" else b"") + wait) as worker:
        if trouble != "time-out":
            worker.shutdown(socket.SHUT_WR)  # to the gateway that looks like a close
        if trouble == "a command ahead":
            time.sleep(4 * client.HALF_CLOSED_SECONDS)
            resume(gateway)
        said = worker.makefile("rb").read()
    assert said.startswith(b"-TIMEOUT") if trouble == "time-out" else b"job" not in said
    resume(gateway)
    until(lambda: other.execute_command(*count.split()) == 1)


def test_a_pop_is_awaited_beyond_the_time_out_since_it_may_still_be_executed(gateway):
    other, submit = redis.Redis(port=gateway.port), gateway.invoker.submit
    other.rpush("jobs", "job")

    def too_late(operation, timeout=None, *, only_reads=False):
        answer = submit(operation, timeout, only_reads=only_reads)
        if timeout is not None and b"BLPOP" in operation:
            raise RequestTimeout("executed, but too late")
        return answer

    gateway.invoker.submit = too_late
    assert other.blpop(["jobs"]) == (b"jobs", b"job")


def test_a_blocked_worker_is_seen_to_leave_behind_a_long_pipeline(gateway):
    other = redis.Redis(port=gateway.port)
    with connect(gateway, b"BLPOP jobs 0\r\n") as worker:
        until(lambda: other.info()["blocked_clients"])
        worker.sendall(b"PING\r\n" * (client.BUFFERED_BYTES_MAX // 3))
    until(lambda: not other.info()["blocked_clients"])
    other.rpush("jobs", "job")
    assert other.lpop("jobs") == b"job"


def leave_while_paused(gateway, command, meanwhile=lambda: None):
    gateway.invoker.is_holding = True
    with connect(gateway, command) as worker:
        worker.shutdown(socket.SHUT_WR)
        assert not worker.recv(1)
    meanwhile()
    resume(gateway)


def test_a_job_waits_for_memory_if_scripts_are_denied(gateway):
    other, submit, refused = redis.Redis(port=gateway.port), gateway.invoker.submit, []
    other.rpush("jobs", "a", "b")
    other.config_set("maxmemory", 1)

    def without_scripts(operation, timeout=None, *, only_reads=False):
        if b"EVAL" in operation:
            refused.append(operation)
        return submit(operation.replace(b"EVAL", b"NONE"), timeout, only_reads=only_reads)

    gateway.invoker.submit = without_scripts
    leave_while_paused(gateway, b"BLPOP jobs 0\r\n")
    until(lambda: refused)
    other.config_set("maxmemory", 0)
    until(lambda: other.lrange("jobs", 0, -1) == [b"a", b"b"])


@pytest.mark.parametrize("side", ["LEFT", "RIGHT", "MIN"])
def test_more_jobs_go_back_than_one_operation_could_push(gateway, side):
    other, jobs = redis.Redis(port=gateway.port), [b"%05d" % at for at in range(5000)]
    other.zadd("jobs", dict.fromkeys(jobs, 1)) if side == "MIN" else other.rpush("jobs", *jobs)
    before = len(gateway.invoker.operations)
    leave_while_paused(gateway, f"{'BZMPOP' if side == 'MIN' else 'BLMPOP'} 0 1 jobs {side} COUNT 4500\r\n".encode())
    until(lambda: (other.zrange if side == "MIN" else other.lrange)("jobs", 0, -1) == jobs)
    assert max(operation.count(b"\r\n0") for operation in gateway.invoker.operations[before:]) <= 2000


def test_a_job_that_goes_back_keeps_a_score_that_it_got_meanwhile(gateway):
    other = redis.Redis(port=gateway.port)
    other.zadd("due", {"job": 1, "next": 2})
    with connect(gateway, b"") as producer:

        def postpone():
            producer.sendall(b"ZADD due 999 job\r\n")
            until(lambda: any(b"999" in operation for operation in gateway.invoker.operations))

        leave_while_paused(gateway, b"BZMPOP 0 1 due MIN COUNT 2\r\n", postpone)
    until(lambda: other.zcard("due") == 2)
    assert other.zscore("due", "job") == 999
