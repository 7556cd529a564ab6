"""REQ-5: the replicated tables stay small, whatever clients ask for, and who asks again gets the whole result."""

from __future__ import annotations

import pytest

from quorate.config import Settings
from quorate.core import large_results
from quorate.core.ports import Context
from quorate.core.quorum import designated_of
from quorate.core.tables import encode_snapshot
from quorate.messages.digests import reply_digest
from quorate.messages.protocol import Outcome
from support.core.group import Group

BIG = bytes(1 << 20)


def big_group(state_format: int = 2, replica_count: int = 4) -> Group:
    """`big` is answered with a mebibyte."""
    group = Group(replica_count, Settings(checkpoint_interval=4, read_only_path=False))
    for number, service in enumerate(group.services):
        inner = service.execute
        group.core(number).tables.state_format = state_format

        def execute(operation: bytes, context: Context, inner: object = inner) -> bytes:
            return BIG if operation == b"big" else inner(operation, context)  # type: ignore[operator]

        service.execute = execute  # type: ignore[method-assign]
    return group


@pytest.mark.parametrize("state_format", [1, 2])
def test_req_5_one_client_does_not_fill_the_replicated_tables(state_format: int) -> None:
    """Eight of its sessions got a mebibyte each; it may have 64."""
    group = big_group(state_format)
    for number in range(1, 9):
        session = group.open_session(timestamp=number)
        group.submit(group.request((b"big",), session, 1))
    tables = encode_snapshot(group.core(1).tables.snapshot())
    assert len(tables) < 8_000 if state_format == 2 else len(tables) > 8 * len(BIG)


@pytest.mark.parametrize(
    ("replica_count", "turns"), [(4, [{1}, {2}, {3}, {0, 1, 2, 3}]), (7, [{1, 2}, {3, 4}, {5, 6}, set(range(7))])]
)
def test_dig_5_who_asks_again_gets_very_large_results_from_f_replicas_in_turn(
    replica_count: int, turns: list[set[int]]
) -> None:
    """*turns* count from the replica that has sent them first."""
    group = big_group(replica_count=replica_count)
    session = group.open_session()
    for timestamp in (1, 2):
        frame = group.request((b"big",), session, timestamp)
        group.submit(frame, 0)
        first = designated_of(group.clients[0].client_id, session, timestamp, replica_count)
        for turn in [*turns, turns[-1]]:
            group.replies.clear()
            group.now += 250_000
            group.submit(frame)
            said = {(sender - first) % replica_count: reply.results for sender, reply in group.replies}
            digest = reply_digest(Outcome.EXECUTED, (BIG,))
            assert said == {place: (BIG,) if place in turn else digest for place in range(replica_count)}
            group.replies.clear()
            group.now += 100_000
            group.submit(frame)
            assert {reply.results for _, reply in group.replies} == {digest}, "so close a copy is no repetition"


@pytest.mark.parametrize("reason", ["it started again", "others' results took its room"])
def test_req_5_a_replica_that_has_it_no_more_vouches_by_its_digest(
    monkeypatch: pytest.MonkeyPatch, reason: str
) -> None:
    group = big_group()
    session = group.open_session()
    frame = group.request((b"big",), session, 1)
    if reason != "it started again":
        monkeypatch.setattr(large_results, "BYTES_MAX", len(BIG))
    group.submit(frame)
    other = group.open_session(timestamp=2)
    for timestamp in (1, 2, 3, 4):
        group.submit(group.request((b"big" if timestamp == 1 else b"add 1",), other, timestamp))
    if reason == "it started again":
        group.restart(1)
    group.replies.clear()
    group.receive(1, frame)
    ((_, reply),) = group.replies
    assert reply.results == reply_digest(Outcome.EXECUTED, (BIG,))
