"""An operator's emergency commands in a simulated world: `quorate skip` and `quorate reset-time`."""

from __future__ import annotations

from functools import partial
from random import Random
from typing import Final

from msgspec.structs import replace

from quorate.auth.authenticator import ClientAuthenticator
from quorate.lab.sim.access import BETWEEN_CHANGES, FIRST_TIMESTAMP
from quorate.lab.sim.checkers import Judge
from quorate.lab.sim.cluster import Cluster
from quorate.lab.sim.nodes import Environment
from quorate.lab.sim.plan import ClockJump, Plan
from quorate.messages.access import ResetTime, encode_access
from quorate.messages.protocol import Request

_HOUR: Final = 3600 * 1_000_000


def with_emergencies(plan: Plan, random: Random) -> Plan:
    """Add some skipped batches. All clocks also go back an hour, and the administrator then resets the agreed time."""
    at = random.randrange(plan.safety // 2)
    return replace(
        plan,
        faults=(*plan.faults, *(ClockJump(at, replica, -_HOUR) for replica in range(plan.replicas))),
        skipped=tuple(sorted(random.sample(range(1, 60), 6))),
        time_resets=tuple(sorted(random.sample(range(at, plan.safety), 2))),
    )


def schedule_emergencies(world: Environment, cluster: Cluster, judge: Judge) -> None:
    """Schedule the plan's time resets, and tell the checker to expect them and the skipped batches.

    Each reset request is sent only once, and so may be lost.
    """
    plan = world.plan
    judge.skipped, judge.may_reset_time = dict.fromkeys(plan.skipped, True), bool(plan.time_resets)
    for index, at in enumerate(plan.time_resets):
        administrator = ClientAuthenticator(cluster.client_keys[0], cluster.configuration)
        timestamp = FIRST_TIMESTAMP + index * BETWEEN_CHANGES
        frame = administrator.seal(Request(administrator.client_id, 0, timestamp, (encode_access(ResetTime()),)), True)
        for replica in range(plan.replicas):
            world.schedule(at, partial(world.transmit, plan.replicas, replica, frame))
