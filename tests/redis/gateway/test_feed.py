"""The feed of published messages begins and ends with its subscribers."""

from __future__ import annotations

import asyncio
import re
from typing import Any

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from quorate.errors import PermissionDenied
from quorate.redis.engine.operation import Forgotten, Heard, Message, encode_heard
from quorate.redis.gateway.feed import Feed
from quorate.redis.gateway.listening import CHANNEL, PATTERN, SHARDED, Audience, Topic
from quorate.redis.gateway.roster import Roster
from quorate.redis.gateway.session import Session
from quorate.redis.gateway.users import DEFAULT, User, Users


class Cluster:
    """Answers questions for messages with these, one after the other."""

    def __init__(self, *answers: Heard) -> None:
        self.answers = list(answers)
        self.asked = 0

    def submit(self, operation: bytes, timeout: float | None = None, *, only_reads: bool = False) -> Any:
        self.asked += 1
        answer: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        if self.answers:
            answer.set_result(encode_heard(self.answers.pop(0)))
        return answer


def listener() -> Session:
    return Roster(lambda: 0.0, Users(User(DEFAULT, None, Cluster()))).open()


def test_nobody_asks_for_messages_that_nobody_wants() -> None:
    async def scenario() -> None:
        cluster, audience, session = Cluster(), Audience(), listener()
        feed = Feed(cluster, audience, None, lambda *_: None, lambda _: None)
        feed.start()
        audience.add(Topic(CHANNEL, b"news"), session, 7)
        feed.start()
        session.stop_listening()
        await asyncio.sleep(0.01)
        assert cluster.asked == 0
        assert feed._task is not None
        assert feed._task.exception() is None

    asyncio.run(scenario())


def test_messages_from_before_the_subscription_are_left_out_and_who_missed_some_is_closed() -> None:
    async def scenario() -> None:
        messages = [Message(number, False, b"news", b"%d" % number) for number in (6, 7, 8)]
        cluster, audience, session = Cluster(Heard(8, False, messages), Heard(99, True, [])), Audience(), listener()
        sent, lost = [], []
        audience.add(Topic(CHANNEL, b"news"), session, 6)
        feed = Feed(cluster, audience, None, lambda number, output: sent.append((number, output)), lost.append)
        feed.start()
        await asyncio.sleep(0.01)
        assert re.findall(rb"\$1\r\n(.)", b"".join(output for _, output in sent)) == [b"7", b"8"]
        assert lost == [session.number]
        feed.stop()

    asyncio.run(scenario())


@pytest.mark.parametrize(
    ("topic", "since", "is_closed"),
    [
        (Topic(CHANNEL, b"busy"), 1, True),
        (Topic(CHANNEL, b"busy"), 50, False),
        (Topic(CHANNEL, b"busy too"), 1, False),
        (Topic(CHANNEL, b"shop:1"), 1, True),
        (Topic(CHANNEL, b"sho"), 1, False),
        (Topic(SHARDED, b"busy"), 1, True),
        (Topic(PATTERN, b"*y"), 1, True),
        (Topic(PATTERN, b"s?op:*"), 1, True),
        (Topic(PATTERN, b"shop:1*"), 1, True),
        (Topic(PATTERN, b"quiet*"), 1, False),
    ],
)
def test_only_who_missed_a_message_of_its_own_is_closed(topic: Topic, since: int, is_closed: bool) -> None:
    async def scenario() -> None:
        forgotten = [Forgotten(b"busy", True, 50), Forgotten(b"shop:", False, 60)]
        audience, session, lost = Audience(), listener(), []
        audience.add(topic, session, since)
        feed = Feed(Cluster(Heard(60, True, [], forgotten)), audience, None, lambda *_: None, lost.append)
        feed.start()
        await asyncio.sleep(0.01)
        assert lost == [session.number] * is_closed
        feed.stop()

    asyncio.run(scenario())


def test_the_subscribers_of_a_revoked_client_are_closed(start_gateway: Any) -> None:
    with start_gateway() as gateway, redis.Redis(port=gateway.port, retry=Retry(NoBackoff(), 0)).pubsub() as subscriber:
        subscriber.subscribe("news")
        assert subscriber.get_message(timeout=30)
        gateway.invoker.refusal = PermissionDenied("revoked")
        with pytest.raises(redis.ConnectionError):
            subscriber.get_message(timeout=30)
