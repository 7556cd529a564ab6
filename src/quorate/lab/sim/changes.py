"""Draws the changes of members and settings in a world (`changing_world`)."""

from __future__ import annotations

from random import Random

from msgspec.structs import replace

from quorate.config import Settings
from quorate.lab.adversary.registry import PROCESSES
from quorate.lab.sim.plan import MemberChange, Plan


def with_changes(plan: Plan, random: Random) -> Plan:
    """The plan with one to four changes. Most begin while faults may happen. Its windows are short, or a change would
    be mostly null requests. A traitor keeps its process, as it takes its state into the next configuration."""
    settings = replace(plan.settings, checkpoint_interval=min(plan.settings.checkpoint_interval, 8))
    dues = sorted(random.randrange(plan.safety // 2) for _ in range(random.randint(1, 4)))
    changes = tuple(_change(at, settings, random) for at in dues)
    traitors = tuple(
        replace(traitor, strategies=tuple(name for name in traitor.strategies if name not in PROCESSES) or ("mute",))
        for traitor in plan.traitors
    )
    liveness = plan.liveness * (1 + len(changes))
    return replace(plan, settings=settings, traitors=traitors, changes=changes, liveness=liveness)


def _change(at: int, settings: Settings, random: Random) -> MemberChange:
    changed: dict[str, bool | int | str] = {}
    if random.random() < 0.4:
        changed["checkpoint_interval"] = random.choice((1, 2, 3, 4, 8))
    if random.random() < 0.2:
        changed[random.choice(("replica_authentication", "request_authentication"))] = random.choice(
            ("mac", "signature")
        )
    if random.random() < 0.2:
        changed["tentative_execution"] = not settings.tentative_execution
    joining, leaving = random.choice(((1, 1), (1, 1), (1, 1), (3, 0), (1, 0), (0, 3), (2, 2), (0, 0)))
    return MemberChange(at, joining, tuple(random.sample(range(12), leaving)), changed)
