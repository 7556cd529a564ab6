"""The client's side of the access table."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import pytest

from quorate.client.aio import AsyncClient
from quorate.client.from_folder import connect
from quorate.config import Settings
from quorate.core.access import AccessTable
from quorate.errors import PermissionDenied, RequestFailed
from quorate.messages.access import LISTED_MAX, Accepted, Grant, RaiseStateFormat, Refused, encode_access
from quorate.messages.protocol import Outcome, Request

KEY = b"k" * 32
Answer = Callable[[Request], tuple[int, tuple[bytes | None, ...]]]


def answering(table: AccessTable) -> Answer:
    """A replica whose administrator the client is."""
    return lambda request: (
        Outcome.EXECUTED,
        tuple(encode_access(table.execute(operation, 7)) for operation in request.operations),
    )


@pytest.fixture
def with_client(fake_cluster: Any, run: Any) -> Callable[[Callable[[AsyncClient], Any], Callable[[], Answer]], None]:
    """Runs a scenario with a client of four fakes, each of which answers by a function of its own."""

    def go(scenario: Callable[[AsyncClient], Any], make_answer: Callable[[], Answer]) -> None:
        async def all_of_it() -> None:
            async with fake_cluster() as cluster:
                for replica in cluster.replicas:
                    replica.administer = make_answer()
                async with connect(cluster.path) as client:
                    await scenario(client)

        run(all_of_it())

    return go


def tables(count: int = 1) -> Callable[[], Answer]:
    first = Grant(b"%032d" % 0, "first", is_administrator=True)
    others = [Grant(b"%032d" % number, f"c{number}") for number in range(1, count)]
    return lambda: answering(AccessTable([first, *others]))


def test_clients_are_added_listed_and_revoked(with_client: Any) -> None:
    async def scenario(client: AsyncClient) -> None:
        grant = Grant(KEY, "new", is_read_only=True, prefixes=(b"a:",))
        assert await client.access.add(grant) == 7
        assert [row.grant.name for row in await client.access.rows()] == ["first", "new"]
        assert await client.access.revoke(KEY) == 7
        assert [row.revoked_at for row in await client.access.rows()] == [0, 7]
        assert await client.invoke(b"op") == b"done op"

    with_client(scenario, tables())


@pytest.mark.parametrize("is_in_flight", [False, True])
def test_without_a_link_to_the_primary_all_replicas_are_asked_at_once(fake_cluster, run, is_in_flight):
    async def until(condition):
        while not condition():
            await asyncio.sleep(0)

    async def scenario():
        no_retry = Settings(view_change_timeout_ms=3_600_000, view_change_timeout_max_ms=3_600_000)
        async with fake_cluster(settings=no_retry) as cluster, connect(cluster.path) as client:
            for replica in cluster.replicas:
                replica.administer, replica.relay = tables()(), []
            primary = cluster.replicas[0]
            await until(lambda: len(client.connected) == 4)
            await client.access.mark()  # the first request on a link goes to all anyway
            marking = client.access.mark()
            if is_in_flight:
                marking = asyncio.ensure_future(marking)
                await until(lambda: len(primary.requests) == 2)
            await primary.stop()
            await until(lambda: 0 not in client.connected)
            assert await marking == 7

    run(scenario())


def test_a_long_table_comes_in_pieces(with_client: Any) -> None:
    async def scenario(client: AsyncClient) -> None:
        rows = await client.access.rows()
        assert [row.grant.public_key for row in rows] == [b"%032d" % number for number in range(3 * LISTED_MAX)]

    with_client(scenario, tables(3 * LISTED_MAX))


def test_what_the_table_refuses_is_said(with_client: Any) -> None:
    async def scenario(client: AsyncClient) -> None:
        with pytest.raises(PermissionDenied, match="no client with this key"):
            await client.access.revoke(KEY)
        with pytest.raises(PermissionDenied, match="last administrator"):
            await client.access.revoke(b"%032d" % 0)

    with_client(scenario, tables())


def test_who_is_no_administrator(with_client: Any) -> None:
    async def scenario(client: AsyncClient) -> None:
        with pytest.raises(PermissionDenied, match="no administrator"):
            await client.access.rows()

    with_client(scenario, lambda: lambda _: (Outcome.DENIED, ()))


def test_an_answer_to_something_else(with_client: Any) -> None:
    """Replicas of another version, perhaps."""

    async def scenario(client: AsyncClient) -> None:
        with pytest.raises(RequestFailed, match="version"):
            await client.access.rows()

    with_client(scenario, lambda: lambda _: (Outcome.EXECUTED, (encode_access(Accepted(1)),)))


def test_a_mark_is_a_sequence_number(with_client: Any) -> None:
    async def mark(client: AsyncClient) -> None:
        assert await client.access.mark() == 7

    with_client(mark, tables())


def test_the_format_of_the_state_is_raised_or_it_is_said_why_not(with_client: Any) -> None:
    def answer(request: Request) -> tuple[int, tuple[bytes | None, ...]]:
        is_known = request.operations == (encode_access(RaiseStateFormat(2)),)
        return Outcome.EXECUTED, (encode_access(Accepted(9) if is_known else Refused("nobody knows it")),)

    async def scenario(client: AsyncClient) -> None:
        assert await client.access.raise_state_format(2) == 9
        with pytest.raises(PermissionDenied, match="nobody knows it"):
            await client.access.raise_state_format(3)

    with_client(scenario, lambda: answer)
