"""A write that its client gives up on, and sends again, counts at most once."""

import socket
import struct
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import pytest
import redis

from quorate.errors import RequestTimeout
from quorate.host.system import IS_LINUX
from quorate.host.tcp_info import tcp_info_of
from quorate.redis.gateway import abandoned, client, connection, express
from quorate.redis.gateway.users import User, Users
from support.clusters import eventually
from support.deadlines import scaled
from support.needs import needs_native

STALLED = 0.02


class Caller:
    """A connection that the gateway knows already."""

    def __init__(self, gateway):
        self.socket = socket.create_connection(("127.0.0.1", gateway.port), timeout=scaled(20))
        self._lines = self.socket.makefile()
        self._between_turns = gateway.call
        number = int(self.ask("CLIENT ID")[1:])
        self.served = gateway.call(lambda: gateway.server._clients[number])

    def send(self, text):
        self.socket.sendall(b"".join(map(redis_array, text.split(";"))))

    def read(self, count=1):
        return " ".join(self._lines.readline().split()[0] for _ in range(count))

    def ask(self, text):
        self.send(text)
        return self.read(text.count(";") + 1)

    def close(self):
        self._lines.close()
        self.socket.close()

    def give_up(self, text, *, with_reset=False):
        self.send(text)
        eventually(lambda: self._between_turns(lambda: self.served._connection.is_waiting), "the wait")
        time.sleep(2 * STALLED)
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", with_reset, 0))
        self.close()
        eventually(lambda: self.served._has_ended or self.served._connection.is_closing, "the close")


def redis_array(command):
    return b"".join(redis.Connection().pack_command(*command.split()))


@pytest.fixture
def gateway(start_gateway, monkeypatch):
    """Its cluster pauses."""
    for module in (abandoned, client, express):
        monkeypatch.setattr(module, "STALLED_SECONDS", STALLED)
    with start_gateway(users=[(b"bob", b"secret")]) as running:
        running.invoker.is_holding = True
        yield running
        resume(running)


@pytest.fixture
def connect(gateway):
    with ExitStack() as stack:

        def opened():
            stack.callback((caller := Caller(gateway)).close)
            return caller

        yield opened


def resume(gateway):
    gateway.invoker.is_holding = False
    gateway.call(gateway.invoker.release)


@pytest.mark.parametrize("with_reset", [False, True])
@pytest.mark.parametrize("is_over", [False, True])
def test_one_abandoned_write_refuses_one_copy(gateway, connect, with_reset, is_over):
    connect().give_up("INCR n", with_reset=with_reset)
    if is_over:
        resume(gateway)
    assert (again := connect()).ask("INCR n") == "-TIMEOUT"
    resume(gateway)
    assert again.ask("INCR n") == ":2"


def test_the_writes_of_others_are_executed(gateway, connect):
    (older := connect()).ask("SELECT 0")
    connect().give_up("INCR n")
    resume(gateway)
    assert older.ask("INCR n") == ":2"
    assert connect().ask("AUTH bob secret; INCR n") == "+OK :3"
    assert connect().ask("SELECT 1; INCR n") == "+OK :1"
    assert connect().ask("MULTI; INCR n; EXEC") == "+OK +QUEUED *1"
    assert connect().ask("INCR m; INCR n; INCR n") == ":1 -TIMEOUT :5"


def test_go_redis_resends_on_an_older_connection(gateway, connect):
    (pooled := connect()).ask("CLIENT SETINFO LIB-NAME go-redis(,go1.25)")
    connect().give_up("INCR n")
    assert pooled.ask("INCR n") == "-TIMEOUT"


def test_a_user_with_rules_is_covered(gateway, connect):
    connect().ask("ACL SETUSER eve on >secret +incr ~*")
    connect().give_up("AUTH eve secret; INCR n")
    assert connect().ask("AUTH eve secret; INCR n") == "+OK -TIMEOUT"


@pytest.mark.parametrize(
    ("sent", "replies"),
    [
        ("INCR n; INCR n; EXISTS n", "-TIMEOUT -TIMEOUT -TIMEOUT"),
        ("MULTI; INCR n; INCR n; EXEC", "+OK +QUEUED +QUEUED -TIMEOUT"),
        ("EXISTS n; SELECT 1; INCR n; MULTI; INCR n; EXEC", "-TIMEOUT +OK -TIMEOUT +OK +QUEUED -TIMEOUT"),
        ("XREADGROUP GROUP g c STREAMS s >", "-TIMEOUT"),
        ("EVAL return 0", "-TIMEOUT"),
        ("PUBLISH news hello", "-TIMEOUT"),
    ],
)
def test_the_copy_of_a_pipeline_or_transaction_does_not_wait(gateway, connect, sent, replies):
    connect().give_up(sent)
    assert connect().ask(sent) == replies


@pytest.mark.parametrize("is_watch_answered", [False, True])
def test_a_transaction_is_recognised_by_the_keys_that_it_watches(gateway, connect, is_watch_answered):
    first = connect()
    if is_watch_answered:
        resume(gateway)
        first.ask("WATCH v w")
        gateway.invoker.is_holding = True
    first.give_up(("" if is_watch_answered else "WATCH v w;") + "MULTI; SET v 1; EXEC")
    resume(gateway)
    assert connect().ask("WATCH w; MULTI; SET w 2; EXEC") == "+OK +OK +QUEUED *1"
    assert (again := connect()).ask("WATCH w v; MULTI; SET v 2; EXEC") == "+OK +OK +QUEUED -TIMEOUT"
    assert again.ask("WATCH w v; MULTI; SET v 2; EXEC") == "+OK +OK +QUEUED *1"


@pytest.mark.parametrize("watch", ["WATCH v", "UNWATCH"])
def test_an_equal_transaction_is_refused_once_with_or_without_its_watch(gateway, connect, watch):
    connect().give_up("WATCH v; MULTI; INCR v; EXEC")
    resume(gateway)
    assert connect().ask(f"{watch}; MULTI; INCR v; EXEC") == "+OK +OK +QUEUED -TIMEOUT"
    assert connect().ask(f"{watch}; MULTI; INCR v; EXEC") == "+OK +OK +QUEUED *1"


def test_redis_py_does_not_commit_the_function_of_a_transaction_twice(gateway):
    pauses = iter([True])

    def add_one(pipeline):
        value = int(pipeline.get("v") or 0)
        pipeline.multi()
        pipeline.set("v", value + 1)
        gateway.invoker.is_holding = next(pauses, False)

    def resume_after_the_close():
        eventually(lambda: gateway.server.roster.abandoned._senders, "the close")
        resume(gateway)

    resume(gateway)
    with redis.Redis("127.0.0.1", gateway.port, socket_timeout=1) as caller, ThreadPoolExecutor() as pool:
        pool.submit(resume_after_the_close)
        with pytest.raises(redis.ResponseError, match="This copy was not executed"):
            caller.transaction(add_one, "v")
        assert caller.get("v") == b"1"


def test_many_refusals_all_arrive(gateway, connect, monkeypatch):
    monkeypatch.setattr(connection, "OUTPUT_BYTES_MAX", 200)
    connect().give_up(sent := ";".join(["INCR n"] * 9))
    assert connect().ask(sent).split() == ["-TIMEOUT"] * 9


def test_the_close_behind_a_long_pipeline_is_seen(gateway, connect):
    write = "APPEND log " + "x" * 10_000
    connect().give_up(";".join([write] * 300))
    assert connect().ask(write) == "-TIMEOUT"


def test_a_copy_behind_a_command_that_waits_is_refused_in_its_turn(gateway, connect):
    for _ in range(2):
        connect().give_up("WATCH other; INCR n")
    (last := connect()).send("INCR n")
    assert last.read() == "-TIMEOUT"
    resume(gateway)
    eventually(lambda: gateway.server.client_count == 1, "the end of the closed connections")
    assert last.ask("INCRBY n 0") == ":1"


@pytest.mark.parametrize("sent", ["EXISTS n", "MULTI; EXISTS n; EXEC", "BLMOVE a b LEFT LEFT 0.01"])
def test_reads_and_blocking_commands_are_left_alone(gateway, connect, sent):
    connect().give_up(sent)
    resume(gateway)
    assert "-TIMEOUT" not in connect().ask(sent)


def test_a_connection_that_closes_soon_has_not_given_up(gateway, connect, monkeypatch):
    monkeypatch.setattr(client, "STALLED_SECONDS", 3600)
    connect().give_up("INCR n")
    resume(gateway)
    assert connect().ask("INCR n") == ":2"


def test_a_write_is_remembered_until_the_pause_has_been_over_for_a_while(gateway, connect, monkeypatch):
    monkeypatch.setattr(abandoned, "REMEMBERED_SECONDS", 0)
    connect().give_up("INCR n; INCR n")
    gateway.call(lambda: gateway.invoker._held[0][0].set_exception(RequestTimeout("the gateway's own timeout")))
    eventually(lambda: gateway.server.client_count == 0, "the timeout")
    assert connect().ask("INCR n") == "-TIMEOUT"
    resume(gateway)
    eventually(lambda: not gateway.server.roster.abandoned._senders, "forgetting")
    assert connect().ask("INCR n") == ":1"


def test_the_oldest_writes_give_way(gateway, connect, monkeypatch):
    monkeypatch.setattr(abandoned, "COMMANDS_MAX", 2)
    for key in "abc":
        connect().give_up(f"INCR {key}")
    resume(gateway)
    assert connect().ask("INCR a; INCR b; INCR c") == ":2 -TIMEOUT -TIMEOUT"


@needs_native
def test_the_native_path_misses_neither_a_close_nor_a_copy(gateway, connect, monkeypatch):
    monkeypatch.setattr(client, "PLAIN_ANSWERS", 1)
    monkeypatch.setattr(express, "_PAUSE_SECONDS", 0.0)
    resume(gateway)
    first = connect()
    eventually(lambda: first.ask("PING") and first.served.is_aboard, "the native path")
    gateway.invoker.is_holding = True
    first.give_up("INCR n")
    resume(gateway)
    again = connect()
    assert [again.ask(command) for command in ("PING", "PING", "INCR n")] == ["+PONG", "+PONG", "-TIMEOUT"]
    eventually(lambda: again.ask("PING") and again.served.is_aboard, "the native path again")


@contextmanager
def frozen(gateway, then=None):
    """The gateway's loop stands still. Afterwards its cluster answers at once, unless *then* is to be done instead."""
    has_stopped, goes_on = threading.Event(), threading.Event()

    def stand_still():
        has_stopped.set()
        goes_on.wait()
        if then is not None:
            return then()
        gateway.invoker.is_holding = False
        return gateway.invoker.release()

    gateway._loop.call_soon_threadsafe(stand_still)
    assert has_stopped.wait(scaled(20))
    try:
        yield
    finally:
        goes_on.set()


@pytest.fixture
def send_and_close(gateway):
    """Only the sending half is closed: without a password, the gateway has to trace the socket to its user."""
    with ExitStack() as stack:

        def send(command, seconds):
            unaccepted = stack.enter_context(socket.create_connection(("127.0.0.1", gateway.port), timeout=scaled(20)))
            unaccepted.sendall(redis_array(command))
            time.sleep(seconds)
            unaccepted.shutdown(socket.SHUT_WR)
            return unaccepted

        yield send


on_linux = pytest.mark.skipif(not IS_LINUX, reason="only Linux tells when data arrived")


@on_linux
@pytest.mark.parametrize("is_native", [False, pytest.param(True, marks=needs_native)])
@pytest.mark.parametrize("is_read", [False, True])
@pytest.mark.parametrize("closed_copies", [0, 2])
def test_a_write_counts_once_if_the_gateway_pauses_too(
    gateway, connect, send_and_close, monkeypatch, is_native, is_read, closed_copies
):
    monkeypatch.setattr(express, "STALLED_SECONDS", 0.3)
    monkeypatch.setattr(abandoned, "STALLED_SECONDS", 3600)
    first = connect()
    if is_native:
        monkeypatch.setattr(client, "PLAIN_ANSWERS", 1)
        resume(gateway)
        eventually(lambda: first.ask("EXISTS n") and first.served.is_aboard, "the native path")
        gateway.invoker.is_holding = True
    if is_read:
        first.send("INCR n")
        eventually(lambda: gateway.invoker._held, "the wait")
    with frozen(gateway):
        if not is_read:
            first.send("INCR n")
        time.sleep(0.4)
        first.close()
        for _ in range(closed_copies):
            send_and_close("INCR n", 3 * STALLED)
        last = send_and_close("INCR n", 0)
    assert last.recv(8) == b"-TIMEOUT"
    assert connect().ask("INCRBY n 0") == ":1"


@on_linux
@needs_native
def test_a_write_counts_once_if_the_gateway_pauses_just_after_a_slow_reply(gateway, connect, monkeypatch):
    monkeypatch.setattr(client, "PLAIN_ANSWERS", 1)
    monkeypatch.setattr(client, "STALLED_SECONDS", 0.3)
    monkeypatch.setattr(express, "STALLED_SECONDS", 0.3)
    resume(gateway)
    first = connect()
    eventually(lambda: first.ask("EXISTS n") and first.served.is_aboard, "the native path")
    fast_path = gateway.call(lambda: gateway.server.express(first.served.session.user))
    with frozen(gateway, then=lambda: fast_path._note(first.served, redis_array("EXISTS n"), b":0\r\n", 0.1)):
        first.send("INCR n")
        time.sleep(0.4)
        first.close()
    eventually(lambda: gateway.server.client_count == 0, "the close")
    assert connect().ask("INCR n; INCRBY n 0") == "-TIMEOUT :1"


@on_linux
def test_a_write_counts_once_if_its_client_gives_up_soon_after_a_pause_of_the_gateway(gateway, connect, monkeypatch):
    monkeypatch.setattr(client, "STALLED_SECONDS", 0.3)
    first = connect()
    with frozen(gateway, then=lambda: None):
        first.send("INCR n")
        time.sleep(0.4)
    eventually(lambda: gateway.invoker._held, "the wait")
    first.close()
    eventually(lambda: first.served._has_ended, "the close")
    resume(gateway)
    assert connect().ask("INCR n; INCRBY n 0") == "-TIMEOUT :1"


def test_writes_that_nobody_waited_for_all_count_after_a_pause_of_the_gateway(gateway, send_and_close, monkeypatch):
    monkeypatch.setattr(client, "STALLED_SECONDS", 0.3)
    with frozen(gateway):
        senders = [send_and_close("INCR n", 0) for _ in range(3)]
        time.sleep(0.4)
    assert sorted(sender.recv(2) for sender in senders) == [b":1", b":2", b":3"]


@on_linux
def test_the_kernel_is_not_asked_again_while_the_last_data_are_recent(gateway, connect, monkeypatch):
    asked = []
    monkeypatch.setattr(client, "STALLED_SECONDS", 3600)
    monkeypatch.setattr(client, "tcp_info_of", lambda descriptor: asked.append(descriptor) or tcp_info_of(descriptor))
    resume(gateway)
    caller = connect()
    assert [caller.ask("INCR n") for _ in range(3)] == [":1", ":2", ":3"]
    assert len(asked) == 1


def test_a_client_without_the_password_has_nothing_refused_to_others(gateway, send_and_close, monkeypatch):
    monkeypatch.setattr(gateway.server.roster, "users", Users(User(b"default", b"secret", gateway.invoker), []))
    with frozen(gateway):
        stranger = send_and_close("INCR n", 3 * STALLED)
    assert stranger.recv(7) == b"-NOAUTH"
    with redis.Redis("127.0.0.1", gateway.port, password="secret") as caller:
        assert caller.incr("n") == 1
