"""Turns that compiled code takes by itself, and how they go together with those of `runtime.node`."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from typing import Any

import pytest

from quorate import native
from quorate.core import checkpoints
from quorate.errors import InvariantViolation
from quorate.lab.adversary.traitor import spoil_macs
from quorate.messages.digests import answer_digest
from quorate.messages.protocol import Inspect, Inspection, NewKey, Prepare, PrePrepare, Reply, Status
from quorate.messages.reads import ADVICE_NONCE, Await, Read, ReadReply
from quorate.net.alarm import microseconds_now
from quorate.persistence.votes import NEW_FILE
from quorate.runtime import accounts
from support.needs import NO_NATIVE

if not native.is_used:
    pytest.skip(NO_NATIVE, allow_module_level=True)

from quorate.runtime.driver import TURNS_AHEAD_MAX
from runtime.seat import Seat, eventually


def inspect(seat: Seat, client: int, nonce: int) -> bytes:
    """A question that only Python understands."""
    authenticator = seat.clients[client].authenticator
    frame: bytes = authenticator.seal_question(Inspect(authenticator.client_id, nonce), 0)
    return frame


async def taken_in(seat: Seat, client: int, *frames: bytes) -> None:
    """Send frames to the replica, and wait until it has read them."""
    line = seat.clients[client]
    before = line.link.counters.frames_in
    line.say(*frames)
    await eventually(lambda: line.link.counters.frames_in >= before + len(frames))


def test_replies_go_only_to_the_link_that_asked(tmp_path: Path) -> None:
    seat = Seat(tmp_path)

    async def script() -> None:
        first, second = seat.clients[0], seat._connect(None, 0)
        session = await seat.open_session()
        for timestamp in range(1, 6):
            first.say(seat.request(0, session, timestamp, b"add 1"))
            await seat.answer(0, session, timestamp)
        key = second.authenticator.client_id
        second.say(*map(second.authenticator.seal_read, (Read(key, 1, (b"get",)), Await(key, 2, b"get", bytes(32)))))
        await eventually(lambda: len(second.heard(ReadReply)) == 2)
        assert (first.heard(ReadReply), second.heard(Reply)) == ([], [])

    seat.play(script)


def test_most_turns_need_no_python(tmp_path: Path) -> None:
    seat = Seat(tmp_path)

    async def script() -> None:
        session = await seat.open_session()
        before = seat.turns_of_python
        for timestamp in range(1, 51):
            seat.clients[0].say(seat.request(0, session, timestamp, b"add 1"))
            assert await seat.answer(0, session, timestamp) == (b"%d" % timestamp,)
        assert seat.turns_of_python - before < 50, "a request takes several turns"

    seat.play(script)
    assert seat.failures == []


def test_a_heavy_link_waits_unless_a_backup_forwards_its_request(tmp_path: Path, monkeypatch: Any) -> None:
    for name in ("WINDOW", "PRESENT", "ACTIVE", "DEBT_MAX"):
        monkeypatch.setattr(accounts, name, 1 << 32)
    seat = Seat(tmp_path)

    async def script() -> None:
        heavy, light = await seat.open_session(0), await seat.open_session(1)
        books, link = seat.assembly.throttle.accounts, seat.clients[0].link
        seat.clients[1].say(seat.request(1, light, 1, b"add 1"))
        await seat.answer(1, light, 1)
        books.charge(link.peer.public_key, link, 1 << 31, microseconds_now())
        await eventually(lambda: seat.clients[0].heard(ReadReply))
        assert seat.clients[0].heard(ReadReply)[0].nonce == ADVICE_NONCE
        books.charge(link.peer.public_key, link, 1 << 31, microseconds_now())

        await taken_in(seat, 0, request := seat.request(0, heavy, 1, b"add 10"))
        seat.clients[1].say(seat.request(1, light, 2, b"add 1"))
        assert await seat.answer(1, light, 2) == (b"2",)
        assert seat.assembly.replica.core.waiting.get(link.peer.public_key, heavy) is None, "no timer runs for it"
        seat.replicas[0].say(request)
        assert await seat.answer(0, heavy, 1) == (b"12",)
        assert seat.assembly.inspector.report().busiest_clients[0].is_throttled

    seat.play(script)
    assert seat.failures == []


def test_a_timer_needs_no_turn_of_python(tmp_path: Path) -> None:
    seat = Seat(tmp_path, status_interval_ms=2)

    async def script() -> None:
        await seat.open_session()
        peer = seat.replicas[0]
        before, heard = seat.turns_of_python, len(peer.heard(Status))
        await eventually(lambda: len(peer.heard(Status)) >= heard + 20)
        assert seat.turns_of_python - before < 10

    seat.play(script)
    assert seat.failures == []


def test_a_wrong_mac_is_counted_without_a_turn_of_python(tmp_path: Path) -> None:
    seat = Seat(tmp_path)

    async def script() -> None:
        await seat.open_session()
        peer, before = seat.replicas[2], seat.turns_of_python
        for count in range(1, 41):
            peer.say(spoil_macs(peer.authenticator.seal(Prepare(0, 2, bytes(32), 3)), [0]))
            await eventually(lambda count=count: peer.link.counters.frames_in == count)
        assert seat.turns_of_python - before < 20
        assert [(row.peer, row.count) for row in seat.assembly.inspector.report().refused] == [("replica-3", 40)]
        assert 2 not in seat.assembly.replica.core.log.slots

    seat.play(script)
    assert seat.failures == []


def test_a_vote_right_behind_its_new_key_counts(tmp_path: Path) -> None:
    seat = Seat(tmp_path)

    async def script() -> None:
        await seat.open_session()
        peer = seat.replicas[2]
        peer.heard(NewKey)
        new_key = peer.authenticator.seal(NewKey(1, peer.authenticator.refresh(b"s" * 32), 3))
        peer.say(new_key, peer.authenticator.seal(Prepare(0, 2, bytes(32), 3)))
        await eventually(lambda: peer.link.counters.frames_in == 2)
        assert 3 in seat.assembly.replica.core.log.slots[2].prepares

    seat.play(script)
    assert seat.failures == []


@pytest.mark.parametrize("durability", ["async", "sync"])
def test_turns_of_both_kinds_keep_their_order_while_the_disk_is_slow(tmp_path: Path, durability: str) -> None:
    seat = Seat(tmp_path, durability=durability, batches_in_flight=12)

    async def script() -> None:
        session = await seat.open_session()
        seat.halt_disk()
        for timestamp in range(1, 11):
            question = [inspect(seat, 0, timestamp)] if timestamp % 3 == 0 else []
            await taken_in(seat, 0, *question, seat.request(0, session, timestamp, b"add 1"))
        await eventually(lambda: len(seat.clients[0].heard(Inspection)) == 3)
        assert seat.proposals() == [1], "nothing is proposed before it is written down"
        seat.free_disk()
        await eventually(lambda: len(seat.proposals()) == 11)
        assert seat.proposals() == list(range(1, 12))
        assert await seat.answer(0, session, 10) == (b"10",)

    seat.play(script)
    assert seat.failures == []


def test_with_too_many_turns_ahead_of_the_disk_no_more_are_taken(tmp_path: Path) -> None:
    seat = Seat(tmp_path, batches_in_flight=64)

    async def script() -> None:
        session = await seat.open_session()
        seat.halt_disk()
        timestamp = 0
        while not seat.driver.is_behind:
            timestamp += 1
            await taken_in(seat, 0, seat.request(0, session, timestamp, b"add 1"))
        assert timestamp == TURNS_AHEAD_MAX
        before = seat.turns_of_python
        seat.clients[0].say(seat.request(0, session, timestamp + 1, b"add 1"), inspect(seat, 0, 1))
        await asyncio.sleep(0.01)
        assert (seat.turns_of_python, seat.clients[0].heard(Inspection)) == (before, [])
        seat.free_disk()
        assert await seat.answer(0, session, timestamp + 1) == (b"%d" % (timestamp + 1),)

    seat.play(script)
    assert seat.failures == []


def test_what_is_large_leaves_whole_though_the_disk_takes_its_time(tmp_path: Path) -> None:
    """A socket takes some of it, and later the rest."""
    seat = Seat(tmp_path, batches_in_flight=64)

    async def script() -> None:
        session = await seat.open_session()
        seat.halt_disk()
        for timestamp in range(1, TURNS_AHEAD_MAX + 1):
            await taken_in(seat, 0, seat.request(0, session, timestamp, b"add 1"))
        assert seat.driver.is_behind
        seat.assembly.node._alarm.stop()
        sizes = [1 << 20] * 16
        assert all(seat.clients[1].link.send(bytes(size)) for size in sizes)
        await eventually(lambda: seat.clients[1].received_bytes() >= sum(sizes))
        seat.free_disk()

    seat.play(script)
    assert seat.failures == []


def test_turns_without_effects_are_not_ahead_of_the_disk(tmp_path: Path) -> None:
    """Otherwise votes that change nothing would keep a replica from reading."""
    seat = Seat(tmp_path)

    async def script() -> None:
        session = await seat.open_session()
        seat.halt_disk()
        await taken_in(seat, 0, seat.request(0, session, 1, b"add 1"))
        for _ in range(2 * TURNS_AHEAD_MAX):
            await taken_in(seat, 0, seat.request(0, session, 1, b"add 1"))
        assert not seat.driver.is_behind
        seat.free_disk()
        assert await seat.answer(0, session, 1) == (b"1",)

    seat.play(script)
    assert seat.failures == []


def test_new_keys_are_told_before_anything_is_sealed_with_them(tmp_path: Path) -> None:
    """A turn without Python has effects of Python's rules too. They keep their places among the others."""
    seat = Seat(tmp_path, key_refresh_ms=50, status_interval_ms=5)

    async def script() -> None:
        session = await seat.open_session()
        for timestamp in range(1, 151):
            seat.clients[0].say(seat.request(0, session, timestamp, b"add 1"))
            await seat.answer(0, session, timestamp)  # whoever hears something that is not authentic raises
        assert len(seat.replicas[0].heard(NewKey)) > 1

    seat.play(script)
    assert seat.failures == []


def test_trouble_with_the_disk_begins_and_ends(tmp_path: Path) -> None:
    """Meanwhile the replica says only how it is, and is deaf to the rest, as the rules for a full disk say."""
    seat = Seat(tmp_path)

    async def script() -> None:
        session = await seat.open_session()
        (folder,) = (tmp_path / "storage").iterdir()
        (folder / NEW_FILE).mkdir()
        seat.rewrite_votes()
        await eventually(lambda: seat.driver.trouble is not None)
        seat.clients[0].say(seat.request(0, session, 1, b"add 1"), inspect(seat, 0, 7))
        await eventually(lambda: seat.clients[0].heard(Inspection))
        report = json.loads(seat.clients[0].heard(Inspection)[0].report)
        assert report["storage_trouble"] == f"{folder / 'votes.log'} cannot be written: Is a directory"
        assert seat.proposals() == [1]
        (folder / NEW_FILE).rmdir()
        await eventually(lambda: seat.driver.trouble is None)
        seat.clients[0].say(seat.request(0, session, 2, b"add 1"))
        assert await seat.answer(0, session, 2) == (b"1",), "the first request was lost, as on a line that fails"
        before = seat.turns_of_python
        for timestamp in range(3, 43):
            seat.clients[0].say(seat.request(0, session, timestamp, b"add 1"))
            await seat.answer(0, session, timestamp)
        assert seat.turns_of_python - before < 40, "compiled code takes turns again"

    seat.play(script)
    assert seat.failures == []


def test_a_link_that_stays_with_its_transport_hears_everything_too(tmp_path: Path, links: Any) -> None:
    """It opens while effects of earlier turns wait for the disk."""
    seat = Seat(tmp_path, batches_in_flight=12)
    stray = links.replica(3)

    def heard_by_the_stray() -> list[int]:
        opened = [seat.replicas[2].authenticator.open(frame).message for frame in stray.sent]
        return [message.sequence_number for message in opened if isinstance(message, PrePrepare)]

    async def script() -> None:
        session = await seat.open_session()
        seat.halt_disk()
        await taken_in(seat, 0, seat.request(0, session, 1, b"add 1"))
        seat.assembly.node.link_opened(stray)
        await taken_in(seat, 0, seat.request(0, session, 2, b"add 1"))
        await taken_in(seat, 0, seat.request(0, session, 3, b"add 1"))
        seat.free_disk()
        assert await seat.answer(0, session, 3) == (b"3",)
        assert seat.proposals() == [1, 2, 3, 4]
        assert heard_by_the_stray() == [2, 3, 4]

        seat.assembly.node.link_closed(stray, "gone")
        before = seat.turns_of_python
        for timestamp in range(4, 44):
            seat.clients[0].say(seat.request(0, session, timestamp, b"add 1"))
            await seat.answer(0, session, timestamp)
        assert seat.turns_of_python - before < 40, "compiled code takes turns again"

    seat.play(script)
    assert seat.failures == []


@pytest.mark.parametrize("kind", ["old requests", "questions", "garbage"])
def test_a_client_that_floods_does_not_delay_others(tmp_path: Path, kind: str) -> None:
    seat = Seat(tmp_path)
    count = 4000

    async def script() -> None:
        flood, quiet = seat.clients
        session, other = await seat.open_session(0), await seat.open_session(1)
        seat.clients[0].say(seat.request(0, session, 1, b"add 1"))
        await seat.answer(0, session, 1)
        frames = {"old requests": seat.request(0, session, 1, b"add 1"), "garbage": b"garbage"}
        frames["questions"] = inspect(seat, 0, 1)
        before = flood.link.counters.frames_in
        flood.say(*[frames[kind]] * count)
        quiet.say(seat.request(1, other, 1, b"add 1"))
        await eventually(lambda: len(seat.proposals()) == 4)
        assert flood.link.counters.frames_in - before < count / 2
        assert await seat.answer(1, other, 1) == (b"2",)
        await eventually(lambda: flood.link.counters.frames_in - before == count)

    seat.play(script)
    assert seat.failures == []


def test_frames_that_only_python_knows_may_stand_between_others(tmp_path: Path) -> None:
    seat = Seat(tmp_path)

    async def script() -> None:
        session, other = await seat.open_session(0), await seat.open_session(1)
        peer = seat.replicas[2]
        status = peer.authenticator.seal(Status(0, False, 0, 0, b"", 0, (), 3))
        for timestamp in range(1, 31):
            peer.say(status)
            seat.clients[0].say(
                inspect(seat, 0, 2 * timestamp),
                seat.request(0, session, timestamp, b"add 1"),
                inspect(seat, 0, 2 * timestamp + 1),
            )
            seat.clients[1].say(seat.request(1, other, timestamp, b"add 1"))
            await seat.answer(0, session, timestamp)
            await seat.answer(1, other, timestamp)
        assert [answer.nonce for answer in seat.clients[0].heard(Inspection)] == list(range(2, 62))
        seat.clients[0].say(seat.request(0, session, 31, b"get"))
        assert await seat.answer(0, session, 31) == (b"60",)
        assert seat.assembly.node.who_is_in_view(0, 3_600_000_000) == {3}

    seat.play(script)
    assert seat.failures == []


def test_a_rule_that_raises_stops_the_replica(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Nothing may be concluded from a state in which a rule is broken."""

    def broken(core: Any, sequence_number: int) -> None:
        raise InvariantViolation("two and two are four")

    monkeypatch.setattr(checkpoints, "take", broken)
    seat = Seat(tmp_path, checkpoint_interval=4)

    async def script() -> None:
        session = await seat.open_session()
        for timestamp in range(1, 3):
            seat.clients[0].say(seat.request(0, session, timestamp, b"add 1"))
            await seat.answer(0, session, timestamp)
        seat.clients[0].say(seat.request(0, session, 3, b"add 1"))
        while not seat.failures:
            seat.agree()
            await asyncio.sleep(0.001)
        proposed = len(seat.proposals())
        seat.clients[0].say(seat.request(0, session, 4, b"add 1"))
        await asyncio.sleep(0.05)
        assert len(seat.proposals()) == proposed

    seat.play(script)
    assert [str(failure) for failure in seat.failures] == ["two and two are four"]


def test_a_node_that_was_stopped_takes_no_turn_without_python_either(tmp_path: Path) -> None:
    seat = Seat(tmp_path)

    async def script() -> None:
        session = await seat.open_session()
        for timestamp in range(1, 5):
            seat.clients[0].say(seat.request(0, session, timestamp, b"add 1"))
            await seat.answer(0, session, timestamp)
        proposed = len(seat.proposals())
        seat.assembly.node.stop()
        seat.clients[0].say(seat.request(0, session, 5, b"add 1"))
        await asyncio.sleep(0.05)
        assert len(seat.proposals()) == proposed

    seat.play(script)
    assert seat.failures == []


def test_a_waiting_client_makes_no_turn_need_python(tmp_path: Path) -> None:
    seat = Seat(tmp_path, status_interval_ms=60_000, scrub_interval_ms=0)

    async def script() -> None:
        session, waiting = await seat.open_session(0), seat.clients[1]
        question = Await(waiting.authenticator.client_id, 1, b"get", answer_digest(b"0"))
        await taken_in(seat, 1, waiting.authenticator.seal_read(question))
        turns, alone = seat.driver.turn_counts
        for timestamp in range(1, 51):
            seat.clients[0].say(seat.request(0, session, timestamp, b"add %d" % (timestamp // 50)))
            await seat.answer(0, session, timestamp)
        await eventually(lambda: waiting.heard(ReadReply))
        assert seat.driver.turn_counts[1] - alone >= 0.95 * (seat.driver.turn_counts[0] - turns)

    seat.play(script)
    assert seat.failures == []


def test_who_waits_for_another_answer_is_told_while_others_write(tmp_path: Path) -> None:
    seat = Seat(tmp_path)

    async def script() -> None:
        session, waiting = await seat.open_session(0), seat.clients[1]
        key = waiting.authenticator.client_id
        seat.clients[0].say(seat.request(0, session, 1, b"add 1"))
        await seat.answer(0, session, 1)
        for nonce in range(1, 21):
            known = answer_digest(b"%d" % nonce)
            waiting.say(waiting.authenticator.seal_read(Await(key, nonce, b"get", known)))
            seat.clients[0].say(seat.request(0, session, 2 * nonce, b"get"))
            await seat.answer(0, session, 2 * nonce)
            assert len(waiting.heard(ReadReply)) == nonce - 1, "the answer is the same"
            seat.clients[0].say(seat.request(0, session, 2 * nonce + 1, b"add 1"))
            await seat.answer(0, session, 2 * nonce + 1)
            await eventually(lambda count=nonce: len(waiting.heard(ReadReply)) == count)
        assert [(answer.nonce, answer.answers) for answer in waiting.heard(ReadReply)] == [
            (nonce, ()) for nonce in range(1, 21)
        ]

    seat.play(script)
    assert seat.failures == []
