"""Fault profiles: the kinds of faults that a plan may contain.

Every profile stays within the fault model: at most f replicas are Byzantine or have lost their votes, and all faults
except Byzantine behaviour eventually end.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from quorate.lab.adversary.registry import (
    IMPROVISED,
)
from quorate.lab.sim.plots import (
    Draw,
    draw_busy_backups,
    draw_crowd,
    draw_exile,
    draw_last_words,
    draw_missed_views,
    draw_questions,
    draw_shared_key,
    draw_slow_clients,
    draw_undone_chains,
)
from quorate.lab.sites import SHAPES


class Profile(NamedTuple):
    """The kinds of faults that a plan may contain, and the purpose of that mix."""

    purpose: str
    networks: tuple[str, ...] = ("room",)
    faults: tuple[str, ...] = ()
    traitors: bool = False
    liars: bool = False
    odd_clocks: bool = False
    odd_disks: bool = False
    """Whether syncs take time, and a crash leaves only a part of what was not synced."""
    faults_max: int = 6
    access: bool = False
    """Whether a client that is already sending gets added, and Byzantine clients get revoked."""
    takeovers: bool = False
    """Whether an attacker compromises one replica after another. This also enables session key refresh."""
    changes: bool = False
    """Whether members and settings change."""
    rot: bool = False
    """Whether the memory of running replicas gets corrupted."""
    service: str = ""
    """The service to replicate instead of registers. It runs with small limits on results and batches."""
    plot: Draw | None = None
    """A scripted scenario. If set, the seed chooses only its parameters, and none of the faults above."""
    strategies: tuple[str, ...] = ()
    """Strategies of the Byzantine replicas. If empty, the seed chooses."""
    needs_own_settings: bool = False
    """Whether to avoid the default settings, which would defeat the profile's purpose or make runs too long."""
    space: bool = False
    """Whether replicas report their free disk space, and run short of it."""
    emergencies: bool = False
    """Whether the operator skips batches and resets the agreed time."""
    multi_party: bool = False
    """Whether keys have owners, which change, and the administrator issues permits."""
    stuck: bool = False
    """Whether some operations exceed `call_cpu_ms`."""
    lone_chains: bool = False
    """Whether, in half of the runs, one replica executes batches that no other has prepared."""


PROFILES: Final[dict[str, Profile]] = {
    "calm": Profile(
        "nothing goes wrong; the network is a room, a country, the globe, a busy WAN, or has a site behind a satellite",
        ("room", "country", "globe", "busy", "satellite"),
    ),
    "lossy": Profile("messages get lost, come late, twice and in any order", ("rough", "stormy")),
    "partitions": Profile("two-way, one-way and star partitions come and go", ("room", "rough"), ("cut",)),
    "crashes": Profile(
        "replicas crash between any two effects, lose votes, pause; disks tear, rot, are slow or full; clients die",
        ("room", "rough"),
        ("crash", "pause", "client death", "slow disk", "full disk", "bit rot"),
        odd_disks=True,
        faults_max=8,
    ),
    "clocks": Profile("clocks are wrong, drift and jump", ("room", "rough"), ("clock jump", "pause"), odd_clocks=True),
    "traitors": Profile(
        "f replicas lie; the network works, but correct ones pause", ("room", "country"), ("pause",), True
    ),
    "impatient": Profile(
        "time-outs are far too short for the network", ("country", "globe", "busy"), ("pause",), needs_own_settings=True
    ),
    "churn": Profile(
        "f replicas lie, and views change all the time",
        ("room", "country"),
        ("cut", "pause", "crash"),
        True,
        faults_max=40,
    ),
    "liars": Profile("clients lie", ("room", "rough"), liars=True),
    "everything": Profile(
        "all of it at once",
        ("room", "rough", "stormy", "country", "busy", "satellite"),
        ("cut", "crash", "pause", "clock jump", "client death", "slow disk", "full disk", "bit rot"),
        traitors=True,
        liars=True,
        odd_clocks=True,
        odd_disks=True,
    ),
    "access": Profile(
        "clients are let in and shut out; f replicas lie, also in the names of clients that were shut out",
        ("room", "rough"),
        ("pause", "crash"),
        traitors=True,
        liars=True,
        access=True,
    ),
    "takeovers": Profile(
        "an adversary breaks into a replica, and into another when that has recovered; keys are refreshed",
        ("room", "room", "rough"),
        ("pause", "cut", "crash"),
        traitors=True,
        takeovers=True,
        needs_own_settings=True,
    ),
    "members": Profile(
        "replicas are replaced, added and removed, and settings change; f lie or lose their disks, and others crash",
        ("room", "room", "rough"),
        ("crash", "pause", "cut", "slow disk", "bit rot"),
        traitors=True,
        odd_disks=True,
        changes=True,
        needs_own_settings=True,
    ),
    "rot": Profile(
        "the memory of replicas rots while they run; others lie when f is more than one",
        ("room", "rough", "country"),
        ("crash", "pause", "cut", "slow disk", "full disk", "bit rot"),
        traitors=True,
        odd_disks=True,
        rot=True,
    ),
    "defects": Profile(
        "the service raises, answers what is no answer, and lacks resources; f replicas lie",
        ("room", "rough"),
        ("crash", "pause", "cut"),
        traitors=True,
        service="quorate.lab.sim.defective_services:RaisingService",
    ),
    "piles": Profile(
        "values are larger than any frame, and replicas have to fetch them",
        faults=("crash", "cut"),
        service="quorate.lab.sim.defective_services:PilingService",
        needs_own_settings=True,
    ),
    "contract": Profile(
        "a store with a cache uses every optional method; batches are skipped, time is reset, and disks fill up",
        ("room", "rough"),
        ("crash", "pause", "cut"),
        odd_disks=True,
        service="quorate.lab.sim.cached_store:CachedStore",
        needs_own_settings=True,
        space=True,
        emergencies=True,
    ),
    "classes": Profile(
        "a class with a SortedMap gets calls with idempotency keys; replicas are cut off, pause and crash",
        ("room", "rough"),
        ("crash", "pause", "cut"),
        service="quorate.lab.sim.order_book",
    ),
    "indexes": Profile(
        "a class with indexes, a cursor and a repeating timer that may fail; replicas are cut off, pause and crash",
        ("room", "rough"),
        ("crash", "pause", "cut"),
        service="quorate.lab.sim.clearing",
    ),
    "exile": Profile("one replica is cut off while views fail; others start again, and f die", plot=draw_exile),
    "crowd": Profile("a client takes all places, and lets replicas wait for a correct primary", plot=draw_crowd),
    "questions": Profile("a client floods replicas with READs; others want answers", plot=draw_questions),
    "last-words": Profile("what f + 1 replicas know reaches one other before f of them die", plot=draw_last_words),
    "improvised": Profile(
        "f replicas make up their lies; correct ones are cut off, pause and crash",
        ("room", "rough"),
        ("cut", "pause", "crash"),
        traitors=True,
        strategies=IMPROVISED,
    ),
    "slow-clients": Profile(
        "the primary makes up its lies, and clients ask now and then for a long time",
        plot=draw_slow_clients,
        strategies=IMPROVISED,
    ),
    "missed-views": Profile(
        "one replica misses how views begin; f others make up their lies, and die",
        plot=draw_missed_views,
        strategies=IMPROVISED,
        needs_own_settings=True,
    ),
    "sites": Profile("nothing goes wrong; links are long, narrow, slow one way, or uneven", tuple(SHAPES)),
    "troubled-sites": Profile(
        "on such links f replicas lie; correct ones are cut off, pause and crash",
        tuple(SHAPES),
        ("cut", "pause", "crash"),
        traitors=True,
        lone_chains=True,
    ),
    "undone-chains": Profile(
        "one replica executes several batches that the next view drops; calls get stuck, power fails, members change",
        plot=draw_undone_chains,
        needs_own_settings=True,
    ),
    "shared-key": Profile(
        "processes of one key come, go, rest and miss replies", plot=draw_shared_key, needs_own_settings=True
    ),
    "busy-backups": Profile("backups are short of CPU, and read their messages late", plot=draw_busy_backups),
}
PROFILES["disk-space"] = PROFILES["members"]._replace(
    purpose="as `members`, while the disk alarm comes and goes", space=True, needs_own_settings=False
)
PROFILES["organisations"] = PROFILES["access"]._replace(
    purpose="as `access`, with multi_party: keys change their owners, get permits, and are revoked by owner",
    multi_party=True,
)
PROFILES["stuck"] = Profile(
    "operations exceed call_cpu_ms at some or all replicas; f lie about that, and others crash or lose power",
    ("room", "room", "rough"),
    ("crash", "pause", "cut"),
    traitors=True,
    odd_disks=True,
    stuck=True,
)
PROFILES["stuck-members"] = PROFILES["members"]._replace(
    purpose="as `stuck`, while members change", stuck=True, needs_own_settings=False
)
MIXED: Final = "mixed"
"""The profile name that lets each seed choose a profile. It excludes `access`, `takeovers`, `members`, `rot`, those
with a service or sites, and scripted attacks. Whether traitors improvise comes from a separate random stream, so that
most older seeds give the same runs."""
