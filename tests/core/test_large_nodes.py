"""ST-6: what has to be fetched can be fetched, whatever its size: a node that no frame takes travels in parts."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import pytest

from quorate.config import Settings
from quorate.core import pieces
from quorate.core.effects import Effect, Send
from quorate.core.parts import PartedNode
from quorate.core.ports import Context
from quorate.core.replica import Replica
from quorate.lab.sim.register import RegisterService
from quorate.messages.protocol import StatePieces
from quorate.messages.tree import PART_BYTES, PARTS, list_of_parts, part_of, parted_node_of
from quorate.net.framing import frame_bytes_max_of
from quorate.redis.engine import Pipeline, encode_operation
from quorate.services.loading import load_service
from support.core.group import Group

Lie = Callable[[StatePieces, tuple[bytes, ...]], tuple[StatePieces, tuple[bytes, ...]]]


class Linked(Group):
    """As a link does, what is larger than the largest legal frame is not sent. Replicas may lie about their state."""

    refused = 0
    lies: dict[int, Lie]

    def perform(self, sender: int, effects: list[Effect]) -> None:
        limit = frame_bytes_max_of(self.configuration)
        kept = [one for one in effects if not (isinstance(one, Send) and len(one.frame) > limit)]
        self.refused += len(effects) - len(kept)
        super().perform(sender, [self.told(sender, effect) for effect in kept])

    def told(self, sender: int, effect: Effect) -> Effect:
        lie = getattr(self, "lies", {}).get(sender)
        if lie is None or not isinstance(effect, Send) or not isinstance(effect.message, StatePieces):
            return effect
        attached = self.authenticators[effect.receiver].open(effect.frame).envelope.attachments
        message, attached = lie(effect.message, attached)
        return Send(effect.receiver, message, self.authenticators[sender].seal(message, attached, effect.receiver))


def command(*words: bytes) -> bytes:
    said = b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)
    return encode_operation(Pipeline(0, 2, said))


def big_or_counter(inner: Callable[[bytes, Context], bytes], operation: bytes, context: Context) -> bytes:
    """A value of 1 MiB is read; anything else is the counter's."""
    return bytes(1 << 20) if operation == b"big" else inner(operation, context)


@pytest.mark.parametrize("fields_each", [10, 1000], ids=["200 KB", "20 MB"])
def test_st_6_a_laggard_gets_a_state_with_one_large_hash(fields_each: int) -> None:
    group = Linked(4, Settings(checkpoint_interval=4))
    group.replicas = [
        Replica(number, group.configuration, load_service("redis"), group.authenticators[number]) for number in range(4)
    ]
    session = group.open_session()
    group.reaches = lambda sender, receiver, message: 3 not in (sender, receiver)
    for number in range(1, 31):
        size = fields_each if number <= 20 else 1
        fields = [word for at in range(size) for word in (b"field-%d-%d" % (number, at), bytes(1000))]
        group.submit(group.request((command(b"HSET", b"cart", *fields),), session, number), 0, 1, 2)
    assert group.core(0).last_executed == 31
    group.reaches = lambda sender, receiver, message: True
    group.advance(10_000)
    assert group.core(3).last_executed == 31
    assert group.refused == 0


def test_st_6_a_laggard_gets_the_tables_whatever_clients_asked_for_last() -> None:
    """The last results of every session are in them."""
    group = Linked(4, Settings(checkpoint_interval=4, read_only_path=False))
    for service in group.services:
        service.execute = partial(big_or_counter, service.execute)  # type: ignore[method-assign]
    sessions = [group.open_session(timestamp=number) for number in range(1, 21)]
    group.reaches = lambda sender, receiver, message: 3 not in (sender, receiver)
    for session in sessions:
        group.submit(group.request((b"big",), session, 1), 0, 1, 2)
    for timestamp in range(2, 12):
        group.submit(group.request((b"add 1",), sessions[0], timestamp), 0, 1, 2)
    group.reaches = lambda sender, receiver, message: True
    group.advance(10_000)
    assert group.core(3).last_executed == group.core(0).last_executed
    assert group.refused == 0


# ------------------------------------------------------------------------------------------------- who lies

LARGE = [b"large%d" % number for number in range(3)]
SMALL = [b"small%d" % number for number in range(40)]


@pytest.fixture
def laggard(monkeypatch: pytest.MonkeyPatch) -> Linked:
    """Replica 3 lacks three nodes that are too large, here above 300 KB, and forty that are not."""
    monkeypatch.setattr("support.core.group.KeptCounter", lambda kept: RegisterService())
    monkeypatch.setattr(pieces, "largest_piece", lambda core: 300_000)
    group = Linked(4, Settings(checkpoint_interval=4))
    session = group.open_session()
    group.reaches = lambda sender, receiver, message: 3 not in (sender, receiver)
    writes = [b"write %s %s" % (key, key * 100_000) for key in LARGE] + [b"write %s value" % key for key in SMALL]
    for timestamp, write in enumerate(writes, 1):
        group.submit(group.request((write,), session, timestamp), 0, 1, 2)
    group.reaches = lambda sender, receiver, message: True
    return group


def milliseconds_to_fetch(group: Linked) -> int:
    """How long it takes until replica 3 has it all."""
    for passed in range(0, 20_000, 100):
        service = group.services[3]
        if all(service.execute(b"read " + key, Context(b"", 0, b"", 0)) == key * 100_000 for key in LARGE):
            assert service.execute(b"read " + SMALL[-1], Context(b"", 0, b"", 0)) == b"value"
            return passed
        group.advance(100)
    raise AssertionError(group.replicas[3].report().transfer)


def wrong_parts(message: StatePieces, attached: tuple[bytes, ...]) -> tuple[StatePieces, tuple[bytes, ...]]:
    """The list is right, the parts are not."""
    is_part = [parted_node_of(path) is not None and path[-1] != PARTS for path in message.paths]
    return message, tuple(b"x" if lies else data for lies, data in zip(is_part, attached, strict=False)) or attached


def wrong_list(message: StatePieces, attached: tuple[bytes, ...]) -> tuple[StatePieces, tuple[bytes, ...]]:
    """A list of what nobody has."""
    is_list = [path[-1:] == (PARTS,) for path in message.paths]
    return message, tuple(
        b"x" * 64 if lies else data for lies, data in zip(is_list, attached, strict=False)
    ) or attached


def all_is_large(message: StatePieces, attached: tuple[bytes, ...]) -> tuple[StatePieces, tuple[bytes, ...]]:
    """Every node is said to be too large."""
    nodes = [path for path in message.paths if parted_node_of(path) is None]
    if not nodes:
        return wrong_parts(message, attached)
    return StatePieces(message.sequence_number, ((*nodes[0], PARTS),), message.replica), (b"x" * 320,)


def a_piece_too_many(message: StatePieces, attached: tuple[bytes, ...]) -> tuple[StatePieces, tuple[bytes, ...]]:
    return message, (*attached, b"x")


def two_are_large(message: StatePieces, attached: tuple[bytes, ...]) -> tuple[StatePieces, tuple[bytes, ...]]:
    return StatePieces(message.sequence_number, ((0, PARTS), (1, PARTS)), message.replica), (b"x" * 64,) * 2


def test_st_6_large_nodes_come_from_several_peers(laggard: Linked) -> None:
    assert milliseconds_to_fetch(laggard) <= 2000
    parts = {
        sender for sender, message in laggard.sent if isinstance(message, StatePieces) and (PARTS, 1) in ends(message)
    }
    assert len(parts) > 1


def ends(message: StatePieces) -> list[tuple[int, ...]]:
    return [path[-2:] for path in message.paths]


@pytest.mark.parametrize("lie", [wrong_parts, wrong_list, all_is_large, a_piece_too_many, two_are_large])
def test_st_6_a_liar_only_delays(laggard: Linked, lie: Lie) -> None:
    laggard.lies = {0: lie}
    assert milliseconds_to_fetch(laggard) <= 5000


def test_st_6_peers_of_an_older_version_send_what_they_can(laggard: Linked) -> None:
    """One has the parts. Two know of none, and send neither these nor what no link takes."""

    def older(message: StatePieces, attached: tuple[bytes, ...]) -> tuple[StatePieces, tuple[bytes, ...]]:
        known = [at for at, path in enumerate(message.paths) if parted_node_of(path) is None]
        paths = tuple(message.paths[at] for at in known)
        return StatePieces(message.sequence_number, paths, message.replica), tuple(
            attached[at] for at in known
        ) if message.paths else attached

    laggard.lies = {0: older, 1: older}
    assert milliseconds_to_fetch(laggard) <= 8000


def test_st_6_who_knows_of_no_parts_passes_them_over(laggard: Linked) -> None:
    """What an older version is asked for, it does not find; that is no reason to send nothing."""
    number = laggard.core(0).log.low_watermark
    for path in [(PARTS,), (0, 0, PARTS), (0, 0, PARTS, 1), (2**32 - 2, PARTS)]:
        assert laggard.services[0].fetch(number, path) is None


# -------------------------------------------------------------------------------------------------- the parts

NODE = bytes(range(251)) * 4000
PATH = (1, 2)
LIST = list_of_parts(PATH, NODE)
COUNT = -(-len(NODE) // PART_BYTES)


def give(parted: PartedNode, source: int) -> int:
    """The source answers one question truly; how many pieces it was asked for."""
    paths = parted.take(source)
    for path in paths:
        assert parted.put(source, path, LIST if path[-1] == PARTS else part_of(NODE, path[-1]))
    parted.end_question(source)
    return len(paths)


def test_the_parts_make_the_node() -> None:
    parted = PartedNode(PATH, 2)
    assert give(parted, 0) == 1
    assert parted.whole() is None
    while give(parted, 0):
        pass
    assert parted.whole() == NODE


def test_no_part_is_asked_of_two_sources_at_once() -> None:
    parted = PartedNode(PATH, 2)
    give(parted, 0)
    give(parted, 1)
    first, second = parted.take(0), parted.take(1)
    assert len(first) == COUNT
    assert not second
    parted.end_question(0)
    assert parted.take(1) == first


def test_who_says_something_else_than_f_plus_1_is_asked_no_more() -> None:
    parted = PartedNode(PATH, 2)
    assert parted.put(3, (*PATH, PARTS), b"x" * 32)
    give(parted, 0)
    give(parted, 1)
    assert parted.liars == {3}
    assert not parted.take(3)


def test_a_list_whose_parts_make_another_node_convicts_all_who_sent_it() -> None:
    parted = PartedNode(PATH, 2)
    other = b"another node"
    parted.put(3, (*PATH, PARTS), list_of_parts(PATH, other))
    (part,) = parted.take(3)
    assert parted.put(3, part, other)
    assert parted.whole() == other
    assert parted.refute() == {3}
    assert parted.whole() is None
    while give(parted, 0):
        pass
    assert parted.whole() == NODE


def test_where_only_liars_are_left_all_are_asked_again() -> None:
    parted = PartedNode(PATH, 2)
    for source in range(3):
        assert not parted.put(source, (*PATH, PARTS), b"no list")
        assert not parted.take(source)
    parted.turn_over()
    assert parted.take(0)
