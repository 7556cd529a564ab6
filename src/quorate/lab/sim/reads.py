"""Adds the read-only path to plans. It uses its own random stream, so that older seeds give the same plans."""

from __future__ import annotations

from random import Random
from typing import Final

from msgspec.structs import replace

from quorate.lab.adversary.registry import READ_STRATEGIES, READ_STRATEGIES_OF_CLIENTS
from quorate.lab.sim.plan import Plan

SHARE: Final = 0.5
"""Probability that a seed enables the read-only path, and also that a Byzantine node then attacks reads."""


def with_reads(plan: Plan, random: Random, is_on: bool | None, may_lie: bool) -> Plan:
    """Enable the read-only path in a plan if *is_on*, or at random if that is None.

    Byzantine clients may then attack reads, as may traitors if *may_lie*. With a user's service all reads stay ordered,
    since its judge handles only ordered requests.
    """
    drawn = random.random() < SHARE
    if not (drawn if is_on is None else is_on):
        return plan
    clients = tuple(
        replace(client, strategies=(*client.strategies, *_some(READ_STRATEGIES_OF_CLIENTS, random)))
        if client.strategies
        else replace(client, queries=not plan.service)
        for client in plan.clients
    )
    traitors, takeovers = plan.traitors, plan.takeovers
    if may_lie:
        traitors = tuple(
            replace(traitor, strategies=(*traitor.strategies, *_some(READ_STRATEGIES, random))) for traitor in traitors
        )
        takeovers = tuple(
            replace(takeover, strategies=(*takeover.strategies, *_some(READ_STRATEGIES, random)))
            for takeover in takeovers
        )
    settings = replace(plan.settings, read_only_path=True)
    return replace(plan, clients=clients, traitors=traitors, takeovers=takeovers, settings=settings)


def _some(strategies: tuple[str, ...], random: Random) -> tuple[str, ...]:
    return strategies if random.random() < SHARE else ()
