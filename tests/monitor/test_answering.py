"""A replica counts for a gateway only while it answers."""

import asyncio
from types import SimpleNamespace

import pytest

from quorate.config import Settings
from quorate.errors import RequestTimeout
from quorate.messages.report import read_report
from quorate.monitor import answering
from support.answers import disk


def test_a_replica_that_is_connected_and_silent_does_not_count(run, monkeypatch, caplog):
    """The answers of replica 0 wait behind large frames, which move. That of replica 1 does not."""
    monkeypatch.setattr(answering, "ASK_SECONDS", 0.001)
    frozen, alone, progress = set(), set(), [0, 7, 0, 0]

    async def inspect(replica_id, timeout):
        await asyncio.sleep(timeout)
        progress[0] += 1
        if replica_id in frozen | {0}:
            raise RequestTimeout("no answer")
        return read_report({"status": "view-change" if replica_id in alone else "normal"})

    async def next_count(count):
        before = count()
        for _ in range(1000):
            await asyncio.sleep(0.001)
            if count() != before:
                break
        return count()

    async def scenario():
        client = SimpleNamespace(
            connected=[0, 1, 2],
            inspections=SimpleNamespace(ask=inspect),
            configuration=SimpleNamespace(replica_count=4),
        )
        client.link_progress, client.next_configuration = progress, asyncio.Event().wait
        with answering.answering(client) as known:
            frozen.add(1)
            assert await next_count(lambda: known.heard) == {0, 2}
            frozen.clear()
            assert await next_count(lambda: known.heard) == {0, 1, 2}
            alone.add(2)
            assert (await next_count(lambda: known.voting), known.heard) == ({0, 1}, {0, 1, 2})
            alone.clear()
            assert await next_count(lambda: known.voting) == {0, 1, 2}

    run(scenario())
    told = sorted((record.fields["peer"], record.message) for record in caplog.records)
    assert told == [(1, "replica-heard-again"), (1, "replica-not-heard"), (3, "replica-not-heard")]


@pytest.mark.parametrize(
    ("silences", "trouble", "expected"),
    [([0, 0, 99], None, True), ([0, 99, 99], None, False), ([0], None, False), ([0, 0, 0], "it is full", False)],
)
def test_a_replica_that_cannot_write_or_hears_no_quorum_does_not_vote(silences, trouble, expected):
    peers = {
        str(peer): {"silent_seconds": seconds, "view": 0, "last_executed": 0} for peer, seconds in enumerate(silences)
    }
    answer = {"status": "normal", "storage_trouble": trouble, "peers": peers}
    assert answering.can_vote(read_report(answer), SimpleNamespace(replica_count=4, settings=Settings())) is expected


@pytest.mark.parametrize(
    "trouble", [{"service_trouble": "it died"}, {"disk": disk(waiting_seconds=9.0)}, {"needs_state": True}]
)
def test_a_replica_that_status_counts_as_failed_does_not_vote(trouble):
    answer = {"status": "normal", **trouble}
    assert not answering.can_vote(read_report(answer), SimpleNamespace(replica_count=4, settings=Settings()))
