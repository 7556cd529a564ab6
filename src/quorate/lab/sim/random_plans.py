"""Draws a plan from a fault profile. A plan depends only on (seed, profile, number of replicas)."""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Final

from msgspec.structs import replace

from quorate.config import Settings
from quorate.core.quorum import quorums_of
from quorate.lab.adversary.registry import (
    DRAWN_STRATEGIES,
    DRAWN_STRATEGIES_OF_CLIENTS,
    IMPROVISED,
    RECOVERY_STRATEGIES,
)
from quorate.lab.sim import default_settings
from quorate.lab.sim.changes import with_changes
from quorate.lab.sim.emergencies import with_emergencies
from quorate.lab.sim.large_values import enlarged
from quorate.lab.sim.network import one_way_cut, star_cut, two_way_cut
from quorate.lab.sim.networks import draw_network
from quorate.lab.sim.plan import (
    AccessChange,
    BitRot,
    ClientDeath,
    ClientPlan,
    ClockJump,
    ClockPlan,
    Crash,
    Cut,
    Fault,
    FullDisk,
    Pause,
    Plan,
    SlowDisk,
    Takeover,
    TraitorPlan,
    time_to_heal,
)
from quorate.lab.sim.plots import (
    PlotParameters,
    with_lone_chain,
)
from quorate.lab.sim.profiles import MIXED, PROFILES, Profile
from quorate.lab.sim.reads import with_reads
from quorate.lab.sim.rot import draw_rots
from quorate.lab.sim.space import draw_rooms
from quorate.lab.sim.stuck_calls import with_stuck_calls
from quorate.lab.sim.switches import EARLY_SHARE, SMALL_BUDGET_SHARE, with_early_proposals, with_small_budgets
from quorate.lab.sites import SHAPES

SECOND: Final = 1_000_000
MILLISECOND: Final = 1_000
TIMEOUTS: Final = {"country": 400, "globe": 2000, "busy": 1000, "satellite": 2000} | dict.fromkeys(SHAPES, 1000)
"""View-change timeouts for high-latency networks, in milliseconds."""
IMPROVISED_SHARE: Final = 0.3
_MIXED: Final = sorted(
    name
    for name, known in PROFILES.items()
    if not (known.access or known.takeovers or known.rot or known.service or known.plot or known.strategies)
    and not (known.changes or known.stuck)
    and known.networks != tuple(SHAPES)
)
_IMPROVISED: Final = sorted(name for name, known in PROFILES.items() if known.strategies == IMPROVISED)


def draw_plan(
    seed: int,
    profile: str = MIXED,
    replicas: int = 4,
    strategies: tuple[str, ...] = (),
    service: str = "",
    reads: bool | None = None,
    defaults: bool | None = None,
) -> Plan:
    """Generate the simulation plan for *seed*.

    If *strategies* is given, every Byzantine replica uses exactly those. *reads* enables the read-only path, and
    *defaults* selects the default settings. For either, None lets the seed choose.
    """
    world = f"{seed} {profile} {replicas}"
    random, apart = Random(world), Random(f"{world} settings")
    chosen = profile
    if profile == MIXED:
        chosen = random.choice(_IMPROVISED if apart.random() < IMPROVISED_SHARE else _MIXED)
    known = PROFILES[chosen]
    strategies = strategies or known.strategies
    if known.plot is not None:
        plan = replace(known.plot(PlotParameters(seed, chosen, replicas, random)), service=service)
        if strategies:
            plan = replace(plan, traitors=tuple(replace(one, strategies=strategies) for one in plan.traitors))
    else:
        plan = _Draw(random, known, replicas, strategies).plan(seed, chosen)
        plan = _with_extras(
            enlarged(plan, service or known.service, Random(f"{world} large")), known, world, strategies
        )
    early = Random(f"{world} early")
    is_early = early.random() < EARLY_SHARE if defaults is None else defaults
    if defaults is None:
        defaults = apart.random() < default_settings.SHARE and not known.needs_own_settings and reads is not False
        if not defaults and (budgets := Random(f"{world} budgets")).random() < SMALL_BUDGET_SHARE:
            plan = with_small_budgets(plan, budgets)
    if defaults:
        plan, reads = default_settings.with_default_settings(plan, apart), reads is not False
    plan = _with_needed_settings(plan, known, world)
    if is_early:
        plan = with_early_proposals(plan, early)
    if known.plot is not None:
        return with_reads(plan, random, bool(reads), may_lie=False)
    return with_reads(plan, Random(f"{world} reads"), reads, not strategies)


def _with_needed_settings(plan: Plan, profile: Profile, world: str) -> Plan:
    if profile.multi_party:
        plan = replace(plan, settings=replace(plan.settings, multi_party=True))
    return with_stuck_calls(plan, Random(f"{world} stuck")) if profile.stuck else plan


def _with_extras(plan: Plan, profile: Profile, world: str, strategies: tuple[str, ...]) -> Plan:
    if profile.changes:
        plan = with_changes(plan, Random(f"{world} changes"), strategies)
    if profile.lone_chains and (chains := Random(f"{world} chains")).random() < 0.5:
        plan = with_lone_chain(plan, chains)
    if profile.space:
        plan = replace(plan, rooms=draw_rooms(Random(f"{world} space")))
    return with_emergencies(plan, Random(f"{world} emergencies")) if profile.emergencies else plan


class _Draw:
    """Generates one random plan for a profile."""

    def __init__(self, random: Random, profile: Profile, replicas: int, strategies: tuple[str, ...]) -> None:
        self.random = random
        self.strategies = strategies
        self.profile = profile
        self.replicas = replicas
        self.quorums = quorums_of(replicas)
        self.safety = random.choice((1, 2, 4)) * SECOND
        self.may_fail = self.quorums.faults
        """How many more replicas may lie or lose their votes."""

    def plan(self, seed: int, profile: str) -> Plan:
        random = self.random
        network = random.choice(self.profile.networks)
        clients = self._clients()
        takeovers = self._takeovers() if self.profile.takeovers else ()
        self.may_fail -= bool(takeovers)
        rotting = random.randint(1, self.may_fail) if self.profile.rot else 0
        self.may_fail -= rotting
        has_traitors = self.profile.traitors and not (self.profile.changes and random.random() < 0.3)  # but lost disks
        traitors = self._traitors() if has_traitors and self.may_fail else ()
        self.may_fail -= len(traitors)
        takeovers = tuple(one for one in takeovers if one.replica not in {traitor.replica for traitor in traitors})
        turned = {traitor.replica for traitor in traitors}
        self.trusted = [replica for replica in range(self.replicas) if replica not in turned]
        self.clients_count = len(clients)
        rots = draw_rots(random, random.sample(self.trusted, rotting), self.safety) if rotting else ()
        settings = self._settings(network, profile)
        return Plan(
            seed=seed,
            profile=profile,
            replicas=self.replicas,
            settings=self._short_lived(settings) if self.profile.takeovers else settings,
            network=draw_network(random, network, self.replicas, self.replicas + len(clients)),
            clients=clients,
            clocks=self._clocks() if self.profile.odd_clocks else (),
            turns=tuple(random.choice((0, 0, 20, 200, 2000)) for _ in range(self.replicas)),
            syncs=self._syncs() if self.profile.odd_disks else (),
            faults=tuple(sorted((*self._faults(), *rots), key=lambda fault: fault.at)),
            traitors=traitors,
            takeovers=takeovers,
            safety=self.safety,
            liveness=time_to_heal(settings, self.replicas),
            access=self._access(clients) if self.profile.access else (),
        )

    def _access(self, clients: tuple[ClientPlan, ...]) -> tuple[AccessChange, ...]:
        """Admit an honest client that is not the administrator, and revoke clients that lie."""
        newcomers = [at for at, client in enumerate(clients) if at and not client.strategies][:1]
        liars = [at for at, client in enumerate(clients) if client.strategies]
        changes = [(at, False) for at in newcomers] + [(at, True) for at in liars]
        self.random.shuffle(changes)
        # Schedule early, so that plenty of activity follows a revocation.
        dues = sorted(self.random.randrange(self.safety // 4) for _ in changes)
        return tuple(AccessChange(due, at, is_revoked) for due, (at, is_revoked) in zip(dues, changes, strict=True))

    def _settings(self, network: str, profile: str) -> Settings:
        random = self.random
        timeout = TIMEOUTS.get(network, random.choice((50, 150, 400)))
        if profile in ("impatient", "churn"):
            timeout = random.choice((5, 20, 50))
        settings = Settings(
            recovery_pause_ms=100,
            checkpoint_interval=random.choice((1, 2, 4, 8, 16, 64)),
            request_authentication="signature" if random.random() < 0.15 else "mac",
            replica_authentication="signature" if random.random() < 0.15 else "mac",
            view_change_timeout_ms=timeout,
            view_change_timeout_max_ms=max(8 * timeout, 3200),
            status_interval_ms=random.choice((20, 50, 100)),
            clock_skew_ms=random.choice((100, 1000, 5000)),
            batch_requests_max=random.choice((1, 2, 16, 256)),
            batches_in_flight=random.choice((1, 2, 4, 8)),
            sessions_per_client=random.choice((1, 2, 64)),
            read_only_path=False,
        )
        if not self.profile.service:
            return settings
        return replace(settings, batch_bytes_max=1 << 19, request_bytes_max=1 << 19, reply_bytes_max=1 << 10)

    def _short_lived(self, settings: Settings) -> Settings:
        """Return settings with quick recoveries and short-lived session keys."""
        return replace(
            settings,
            checkpoint_interval=min(settings.checkpoint_interval, 8),
            key_refresh_ms=settings.status_interval_ms * self.random.choice((0, 10, 40)),
        )

    def _clocks(self) -> tuple[ClockPlan, ...]:
        random = self.random
        offsets = (0, 50 * MILLISECOND, 3 * SECOND)
        return tuple(
            ClockPlan(random.choice((-1, 1)) * random.choice(offsets), random.randint(-500, 500))
            for _ in range(self.replicas)
        )

    def _syncs(self) -> tuple[int, ...]:
        return tuple(self.random.choice((0, 0, 200, 2 * MILLISECOND)) for _ in range(self.replicas))

    def _clients(self) -> tuple[ClientPlan, ...]:
        random = self.random
        keys = random.choice((1, 2, 4))
        honest = tuple(
            ClientPlan(
                requests=random.choice((5, 20, 60)),
                operations_max=random.choice((1, 1, 4)),
                keys=keys,
                think=random.choice((0, 2 * MILLISECOND, 50 * MILLISECOND)),
            )
            for _ in range(random.randint(2, 5))
        )
        if not self.profile.liars:
            return honest
        names = DRAWN_STRATEGIES_OF_CLIENTS
        liars = tuple(
            ClientPlan(20, 2, keys, 10 * MILLISECOND, tuple(random.sample(names, random.choice((1, 1, 2)))))
            for _ in range(random.randint(1, 2))
        )
        return honest + liars

    def _traitors(self) -> tuple[TraitorPlan, ...]:
        random = self.random
        names = [name for name in DRAWN_STRATEGIES if self.profile.takeovers or name not in RECOVERY_STRATEGIES]
        replicas = random.sample(range(self.replicas), random.randint(1, self.may_fail))
        if 0 not in replicas and random.random() < 0.5:
            replicas[0] = 0  # primaries are where most lies matter
        elif 1 not in replicas and random.random() < 0.3:
            replicas[-1] = 1
        return tuple(
            TraitorPlan(replica, self.strategies or tuple(random.sample(names, random.choice((1, 1, 2, 3)))))
            for replica in replicas
        )

    def _takeovers(self) -> tuple[Takeover, ...]:
        """Plan a compromise of every replica, some twice, as time allows."""
        random = self.random
        self.safety *= 2
        replicas = random.sample(range(self.replicas), self.replicas) + random.choices(range(self.replicas), k=2)
        return tuple(
            Takeover(
                replica,
                self.strategies
                or (
                    random.choice(RECOVERY_STRATEGIES),
                    *random.sample(DRAWN_STRATEGIES, random.choice((0, 1, 1, 2))),
                ),
                random.choice((100, 300, 600)) * MILLISECOND,
                random.random() < 0.5,
            )
            for replica in replicas
        )

    def _faults(self) -> tuple[Fault, ...]:
        drawers: dict[str, Callable[[int, int], Fault | None]] = {
            "cut": self._cut,
            "crash": self._crash,
            "pause": self._pause,
            "clock jump": self._clock_jump,
            "client death": self._client_death,
            "slow disk": self._slow_disk,
            "full disk": self._full_disk,
            "bit rot": self._bit_rot,
        }
        faults: list[Fault] = []
        for _ in range(self.random.randint(0, self.profile.faults_max) if self.profile.faults else 0):
            kind = self.random.choice(self.profile.faults)
            # Disks matter while something is written: half of the faults come early, when every client is busy.
            early = self.profile.odd_disks and self.random.random() < 0.5
            at = self.random.randrange(self.safety // 10 if early else self.safety)
            longest = self.safety if self.profile.faults_max <= 6 else at + 5 * self.safety // self.profile.faults_max
            until = self.random.randint(at, max(at, min(self.safety, longest)))
            fault = drawers[kind](at, until)
            if fault is not None:
                faults.append(fault)
        return tuple(faults)

    def _cut(self, at: int, until: int) -> Fault:
        random = self.random
        nodes = list(range(self.replicas + self.clients_count))
        random.shuffle(nodes)
        middle = random.randint(1, len(nodes) - 1)
        here, there = nodes[:middle], nodes[middle:]
        match random.choice(("two-way", "one-way", "star", "one")):
            case "two-way":
                return Cut(at, until, "two-way", two_way_cut(here, there))
            case "one-way":
                return Cut(at, until, "one-way", one_way_cut(here, there))
            case "star":
                return Cut(at, until, "star", star_cut(random.randrange(self.replicas), self.replicas))
            case _:
                alone = random.randrange(self.replicas)
                return Cut(at, until, "one alone", two_way_cut([alone], [node for node in nodes if node != alone]))

    def _crash(self, at: int, until: int) -> Fault:
        replica = self.random.choice(self.trusted)
        loses_votes = self.may_fail > 0 and self.random.random() < 0.2
        if loses_votes:
            self._give_up(replica)
        effects = self.random.choice((None, 0, 1, 2, 3, 5, 8))
        if not self.profile.odd_disks:
            return Crash(at, until, replica, effects, loses_votes)
        kept = self.random.choice((0.0, 1.0, self.random.random()))
        return Crash(at, until, replica, effects, loses_votes, self.random.random() < 0.5, kept)

    def _give_up(self, replica: int) -> None:
        """Count a replica that loses its votes towards f."""
        self.may_fail -= 1
        self.trusted.remove(replica)

    def _slow_disk(self, at: int, until: int) -> Fault:
        longest = self.random.choice((5, 50, 300)) * MILLISECOND
        return SlowDisk(at, until, self.random.choice(self.trusted), longest)

    def _full_disk(self, at: int, until: int) -> Fault:
        return FullDisk(at, until, self.random.choice(self.trusted))

    def _bit_rot(self, at: int, until: int) -> Fault | None:
        if self.may_fail == 0:
            return None
        replica = self.random.choice(self.trusted)
        self._give_up(replica)
        return BitRot(at, until, replica, self.random.random())

    def _pause(self, at: int, until: int) -> Fault:
        first = self.trusted[0]  # most often the primary
        return Pause(at, until, self.random.choice((first, self.random.choice(self.trusted))))

    def _clock_jump(self, at: int, until: int) -> Fault:
        by = self.random.choice((-1, 1)) * self.random.choice((MILLISECOND, SECOND, 3600 * SECOND))
        return ClockJump(at, self.random.choice(self.trusted), by)

    def _client_death(self, at: int, until: int) -> Fault:
        return ClientDeath(at, until, self.random.randrange(self.clients_count))
