"""The real client, on real links, accepts only what the specification's steps `accept` and `accept_final` allow."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from itertools import combinations_with_replacement
from random import Random
from typing import Any

import pytest
from msgspec.structs import replace

from mutants.catalogue import named
from mutants.mutation import mutated
from quorate.client.aio import AsyncClient
from quorate.client.from_folder import connect
from quorate.messages.protocol import Reply
from specification import agreement
from specification.logic import DIGEST, RESULT, VIEW
from specification.replay_replies import Acceptance, Result
from specification.run import Refused, Run
from support.needs import needs_native

DOUBTFUL, SETTLED = b"doubtful", b"settled"
STANCES = [
    None,
    {"results": (DOUBTFUL,)},
    {"results": (DOUBTFUL,), "is_tentative": True},
    {"results": (DOUBTFUL,), "is_tentative": True, "view": 4},
    {"results": (SETTLED,), "is_tentative": True},
]
"""What a replica replies at first. In the end, all send a final reply with SETTLED."""
PATIENCE = 60


@pytest.fixture(params=["python", pytest.param("compiled", marks=needs_native)])
def counting(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.param == "python":
        monkeypatch.setattr(AsyncClient, "_make_mailbox", lambda client: None)


def follow(heard: Sequence[Reply], accepted: Reply, replicas: int) -> None:
    """Take the steps for these replies, and then the client's. Raises Refused."""
    acceptance = Acceptance(Result.of(accepted), [reply for reply in heard if reply.results == accepted.results])
    run = Run(replicas, (), {VIEW: range(5), DIGEST: ["d"], RESULT: [acceptance.result]})
    for reply in acceptance.replies:
        if reply.is_tentative:
            run.facts[agreement.replied_tentatively].add((reply.replica, acceptance.result, reply.view, "d"))
        else:
            run.facts[agreement.replied].add((reply.replica, acceptance.result, "d"))
    acceptance.take(run)


async def accepts(cluster: Any, client: AsyncClient, operation: bytes, stances: Sequence[Any]) -> bool:
    """Whether the client accepts a result from these replies. Raises Refused if it must not."""
    true: dict[int, Reply] = {}
    heard: list[Reply] = []
    has_arrived = asyncio.Event()

    def twist(reply: Reply) -> Reply | None:
        if reply.results != (b"done " + operation,):
            return reply
        true[reply.replica] = reply
        has_arrived.set()
        if (stance := stances[reply.replica]) is not None:
            heard.append(replace(reply, **stance))
            return heard[-1]
        return None

    for replica in cluster.replicas:
        replica.twist = twist
    result = client.submit(operation)
    await has_arrived.wait()
    for replica in range(len(stances)):  # its answer follows its reply on the link
        await client.inspect(replica, PATIENCE)
    if is_accepted := result.done():
        follow(heard, replace(true[0], results=(result.result(),)), len(stances))
    stances = [{"results": (SETTLED,)}] * len(stances)
    for replica in cluster.replicas:
        for link in replica.links:
            link.send(replica.sealer.seal(twist(true[replica.replica_id])))
    await result
    return is_accepted


async def try_all(fake_cluster: Any, replicas: int, has_read_only_path: bool, expected: int) -> None:
    random, accepted = Random(0), 0
    async with (
        fake_cluster(replicas, has_read_only_path=has_read_only_path) as cluster,
        connect(cluster.path, wait_seconds=PATIENCE) as client,
    ):
        for replica in range(replicas):
            while replica not in client.connected:
                await asyncio.sleep(0.01)
        for case, stances in enumerate(combinations_with_replacement(STANCES, replicas)):
            accepted += await accepts(cluster, client, b"%d" % case, random.sample(stances, replicas))
    assert accepted == expected


@pytest.mark.usefixtures("counting")
@pytest.mark.parametrize(
    ("replicas", "has_read_only_path", "accepted"), [(4, True, 33), (4, False, 36), (7, True, 125)]
)
def test_every_mix_of_replies(fake_cluster, run, replicas, has_read_only_path, accepted) -> None:
    """Four replicas have 70 mixes, and seven have 330. The counts show that the client does not wait for too much."""
    run(try_all(fake_cluster, replicas, has_read_only_path, accepted))


@pytest.mark.parametrize("counting", ["python"], indirect=True)
@pytest.mark.parametrize(
    "name",
    ["f + 1 tentative replies", "a tentative reply counts", "tentative replies of diff", "a client believes one"],
)
def test_a_mutant_is_refused(fake_cluster, run, counting, name) -> None:
    with mutated(named(name)), pytest.raises(Refused):
        run(try_all(fake_cluster, 4, has_read_only_path=False, expected=0))
