"""Looking names up while name servers fail."""

import asyncio
import socket
import threading

import pytest

from quorate.errors import QuorateError
from quorate.net import addresses, waiting
from quorate.net.addresses import HostName, addresses_of, host_name
from quorate.net.links import Dialer, listen
from quorate.net.probe import probe
from quorate.net.waiting import wait_for_address


class NameServer:
    """Answers from a table. A name that is not in it hangs until `is_back` is set."""

    def __init__(self):
        self.table, self.asked, self.is_back = {}, [], threading.Event()
        self._numeric = socket.getaddrinfo

    def getaddrinfo(self, host, port, flags, **named):
        if not flags:
            self.asked.append(host)
            if host not in self.table:
                self.is_back.wait()
            host = self.table.get(host) or "unknown"
        return self._numeric(host, port, flags=socket.AI_NUMERICHOST, **named)


@pytest.fixture
def server(monkeypatch):
    host_name.cache_clear()
    server = NameServer()
    monkeypatch.setattr(socket, "getaddrinfo", server.getaddrinfo)
    yield server
    server.is_back.set()
    host_name.cache_clear()


def test_names_that_hang_are_asked_once_and_hold_up_no_other(run, server, monkeypatch):
    monkeypatch.setattr(addresses, "KNOWN_SECONDS", 0)

    async def scenario():
        server.table["well"] = "127.0.0.2"
        dead = [HostName(f"dead-{number}") for number in range(40)]
        for name in dead * 2:
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(name.addresses(), 0.001)
        assert await addresses_of("well", 7) == [("127.0.0.2", 7)]
        assert await addresses_of("127.0.0.3", 7) == [("127.0.0.3", 7)]
        assert len(server.asked) == len(set(server.asked))
        for name in dead:
            assert name.is_unanswered

    run(scenario())


@pytest.mark.parametrize("failure", [{}, {"moving": None}], ids=["it hangs", "it is refused"])
def test_the_last_address_is_used_until_lookups_work_again(run, server, monkeypatch, failure):
    monkeypatch.setattr(addresses, "KNOWN_SECONDS", 0.01)

    async def scenario():
        server.table = {"moving": None}
        with pytest.raises(socket.gaierror):
            await addresses_of("moving", 7)
        for table in ({"moving": "127.0.0.2"}, failure):
            server.table = table
            assert await addresses_of("moving", 7) == [("127.0.0.2", 7)]
        server.table = {"moving": "127.0.0.3"}
        server.is_back.set()
        for _ in range(1000):
            if await addresses_of("moving", 7) == [("127.0.0.3", 7)]:
                return
        pytest.fail("the old address stays")

    run(scenario())


@pytest.mark.parametrize("failure", [{}, {"localhost": None}], ids=["it hangs", "it is refused"])
def test_new_listeners_dialers_and_probes_use_known_addresses(
    run, server, members, make_recorder, monkeypatch, failure
):
    monkeypatch.setattr(addresses, "KNOWN_SECONDS", 0.01)

    async def configuration():
        own, other, recorder = members.identity(0), members.identity(1), make_recorder()
        listener = await listen("localhost", 0, own, make_recorder())
        dialer = Dialer(other, "localhost", listener.port, own.public_key, recorder)
        await recorder.opened()
        assert (await probe(other, "localhost", listener.port, None)).public_key == own.public_key
        for end in (dialer, listener):
            end.close()
            await end.wait_closed()

    for table in ({"localhost": "127.0.0.2"}, failure):
        server.table = table
        run(configuration())


@pytest.mark.parametrize("failure", [{}, {"late": None}], ids=["it hangs", "it is refused"])
def test_the_wait_for_a_name_is_logged_once_and_can_be_limited(run, server, monkeypatch, caplog, failure):
    monkeypatch.setattr(waiting, "RETRY_SECONDS", 0.01)

    async def scenario():
        server.table = failure
        unlimited = asyncio.create_task(wait_for_address("late"))
        while not caplog.records:
            await asyncio.sleep(0.05)
        with pytest.raises(QuorateError, match=r"late cannot be listened on \(the lookup failed"):
            await wait_for_address("late", 0)
        assert not unlimited.done()
        server.table = {"late": "127.0.0.2"}
        server.is_back.set()
        await unlimited

    run(scenario())
    assert caplog.messages == ["waiting-for-address"]
