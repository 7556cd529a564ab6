"""What is published: which messages are kept, and who may see them."""

from __future__ import annotations

import pytest

from quorate.core.ports import Context
from quorate.redis.engine import Pipeline, RedisService, encode_operation, publications
from quorate.redis.engine.operation import Heard, Messages, decode_heard, encode_command

EVERYBODY = Context(b"c" * 32, 1_700_000_000_000_000, b"s" * 32, 1)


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


def test_old_messages_are_forgotten_and_whoever_missed_them_is_told(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(publications, "MESSAGES_MAX", 3)
    service = RedisService()
    for number in range(1, 6):
        publish(service, b"channel", b"%d" % number)
    assert [message.number for message in heard(service, 2).messages] == [3, 4, 5]
    assert heard(service, 1) == Heard(5, True, [])
    assert heard(service, 99) == Heard(5, True, [])  # the cluster went back to a backup


def test_messages_take_a_bounded_amount_of_memory_and_travel_piece_by_piece() -> None:
    service = RedisService()
    for number in range(30):
        publish(service, b"channel", b"%d" % number + b"x" * 100_000)
    first = heard(service, 25)
    assert 1 <= len(first.messages) <= 2
    assert heard(service, first.position).messages[0].number == first.position + 1
    assert heard(service, 10).are_missing
    publish(service, b"channel", b"x" * 2_000_000)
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
