"""Links on loopback, with real sockets."""

from __future__ import annotations

import asyncio
import socket
from contextlib import ExitStack
from typing import Any

import pytest

from quorate.errors import ConfigurationError
from quorate.messages.reasons import Code
from quorate.net.framing import client_frame_bytes_max_of, frame_bytes_max_of
from quorate.net.links import CLOSED_HERE, CLOSED_THERE, LINKS_OPENED, REPLACED, Dialer, LinkLimits, Listener, listen
from quorate.net.probe import probe

CLIENT, STRANGER = 4, 5


class Attempts:
    """A source of jitter that lets a test wait until dialing failed so many times."""

    def __init__(self) -> None:
        self.count = 0
        self._changed = asyncio.Event()

    def __call__(self) -> float:
        self.count += 1
        self._changed.set()
        return 0.0

    async def failed(self, count: int = 1) -> None:
        while self.count < count:
            self._changed.clear()
            await self._changed.wait()


async def stop(*ends: Listener | Dialer) -> None:
    for end in ends:
        end.close()
    for end in ends:
        await end.wait_closed()


def dial(members: Any, member: int, port: int, handler: Any, expected: int = 0, **options: Any) -> Dialer:
    key = members.keys[expected].public_key
    return Dialer(members.identity(member), "127.0.0.1", port, key, handler, **options)


def test_frames_travel_both_ways_in_order(members: Any, make_recorder: Any, run: Any) -> None:
    frames = [b"", b"a", b"b" * 1000, b"c" * 1_000_000, b"d"]

    async def scenario() -> None:
        here, there = make_recorder(), make_recorder()
        listener = await listen("127.0.0.1", 0, members.identity(0), there)
        dialer = dial(members, 1, listener.port, here)
        link = await there.opened()
        await here.opened()

        assert all(dialer.send(frame) for frame in frames)
        assert all(link.send(frame) for frame in reversed(frames))
        await there.until(lambda recorder: len(recorder.frames) == len(frames))
        await here.until(lambda recorder: len(recorder.frames) == len(frames))

        assert there.frames == frames
        assert here.frames == frames[::-1]
        assert (here.link.peer.replica_id, there.link.peer.replica_id) == (0, 1)
        total = sum(map(len, frames)) + 4 * len(frames)
        counters = there.link.counters
        assert (counters.frames_in, counters.bytes_in) == (len(frames), total)
        assert (counters.frames_out, counters.bytes_out) == (len(frames), total)
        assert (counters.dropped, counters.refused) == (0, 0)
        await stop(dialer, listener)

    run(scenario())


def test_a_taken_port_is_a_clear_error(members: Any, make_recorder: Any, run: Any) -> None:
    async def scenario() -> None:
        listener = await listen("127.0.0.1", 0, members.identity(0), make_recorder())
        address = f"127.0.0.1:{listener.port}"

        with pytest.raises(ConfigurationError, match=f"{address} is taken: .*choose another port"):
            await listen("127.0.0.1", listener.port, members.identity(1), make_recorder())
        await stop(listener)

    run(scenario())


def test_an_address_of_another_machine_is_a_clear_error(members: Any, make_recorder: Any, run: Any) -> None:
    async def scenario() -> None:
        with pytest.raises(ConfigurationError, match=r"192\.0\.2\.1:7000 cannot be listened on"):
            await listen("192.0.2.1", 7000, members.identity(0), make_recorder())

    run(scenario())


def test_a_key_that_is_no_members_cannot_make_links(members: Any, make_recorder: Any, run: Any) -> None:
    async def scenario() -> None:
        with pytest.raises(ConfigurationError, match="is not in the cluster's configuration"):
            await listen("127.0.0.1", 0, members.identity(STRANGER), make_recorder())

    run(scenario())


def test_a_link_that_the_listener_lost_is_dialed_again(members: Any, make_recorder: Any, run: Any) -> None:
    async def scenario() -> None:
        here, there = make_recorder(), make_recorder()
        listener = await listen("127.0.0.1", 0, members.identity(0), there)
        port = listener.port
        attempts = Attempts()
        dialer = dial(members, CLIENT, port, here, jitter=attempts)
        await here.opened()
        await there.opened()

        await stop(listener)
        await here.until(lambda recorder: recorder.reasons == [CLOSED_THERE])
        assert not dialer.send(b"lost"), "nothing is queued for a link that is not there"
        assert dialer.dropped == 1
        listener = await listen("127.0.0.1", port, members.identity(0), there)
        await here.opened(2)

        assert dialer.send(b"found")
        await there.until(lambda recorder: recorder.frames == [b"found"])
        assert attempts.count, "the delays are spread by the source that was given"
        assert dialer.counters[LINKS_OPENED] == 2
        await stop(dialer, listener)

    run(scenario())


def test_a_dialer_says_why_it_cannot_connect(members: Any, make_recorder: Any, run: Any) -> None:
    async def scenario() -> None:
        listener = await listen("127.0.0.1", 0, members.identity(0), make_recorder())
        port = listener.port
        await stop(listener)
        attempts = Attempts()
        dialer = dial(members, CLIENT, port, make_recorder(), jitter=attempts)
        await attempts.failed(2)

        assert dialer.failure == "Connection refused"
        assert dialer.link is None
        assert dialer.counters["Connection refused"] >= 2
        await stop(dialer)

    run(scenario())


@pytest.mark.parametrize("takes_connections", [False, True])
def test_an_address_that_says_nothing_does_not_hide_the_next_one(
    members: Any, make_recorder: Any, run: Any, monkeypatch: pytest.MonkeyPatch, takes_connections: bool
) -> None:
    """A name may have an IPv6 address in a network that drops IPv6, or where another program listens."""

    async def scenario() -> None:
        here, there = make_recorder(), make_recorder()
        listener = await listen("127.0.0.1", 0, members.identity(0), there)
        addresses = [("127.0.0.2", listener.port), ("127.0.0.1", listener.port)]
        asked = []

        async def resolve(host: str, port: int) -> list[tuple[str, int]]:
            asked.append((host, port))
            return list(addresses)

        monkeypatch.setattr("quorate.net.links.addresses_of", resolve)
        monkeypatch.setattr("quorate.net.probe.addresses_of", resolve)
        monkeypatch.setattr("quorate.net.probe.PROBE_SECONDS", 2)
        with socket.socket() as silent, ExitStack() as stack:
            silent.bind(addresses[0])
            silent.listen(0)
            for _ in range(0 if takes_connections else 4):  # once its queue is full, the system drops what comes
                caller = stack.enter_context(socket.socket())
                caller.setblocking(False)
                caller.connect_ex(addresses[0])
            dialer = dial(members, CLIENT, listener.port, here, limits=LinkLimits(handshake_seconds=0.5))
            await here.opened()
            hello = await probe(members.identity(1), "127.0.0.1", listener.port, None)
            assert hello.public_key == members.identity(0).public_key

        assert asked[0] == ("127.0.0.1", listener.port)
        await stop(dialer, listener)

    run(scenario())


def test_a_member_with_the_configuration_of_another_incarnation_is_refused(
    members: Any, make_members: Any, make_recorder: Any, run: Any
) -> None:
    async def scenario() -> None:
        there = make_recorder()
        listener = await listen("127.0.0.1", 0, members.identity(0), there)
        attempts = Attempts()
        dialer = dial(make_members(incarnation="2" * 32), CLIENT, listener.port, make_recorder(), jitter=attempts)
        await attempts.failed()

        assert "another cluster or incarnation" in dialer.failure
        assert any("another cluster or incarnation" in reason for reason in listener.counters)
        assert there.links == []
        await stop(dialer, listener)

    run(scenario())


def test_a_replica_has_one_link_and_a_newer_one_takes_its_place(members: Any, make_recorder: Any, run: Any) -> None:
    """The old one may be dead without our knowing it."""

    async def scenario() -> None:
        first, second, there = make_recorder(), make_recorder(), make_recorder()
        listener = await listen("127.0.0.1", 0, members.identity(0), there)
        one = dial(members, 1, listener.port, first)
        await there.opened()
        old = there.link
        one_link = await first.opened()
        other = dial(members, 1, listener.port, second)
        await there.opened(2)
        await there.until(lambda recorder: recorder.reasons == [REPLACED])

        assert old.is_closing
        assert not old.send(b"x")
        await first.until(lambda recorder: recorder.reasons == [CLOSED_THERE])
        assert one_link.is_closing
        one.close()
        await stop(one, other, listener)

    run(scenario())


@pytest.mark.parametrize(
    ("limits", "code"),
    [(LinkLimits(links_per_client_max=2), Code.TOO_MANY_CONNECTIONS), (LinkLimits(files_max=2), Code.TOO_MANY_FILES)],
)
def test_the_processes_of_one_client_have_links_of_their_own_up_to_a_limit(
    limits: LinkLimits, code: Code, members: Any, make_recorder: Any, run: Any
) -> None:
    async def scenario() -> None:
        there = make_recorder()
        listener = await listen("127.0.0.1", 0, members.identity(0), there, limits)
        recorders = [make_recorder() for _ in range(5)]
        dialers = [dial(members, CLIENT, listener.port, recorder) for recorder in recorders]
        while sum(dialer.reason.code is code for dialer in dialers) < 3:
            await asyncio.sleep(0.01)
        assert (listener.counters[LINKS_OPENED], there.reasons) == (2, [])

        next(dialer for dialer in dialers if dialer.link is not None).close()
        while listener.counters[LINKS_OPENED] < 3:
            await asyncio.sleep(0.01)
        await stop(*dialers, listener)

    run(scenario())


def test_both_ends_see_a_large_frame_move(members: Any, make_recorder: Any, run: Any) -> None:
    async def scenario() -> None:
        here, there = make_recorder(), make_recorder()
        listener = await listen("127.0.0.1", 0, members.identity(0), there)
        dialer = dial(members, 1, listener.port, here)
        ends = [await here.opened(), await there.opened()]
        assert [end.progress for end in ends] == [0, 0]

        assert dialer.send(bytes(12 << 20))
        seen: list[set[int]] = [set(), set()]
        while not there.frames:
            await asyncio.sleep(0)
            for end, numbers in zip(ends, seen, strict=True):
                numbers.add(end.progress)
        assert all(len(numbers - {0}) > 1 for numbers in seen)
        assert [end.progress for end in ends] == [0, 0]
        assert there.link.brings_bytes
        await stop(dialer, listener)

    run(scenario())


def test_closing_a_link_delivers_what_is_queued(members: Any, make_recorder: Any, run: Any) -> None:
    async def scenario() -> None:
        here, there = make_recorder(), make_recorder()
        listener = await listen("127.0.0.1", 0, members.identity(0), there)
        dialer = dial(members, CLIENT, listener.port, here)
        link = await here.opened()
        await there.opened()

        dialer.send(b"last words")
        dialer.close()
        await dialer.wait_closed()
        await there.until(lambda recorder: recorder.reasons == [CLOSED_THERE])

        assert there.frames == [b"last words"]
        assert here.reasons == [CLOSED_HERE]
        assert not link.send(b"too late")
        assert link.counters.dropped == 1
        await stop(listener)

    run(scenario())


def test_a_handler_that_raises_loses_its_link_and_the_defect_is_reported(
    members: Any, make_recorder: Any, run: Any
) -> None:
    class Defective(make_recorder):  # type: ignore[misc]
        def frames_received(self, link: Any, frames: list[bytes]) -> None:
            raise ArithmeticError("a defect")

    async def scenario() -> None:
        here, there = make_recorder(), Defective()
        reported: list[Any] = []
        asyncio.get_running_loop().set_exception_handler(lambda _, context: reported.append(context["exception"]))
        listener = await listen("127.0.0.1", 0, members.identity(0), there)
        dialer = dial(members, CLIENT, listener.port, here)
        await here.opened()

        dialer.send(b"x")
        await there.until(lambda recorder: bool(recorder.reasons))

        assert [type(error) for error in reported] == [ArithmeticError]
        await stop(dialer, listener)

    run(scenario())


def test_a_frame_that_the_peer_would_refuse_is_not_sent(members: Any, make_recorder: Any, run: Any) -> None:
    async def scenario() -> None:
        here, there = make_recorder(), make_recorder()
        listener = await listen("127.0.0.1", 0, members.identity(0), there)
        dialer = dial(members, CLIENT, listener.port, here)
        link = await here.opened()
        await there.opened()
        limit = client_frame_bytes_max_of(members.configuration)

        assert not link.send(bytes(limit + 1))
        assert link.counters.refused == 1
        assert link.send(bytes(limit))
        assert there.link.send(bytes(limit + 1)), "a replica may send a client more than the client may send"
        assert not there.link.send(bytes(frame_bytes_max_of(members.configuration) + 1))
        await there.until(lambda recorder: len(recorder.frames) == 1)
        await here.until(lambda recorder: len(recorder.frames) == 1)
        await stop(dialer, listener)

    run(scenario())


def test_a_listener_that_is_closed_says_so(members: Any, make_recorder: Any, run: Any) -> None:
    async def scenario() -> None:
        listener = await listen("127.0.0.1", 0, members.identity(0), make_recorder())
        await stop(listener)
        listener.close()

        with pytest.raises(ConfigurationError, match="the listener is closed"):
            _ = listener.port

    run(scenario())


def test_closing_does_not_wait_for_a_connection_that_ended_without_a_word(members: Any, make_recorder: Any) -> None:
    """If connecting is cancelled, uvloop closes the connection and does not tell its protocol, which may be a link."""

    async def scenario() -> None:
        loop = asyncio.get_running_loop()
        connect = loop.create_connection

        async def connect_as_uvloop(*arguments: Any) -> None:
            transport, _ = await connect(*arguments)
            try:
                await asyncio.Event().wait()
            finally:
                transport.set_protocol(asyncio.Protocol())
                transport.abort()

        loop.create_connection = connect_as_uvloop  # type: ignore[method-assign, assignment]
        here, there = make_recorder(), make_recorder()
        listener = await listen("127.0.0.1", 0, members.identity(0), there)
        dialer = dial(members, 1, listener.port, here)
        await here.opened()
        await asyncio.wait_for(stop(dialer, listener), 10)

    asyncio.run(scenario())
