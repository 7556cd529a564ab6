"""Commands that wait, and messages to subscribers: redis-py sees the same at the gateway and at a real redis-server."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
import redis

from quorate.redis.engine import Pipeline, encode_operation
from quorate.redis.engine.operation import encode_command
from support.deadlines import scaled

PATIENCE = scaled(20)


@pytest.fixture(params=[2, 3], ids=["RESP2", "RESP3"])
def connect(port: int, request: pytest.FixtureRequest) -> Iterator[Callable[[], redis.Redis]]:
    """Makes clients, each with a connection of its own."""
    clients = []

    def make() -> redis.Redis:
        clients.append(
            redis.Redis(port=port, protocol=request.param, socket_timeout=PATIENCE, single_connection_client=True)
        )
        return clients[-1]

    yield make
    for client in clients:
        client.close()


@pytest.fixture
def threads() -> Iterator[ThreadPoolExecutor]:
    """For clients that wait."""
    with ThreadPoolExecutor(8) as executor:
        yield executor


COMMANDS: list[tuple[str, Callable[[redis.Redis], Any], Callable[[redis.Redis], Any]]] = [
    ("BLPOP", lambda client: client.blpop(["a", "b"], 0), lambda client: client.rpush("b", "x", "y")),
    ("BRPOP", lambda client: client.brpop(["a", "b"], 0), lambda client: client.rpush("b", "x", "y")),
    ("BLMOVE", lambda client: client.blmove("a", "c", 0, "LEFT", "RIGHT"), lambda client: client.rpush("a", "x")),
    ("BRPOPLPUSH", lambda client: client.brpoplpush("a", "c", 0), lambda client: client.rpush("a", "x")),
    (
        "BLMPOP",
        lambda client: client.blmpop(0, 2, "a", "b", direction="RIGHT", count=2),
        lambda client: client.rpush("a", 1, 2),
    ),
    ("BZPOPMIN", lambda client: client.bzpopmin(["a", "b"], 0), lambda client: client.zadd("b", {"x": 1, "y": 2})),
    ("BZPOPMAX", lambda client: client.bzpopmax(["a", "b"], 0), lambda client: client.zadd("b", {"x": 1, "y": 2})),
    (
        "BZMPOP",
        lambda client: client.bzmpop(0, 1, ["a"], min=True, count=2),
        lambda client: client.zadd("a", {"x": 1, "y": 2}),
    ),
]


def test_readers_of_a_stream_all_get_what_is_new(
    connect: Callable[[], redis.Redis], threads: ThreadPoolExecutor
) -> None:
    other = connect()
    other.xadd("log", {"n": 1}, "1-1")
    old = threads.submit(connect().xread, {"log": "1-1"}, block=0)
    new = threads.submit(connect().xread, {"empty": "$", "log": "$"}, block=0)
    time.sleep(0.1)
    assert not old.done()
    assert not new.done()
    other.xadd("log", {"n": 2}, "2-1")
    assert old.result(PATIENCE) == new.result(PATIENCE) == connect().xread({"log": "1-1"})
    assert not connect().xread({"log": "$"}, block=50)
    assert connect().xread({"log": "0"}, block=0)


def test_consumers_share_the_entries_of_a_stream(
    connect: Callable[[], redis.Redis], threads: ThreadPoolExecutor
) -> None:
    other = connect()
    other.xgroup_create("jobs", "workers", mkstream=True)
    taken = []
    for name in ("alice", "bob", "carol"):
        taken.append(threads.submit(connect().xreadgroup, "workers", name, {"jobs": ">"}, count=1, block=0))
        time.sleep(0.05)
    with other.pipeline() as pipeline:
        for number in range(4):
            pipeline.xadd("jobs", {"n": number}, f"{number + 1}-0")
        pipeline.execute()
    for job in taken:
        assert job.result(PATIENCE)
    assert [
        (each["message_id"], each["consumer"]) for each in other.xpending_range("jobs", "workers", "-", "+", 9)
    ] == [
        (b"1-0", b"alice"),
        (b"2-0", b"bob"),
        (b"3-0", b"carol"),
    ]
    assert other.xreadgroup("workers", "dave", {"jobs": ">"}, block=50)
    assert not other.xreadgroup("workers", "dave", {"jobs": ">"}, block=50)


@pytest.mark.parametrize(("take", "put"), [pytest.param(take, put, id=name) for name, take, put in COMMANDS])
def test_a_command_waits_until_there_is_something(
    connect: Callable[[], redis.Redis], threads: ThreadPoolExecutor, take: Any, put: Any
) -> None:
    waiting, other = connect(), connect()
    number = waiting.client_id()
    put(other)
    expected = take(waiting)
    other.flushall()
    taken = threads.submit(take, waiting)
    time.sleep(0.05)
    assert not taken.done()
    assert other.client_list(client_id=[str(number)])
    other.set("b", "of another type")
    other.delete("b")
    put(other)
    assert taken.result(PATIENCE) == expected


def test_who_came_first_is_served_first(connect: Callable[[], redis.Redis], threads: ThreadPoolExecutor) -> None:
    other = connect()
    taken = []
    for _ in range(4):
        client = connect()
        taken.append(threads.submit(client.blpop, ["queue"], 0))
        time.sleep(0.05)
    other.rpush("queue", *range(4))
    assert [each.result(PATIENCE)[1] for each in taken] == [b"0", b"1", b"2", b"3"]


def test_a_command_waits_no_longer_than_it_should(connect: Callable[[], redis.Redis]) -> None:
    client = connect()
    started = time.monotonic()
    assert client.blpop(["queue"], 0.2) is None
    assert client.bzpopmin(["queue"], 0.1) is None
    assert client.blmove("queue", "other", 0.1) is None
    assert time.monotonic() - started >= 0.4
    assert client.ping()


def test_a_client_that_dies_takes_nothing_with_it(
    connect: Callable[[], redis.Redis], threads: ThreadPoolExecutor
) -> None:
    dying, living, other = connect(), connect(), connect()
    dying.client_id()
    connection = dying.connection
    connection.send_command("BLPOP", "queue", 0)
    time.sleep(0.05)
    connection.disconnect()
    taken = threads.submit(living.blpop, ["queue"], 0)
    time.sleep(0.05)
    other.rpush("queue", "job")
    assert taken.result(PATIENCE)[1] == b"job"


def test_messages_reach_those_who_subscribed(connect: Callable[[], redis.Redis]) -> None:
    publisher = connect()
    publisher.publish("news", "too early")
    with connect().pubsub() as one, connect().pubsub() as other:
        one.subscribe("news", "weather")
        other.psubscribe("n*s", "x*")
        for listener in (one, one, other, other):
            assert listener.get_message(timeout=PATIENCE)["type"] in ("subscribe", "psubscribe")
        assert publisher.publish("news", b"\r\n\x00") == 2
        assert publisher.publish("sports", "nobody listens") == 0
        assert publisher.pipeline().publish("weather", "rain").get("k").publish("news", "more").execute() == [
            1,
            None,
            2,
        ]
        assert publisher.pubsub_numsub("news", "sports") == [(b"news", 1), (b"sports", 0)]
        heard = [one.get_message(timeout=PATIENCE) for _ in range(3)]
        assert [(each["channel"], each["data"]) for each in heard] == [
            (b"news", b"\r\n\x00"),
            (b"weather", b"rain"),
            (b"news", b"more"),
        ]
        heard = [other.get_message(timeout=PATIENCE) for _ in range(2)]
        assert [(each["type"], each["pattern"], each["channel"], each["data"]) for each in heard] == [
            ("pmessage", b"n*s", b"news", b"\r\n\x00"),
            ("pmessage", b"n*s", b"news", b"more"),
        ]
        one.unsubscribe("news")
        assert one.get_message(timeout=PATIENCE)["type"] == "unsubscribe"
        publisher.eval("redis.call('PUBLISH', 'news', 'from a script'); redis.call('PUBLISH', 'weather', 'sun')", 0)
        assert one.get_message(timeout=PATIENCE)["data"] == b"sun"
        assert other.get_message(timeout=PATIENCE)["data"] == b"from a script"


def test_a_listener_keeps_up_with_many_messages(connect: Callable[[], redis.Redis]) -> None:
    publisher = connect()
    with connect().pubsub() as listener:
        listener.subscribe("numbers")
        assert listener.get_message(timeout=PATIENCE)["type"] == "subscribe"
        for start in range(0, 2000, 100):
            pipeline = publisher.pipeline(transaction=False)
            for number in range(start, start + 100):
                pipeline.publish("numbers", number)
            assert pipeline.execute() == [1] * 100
        heard = [listener.get_message(timeout=PATIENCE)["data"] for _ in range(2000)]
    assert heard == [b"%d" % number for number in range(2000)]


@pytest.mark.parametrize(
    ("filled", "taken", "shown"),
    [
        ("RPUSH a 1 2 3", "BLPOP a 0", "LRANGE a 0 -1"),
        ("RPUSH a 1 2 3", "BRPOP b a 0", "LRANGE a 0 -1"),
        ("RPUSH a 1 2 3", "BLMPOP 0 2 b a LEFT COUNT 2", "LRANGE a 0 -1"),
        ("RPUSH a 1 2 3", "BLMPOP 0 1 a RIGHT COUNT 2", "LRANGE a 0 -1"),
        ("ZADD a 1 x 2.5 y 3 z", "BZPOPMIN a 0", "ZRANGE a 0 -1 WITHSCORES"),
        ("ZADD a 1 x 2.5 y 3 z", "BZPOPMAX a 0", "ZRANGE a 0 -1 WITHSCORES"),
        ("ZADD a 1 x 2.5 y 3 z", "BZMPOP 0 1 a MAX COUNT 2", "ZRANGE a 0 -1 WITHSCORES"),
    ],
)
@pytest.mark.parametrize("protocol", [2, 3])
def test_what_was_taken_for_a_client_that_died_is_put_back(
    start_gateway: Any, filled: str, taken: str, shown: str, protocol: int
) -> None:
    """The cluster may be slow: the client waits while its command is sent again, and is gone when the answer comes."""
    with start_gateway() as gateway, redis.Redis(port=gateway.port) as client:
        client.execute_command(*filled.split())
        before = client.execute_command(*shown.split())
        client.flushall()
        dying = redis.Redis(port=gateway.port, protocol=protocol, single_connection_client=True)
        dying.client_id()
        dying.connection.send_command(*taken.split())
        invoker = gateway.invoker
        _until(lambda: len(invoker.operations) >= 5)  # there was nothing, and the gateway looks whether there is
        gateway.call(lambda: setattr(invoker, "is_holding", True))
        words = [word.encode() for word in filled.split()]
        gateway.call(lambda: invoker._execute(encode_operation(Pipeline(0, 2, encode_command(words)))))

        def is_sent_again() -> bool:
            if invoker._held and not invoker._held[-1][2]:
                return True
            invoker.release()
            return False

        _until(lambda: gateway.call(is_sent_again))
        dying.connection.disconnect()
        _until(lambda: gateway.server.client_count == 1)
        gateway.call(lambda: setattr(invoker, "is_holding", False))
        gateway.call(invoker.release)
        _until(lambda: client.execute_command(*shown.split()) == before)


def test_a_listener_that_does_not_read_is_closed(start_gateway: Any) -> None:
    """Otherwise its messages would fill the memory of the gateway."""
    with start_gateway() as gateway, redis.Redis(port=gateway.port) as publisher:
        listener = publisher.pubsub()
        listener.subscribe("news")
        _until(lambda: publisher.publish("news", "x") == 1)
        for _ in range(160):  # more than the gateway and the sockets hold for it
            publisher.publish("news", b"x" * 500_000)
            if not publisher.publish("news", "is anybody there?"):
                break
            time.sleep(0.02)
        _until(lambda: publisher.publish("news", "x") == 0)
        assert publisher.ping()
        listener.close()


def _until(condition: Callable[[], Any]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.01)


def test_a_subscriber_that_wants_no_replies_still_gets_confirmations_and_messages(port: int) -> None:
    with redis.Redis(port=port, protocol=3, socket_timeout=PATIENCE) as other:
        link = other.connection_pool.get_connection()
        link.send_command("CLIENT", "REPLY", "OFF")
        link.send_command("SUBSCRIBE", "news")
        assert link.read_response(push_request=True) == [b"subscribe", b"news", 1]
        other.publish("news", "text")
        assert link.read_response(push_request=True) == [b"message", b"news", b"text"]
        link.send_command("PING")
        link.send_command("UNSUBSCRIBE")
        assert link.read_response(push_request=True) == [b"unsubscribe", b"news", 0]
