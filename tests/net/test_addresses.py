"""Looking names up while name servers fail."""

import asyncio
import socket
import threading

import pytest

from quorate.net import addresses
from quorate.net.addresses import HostName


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
    server = NameServer()
    monkeypatch.setattr(socket, "getaddrinfo", server.getaddrinfo)
    yield server
    server.is_back.set()


def test_names_that_hang_are_asked_once_and_hold_up_no_other(run, server, monkeypatch):
    monkeypatch.setattr(addresses, "KNOWN_SECONDS", 0)

    async def scenario():
        server.table["well"] = "127.0.0.2"
        dead = [HostName(f"dead-{number}", 7) for number in range(40)]
        for name in dead * 2:
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(name.addresses(), 0.001)
        assert await HostName("well", 7).addresses() == [("127.0.0.2", 7)]
        assert await HostName("127.0.0.3", 7).addresses() == [("127.0.0.3", 7)]
        assert len(server.asked) == len(set(server.asked))
        for name in dead:
            assert name.is_unanswered
            name.close()

    run(scenario())


@pytest.mark.parametrize("failure", [{}, {"moving": None}], ids=["it hangs", "it is refused"])
def test_the_last_address_is_used_until_lookups_work_again(run, server, monkeypatch, failure):
    monkeypatch.setattr(addresses, "KNOWN_SECONDS", 0.01)

    async def scenario():
        name = HostName("moving", 7)
        server.table = {"moving": None}
        with pytest.raises(socket.gaierror):
            await name.addresses()
        for table in ({"moving": "127.0.0.2"}, failure):
            server.table = table
            assert await name.addresses() == [("127.0.0.2", 7)]
        server.table = {"moving": "127.0.0.3"}
        server.is_back.set()
        for _ in range(1000):
            if await name.addresses() == [("127.0.0.3", 7)]:
                return
        pytest.fail("the old address stays")

    run(scenario())
