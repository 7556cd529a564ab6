"""Simulations with the default settings. The choice uses its own random stream, so that older seeds can still be
reproduced (`quorate sim --settings drawn`)."""

from __future__ import annotations

from random import Random
from typing import Any, Final, TypeVar

from msgspec import Struct
from msgspec.structs import replace

from quorate.config import Settings
from quorate.lab.sim.plan import Plan, time_to_heal

SHARE: Final = 0.65
"""Probability that a seed uses the default settings, if its profile allows them. Overall, over half of seeds do."""
BUSY_SHARE: Final = 0.2
"""Fraction of the runs with default settings that have enough requests to pass several checkpoints."""
FACTOR_MAX: Final = 20
"""Maximum factor by which a run is lengthened to suit the default timeouts. Even idle replicas cost CPU time."""

Timed = TypeVar("Timed", bound=Struct)


def with_default_settings(plan: Plan, random: Random) -> Plan:
    """Return the plan with default settings, scaling its fault times to the longer timeouts."""
    settings = Settings(read_only_path=plan.settings.read_only_path)  # `with_reads` turns it on
    factor = min(max(1, settings.view_change_timeout_ms // plan.settings.view_change_timeout_ms), FACTOR_MAX)
    clients = tuple(_later(client, factor, "think") for client in plan.clients)
    if random.random() < BUSY_SHARE:
        requests = 3 * settings.checkpoint_interval // sum(1 for client in clients if not client.strategies)
        think = plan.safety * factor // requests
        clients = tuple(one if one.strategies else replace(one, requests=requests, think=think) for one in clients)
    return replace(
        plan,
        settings=settings,
        clients=clients,
        faults=tuple(_later(fault, factor, "at", "until") for fault in plan.faults),
        access=tuple(_later(change, factor, "at") for change in plan.access),
        safety=plan.safety * factor,
        liveness=time_to_heal(settings, plan.replicas),
    )


def _later(timed: Timed, factor: int, *fields: str) -> Timed:
    times: dict[str, Any] = {field: getattr(timed, field) * factor for field in fields if hasattr(timed, field)}
    return replace(timed, **times)
