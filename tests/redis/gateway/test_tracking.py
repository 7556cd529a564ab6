"""CLIENT TRACKING: a client hears of changes to the keys that it has read, from the gateway as from a redis-server."""

from __future__ import annotations

import re
import socket
from collections.abc import Callable, Iterator
from contextlib import closing
from typing import Any

import hiredis
import pytest

from quorate.redis.gateway import tracking
from support.deadlines import scaled

PATIENCE = scaled(20)
FORGOTTEN = [b"invalidate", None]


class Client:
    """Speaks RESP3, and keeps apart what it has asked for and what it is told."""

    def __init__(self, port: int, hello: str = "HELLO 3") -> None:
        self._socket = socket.create_connection(("127.0.0.1", port), PATIENCE)
        self._reader = hiredis.Reader()
        self.told: list[Any] = []
        """What it was told without asking, and is not looked at yet."""
        if hello:
            self.ask(hello)

    def ask(self, command: str) -> Any:
        """The reply to a command."""
        self._socket.sendall(command.encode() + b"\r\n")
        while isinstance(reply := self._read(), hiredis.PushNotification):
            self.told.append(list(reply))
        return reply

    def hears(self) -> Any:
        """The next thing that it is told."""
        return self.told.pop(0) if self.told else self._read()

    def hears_nothing(self) -> bool:
        """Whether it was told nothing so far. It asks something to find out."""
        self.ask("CLIENT ID")
        return not self.told

    def _read(self) -> Any:
        while (reply := self._reader.gets()) is False:
            data = self._socket.recv(1 << 16)
            assert data, "the connection was closed"
            self._reader.feed(data)
        return reply

    def close(self) -> None:
        """End the connection."""
        self._socket.close()


@pytest.fixture
def connect(port: int) -> Iterator[Callable[..., Client]]:
    """Makes clients."""
    clients: list[Client] = []

    def make(hello: str = "HELLO 3") -> Client:
        clients.append(Client(port, hello))
        return clients[-1]

    yield make
    for client in clients:
        client.close()


def test_a_reader_is_told_once_of_what_it_has_read(connect: Callable[..., Client]) -> None:
    reader, writer = connect(), connect()
    assert reader.ask("CLIENT TRACKING ON") == b"OK"
    reader.ask("GET a")
    reader.ask("HGETALL b")

    writer.ask("SET other 1")
    writer.ask("SET a 1")
    assert reader.hears() == [b"invalidate", [b"a"]]
    writer.ask("SET a 2")
    writer.ask("HSET b f 1")
    assert reader.hears() == [b"invalidate", [b"b"]]

    reader.ask("MGET a c")
    reader.ask("CLIENT TRACKING OFF")
    writer.ask("SET a 3")
    assert reader.hears_nothing()


def test_flushing_makes_readers_forget_everything(connect: Callable[..., Client]) -> None:
    reader, writer = connect(), connect()
    reader.ask("CLIENT TRACKING ON")
    reader.ask("SET a 1")
    reader.ask("GET a")
    writer.ask("FLUSHALL")
    while (told := reader.hears()) != FORGOTTEN:
        assert told == [b"invalidate", [b"a"]]  # its own change, which the gateway may tell twice


def test_info_counts_the_tracked_keys_as_redis_does(start_gateway, newer_server):
    def run(port):
        with closing(Client(port)) as reader, closing(Client(port)) as other:
            counts = []
            for client in (reader, other):
                client.ask("CLIENT TRACKING ON")
            for client, command in ((reader, "MGET a b"), (other, "MGET b c"), (other, "SET b 1"), (other, "FLUSHALL")):
                client.ask(command)
                counts += re.findall(rb"tracking_total_keys:(\d+)", client.ask("INFO stats"))
            return counts

    with start_gateway() as gateway:
        assert run(gateway.port) == run(newer_server().port) == [b"2", b"3", b"2", b"0"]


@pytest.mark.parametrize("erasing", ["FLUSHALL", "FLUSHDB", "SWAPDB 0 1"])
def test_a_flush_at_the_same_gateway_is_announced_before_the_cluster_reports_it(start_gateway, monkeypatch, erasing):
    monkeypatch.setattr("quorate.redis.gateway.tracking_feed.TrackingFeed.start", lambda _: None)
    with start_gateway() as gateway, closing(Client(gateway.port)) as reader:
        for command in ("CLIENT TRACKING ON", "GET a", erasing, "CLIENT ID"):
            reader.ask(command)
        assert reader.told == [FORGOTTEN]


def test_a_broadcast_is_for_all_keys_with_a_prefix(connect: Callable[..., Client]) -> None:
    reader, writer = connect(), connect()
    reader.ask("CLIENT TRACKING ON BCAST PREFIX cart: PREFIX stock:")
    writer.ask("SET other 1")
    writer.ask("SET cart:1 1")
    assert reader.hears() == [b"invalidate", [b"cart:1"]]
    writer.ask("SET stock:1 1")
    assert reader.hears() == [b"invalidate", [b"stock:1"]]


def test_a_client_may_choose_what_it_keeps(connect: Callable[..., Client]) -> None:
    reader, writer = connect(), connect()
    reader.ask("CLIENT TRACKING ON OPTIN")
    reader.ask("GET a")
    reader.ask("CLIENT CACHING YES")
    reader.ask("GET b")
    writer.ask("MSET a 1 b 1")
    assert reader.hears() == [b"invalidate", [b"b"]]
    assert reader.hears_nothing()

    reader.ask("CLIENT TRACKING OFF")
    reader.ask("CLIENT TRACKING ON OPTOUT")
    reader.ask("GET a")
    reader.ask("CLIENT CACHING NO")
    reader.ask("GET b")
    writer.ask("MSET b 1 a 1")
    assert reader.hears() == [b"invalidate", [b"a"]]


def test_without_loops_a_client_is_told_only_of_what_others_change(connect: Callable[..., Client]) -> None:
    for mode in ("", "BCAST"):
        reader, writer = connect(), connect()
        reader.ask(f"CLIENT TRACKING ON NOLOOP {mode}")
        reader.ask("GET a")
        reader.ask("SET a 1")
        reader.ask("GET a")
        writer.ask("SET a 2")
        assert reader.hears() == [b"invalidate", [b"a"]]
        assert reader.hears_nothing()
        reader.ask("CLIENT TRACKING OFF")


def test_another_client_can_be_told_instead(connect: Callable[..., Client]) -> None:
    reader, listener, writer = connect(""), connect(""), connect()
    listener_id = listener.ask("CLIENT ID")
    listener.ask("SUBSCRIBE __redis__:invalidate")
    reader.ask(f"CLIENT TRACKING ON REDIRECT {listener_id}")
    assert reader.ask("CLIENT GETREDIR") == listener_id
    reader.ask("GET a")

    writer.ask("SET a 1")

    assert listener.hears() == [b"message", b"__redis__:invalidate", [b"a"]]


def test_who_is_to_be_told_instead_may_be_gone(connect: Callable[..., Client]) -> None:
    reader, listener, writer = connect(), connect(), connect()
    listener_id = listener.ask("CLIENT ID")
    reader.ask(f"CLIENT TRACKING ON REDIRECT {listener_id}")
    reader.ask("GET a")
    writer.ask(f"CLIENT KILL ID {listener_id}")
    writer.ask("SET a 1")
    assert reader.hears() == [b"tracking-redir-broken", listener_id]
    assert b"broken_redirect" in reader.ask("CLIENT TRACKINGINFO")[b"flags"]


def test_too_many_keys_are_not_remembered(monkeypatch: pytest.MonkeyPatch, start_gateway: Any) -> None:
    monkeypatch.setattr(tracking, "KEYS_MAX", 2)
    with start_gateway() as gateway:
        reader = Client(gateway.port)
        reader.ask("CLIENT TRACKING ON")
        for key in "abc":
            reader.ask(f"GET {key}")
        assert reader.hears() == [b"invalidate", [b"a"]]
        reader.close()


def test_a_change_during_a_read_is_told_after_the_reply(start_gateway: Any) -> None:
    """Otherwise the client would keep the old value that comes behind the news."""
    with start_gateway() as gateway:
        reader, writer = Client(gateway.port), Client(gateway.port)
        reader.ask("CLIENT TRACKING ON")
        reader.ask("GET a")
        gateway.call(lambda: setattr(gateway.invoker, "is_holding", True))
        reader._socket.sendall(b"GET b\r\n")
        while not gateway.call(lambda: gateway.invoker._held):
            pass
        gateway.call(lambda: gateway.server.roster.announce(gateway.server.roster.trackers[b"default"], [b"a", b"b"]))
        gateway.call(lambda: setattr(gateway.invoker, "is_holding", False))
        gateway.call(gateway.invoker.release)
        assert reader._read() is None
        assert sorted(reader.hears()[1]) == [b"a", b"b"]
        reader.close()
        writer.close()
