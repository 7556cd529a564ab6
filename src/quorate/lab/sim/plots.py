"""Scripted scenarios (plots), each reproducing a sequence of events that once halted a replica group.

Random faults do not find these: a specific message must be late at a specific replica several times in a row. So the
events are fixed here, and the seed chooses their duration, frequency and victims.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import permutations, product
from random import Random
from typing import Final, NamedTuple

from msgspec.structs import replace

from quorate.config import Settings
from quorate.core.quorum import quorums_of
from quorate.lab.sim.network import one_way_cut, two_way_cut
from quorate.lab.sim.plan import (
    ClientPlan,
    Crash,
    Cut,
    Death,
    Fault,
    LinePlan,
    Loss,
    MemberChange,
    NetworkPlan,
    Plan,
    ShortOfCpu,
    TraitorPlan,
    time_to_heal,
)
from quorate.lab.sim.stuck_calls import with_stuck_calls

MILLISECOND: Final = 1_000
SECOND: Final = 1_000_000


class PlotParameters(NamedTuple):
    """The parameters from which a scripted scenario generates its plan."""

    seed: int
    profile: str
    replicas: int
    random: Random

    def settings(self, timeout: int, checkpoint_interval: int) -> Settings:
        """Return settings with a short *timeout* (ms) that doubles only once, so that many views fail quickly."""
        return Settings(
            request_authentication="mac",
            view_change_timeout_ms=timeout,
            view_change_timeout_max_ms=2 * timeout,
            status_interval_ms=timeout // 2,
            read_only_path=False,
            checkpoint_interval=checkpoint_interval,
        )


Draw = Callable[[PlotParameters], Plan]


def draw_exile(cast: PlotParameters) -> Plan:
    """Plan a run in which requests prepare at only one replica, which is then isolated.

    Successive views begin without it and execute nothing, as PREPAREs are lost. It may return for a view, and others
    may restart. In the end all are connected, but f other replicas are dead.
    """
    random, replicas = cast.random, cast.replicas
    timeout = random.choice((10, 20, 40))
    exile, *others = random.sample(range(replicas), replicas)
    dead = others[: quorums_of(replicas).faults]
    lonely = tuple((sender, other) for sender in range(replicas) for other in others if sender != other)
    nodes = [node for node in range(replicas + 2) if node != exile]

    begin = random.randint(5, 60) * MILLISECOND
    absence = begin + random.randint(2, timeout) * MILLISECOND
    end = absence + random.randint(2, 12) * 2 * timeout * MILLISECOND
    visit = random.randint(absence, end)
    left = visit + (random.choice((0, 0, 1, 3)) * timeout * MILLISECOND)
    faults: list[Fault] = [
        Loss(begin, end, ("PREPARE",), lonely),
        Cut(absence, visit, "one alone", two_way_cut([exile], nodes)),
        Cut(left, end, "one alone", two_way_cut([exile], nodes)),
    ]
    for replica in others if random.random() < 0.5 else ():
        at = random.randint(visit, end)
        faults.append(Crash(at, at + random.randint(1, timeout) * MILLISECOND, replica))
    faults += [Death(end - random.randint(0, timeout) * MILLISECOND, replica) for replica in dead]
    return Plan(
        seed=cast.seed,
        profile=cast.profile,
        replicas=replicas,
        settings=cast.settings(timeout, random.choice((2, 8, 64))),
        network=NetworkPlan(),
        clients=(ClientPlan(60, think=0), ClientPlan(60, think=2 * MILLISECOND)),
        faults=tuple(sorted(faults, key=lambda fault: fault.at)),
        traitors=tuple(TraitorPlan(replica, ()) for replica in dead),
        safety=end,
        liveness=100 * timeout * MILLISECOND,
    )


def draw_missed_views(cast: PlotParameters) -> Plan:
    """Plan a run like `draw_exile` in which the isolated replica returns, but misses the start of each view.

    It joins view changes, but gets no NEW-VIEW from a correct replica, and the traitors' VIEW-CHANGEs are lost. So the
    traitors control what is known of these views. In the end they die.
    """
    random, replicas = cast.random, cast.replicas
    timeout = random.choice((10, 20))
    view = 2 * timeout * MILLISECOND
    exile, *others = random.sample(range(replicas), replicas)
    traitors = others[: quorums_of(replicas).faults]
    lonely = tuple((sender, other) for sender in range(replicas) for other in others if sender != other)

    begin = random.randint(5, 30) * MILLISECOND
    absence = begin + random.randint(2, timeout) * MILLISECOND
    back = absence + random.randint(replicas + 2, 3 * replicas) * view
    end = back + random.randint(replicas - 1, replicas + 1) * view
    return Plan(
        seed=cast.seed,
        profile=cast.profile,
        replicas=replicas,
        settings=cast.settings(timeout, random.choice((2, 8, 64))),
        network=NetworkPlan(),
        clients=(ClientPlan(30, think=0), ClientPlan(30, think=2 * MILLISECOND)),
        turns=tuple(3 * MILLISECOND if replica in traitors else 0 for replica in range(replicas)),  # they hear all
        faults=(
            Loss(begin, end, ("PREPARE",), lonely),
            Loss(begin, end, ("NEW-VIEW",), tuple((other, exile) for other in others if other not in traitors)),
            Loss(back, end, ("VIEW-CHANGE",), tuple(product(traitors, range(replicas)))),
            Cut(absence, back, "one alone", two_way_cut([exile], others)),
            *(Death(end - 1, replica) for replica in traitors),
        ),
        traitors=tuple(TraitorPlan(replica, ()) for replica in traitors),
        safety=end,
        liveness=100 * timeout * MILLISECOND,
    )


def draw_slow_clients(cast: PlotParameters) -> Plan:
    """Plan a run in which only the first f primaries are faulty. It spans many timeouts, to expose gradual harm."""
    random = cast.random
    timeout = random.choice((100, 200))
    settings = replace(cast.settings(timeout, random.choice((2, 4, 8))), clock_skew_ms=5 * timeout)
    return Plan(
        seed=cast.seed,
        profile=cast.profile,
        replicas=cast.replicas,
        settings=settings,
        network=NetworkPlan(),
        clients=(ClientPlan(30, think=timeout * MILLISECOND),) * 2,
        traitors=tuple(TraitorPlan(replica, ()) for replica in range(quorums_of(cast.replicas).faults)),
        safety=15 * timeout * MILLISECOND,
        liveness=time_to_heal(settings, cast.replicas),
    )


def draw_shared_key(cast: PlotParameters) -> Plan:
    """Plan a run in which short-lived client processes evict the sessions of long-lived ones with the same key.

    The long-lived processes stay idle, or miss their replies, until their sessions have been closed (SESS-3).
    """
    random, safety = cast.random, 8 * SECOND
    settings = replace(cast.settings(400, random.choice((4, 16))), sessions_per_client=1)
    busy = ClientPlan(30, think=100 * MILLISECOND, verb="append", shares_key=True)
    resting = ClientPlan(3, think=4 * SECOND, verb="append", shares_key=True)
    recycled = ClientPlan(30, beat=200 * MILLISECOND, shares_key=True, is_recycled=True)
    deaf, replaced = random.randrange(SECOND), random.randrange(safety - SECOND)
    replicas = range(cast.replicas)
    faults = (
        Cut(
            deaf,
            deaf + random.randint(2, 6) * SECOND,
            "replies to a client",
            tuple((replica, cast.replicas) for replica in replicas),
        ),
        Cut(replaced, replaced + SECOND, "from the primary", tuple((0, backup) for backup in replicas[1:])),
    )
    return Plan(
        seed=cast.seed,
        profile=cast.profile,
        replicas=cast.replicas,
        settings=settings,
        network=NetworkPlan(),
        clients=(busy, resting, resting, *(recycled,) * 4),
        faults=tuple(sorted(faults, key=lambda fault: fault.at)),
        safety=safety,
        liveness=time_to_heal(settings, cast.replicas) + 4 * safety,
    )


def draw_busy_backups(cast: PlotParameters) -> Plan:
    """Plan a run with CPU-starved backups. The primary is prompt, so there should be no view change."""
    random, safety = cast.random, 6 * SECOND
    settings = Settings(request_authentication="mac", read_only_path=False, tentative_execution=random.random() < 0.5)
    busy = random.sample(range(1, cast.replicas), random.choice((1, random.randrange(1, cast.replicas))))
    return Plan(
        seed=cast.seed,
        profile=cast.profile,
        replicas=cast.replicas,
        settings=settings,
        network=NetworkPlan(in_order=True),
        clients=(ClientPlan(40, think=300 * MILLISECOND),),
        faults=tuple(ShortOfCpu(0, safety, replica, random.choice((20, 50, 80)) * MILLISECOND) for replica in busy),
        safety=safety,
        liveness=time_to_heal(settings, cast.replicas),
    )


def draw_last_words(cast: PlotParameters) -> Plan:
    """Plan a run in which only f + 1 replicas learn that a checkpoint's batch was decided. One of them leads the next
    view. Its NEW-VIEW, based on that checkpoint, reaches only one peer. Then f of the f + 1 die."""
    random, replicas = cast.random, cast.replicas
    faults, timeout = quorums_of(replicas).faults, random.choice((20, 40))
    leader = 1
    dead = [leader, *random.sample(range(2, replicas), faults - 1)]
    knowing, heir = random.sample([replica for replica in range(replicas) if replica not in dead], 2)
    informed = {*dead, knowing}
    every = [(sender, receiver) for sender in range(replicas) for receiver in range(replicas) if sender != receiver]

    begin = random.randint(1, 30) * MILLISECOND
    end = begin + random.randint(3, 8) * timeout * MILLISECOND
    untold = tuple(link for link in every if link[1] not in informed)
    unheard = tuple(link for link in every if link != (leader, heir))
    return Plan(
        seed=cast.seed,
        profile=cast.profile,
        replicas=replicas,
        settings=cast.settings(timeout, random.choice((2, 4))),
        network=NetworkPlan(),
        clients=(ClientPlan(60, think=0), ClientPlan(60, think=2 * MILLISECOND)),
        faults=(
            Loss(begin, end, ("COMMIT", "DECIDED", "CHECKPOINT"), untold),
            Loss(begin, end, ("NEW-VIEW",), unheard),
            *(Death(end - random.randint(0, timeout) * MILLISECOND, replica) for replica in dead),
        ),
        traitors=tuple(TraitorPlan(replica, ()) for replica in dead),
        safety=end,
        liveness=100 * timeout * MILLISECOND,
    )


def draw_undone_chains(cast: PlotParameters) -> Plan:
    """Plan a run in which one replica alone prepares several batches and executes them tentatively, a few times over.

    It is then cut off, so the next view begins without them (TENT-3). The seed may add stuck calls, power cuts or
    changes of members. The chains come from long links (LINK-12), or from many `batches_in_flight`.
    """
    random, replicas = cast.random, list(range(cast.replicas))
    twist = random.choice(("none", "stuck calls", "power cuts", "members"))
    is_far = twist != "members" and random.random() < 0.5
    timeout = 200 if is_far else 40
    settings = replace(cast.settings(timeout, random.choice((16, 32))), batches_in_flight=2 if is_far else 8)
    clients = (ClientPlan(16, think=timeout * MILLISECOND // 4),) * 6
    nodes = range(cast.replicas + len(clients))
    lines = tuple(LinePlan(*path, 10 * MILLISECOND, MILLISECOND) for path in permutations(nodes, 2) if is_far)
    faults: list[Fault] = []
    end = 0
    for _ in range(3):
        victim, begin = random.choice(replicas), end + random.randint(timeout // 2, timeout) * MILLISECOND
        loss, cut = _lone_chain(victim, replicas, begin, timeout)
        faults, end, at = [*faults, loss, cut], cut.until, random.randint(begin, cut.until)
        for replica in random.choice(([victim], replicas)) if twist == "power cuts" else ():
            faults.append(Crash(at, at + timeout * MILLISECOND // 4, replica, kept=random.random()))
    plan = Plan(
        seed=cast.seed,
        profile=cast.profile,
        replicas=cast.replicas,
        settings=settings,
        network=NetworkPlan(in_order=True, lines=lines),
        clients=clients,
        faults=tuple(sorted(faults, key=lambda fault: fault.at)),
        safety=end,
        liveness=time_to_heal(settings, cast.replicas),
    )
    if twist == "members":
        return replace(plan, changes=(MemberChange(plan.faults[0].at, 1, (random.choice(replicas),)),))
    return with_stuck_calls(plan, random) if twist == "stuck calls" else plan


def with_lone_chain(plan: Plan, random: Random) -> Plan:
    """Add one episode of `draw_undone_chains` to a plan, at a time when its clients are likely to be at work."""
    replicas, timeout = list(range(plan.replicas)), plan.settings.view_change_timeout_ms
    victim = random.choice([one for one in replicas if all(one != traitor.replica for traitor in plan.traitors)])
    loss, cut = _lone_chain(victim, replicas, random.randint(timeout // 2, 2 * timeout) * MILLISECOND, timeout)
    faults = tuple(sorted((*plan.faults, loss, cut), key=lambda fault: fault.at))
    return replace(plan, faults=faults, safety=max(plan.safety, cut.until))


def _lone_chain(victim: int, replicas: list[int], begin: int, timeout: int) -> tuple[Loss, Cut]:
    """Return the faults by which only *victim* gets PREPAREs, and is cut off before the view changes."""
    others, quarter = [other for other in replicas if other != victim], timeout * MILLISECOND // 4
    return (
        Loss(begin, begin + 6 * quarter, ("PREPARE",), one_way_cut(replicas, others)),
        Cut(begin + 3 * quarter, begin + 20 * quarter, "one alone", two_way_cut([victim], others)),
    )


def draw_questions(cast: PlotParameters) -> Plan:
    """Plan a run whose only fault is a client that floods READs (RO-8). Correct clients must still be served."""
    random = cast.random
    timeout = random.choice((100, 200))
    end = random.randint(5, 10) * timeout * MILLISECOND
    return Plan(
        seed=cast.seed,
        profile=cast.profile,
        replicas=cast.replicas,
        settings=replace(cast.settings(timeout, 64), read_only_path=True),
        network=NetworkPlan(),
        clients=(
            ClientPlan(20, think=5 * MILLISECOND, queries=True),
            ClientPlan(20, think=random.choice((2, 20)) * MILLISECOND, strategies=("read-flood",)),
        ),
        safety=end,
        liveness=10 * timeout * MILLISECOND,
    )


def draw_crowd(cast: PlotParameters) -> Plan:
    """Plan a run in which a client fills the request queues, so that backups wait on a correct primary. Then f replicas
    die, including the first primary, and a correct client must be served promptly."""
    random, replicas = cast.random, cast.replicas
    timeout = random.choice((100, 200))
    dead = [0, *random.sample(range(1, replicas), quorums_of(replicas).faults - 1)]
    end = random.randint(10, 30) * timeout * MILLISECOND
    return Plan(
        seed=cast.seed,
        profile=cast.profile,
        replicas=replicas,
        settings=replace(cast.settings(timeout, 64), view_change_timeout_max_ms=64 * timeout, sessions_per_client=4),
        network=NetworkPlan(),
        clients=(
            ClientPlan(3, think=timeout * MILLISECOND),
            ClientPlan(1000, think=random.choice((1, 2)) * timeout * MILLISECOND, strategies=("crowd",)),
        ),
        faults=tuple(Death(end - random.randint(1, timeout) * MILLISECOND, replica) for replica in dead),
        traitors=tuple(TraitorPlan(replica, ()) for replica in dead),
        safety=end,
        liveness=10 * timeout * MILLISECOND,
    )
