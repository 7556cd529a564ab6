"""Generates random membership and settings changes for `changing_world`."""

from __future__ import annotations

from collections.abc import Collection
from random import Random
from typing import Final

from msgspec.structs import replace

from quorate.config import Settings
from quorate.core.quorum import quorums_of
from quorate.lab.adversary.registry import DRAWN_STRATEGIES, PROCESSES
from quorate.lab.sim.network import two_way_cut
from quorate.lab.sim.plan import BitRot, Crash, Cut, MemberChange, NetworkPlan, Pause, Plan, TraitorPlan

GROUP_MIN: Final = 4
GROUP_MAX: Final = 10
NEWCOMERS_MAX: Final = 32
ISOLATION_SHARE: Final = 0.3
"""Fraction of runs with a single change, during which Byzantine replicas target an isolated replica."""


def with_changes(plan: Plan, random: Random, strategies: tuple[str, ...]) -> Plan:
    """Add one to four membership changes to the plan, most of them during the fault phase.

    The window is shortened, or a change would be mostly null requests. All traitors use *strategies*, if given.
    """
    settings = replace(plan.settings, checkpoint_interval=min(plan.settings.checkpoint_interval, 8))
    dues = sorted(random.randrange(plan.safety // 2) for _ in range(random.randint(1, 4)))
    calm = [_change(at, settings, random) for at in dues]
    changes = tuple(_with_lies(change, plan, random, strategies) for change in calm)
    traitors = tuple(replace(traitor, strategies=_in_one_process(traitor.strategies)) for traitor in plan.traitors)
    liveness = plan.liveness * (1 + len(changes))
    plan = replace(plan, settings=settings, traitors=traitors, changes=changes, liveness=liveness)
    return _with_isolation(plan, random) if random.random() < ISOLATION_SHARE and not strategies else plan


def _in_one_process(strategies: tuple[str, ...]) -> tuple[str, ...]:
    """Remove the strategies that replace the replica's core, since a core must survive a reconfiguration."""
    return tuple(name for name in strategies if name not in PROCESSES) or ("mute",)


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


def _with_lies(change: MemberChange, plan: Plan, random: Random, strategies: tuple[str, ...]) -> MemberChange:
    return replace(
        change,
        strategies=_in_one_process(strategies or (random.choice(DRAWN_STRATEGIES),)),
        signs_for=random.choice(("all", "one", "nobody")),
        confidant=random.choice((None, random.randrange(plan.replicas + len(plan.clients)))),
    )


def _with_isolation(plan: Plan, random: Random) -> Plan:
    """Rewrite the plan so that Byzantine replicas reveal a reconfiguration to an isolated replica.

    These faults rarely coincide by chance. The Byzantine replicas vote up to the old configuration's last sequence
    number, or there would be no quorum. The second of them requests a recovery, which the isolated replica misses. No
    other fault delays the change. No further change follows, since its new members would tell the isolated replica
    about this one.
    """
    victim, *liars = random.sample(range(plan.replicas), 1 + quorums_of(plan.replicas).faults)
    change = replace(plan.changes[0], at=50_000, signs_for="nobody", confidant=victim)
    begin, safety = 0, 1_500_000
    match random.choice(("stays", "leaves", "keeps a higher view")):
        case "leaves":
            change = replace(change, joining=1, leaving=(victim,))
        case "keeps a higher view":  # the first primary pauses before, and the others go on afterwards
            begin = 300_000
            change = replace(change, at=begin, signs_for="all", begins_in_view_0=True)
    others = [node for node in range(plan.replicas + len(plan.clients) + NEWCOMERS_MAX) if node != victim]
    return replace(
        plan,
        settings=replace(
            plan.settings,
            view_change_timeout_ms=100,
            view_change_timeout_max_ms=400,
            status_interval_ms=20,
            recovery_pause_ms=10_000,
        ),
        network=NetworkPlan(),
        clients=(replace(plan.clients[0], requests=30, think=100_000), replace(plan.clients[1], requests=5)),
        traitors=tuple(TraitorPlan(liar, ("recover-often",) if at == 1 else ()) for at, liar in enumerate(liars)),
        faults=(Pause(0, begin, 0), Cut(begin, safety, "one alone", two_way_cut([victim], others))),
        changes=(change,),
        safety=safety,
        liveness=4_000_000 + 1_000_000 * len(liars),
    )


def losing_votes(plan: Plan) -> set[int]:
    """Return the replicas that may lose their votes, and so count towards f in each of their configurations."""
    return {
        one.replica for one in plan.faults if isinstance(one, BitRot) or (isinstance(one, Crash) and one.loses_votes)
    }


def within_bounds(change: MemberChange, count: int, faulty: Collection[int]) -> tuple[int, list[int]]:
    """Limit *change* so that a group of *count* replicas stays within the allowed sizes.

    Return the number of replicas that join, and the ids that leave. If f decreases, those include enough of the
    *faulty* replicas.
    """
    drawn = sorted({place % count for place in change.leaving})[: count + change.joining - GROUP_MIN]
    joining = min(change.joining, max(0, GROUP_MAX - count) + len(drawn))
    excess = sorted(faulty)[quorums_of(count + joining - len(drawn)).faults :]
    return joining, list(dict.fromkeys((*excess, *drawn)))[: len(drawn)]
