"""Adds large values to plans. It uses its own random stream, so that older seeds give the same runs."""

from __future__ import annotations

from random import Random
from typing import Final

from msgspec.structs import replace

from quorate.lab.sim.plan import Plan

SHARE: Final = 0.3
"""Fraction of runs with large values."""


def enlarged(plan: Plan, service: str, random: Random) -> Plan:
    """Return the plan with *service* set. For the register service, sometimes also enable large values.

    The settings for digest replies and separate request transmission are then chosen at random.
    """
    if random.random() >= SHARE or service:
        return replace(plan, service=service)
    share = random.choice((0.05, 0.2, 0.6))
    settings = replace(plan.settings, digest_replies=random.random() < 0.8, separate_requests=random.random() < 0.8)
    clients = tuple(replace(client, large_share=share) for client in plan.clients)
    return replace(plan, settings=settings, clients=clients)
