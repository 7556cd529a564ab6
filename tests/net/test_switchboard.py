"""Links whose sockets compiled code reads and writes. Everything that links have in common is in `test_links`."""

from __future__ import annotations

import os
import socket
from collections.abc import Iterator
from typing import Any

import pytest

from quorate import native
from quorate.net import switchboard
from quorate.net.connection import StreamLink
from quorate.net.links import Dialer, LinkLimits, Rate, listen
from support.needs import NO_NATIVE

if not native.is_used:
    pytest.skip(NO_NATIVE, allow_module_level=True)

from quorate_native import Switchboard

ALICE, BOB = b"a" * 32, b"b" * 32
PLENTY = (1e9, 1e9, 1.0)


def frame(payload: bytes) -> bytes:
    return len(payload).to_bytes(4, "big") + payload


class Board:
    """A switchboard with links to sockets that keep the borders between writes."""

    def __init__(self) -> None:
        self.sockets = Switchboard()
        self.peers: list[socket.socket] = []

    def connect(self, key: bytes = ALICE, rate: tuple[float, float, float] = PLENTY) -> tuple[int, socket.socket]:
        here, there = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        for end in here, there:
            end.setblocking(False)
        self.peers.append(there)
        return self.sockets.admit(here.detach(), None, key, (1000, 1000, 2000), rate), there


@pytest.fixture
def board() -> Iterator[Board]:
    made = Board()
    yield made
    for peer in made.peers:
        peer.close()


def test_what_is_sent_in_one_turn_leaves_in_one_write(board: Board) -> None:
    link, peer = board.connect()

    assert all(board.sockets.send(link, b"%d" % number, False) for number in range(100))
    assert not board.sockets.flush()

    assert peer.recv(1 << 16) == b"".join(frame(b"%d" % number) for number in range(100))
    with pytest.raises(BlockingIOError):
        peer.recv(1)


def test_a_link_with_many_frames_gets_its_share_and_loses_none(board: Board) -> None:
    busy, busy_peer = board.connect(ALICE)
    calm, calm_peer = board.connect(BOB)
    frames = [b"%d" % number for number in range(100)]
    busy_peer.send(b"".join(map(frame, frames)))
    calm_peer.send(frame(b"calm"))

    first = dict(board.sockets.receive(20))
    assert first == {busy: frames[:10], calm: [b"calm"]}
    rest = []
    while board.sockets.flush():
        (received,) = board.sockets.receive(20)
        rest += received[1]
    assert rest == frames[10:]


def test_a_large_frame_is_read_in_one_turn_and_the_next_one_waits() -> None:
    here, there = socket.socketpair()
    with here, there:
        here.setblocking(False)
        there.setblocking(False)
        there.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 20)
        large, sockets = bytes(300 << 10), Switchboard()
        if there.send(frame(large) * 2) < len(frame(large)):
            pytest.skip("net.core.wmem_max is too small")
        link = sockets.admit(here.detach(), None, ALICE, (1 << 20, 1000, 2000), PLENTY)

        assert sockets.receive(20) == [(link, [large])]


def test_every_link_gets_its_turn_though_one_turn_is_too_short(board: Board) -> None:
    links = [board.connect(bytes([number]) * 32) for number in range(10)]
    for _, peer in links:
        peer.send(frame(b"x") * 2)
    received = []
    while len(received) < 20:
        received += [link for link, frames in board.sockets.receive(4) for _ in frames]
        board.sockets.flush()
    assert received == [link for link, _ in links] * 2


def test_a_peer_that_sends_too_fast_waits_on_all_its_links(board: Board) -> None:
    """Dialling more often brings a client no more."""
    slow = (1e9, 10.0, 0.1)
    one, peer = board.connect(ALICE, slow)
    other, other_peer = board.connect(ALICE, slow)
    peer.send(frame(b"x") * 20)
    assert board.sockets.receive(100) == [(one, [b"x"] * 20)]
    ((link, pause, error),) = board.sockets.take_news()
    assert (link, error) == (one, None)
    assert pause is not None
    assert 1.8 < pause < 2

    peer.send(frame(b"y"))
    other_peer.send(frame(b"z"))
    assert board.sockets.receive(100) == [(other, [b"z"])], "what was on its way is not lost, but it is charged"
    assert [link for link, _, _ in board.sockets.take_news()] == [other]
    board.sockets.resume(one)
    assert board.sockets.receive(100) == [(one, [b"y"])]


def test_bytes_of_a_frame_may_come_one_by_one(board: Board) -> None:
    link, peer = board.connect()
    received = []
    for byte in frame(b"") + frame(b"abc") + frame(b"d"):
        peer.send(bytes([byte]))
        received += board.sockets.receive(100)
    assert received == [(link, [b""]), (link, [b"abc"]), (link, [b"d"])]


def test_without_a_spare_descriptor_a_link_stays_with_its_transport(
    members: Any, make_recorder: Any, run: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    def too_many(descriptor: int) -> int:
        raise OSError(24, "Too many open files")

    async def scenario() -> None:
        here, there = make_recorder(), make_recorder()
        listener = await listen("127.0.0.1", 0, members.identity(0), there)
        monkeypatch.setattr(os, "dup", too_many)
        dialer = Dialer(members.identity(1), "127.0.0.1", listener.port, members.keys[0].public_key, here)
        assert isinstance(await here.opened(), StreamLink)
        await there.opened()
        assert here.link.send(b"hello")
        await there.until(lambda recorder: recorder.frames == [b"hello"])
        for end in dialer, listener:
            end.close()
            await end.wait_closed()

    run(scenario())


def test_a_link_that_was_paused_goes_on(
    members: Any, make_recorder: Any, run: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    resumed = []
    resume = switchboard.Switchboard._resume
    monkeypatch.setattr(
        switchboard.Switchboard, "_resume", lambda self, link: (resumed.append(link), resume(self, link))
    )

    async def scenario() -> None:
        here, there = make_recorder(), make_recorder()
        limits = LinkLimits(replica_rate=Rate(1e9, 20_000, burst_seconds=0.001))
        listener = await listen("127.0.0.1", 0, members.identity(0), there, limits)
        dialer = Dialer(members.identity(1), "127.0.0.1", listener.port, members.keys[0].public_key, here)
        await here.opened()
        for count in (100, 200, 300):
            assert all(dialer.send(b"x") for _ in range(100))
            await there.until(lambda recorder, count=count: len(recorder.frames) == count)
        assert len(resumed) >= 2
        for end in dialer, listener:
            end.close()
            await end.wait_closed()

    run(scenario())
