"""The feed of published messages begins and ends with its subscribers."""

from __future__ import annotations

import asyncio
from typing import Any

from quorate.redis.engine.operation import Heard, Message, encode_heard
from quorate.redis.gateway.feed import Feed
from quorate.redis.gateway.listening import CHANNEL, Audience, Topic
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
        assert [output[-4:-2] for _, output in sent] == [b"\n7", b"\n8"]
        assert lost == [session.number]
        feed.stop()

    asyncio.run(scenario())
