"""The gateway's sockets, with a stand-in for the procedures."""

import asyncio
from contextlib import asynccontextmanager, suppress

import pytest

from quorate.errors import RequestRefused
from quorate.files.nfs import server
from quorate.files.nfs.admission import ALL_PORTS, RESERVED_PORTS
from quorate.files.nfs.request import READ_BYTES_MAX
from quorate.files.nfs.rpc import RECORD_BYTES_MAX, mark_of
from quorate.files.nfs.xdr import Malformed, words
from quorate.local.addresses import LOOPBACK, free_ports


async def echo(record):
    if record == b"nonsense":
        raise Malformed
    if record == b"unknown outcome":
        raise RequestRefused
    return record


def framed(record):
    return mark_of(record) + record


@asynccontextmanager
async def serving(answer=echo, source_ports=ALL_PORTS):
    """Yields what opens a connection and sends some bytes."""
    [port], writers = free_ports(1), []

    async def send(data):
        reader, writer = await asyncio.open_connection(LOOPBACK, port)
        writers.append(writer)
        writer.write(data)
        return reader

    try:
        async with server.listening(answer, LOOPBACK, port, source_ports):
            yield send
    finally:
        for writer in writers:
            writer.transport.abort()


async def is_cut(reader):
    with suppress(ConnectionError):
        return await reader.read(1) == b""
    return True


def test_fragments_are_joined(run):
    async def scenario():
        async with serving() as send:
            reader = await send(words(2) + b"ab" + words(1) + b"c" + framed(b""))
            assert await reader.readexactly(7) == framed(b"abc")

    run(scenario())


@pytest.mark.parametrize(
    "data",
    [words(RECORD_BYTES_MAX + 1), b"GET / HTTP/1.1\r\n", words(0), framed(b"nonsense"), framed(b"unknown outcome")],
    ids=["too large", "HTTP", "empty fragment", "no call", "unknown outcome"],
)
def test_a_connection_is_cut_without_a_reply_and_others_go_on(run, data):
    async def scenario():
        async with serving() as send:
            assert await is_cut(await send(data))
            assert await (await send(framed(b"abc"))).readexactly(7) == framed(b"abc")

    run(scenario())


def test_a_port_that_any_user_can_have_is_refused_with_one_warning(run, caplog):
    async def scenario():
        async with serving(source_ports=RESERVED_PORTS) as send:
            for _ in range(2):
                assert await is_cut(await send(framed(b"abc")))

    caplog.set_level("WARNING", "quorate")
    run(scenario())

    assert [record.message for record in caplog.records] == ["nfs-connection-refused"]


def test_connections_are_bounded(run, monkeypatch):
    async def scenario():
        async with serving() as send:
            assert await (await send(framed(b"abc"))).readexactly(7) == framed(b"abc")
            assert await is_cut(await send(framed(b"abc")))

    monkeypatch.setattr(server, "CONNECTIONS_MAX", 1)
    run(scenario())


@pytest.mark.parametrize("size", [8, 1 << 20])
def test_calls_of_all_connections_wait_for_room_and_none_is_lost(run, size):
    room = server.IN_PROGRESS_BYTES_MAX // max(size, READ_BYTES_MAX)

    async def scenario():
        in_progress, most, is_full, may_end = 0, 0, asyncio.Event(), asyncio.Event()

        async def slowly(record):
            nonlocal in_progress, most
            in_progress += 1
            most = max(most, in_progress)
            if in_progress == room:
                is_full.set()
            await may_end.wait()
            in_progress -= 1
            return b"done"

        async with serving(slowly) as send:
            readers = [await send(framed(bytes(size)) * room) for _ in range(2)]
            await is_full.wait()
            await asyncio.sleep(0.1)  # a server without a bound would go on meanwhile
            may_end.set()
            for reader in readers:
                assert await reader.readexactly(8 * room) == framed(b"done") * room
        assert most == room

    run(scenario())


def test_a_client_that_takes_no_replies_holds_up_only_itself(run):
    async def scenario():
        answered, reply = [], bytes(READ_BYTES_MAX)

        async def at_length(record):
            answered.append(record)
            return reply

        async with serving(at_length) as send:
            await send(framed(b"deaf") * 2000)
            for _ in range(40):
                await (await send(framed(b"other"))).readexactly(4 + len(reply))
            assert 0 < answered.count(b"deaf") < 1000

    run(scenario())


def test_the_end_does_not_wait_for_the_cluster(run):
    async def scenario():
        has_begun = asyncio.Event()

        async def never(record):
            has_begun.set()
            await asyncio.Event().wait()

        async with serving(never) as send:
            await send(framed(b"abc"))
            await has_begun.wait()
        assert not [task for task in asyncio.all_tasks() if "_Connections" in repr(task)]

    run(scenario())


def test_a_connection_with_large_calls_is_heavy_only_beside_another(run):
    async def tell(record):
        return b"%d" % server.IS_HEAVY.get()

    async def is_heavy(connection, size):
        reader, writer = connection
        writer.write(framed(bytes(size)))
        return await reader.readexactly(5) == framed(b"1")

    async def scenario():
        [port] = free_ports(1)
        async with server.listening(tell, LOOPBACK, port, ALL_PORTS):
            copying, listing = [await asyncio.open_connection(LOOPBACK, port) for _ in range(2)]
            calls = [(copying, 60_000), (copying, 60_000), (listing, 100), (copying, 60_000), (listing, 100)]
            assert [await is_heavy(*call) for call in calls] == [False, False, False, True, False]
            for _, writer in copying, listing:
                writer.transport.abort()

    run(scenario())
