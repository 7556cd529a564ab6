"""Collects all replicas' status reports, and measures their lag."""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine
from typing import Final

from msgspec.structs import asdict, replace

from quorate.client.aio import AsyncClient
from quorate.client.inspection import NoReport
from quorate.core.quorum import quorums_of
from quorate.errors import RequestFailed
from quorate.monitor.answers import Answer, NoAnswer
from quorate.monitor.diagnosis import DAY, confirmed
from quorate.runtime.health.hearing import LAG_SECONDS
from quorate.runtime.health.readiness import LAG_MAX, why_not_voting

CATCH_UP_SECONDS: Final = 0.5
_AGAIN_SECONDS: Final = 0.05
_Ask = Callable[[AsyncClient, int, float], Awaitable[Answer | NoAnswer]]


async def ask_all(client: AsyncClient, timeout: float) -> list[Answer | NoAnswer]:
    """Send INSPECT to every replica, and return each one's report or failure. It starts over after a reconfiguration,
    so the result matches `client.configuration`."""
    return await _in_one_configuration(client, lambda: _ask_each(client, timeout, _ask_one))


async def ask_all_uncached(client: AsyncClient, timeout: float) -> list[Answer | NoAnswer]:
    """Like `ask_all`, but wait for reports that were built after this call began. Replicas cache theirs briefly."""
    return await _in_one_configuration(client, lambda: _ask_each(client, timeout, _ask_uncached))


async def class_versions_of(client: AsyncClient, timeout: float) -> tuple[str | None, list[str], dict[str, str]]:
    """What f + 1 replicas report: the version of the classes in force or None, those stored, and their libraries."""
    answers = [one for one in await ask_all(client, timeout) if isinstance(one, Answer)]
    quorums = quorums_of(client.configuration.replica_count)
    in_force = confirmed([[one.class_version] for one in answers if one.class_version], quorums)
    releases = Counter(release for one in answers for release in one.libraries.items())
    libraries = dict(sorted(release for release, count in releases.items() if count >= quorums.weak))
    return min(in_force, default=None), confirmed([one.class_versions for one in answers], quorums), libraries


async def _ask_each(client: AsyncClient, timeout: float, ask: _Ask) -> list[Answer | NoAnswer]:
    replicas = range(client.configuration.replica_count)
    return await asyncio.gather(*(ask(client, replica_id, timeout) for replica_id in replicas))


async def _in_one_configuration(
    client: AsyncClient, ask: Callable[[], Coroutine[None, None, list[Answer | NoAnswer]]]
) -> list[Answer | NoAnswer]:
    while True:
        configuration = client.configuration
        asking, changed = asyncio.create_task(ask()), asyncio.create_task(client.next_configuration())
        try:
            await asyncio.wait((asking, changed), return_when=asyncio.FIRST_COMPLETED)
        finally:
            asking.cancel()
            changed.cancel()
        if client.configuration is configuration:
            return asking.result()


async def survey(client: AsyncClient, timeout: float) -> list[Answer | NoAnswer]:
    """Collect all replicas' reports, each with its `lag`: the batches by which it trails f + 1 replicas.

    Answers are given at different moments, between which a busy cluster executes hundreds of batches. So a replica
    that seems to lag is asked again, until it has those batches or they are overdue. `lag_seconds` says for how long
    it was seen to lack them."""
    return await _in_one_configuration(client, lambda: _survey(client, timeout))


async def _survey(client: AsyncClient, timeout: float) -> list[Answer | NoAnswer]:
    count = client.configuration.replica_count
    answers = await _ask_each(client, timeout, _ask_one)
    reached = sorted(map(_executed, answers), reverse=True)[quorums_of(count).weak - 1]
    asking = (_with_lag(client, replica_id, answer, reached, timeout) for replica_id, answer in enumerate(answers))
    return await asyncio.gather(*asking)


async def _with_lag(
    client: AsyncClient, replica_id: int, answer: Answer | NoAnswer, reached: int, timeout: float
) -> Answer | NoAnswer:
    began, seconds = time.monotonic(), 0.0
    while not isinstance(answer, NoAnswer):
        lag = max(0, reached - _executed(answer))
        is_out = why_not_voting(answer) is not None  # it counts as failed anyway
        if not lag or is_out or seconds >= (CATCH_UP_SECONDS if lag > LAG_MAX else LAG_SECONDS):
            return replace(answer, lag=lag, lag_seconds=round(seconds, 3) if lag else 0.0)
        await asyncio.sleep(_AGAIN_SECONDS)
        seconds = time.monotonic() - began  # before the question, so that a slow answer is not taken for lag
        answer = await _ask_one(client, replica_id, timeout)
    return answer


def _executed(answer: Answer | NoAnswer) -> int:
    return 0 if isinstance(answer, NoAnswer) else answer.last_executed


async def _ask_uncached(client: AsyncClient, replica_id: int, timeout: float) -> Answer | NoAnswer:
    """Return a report that is newer than the replica's first answer. Each new report has a later uptime."""
    end = time.monotonic() + timeout
    first = answer = await _ask_one(client, replica_id, timeout)
    while isinstance(first, Answer) and isinstance(answer, Answer) and answer.uptime_seconds == first.uptime_seconds:
        await asyncio.sleep(_AGAIN_SECONDS)
        if (left := end - time.monotonic()) <= 0:
            return NoAnswer(f"replica {replica_id} sent no new report within {timeout:g} seconds")
        answer = await _ask_one(client, replica_id, left)
    return answer


async def _ask_one(client: AsyncClient, replica_id: int, timeout: float) -> Answer | NoAnswer:
    try:
        report = await client.inspections.ask(replica_id, timeout)
    except NoReport as error:
        return NoAnswer(str(error), error.code)
    except RequestFailed as error:
        return NoAnswer(str(error))
    return Answer(
        **asdict(report),
        clock_ahead_us=None if report.clock_us is None else report.clock_us - time.time_ns() // 1000,
        certificate_days=None if report.certificate_expires is None else days_until(report.certificate_expires),
    )


def days_until(moment: int) -> int:
    """Whole days from now until a time in seconds since 1970."""
    return max(0, moment - int(time.time())) // DAY
