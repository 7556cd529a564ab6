"""What is published: which messages are kept, and who may see them."""

from __future__ import annotations

import random

import pytest

from quorate.core.ports import Context
from quorate.redis.engine import Pipeline, RedisService, encode_operation, message_log, publications
from quorate.redis.engine.operation import Forgotten, Heard, Messages, decode_heard, encode_command

EVERYBODY = Context(b"c" * 32, 1_700_000_000_000_000, b"s" * 32, 1)
SECOND_FORMAT = EVERYBODY._replace(state_format=2)


def publish(service: RedisService, channel: bytes, text: bytes, context: Context = EVERYBODY) -> bytes:
    return service.execute(encode_operation(Pipeline(0, 2, encode_command([b"PUBLISH", channel, text]))), context)


def heard(service: RedisService, after: int | None, context: Context = EVERYBODY) -> Heard:
    """The answer without order, which is the answer with order."""
    question = encode_operation(Messages(after))
    answer = service.query(question, context)
    assert answer == service.execute(question, context)
    assert answer is not None
    return decode_heard(answer)


def test_whoever_asks_gets_what_is_new() -> None:
    service = RedisService()
    assert heard(service, None) == heard(service, 0) == Heard(0, False, [])
    for number in range(3):
        assert publish(service, b"channel", b"%d" % number) == b":0\r\n"
    assert heard(service, None) == Heard(3, False, [])
    assert [message.text for message in heard(service, 1).messages] == [b"1", b"2"]
    assert heard(service, 3) == Heard(3, False, [])


def test_format_2_forgets_old_messages_and_tells_who_missed_them(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(publications, "MESSAGES_MAX", 3)
    service = RedisService()
    for number in range(1, 6):
        publish(service, b"channel", b"%d" % number, SECOND_FORMAT)
    assert [message.number for message in heard(service, 2).messages] == [3, 4, 5]
    assert heard(service, 1) == Heard(5, True, [])
    assert heard(service, 99) == Heard(5, True, [])  # the cluster went back to a backup


def test_format_2_keeps_a_megabyte_which_travels_piece_by_piece() -> None:
    service = RedisService()
    for number in range(30):
        publish(service, b"channel", b"%d" % number + b"x" * 100_000, SECOND_FORMAT)
    first = heard(service, 25)
    assert 1 <= len(first.messages) <= 2
    assert heard(service, first.position).messages[0].number == first.position + 1
    assert heard(service, 10).are_missing
    publish(service, b"channel", b"x" * 2_000_000, SECOND_FORMAT)
    assert [len(message.text) for message in heard(service, 30).messages] == [2_000_000]


def test_a_client_with_prefixes_uses_only_its_channels() -> None:
    service = RedisService()
    restricted = EVERYBODY._replace(prefixes=(b"cart:",))
    assert publish(service, b"stock", b"secret", restricted).startswith(b"-NOPERM")
    publish(service, b"stock", b"secret")
    publish(service, b"cart:1", b"apples", restricted)
    assert [message.text for message in heard(service, 0, restricted).messages] == [b"apples"]
    assert heard(service, 0, restricted).position == 2


def test_messages_are_part_of_the_checkpoint() -> None:
    service = RedisService()
    publish(service, b"channel", b"kept")
    service.checkpoint(1)
    publish(service, b"channel", b"undone")
    service.revert()
    assert [message.text for message in heard(service, 0).messages] == [b"kept"]


def test_replicas_of_version_0_1_know_no_messages() -> None:
    first_format = EVERYBODY._replace(state_format=1)
    service = RedisService()
    assert publish(service, b"channel", b"text", first_format).startswith(b"-ERR unknown command")
    assert service.query(encode_operation(Messages(0)), first_format) is None
    assert service.execute(encode_operation(Messages(0)), first_format).startswith(b"-ERR not a Redis operation")


def test_the_messages_of_format_2_outlast_the_upgrade(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(publications, "MESSAGES_MAX", 3)
    service = RedisService()
    for number in range(1, 6):
        publish(service, b"channel", b"%d" % number, SECOND_FORMAT)
    assert service.query(encode_operation(Messages(5)), SECOND_FORMAT) == b"\x93\x05\xc2\x90"
    publish(service, b"channel", b"6")
    assert [(each.number, each.text) for each in heard(service, 2).messages] == [(n, b"%d" % n) for n in (3, 4, 5, 6)]
    assert heard(service, 1).forgotten == [Forgotten(b"", False, 2)]


@pytest.mark.parametrize("channels", [5, 100_000])
def test_each_message_is_heard_or_its_channel_is_named(monkeypatch: pytest.MonkeyPatch, channels: int) -> None:
    monkeypatch.setattr(message_log, "BURST_BYTES", 200_000)
    service, choose = RedisService(), random.Random(channels)
    sent = [(b"quiet", b"")]
    for _ in range(3000):
        name = choose.choice([b"shop:", b"__keyspace@0__:shop:", b"shop:" + b"long" * 40])
        sent.append((name + b"%d" % choose.randrange(channels), bytes(choose.choices([1, 40_000], [200, 1])[0])))
    for channel, text in sent:
        publish(service, channel, text)
    for start, prefixes in ((1, ()), (700, (b"shop:",)), (2990, ())):
        context = EVERYBODY._replace(prefixes=prefixes)
        first = answer = heard(service, start, context)
        messages = list(answer.messages)
        while answer.position < len(sent):
            answer = heard(service, answer.position, context)
            messages += answer.messages
        gone = len(sent) - len(messages)
        assert [(each.channel, each.text) for each in messages] == sent[gone:]
        assert first.are_missing == (gone > start)
        assert gone == start or 200_000 <= sum(message_log.size_of(*each) for each in sent[gone:]) < 300_000
        named = first.forgotten or []
        assert len(named) <= message_log.NAMES_MAX
        assert not any(b"quiet".startswith(each.name) for each in named)
        for number, (channel, _) in enumerate(sent[start:gone], start + 1):
            assert any(
                each.number >= number and (channel == each.name if each.is_whole else channel.startswith(each.name))
                for each in named
            )
    assert not any(b"shop" in each.name for each in heard(service, 1, EVERYBODY._replace(prefixes=(b"a",))).forgotten)


def test_a_burst_does_not_stay_in_the_state() -> None:
    service = RedisService()
    for _ in range(40):
        publish(service, b"channel", bytes(100_000))
    assert not heard(service, 0).are_missing
    for _ in range(20):
        publish(service, b"channel", bytes(100_000), EVERYBODY._replace(time=EVERYBODY.time + 61_000_000))
    assert heard(service, 0).forgotten == [Forgotten(b"channel", True, 40)]
