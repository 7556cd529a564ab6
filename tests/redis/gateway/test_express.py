"""Clients that compiled code serves notice nothing of it, and the gateway knows of them what it knows of others."""

from __future__ import annotations

import socket
import time
from collections.abc import Callable
from typing import Any

import pytest
import redis
from hypothesis import given
from hypothesis import strategies as st
from redis.backoff import NoBackoff
from redis.retry import Retry

from fuzz.resp import plain_run
from quorate.errors import PermissionDenied, RequestTimeout
from quorate.redis.engine.operation import encode_command
from quorate.redis.gateway import client, express
from support.needs import needs_native

pytestmark = needs_native


@pytest.fixture
def served(gateway: Any, monkeypatch: pytest.MonkeyPatch) -> Any:
    """A gateway that takes clients aboard after their first answer."""
    monkeypatch.setattr(client, "PLAIN_ANSWERS", 1)
    monkeypatch.setattr(express, "_PAUSE_SECONDS", 0.0)
    return gateway


def connect(served: Any) -> redis.Redis:
    """A client that is aboard."""
    once = Retry(NoBackoff(), 0)
    connected = redis.Redis(port=served.port, single_connection_client=True, retry=once)
    connected.set("k", "v")
    connected.get("k")
    assert aboard(served) >= 1
    return connected


def aboard(served: Any) -> int:
    return served.call(lambda: sum(each._traffic.client_count for each in served.server._expresses.values()))


def test_a_client_travels_with_plain_commands_only(served: Any) -> None:
    with connect(served) as one:
        assert one.incr("n") == 1
        assert aboard(served) == 1
        pipeline = one.pipeline(transaction=True)
        pipeline.incr("n")
        assert pipeline.execute() == [2]
        large = b"x" * 100_000
        assert [one.get("n"), one.set("k", large), one.get("k"), one.get("n")] == [b"2", True, large, b"2"]
        assert aboard(served) >= 1


def test_what_clients_do_aboard_is_counted(served: Any) -> None:
    with connect(served) as one, connect(served) as other:
        one.config_resetstat()
        one.get("k")
        for _ in range(5):
            other.incr("n")
        with pytest.raises(redis.ResponseError, match="not an integer"):
            other.incr("k")
        statistics = one.info("commandstats")

        assert statistics["cmdstat_incrby"]["calls"] == 6
        assert statistics["cmdstat_incrby"]["failed_calls"] == 1
        assert sorted(each["cmd"] for each in one.client_list()) == ["incrby", "info"]


@pytest.mark.parametrize(
    "command",
    [
        *("INFO", "INFO everything", "CONFIG GET save", "SLOWLOG GET", "LATENCY HISTOGRAM", "PUBSUB NUMPAT", "PING"),
        *("LASTSAVE", "WAIT 0 0", "SUBSCRIBE c", "PSUBSCRIBE *", "SSUBSCRIBE c", "UNSUBSCRIBE", "BLPOP list 0.001"),
    ],
)
def test_monitoring_and_subscribing_leave_others_aboard(served: Any, command: str) -> None:
    with connect(served) as one, socket.create_connection(("127.0.0.1", served.port), 10) as other:
        other.sendall(encode_command(command.encode().split()))
        assert not other.recv(1 << 16).startswith(b"-")
        assert served.call(lambda: min(served.server._clients.items())[1].is_aboard)
        assert one.get("k") == b"v"


def test_info_counts_native_commands(served: Any) -> None:
    with redis.Redis(port=served.port, single_connection_client=True) as monitor, connect(served) as one:
        before = monitor.info("stats")["native_commands_processed"]
        one.get("k")
        with pytest.raises(redis.ResponseError):
            one.incr("k")
        assert monitor.info("stats")["native_commands_processed"] == before + 2


@pytest.mark.parametrize("kind", ["", "S"])
def test_a_publisher_that_was_aboard_learns_how_many_listen(served: Any, kind: str) -> None:
    with socket.create_connection(("127.0.0.1", served.port), 10) as listener:
        listener.sendall(encode_command([f"{kind}SUBSCRIBE".encode(), b"c"]))
        assert b"subscribe" in listener.recv(100)
        with connect(served) as one:
            assert one.execute_command(f"{kind}PUBLISH", "c", "hello") == 1


def test_whoever_is_aboard_can_be_killed_and_heard(served: Any) -> None:
    with connect(served) as one, connect(served) as other, redis.Redis(port=served.port) as listener:
        channel = listener.pubsub()
        channel.subscribe("c")
        assert channel.get_message(timeout=10)["type"] == "subscribe"  # type: ignore[index]
        assert one.publish("c", "hello") == 1

        number = other.client_id()
        other.get("k")
        assert one.client_kill_filter(_id=number) == 1
        with pytest.raises(redis.ConnectionError):
            other.get("k")
        channel.close()


@pytest.mark.parametrize(
    ("failure", "text"), [(RequestTimeout("lost"), "outcome"), (PermissionDenied("may only read"), "no permissions")]
)
def test_failures_are_told_as_to_everybody(served: Any, failure: Any, text: str) -> None:
    with connect(served) as one:
        served.invoker.failure = failure
        with pytest.raises(redis.RedisError, match=text):
            one.incr("n")
        served.invoker.failure = None
        assert one.incr("n") == 1


def test_a_client_that_reads_slowly_gets_everything(served: Any) -> None:
    value = bytes(1_000_000)
    with connect(served) as one, socket.socket() as slow:
        one.set("large", value)
        slow.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        slow.connect(("127.0.0.1", served.port))
        for _ in range(2):
            slow.sendall(encode_command([b"GET", b"k"]))
            assert slow.recv(100) == b"$1\r\nv\r\n"
        slow.sendall(encode_command([b"GET", b"large"]) * 10)
        time.sleep(0.01)
        slow.sendall(encode_command([b"GET", b"k"]))  # before the replies are read
        while aboard(served) > 1:
            time.sleep(0.01)
        expected = (b"$1000000\r\n" + value + b"\r\n") * 10 + b"$1\r\nv\r\n"
        received = b""
        while len(received) < len(expected):
            received += slow.recv(1 << 20)
        assert received == expected
        slow.sendall(encode_command([b"GET", b"k"]))
        assert slow.recv(100) == b"$1\r\nv\r\n"


def test_nobody_is_aboard_while_file_descriptors_may_run_out(served: Any) -> None:
    with connect(served) as one, redis.Redis(port=served.port) as other:
        most = one.config_get("maxclients")["maxclients"]
        one.config_set("maxclients", 3)
        other.ping()
        one.get("k")
        assert aboard(served) == 0
        one.config_set("maxclients", most)


def test_commands_wait_while_one_is_in_progress(served: Any) -> None:
    with connect(served), socket.create_connection(("127.0.0.1", served.port)) as raw:
        command = encode_command([b"INCR", b"n"])
        for expected in (b":1\r\n", b":2\r\n"):
            raw.sendall(command)
            assert raw.recv(100) == expected
        served.invoker.is_holding = True
        raw.sendall(command)
        while not served.call(lambda: served.invoker._held):
            time.sleep(0.01)
        raw.sendall(command + command[:7])
        raw.shutdown(socket.SHUT_WR)
        served.invoker.is_holding = False
        served.call(served.invoker.release)

        received = b""
        while data := raw.recv(100):
            received += data
        assert received == b":3\r\n:4\r\n"


names = st.sampled_from([b"GET", b"set", b"Ping", b"MULTI", b"", b"x" * 40, b"mGet", b"NONSENSE"])
commands = st.builds(lambda name, rest: [name, *rest], names, st.lists(st.binary(max_size=300), max_size=10))


@given(st.lists(commands, min_size=1, max_size=4), st.lists(st.tuples(st.integers(0), st.integers(0, 255)), max_size=2))
def test_it_takes_for_plain_only_what_the_scanner_does(sent: list[list[bytes]], damages: list[tuple[int, int]]) -> None:
    data = bytearray(b"".join(map(encode_command, sent)))
    for place, value in damages:
        data[place % len(data)] = value
    plain_run(bytes(data))


def test_it_takes_the_usual_commands() -> None:
    usual: list[tuple[list[list[bytes]], bool | None]] = [
        ([[b"GET", b"k"], [b"mget", b"a", b"b"]], True),
        ([[b"GET", b"k"], [b"SET", b"k", b"v" * 500]], False),
        ([[b"INFO"]], None),
    ]
    check: Callable[[bytes], bool | None] = plain_run
    assert [check(b"".join(map(encode_command, sent))) for sent, _ in usual] == [expected for _, expected in usual]


def test_the_end_of_a_connection_is_noticed_if_it_comes_with_a_command(served: Any) -> None:
    with socket.create_connection(("127.0.0.1", served.port), 10) as one:
        while not aboard(served):
            one.sendall(encode_command([b"GET", b"a"]))
            assert one.recv(100) == b"$-1\r\n"
        one.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, True)
        one.sendall(encode_command([b"GET", b"a"]))
        one.shutdown(socket.SHUT_WR)
        assert [one.recv(100), one.recv(100)] == [b"$-1\r\n", b""]
