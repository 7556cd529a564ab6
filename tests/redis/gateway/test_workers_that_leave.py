"""A job stays in its queue, or goes back there, however the worker that asked for it has left."""

import asyncio
import socket
import time

import pytest
import redis

from quorate.errors import OperationTooLarge, RequestFailed, RequestNotSent, RequestTimeout
from quorate.redis.gateway import GatewayLimits, ScanLimits, client
from quorate.redis.tools import redis_operation
from support.deadlines import scaled


def until(condition):
    patience = time.monotonic() + scaled(30)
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
    worker.sendall(b"SELECT 0\r\n")  # a connection that closes before it is traced to its user would be refused
    assert worker.recv(5) == b"+OK\r\n"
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


def test_a_blocked_worker_is_seen_to_leave_behind_a_long_pipeline(gateway, monkeypatch):
    monkeypatch.setattr(client, "BUFFERED_BYTES_MAX", 512 * 1024)  # less than the largest command here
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


def before_operations(gateway, trouble):
    """Have *trouble* called with each operation that is submitted from now on. It may raise."""
    submit = gateway.invoker.submit

    def troubled(operation, timeout=None, *, only_reads=False):
        try:
            trouble(operation, timeout)
        except RequestFailed as failure:
            failed = asyncio.get_running_loop().create_future()
            failed.set_exception(failure)
            return failed
        return submit(operation, timeout, only_reads=only_reads)

    gateway.invoker.submit = troubled


@pytest.mark.parametrize("size", [10, 200_000, 3 << 20])
@pytest.mark.parametrize("trouble", ["lowered limit", "full queue"])
def test_a_job_goes_back_though_the_client_could_not_send_it_at_first(gateway, size, trouble):
    other, job, refused = redis.Redis(port=gateway.port), b"J" * size, []
    other.rpush("jobs", job)

    def refuse(operation, timeout):
        if trouble == "lowered limit" and len(operation) > 64_000:
            raise OperationTooLarge("request_bytes_max was lowered", 64_000)
        if trouble == "full queue" and job[:10] in operation and not refused:
            refused.append(operation)
            raise RequestNotSent("too many wait")

    leave_while_paused(gateway, b"BLPOP jobs 0\r\n", lambda: before_operations(gateway, refuse))
    until(lambda: other.llen("jobs"))
    assert other.lrange("jobs", 0, -1) == [job]


def test_jobs_go_back_that_exceed_a_lowered_proto_max_bulk_len_together(gateway):
    other, jobs = redis.Redis(port=gateway.port), [bytes([at]) * 300_000 for at in range(20)]
    other.rpush("jobs", *jobs)
    other.config_set("proto-max-bulk-len", "1mb")
    leave_while_paused(gateway, b"BLMPOP 0 1 jobs LEFT COUNT 20\r\n")
    until(lambda: other.llen("jobs") == 20)
    assert other.lrange("jobs", 0, -1) == jobs


def test_a_job_that_waited_for_client_pause_has_no_time_out(gateway):
    other, timeouts = redis.Redis(port=gateway.port), []
    other.rpush("jobs", "job")

    def pause():
        gateway.call(lambda: gateway.server.pause.begin(0.2, False))
        before_operations(gateway, lambda operation, timeout: b"LPUSH" in operation and timeouts.append(timeout))

    leave_while_paused(gateway, b"BLPOP jobs 0\r\n", pause)
    until(lambda: timeouts)
    assert timeouts == [None]


def test_a_gateway_that_stops_gives_its_jobs_back_first(gateway):
    other = redis.Redis(port=gateway.port)
    other.rpush("jobs", "job")
    other.connection_pool.disconnect()

    async def stop():
        gateway.server.close()
        asyncio.get_running_loop().call_later(0.1, gateway.invoker.release)
        asyncio.get_running_loop().call_later(0.2, gateway.invoker.release)
        await gateway.server.wait_closed()
        return gateway.invoker._execute(redis_operation([b"LLEN", b"jobs"])), len(gateway.invoker._held)

    gateway.invoker.is_holding = True
    with connect(gateway, b"BLPOP jobs 0\r\n") as worker:
        worker.shutdown(socket.SHUT_WR)
        assert not worker.recv(1)
    assert asyncio.run_coroutine_threadsafe(stop(), gateway._loop).result() == (b":1\r\n", 0)


def test_the_log_names_the_key_of_a_job_that_cannot_go_back(gateway, caplog):
    other = redis.Redis(port=gateway.port)
    other.rpush("jobs", "job")
    with connect(gateway, b"") as writer:

        def overwrite():
            writer.sendall(b"SET jobs text\r\n")
            until(lambda: any(b"text" in operation for operation in gateway.invoker.operations))

        leave_while_paused(gateway, b"BLPOP jobs 0\r\n", overwrite)
    until(lambda: "pop-not-undone" in caplog.messages)
    assert (caplog.records[-1].fields["key"], caplog.records[-1].fields["why"][:9]) == ("jobs", "WRONGTYPE")


def test_a_client_that_has_sent_all_its_input_is_served_while_the_cluster_keeps_answering(gateway, monkeypatch):
    """As in `cat commands | nc`. The replies take far longer together than a worker that has left is given."""
    monkeypatch.setattr(client, "HALF_CLOSED_SECONDS", 1.0)
    before_operations(gateway, lambda operation, timeout: time.sleep(0.03))
    with connect(gateway, b"RPUSH jobs job\r\nBLPOP jobs 0\r\n" * 25) as script:
        script.shutdown(socket.SHUT_WR)
        assert script.makefile("rb").read().count(b"job\r\n") == 25


@pytest.mark.parametrize("queue", QUEUES)
@pytest.mark.parametrize("end", ["close", "half-close"])
def test_a_prompt_job_goes_to_a_worker_that_still_reads_and_otherwise_back(gateway, monkeypatch, queue, end):
    (push, wait, count), other = QUEUES[queue], redis.Redis(port=gateway.port)
    monkeypatch.setattr(client, "HALF_CLOSED_SECONDS", 30)
    other.execute_command(push)
    gateway.invoker.is_holding = True
    with connect(gateway, wait + b"PING\r\n") as worker:
        worker.close() if end == "close" else worker.shutdown(socket.SHUT_WR)
        until(lambda: gateway.call(lambda: any(one._has_ended for one in gateway.server._clients.values())))
        resume(gateway)
        said = b"" if end == "close" else worker.makefile("rb").read()
    if end == "close":
        until(lambda: other.execute_command(*count.split()) == 1)
    else:
        assert (said[:1], b"\r\njob\r\n" in said, said[-7:]) == (b"*", True, b"+PONG\r\n")
        assert other.execute_command(*count.split()) == 0
