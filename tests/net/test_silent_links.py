"""A link that owes an answer and stays silent is dialled again."""

import asyncio
from types import SimpleNamespace

import pytest

from quorate.net.links import Dialer, LinkCounters, LinkLimits, listen
from quorate.net.watchdog import SILENT, Watchdog
from support.net.parties import stop


def test_a_silent_link_is_dialled_again(members, make_recorder, run):
    async def scenario():
        here, there = make_recorder(), make_recorder()
        listener = await listen("127.0.0.1", 0, members.identity(0), there)
        key, limits = members.keys[0].public_key, LinkLimits(silence_seconds=0.05)
        dialer = Dialer(members.client, "127.0.0.1", listener.port, key, here, limits, ping=lambda: b"ping")
        (await here.opened()).send(b"question")
        await here.opened(2)
        await there.until(lambda _: b"ping" in there.frames)
        assert here.reasons == [SILENT]
        await stop(dialer, listener)

    run(scenario())


class Watched:
    """A watchdog, and the counters of its link."""

    def __init__(self):
        self.is_responsive, self.answers_pings, self.pings = True, False, 0
        self.watchdog = Watchdog(self.ping, self.probe)

    def ping(self):
        self.pings += 1
        self.link.counters.bytes_in += self.answers_pings

    async def probe(self):
        return self.is_responsive

    def checks_until_cut(self, sent=1, received=0, progress=0):
        async def count():
            for check in range(1, 100):
                link.counters.bytes_out += sent
                link.counters.bytes_in += received
                link.progress += progress
                if await self.watchdog.is_stuck(link):
                    return check
            return None

        link = self.link = SimpleNamespace(counters=LinkCounters(), progress=0, unsent_bytes=0)
        self.watchdog.reset()
        return asyncio.run(count())


@pytest.mark.parametrize("traffic", [{"sent": 0}, {"received": 1}, {"progress": 1}], ids=str)
def test_idle_and_slow_links_are_left_alone(traffic):
    watched = Watched()
    assert (watched.checks_until_cut(**traffic), watched.pings) == (None, 0)


def test_a_peer_that_is_too_busy_for_new_connections_keeps_its_link():
    watched = Watched()
    watched.is_responsive = False
    assert watched.checks_until_cut() is None


def test_a_peer_that_only_answers_pings_keeps_its_link():
    watched = Watched()
    watched.answers_pings = True
    assert watched.checks_until_cut() is None


def test_the_limit_doubles_until_a_link_works():
    watched = Watched()
    assert [watched.checks_until_cut() for _ in range(3)] == [5, 10, 20]
    watched.checks_until_cut(received=1)
    assert watched.checks_until_cut() == 5
