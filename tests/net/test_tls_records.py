"""Links over TLS after the handshake. They behave alike, whether Python or compiled code has the socket."""

from __future__ import annotations

import asyncio
import os
import ssl
import warnings
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest

from quorate.auth.certificates import CERTIFICATE_FILE
from quorate.net import links, tls
from quorate.net.handshake import EPHEMERAL_BYTES, Handshake, Role
from quorate.net.links import CLOSED_HERE, CLOSED_THERE, LinkLimits, Listener
from quorate.net.switchboard import Switchboard
from support.deadlines import scaled
from support.needs import needs_native
from support.net.parties import CLIENT, Party, dial, serve, stop

KINDS = ["python", pytest.param("compiled", marks=needs_native)]
each_kind = pytest.mark.parametrize("kind", KINDS)


@pytest.fixture(autouse=True)
def only_given_switchboards(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(links, "switchboard_if_compiled", lambda: None)


def board_of(kind: str) -> Switchboard | None:
    return Switchboard() if kind == "compiled" else None


def frame(payload: bytes) -> bytes:
    return len(payload).to_bytes(4, "big") + payload


class RawClient:
    """A client that decides which bytes of its records it sends, and when."""

    def __init__(self, party: Party, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.party, self.reader, self.writer = party, reader, writer
        self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = party.context(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(self.incoming, self.outgoing)
        self.proof = b""
        """The last record of the handshake. It is not sent yet."""

    async def shake_hands(self) -> None:
        await self._until_done(self.tls.do_handshake)
        text = (self.party.folder / CERTIFICATE_FILE).read_text()
        own = ssl.PEM_cert_to_DER_cert(text[: text.index(ssl.PEM_FOOTER)] + ssl.PEM_FOOTER)
        handshake = Handshake(self.party.identity, Role.DIALER, bytes(EPHEMERAL_BYTES))
        handshake.channel = sha256(own).digest() + sha256(self.tls.getpeercert(binary_form=True)).digest()
        self.writer.write(self.seal(handshake.hello))
        proof = b""
        while handshake.peer is None:
            proof += handshake.feed(await self.read())
        self.proof = self.seal(proof)

    def seal(self, data: bytes) -> bytes:
        self.tls.write(data)
        return self.outgoing.read()

    def farewell(self) -> bytes:
        with suppress(ssl.SSLWantReadError):
            self.tls.unwrap()
        return self.outgoing.read()

    async def read(self) -> bytes:
        """One record. Empty: TLS has ended in good order."""
        return await self._until_done(lambda: self.tls.read(1 << 14))

    async def _until_done(self, step: Callable[[], Any]) -> Any:
        while True:
            with suppress(ssl.SSLWantReadError):
                return step()
            self.writer.write(self.outgoing.read())
            data = await self.reader.read(1 << 16)
            assert data, "the stream has ended without a word of TLS"
            self.incoming.write(data)


@asynccontextmanager
async def connected(
    parties: list[Party], kind: str, handler: Any, **options: Any
) -> AsyncIterator[tuple[Listener, RawClient]]:
    """A listener, and a client that has only its proof left to send."""
    listener = await serve(parties[0], handler, switchboard=board_of(kind), **options)
    client = RawClient(parties[CLIENT], *await asyncio.open_connection("127.0.0.1", listener.port))
    try:
        await client.shake_hands()
        yield listener, client
        assert handler.link.is_compiled == (kind == "compiled")
    finally:
        client.writer.transport.abort()
        await stop(listener)


@each_kind
@pytest.mark.parametrize("other", KINDS)
def test_frames_travel_both_ways_in_order(
    parties: list[Party], make_recorder: Any, run: Any, kind: str, other: str
) -> None:
    frames = [b"", b"a", b"b" * 1000, os.urandom(1_000_000), b"d", *[b"%d" % number for number in range(1000)]]

    async def scenario() -> None:
        here, there = make_recorder(), make_recorder()
        listener = await serve(parties[0], there, switchboard=board_of(other))
        dialer = dial(parties[1], listener.port, here, parties[0], switchboard=board_of(kind))
        link = await there.opened()
        await here.opened()
        assert (here.link.is_compiled, link.is_compiled) == (kind == "compiled", other == "compiled")

        assert all(dialer.send(frame) for frame in frames)
        assert all(link.send(frame) for frame in reversed(frames))
        await there.until(lambda recorder: len(recorder.frames) == len(frames))
        await here.until(lambda recorder: len(recorder.frames) == len(frames))

        assert there.frames == frames
        assert here.frames == frames[::-1]
        assert (here.link.peer.replica_id, there.link.peer.replica_id) == (0, 1)
        counters, total = link.counters, sum(len(frame) + 4 for frame in frames)
        assert (counters.frames_in, counters.bytes_in) == (len(frames), total)
        assert (counters.frames_out, counters.bytes_out) == (len(frames), total)
        await stop(dialer)
        await there.until(lambda recorder: recorder.reasons == [CLOSED_THERE])
        await stop(listener)

    run(scenario())


@each_kind
def test_a_link_gets_new_keys_before_the_old_ones_are_used_up(
    parties: list[Party], make_recorder: Any, run: Any, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    """TLS cannot change them here, so the dialer makes a new link, also when it only receives."""
    monkeypatch.setattr(tls, "_RECORDS_MAX", 20)
    monkeypatch.setattr(links, "_RECONNECT_SECONDS", 0.001)

    async def scenario() -> None:
        here, there = make_recorder(), make_recorder()
        listener = await serve(parties[0], there, switchboard=board_of(kind))
        dialer = dial(parties[1], listener.port, here, parties[0], switchboard=board_of(kind))
        for count in (1, 2, 3):
            await there.opened(count)
            await here.opened(count)
            while len(here.reasons) < count:
                sender = here.link if count == 2 else there.link
                sender.send(b"x" * 20_000)
                await asyncio.sleep(0)
        await here.opened(4)

        assert set(here.reasons) == {"connection lost: its TLS keys are used up; the next connection has new ones"}
        dialer.send(b"goes on")
        await there.until(lambda recorder: recorder.frames[-1:] == [b"goes on"])
        await stop(dialer, listener)

    run(scenario())


@each_kind
def test_records_may_come_with_the_proof_and_byte_by_byte(
    parties: list[Party], make_recorder: Any, run: Any, kind: str
) -> None:
    """So the socket changes hands in the midst of a frame, and of a record."""

    async def scenario() -> None:
        there = make_recorder()
        async with connected(parties, kind, there) as (_, client):
            stream = frame(b"first") + frame(b"second") + frame(b"third")
            whole, rest = client.seal(stream[:12]), client.seal(stream[12:20]) + client.seal(stream[20:])
            client.writer.write(client.proof + whole + rest[:9])
            await there.until(lambda recorder: recorder.frames == [b"first"])
            for byte in rest[9:]:
                client.writer.write(bytes([byte]))
                for _ in range(3):
                    await asyncio.sleep(0)
            await there.until(lambda recorder: recorder.frames == [b"first", b"second", b"third"])

    run(scenario())


SPOILED: dict[str, Callable[[bytes, bytes], bytes]] = {
    "changed": lambda earlier, record: record[:-1] + bytes([record[-1] ^ 1]),
    "repeated": lambda earlier, record: earlier,
    "not encrypted": lambda earlier, record: b"\x17\x03\x03\x00\x24" + frame(bytes(32)),
    "too long": lambda earlier, record: b"\x17\x03\x03\xff\xff",
}


@each_kind
@pytest.mark.parametrize("how", SPOILED)
def test_a_spoiled_record_ends_its_link_and_both_sides_learn_why(
    parties: list[Party], make_recorder: Any, run: Any, kind: str, how: str
) -> None:
    async def scenario() -> None:
        there = make_recorder()
        async with connected(parties, kind, there) as (_, client):
            earlier = client.seal(frame(b"good"))
            client.writer.write(client.proof + earlier)
            await there.until(lambda recorder: bool(recorder.frames))
            client.writer.write(SPOILED[how](earlier, client.seal(frame(b"bad"))))
            await there.until(lambda recorder: bool(recorder.reasons))

            assert there.frames == [b"good"]
            assert there.reasons[0].startswith("connection lost: TLS failed: ")
            with pytest.raises(ssl.SSLError, match=r"(?i)alert"):
                await client.read()

    run(scenario())


@each_kind
def test_the_end_of_tls_ends_the_link_after_all_frames_before_it(
    parties: list[Party], make_recorder: Any, run: Any, kind: str
) -> None:
    """The connection stays open, and there are more frames than one turn takes."""
    frames = [b"%d" % number for number in range(1000)]

    async def scenario() -> None:
        there = make_recorder()
        async with connected(parties, kind, there) as (_, client):
            client.writer.write(client.proof)
            await there.opened()
            client.writer.write(client.seal(b"".join(map(frame, frames))) + client.farewell() + b"and more")
            await there.until(lambda recorder: bool(recorder.reasons))
            assert (there.frames, there.reasons) == (frames, [CLOSED_THERE])

    run(scenario())


@each_kind
def test_a_peer_that_does_not_read_costs_a_bounded_queue_and_delays_nobody(
    parties: list[Party], make_recorder: Any, run: Any, kind: str
) -> None:
    """It has also stopped in the midst of a record. When it reads at last, it gets all that was queued."""
    limits = LinkLimits(queue_bytes_max=1 << 20)

    async def scenario() -> None:
        here, there = make_recorder(), make_recorder()
        async with connected(parties, kind, there, limits=limits) as (listener, client):
            client.writer.write(client.proof + client.seal(frame(b"never whole"))[:-1])
            link, queued = await there.opened(), bytearray()
            while link.counters.dropped < 10:
                payload = len(queued).to_bytes(4, "big") * 25_000
                queued += frame(payload) if link.send(payload) else b""
                await asyncio.sleep(0)
            assert len(queued) - link.counters.bytes_out <= limits.queue_bytes_max

            dialer = dial(parties[1], listener.port, here, parties[0])
            (await here.opened()).send(b"of another")
            await there.until(lambda recorder: recorder.frames == [b"of another"])
            received = bytearray()
            while len(received) < len(queued):
                received += await client.read()
            assert received == queued

            link.send(b"the last")
            link.close()
            assert [await client.read(), await client.read()] == [frame(b"the last"), b""]
            await there.until(lambda recorder: recorder.reasons == [CLOSED_HERE])
            await stop(dialer)

    run(scenario())


@needs_native
def test_ctrl_c_inside_of_tls_reaches_the_program(
    parties: list[Party], make_recorder: Any, new_loop: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    there = make_recorder()

    def interrupt(records: tls.Records, data: bytes) -> None:
        raise KeyboardInterrupt

    async def scenario() -> None:
        async with asyncio.timeout(scaled(20)), connected(parties, "compiled", there) as (_, client):
            client.writer.write(client.proof)
            await there.opened()
            monkeypatch.setattr(tls.Records, "open", interrupt)
            client.writer.write(client.seal(frame(b"lost")))
            await there.until(lambda recorder: bool(recorder.reasons))

    with asyncio.Runner(loop_factory=new_loop) as runner:
        task = runner.get_loop().create_task(scenario())
        with pytest.raises(KeyboardInterrupt):
            runner.get_loop().run_until_complete(task)
        runner.get_loop().run_until_complete(task)
    assert there.reasons == ["connection lost: a signal has interrupted TLS"]


def sockets_lost_by_a_child() -> int:
    def sockets() -> int:
        return sum(path.is_socket() for path in list(Path("/proc/self/fd").iterdir()))

    before = sockets()
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):  # other tests may have left threads
        child = os.fork()
    if child == 0:
        os._exit(before - sockets())
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])


@needs_native
def test_a_process_that_is_forked_inside_of_tls_lets_the_connection_go(
    parties: list[Party], make_recorder: Any, run: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`ssl` lets other threads run, so this is when a program with a busy blocking client is likely to fork."""
    there, closed, open_records = make_recorder(), [], tls.Records.open

    def fork_and_open(records: tls.Records, data: bytes) -> tuple[bytes, bool]:
        closed.append(sockets_lost_by_a_child())
        return open_records(records, data)

    async def scenario() -> None:
        async with connected(parties, "compiled", there) as (_, client):
            client.writer.write(client.proof)
            await there.opened()
            monkeypatch.setattr(tls.Records, "open", fork_and_open)
            client.writer.write(client.seal(frame(b"the parent goes on")))
            await there.until(lambda recorder: recorder.frames == [b"the parent goes on"])
            assert closed[0] >= 1

    run(scenario())


@each_kind
def test_the_unread_replies_of_a_key_are_bounded_together(parties, make_recorder, run, kind):
    async def scenario():
        there, limits = make_recorder(), LinkLimits(unsent_bytes_per_key_max=35 << 20)
        async with connected(parties, kind, there, limits=limits) as (listener, first):
            first.writer.write(first.proof)
            smaller = await there.opened()
            second = RawClient(parties[CLIENT], *await asyncio.open_connection("127.0.0.1", listener.port))
            await second.shake_hands()
            second.writer.write(second.proof)
            await there.until(lambda recorder: recorder.link is not smaller)
            larger = there.link

            for link, megabytes in (smaller, 24), (larger, 31):
                assert all(link.send(bytes(1 << 20)) for _ in range(megabytes))
            await there.until(lambda recorder: recorder.reasons == [links.UNREAD])

            assert (smaller.is_closing, larger.is_closing) == (False, True)
            second.writer.close()

    run(scenario())
