"""Plans: complete descriptions of simulation runs. A plan is generated from a seed, and can be saved and shrunk.

A plan says everything that does not follow from the run itself: the cluster and its settings, how the network and the
clocks behave, which faults come when, who lies and how, and what the clients do. All times are whole microseconds of
virtual time. Nodes have addresses: the replicas 0 to n - 1, then the clients.
"""

from __future__ import annotations

from typing import Literal

import msgspec
from msgspec import Struct

from quorate.config import Settings
from quorate.core.quorum import quorums_of
from quorate.lab.sim.rules import RulesName

RotKind = Literal["value", "key", "digest"]
"""Target of memory corruption: a value, a key (which disappears), or a digest in the state tree."""


class SatellitePlan(Struct, frozen=True):
    """A high-latency satellite link between some nodes and the rest."""

    nodes: tuple[int, ...]
    """The nodes behind the link."""
    delay: int = 270_000
    jitter: int = 30_000
    """Maximum random extra delay."""
    loss: float = 0.0


class LinePlan(Struct, frozen=True):
    """Latency and bandwidth of one direction of a connection."""

    sender: int
    receiver: int
    delay: int
    jitter: int = 0
    """Maximum random extra delay."""
    bytes_a_second: int = 0
    """Bandwidth, or 0 for unlimited. Messages queue behind earlier ones."""


class NetworkPlan(Struct, frozen=True):
    """How the network behaves while faults may happen. After healing nothing is lost, duplicated or very late."""

    delay: int = 100
    """The shortest delay of a message between any two nodes."""
    spread: int = 400
    """Random extra delay: the maximum of a uniform distribution or, with `tail`, the median of a log-normal one."""
    tail: float = 0.0
    """The sigma of the log-normal delay. With 1, one message in a thousand takes twenty times the median."""
    distances: tuple[int, ...] = ()
    """Node positions on a line, in microseconds. Their distance adds to the delay. Empty means colocated."""
    straggler_share: float = 0.0
    straggler_delay: int = 0
    """Maximum extra delay of a straggler. `straggler_share` is the fraction of messages affected."""
    loss: float = 0.0
    duplication: float = 0.0
    duplicate_delay: int = 0
    """Maximum extra delay of a duplicate."""
    in_order: bool = False
    """Whether the messages of a link arrive in the order in which they were sent, as with TCP."""
    satellite: SatellitePlan | None = None
    kind: str = "room"
    """The name of this kind of network."""
    lines: tuple[LinePlan, ...] = ()
    """Per-link latency and bandwidth, added to the other delays. If given, connections are modelled too: replicas are
    notified when one opens, and replicas and clients measure them (LINK-1, LINK-6)."""


class ClockPlan(Struct, frozen=True):
    """A node's wall clock offset and clock rate."""

    offset: int = 0
    drift: int = 0
    """Clock drift in parts per million."""


class Cut(Struct, frozen=True, tag=True):
    """All messages on these links (sender, receiver) are lost for some time."""

    at: int
    until: int
    name: str
    links: tuple[tuple[int, int], ...]


class Loss(Struct, frozen=True, tag=True):
    """Messages of some types are lost on these links for some time, however often they are sent. All others arrive."""

    at: int
    until: int
    kinds: tuple[str, ...]
    """The types, as the paper calls them, for example PREPARE."""
    links: tuple[tuple[int, int], ...]


class Crash(Struct, frozen=True, tag=True):
    """A replica's process ends, and starts again later."""

    at: int
    until: int
    replica: int
    effects: int | None = None
    """Number of effects performed before the crash, or None to crash immediately."""
    loses_votes: bool = False
    """Whether votes are kept only in memory. The replica then restarts without them, and counts towards f."""
    while_writing: bool = False
    """Whether to crash between the next write and its sync, ignoring `effects`."""
    kept: float = 1.0
    """Fraction of the unsynced bytes that survives. Below 1, the last records are lost or torn."""


class Death(Struct, frozen=True, tag=True):
    """A permanent replica crash. It counts towards f, so the replica is listed with the traitors."""

    at: int
    replica: int


class Pause(Struct, frozen=True, tag=True):
    """A temporary replica stall, as from SIGSTOP or a long garbage collection. Incoming messages queue up."""

    at: int
    until: int
    replica: int


class ShortOfCpu(Struct, frozen=True, tag=True):
    """CPU starvation: a replica stalls for up to *longest* after each event loop iteration, while messages queue up."""

    at: int
    until: int
    replica: int
    longest: int


class ClockJump(Struct, frozen=True, tag=True):
    """A jump of a replica's wall clock."""

    at: int
    replica: int
    by: int


class ClientDeath(Struct, frozen=True, tag=True):
    """A client's process dies with its request under way, and comes back as a new session."""

    at: int
    until: int
    client: int


class SlowDisk(Struct, frozen=True, tag=True):
    """A slow disk: each sync takes up to *longest*, and blocks the effects that depend on it."""

    at: int
    until: int
    replica: int
    longest: int


class FullDisk(Struct, frozen=True, tag=True):
    """A full disk, which rejects a replica's writes for some time."""

    at: int
    until: int
    replica: int


class BitRot(Struct, frozen=True, tag=True):
    """A crash with one bit flipped on disk before the restart. The replica loses its votes, and counts towards f."""

    at: int
    until: int
    replica: int
    place: float
    """Position of the flipped bit, as a fraction of all stored bytes."""


class MemoryRot(Struct, frozen=True, tag=True):
    """Silent corruption of a running service's memory. The replica counts as faulty until it detects it and refetches
    the data. Only registers are supported, since the internals of other services are unknown."""

    at: int
    replica: int
    kind: RotKind
    place: float
    """Position of the corrupted item, as a fraction of all items of this kind."""


class Turned(Struct, frozen=True, tag=True):
    """A correct replica or client turns Byzantine at time *at*."""

    at: int
    node: int
    strategies: tuple[str, ...]


Fault = (
    Cut
    | Loss
    | Crash
    | Death
    | Pause
    | ClockJump
    | ClientDeath
    | SlowDisk
    | FullDisk
    | BitRot
    | MemoryRot
    | Turned
    | ShortOfCpu
)


def name_of(fault: Fault) -> str:
    """The name of a fault in reports."""
    match fault:
        case Cut():
            return f"partition, {fault.name}"
        case Loss():
            return f"loss of {' and '.join(fault.kinds)}"
        case Crash():
            if fault.loses_votes:
                return "crash, votes lost"
            tail = "" if fault.kept == 1 else ", lost tail" if fault.kept == 0 else ", torn write"
            when = "" if fault.effects is None else " between effects"
            return f"crash{' while writing' if fault.while_writing else when}{tail}"
        case Death():
            return "death"
        case Pause():
            return "pause"
        case ShortOfCpu():
            return "short of CPU"
        case ClockJump():
            return "clock jump"
        case ClientDeath():
            return "client death"
        case SlowDisk():
            return "slow disk"
        case FullDisk():
            return "full disk"
        case BitRot():
            return "bit rot"
        case MemoryRot():
            return f"memory rot, {fault.kind}"
        case Turned():
            return f"turned: {', '.join(fault.strategies)}"


class TraitorPlan(Struct, frozen=True):
    """A Byzantine replica. Its strategies are listed in the order in which they wrap the correct core."""

    replica: int
    strategies: tuple[str, ...]


class Takeover(Struct, frozen=True):
    """A temporary compromise of a replica, followed by its recovery. The next takeover begins once it has recovered."""

    replica: int
    strategies: tuple[str, ...]
    duration: int
    """Duration of the compromise. For the first takeover, also the delay before it begins."""
    is_clean: bool
    """Whether the replica recovers with an empty disk, rather than its disk as of the compromise."""


class ClientPlan(Struct, frozen=True):
    """A client's workload: sequential requests, each with one or more operations."""

    requests: int = 10
    operations_max: int = 1
    keys: int = 2
    think: int = 2000
    """The longest pause between two requests."""
    strategies: tuple[str, ...] = ()
    """Byzantine strategies; empty for a correct client."""
    large_share: float = 0.0
    """Fraction of operations with large values, whose results are sent as digests."""
    queries: bool = False
    """Whether the client uses the read-only path for reads."""
    verb: str = ""
    """The only operation that the client sends, such as `append`, or "" for all."""
    beat: int = 0
    """Period to which requests are aligned, so that several clients send together; 0 for no alignment."""
    shares_key: bool = False
    """Whether this client shares the first client's key."""
    is_recycled: bool = False
    """Whether a new process makes each request."""


class AccessChange(Struct, frozen=True):
    """The addition or revocation of a client during a run."""

    at: int
    client: int
    is_revoked: bool


class MemberChange(Struct, frozen=True):
    """A planned membership or settings change. `lab.sim.changes` keeps the group within the allowed sizes."""

    at: int
    joining: int = 0
    leaving: tuple[int, ...] = ()
    """Ids of the leaving replicas at the time of the change, modulo n."""
    settings: dict[str, bool | int | str] = {}
    strategies: tuple[str, ...] = ()
    """Strategies of joining replicas that are Byzantine, up to the new group's f. If empty, all are correct."""
    signs_for: Literal["all", "one", "nobody"] = "all"
    """The peers to which Byzantine replicas send their NEW-CONFIGURATION messages."""
    confidant: int | None = None
    """The node to which traitors reveal the configuration transition as soon as they can assemble it."""
    begins_in_view_0: bool = False
    """Whether the new configuration's first primary is the first remaining replica, rather than a random one."""


class Plan(Struct, frozen=True):
    """The complete description of a simulation run. Equal plans give identical runs in any process."""

    seed: int
    profile: str
    replicas: int
    settings: Settings
    network: NetworkPlan
    clients: tuple[ClientPlan, ...]
    clocks: tuple[ClockPlan, ...] = ()
    turns: tuple[int, ...] = ()
    """Each replica's event loop iteration time. Messages arriving meanwhile wait for the next."""
    syncs: tuple[int, ...] = ()
    """Each replica's maximum disk sync time."""
    faults: tuple[Fault, ...] = ()
    traitors: tuple[TraitorPlan, ...] = ()
    takeovers: tuple[Takeover, ...] = ()
    """Successive compromises by a mobile adversary. The currently compromised replica counts towards f."""
    safety: int = 1_000_000
    """Duration of the fault phase. Afterwards only traitors remain faulty, and all pending work must finish."""
    liveness: int = 60_000_000
    """Time limit for finishing pending work after the fault phase."""
    access: tuple[AccessChange, ...] = ()
    """Access table changes, which the first client submits in order as administrator."""
    service: str = ""
    """The replicated service, as `quorate up --service` takes it. Empty: registers."""
    rules: RulesName = "python"
    """The core that correct replicas run: Python or native. The run is identical either way."""
    changes: tuple[MemberChange, ...] = ()
    """Membership changes, which the first client submits in order as administrator."""
    rooms: tuple[int, ...] = ()
    """Free bytes on every disk, one value for each equal part of the fault phase.

    The last value applies until the run ends. If empty, replicas do not measure free space.
    """
    skipped: tuple[int, ...] = ()
    """The batches that all replicas skip, as after `quorate skip`."""
    time_resets: tuple[int, ...] = ()
    """Times at which the first client, as administrator, runs `quorate reset-time`."""
    eager_liars: bool = False
    """Whether liars lie at once, as on the lab page, and do not draw when to hold back."""


def time_to_heal(settings: Settings, replicas: int) -> int:
    """Return the liveness time limit: f faulty primaries in a row at the longest timeout, plus spare views."""
    return ((quorums_of(replicas).faults + 3) * settings.view_change_timeout_max_ms + 10_000) * 1_000


def liars_of(plan: Plan) -> tuple[TraitorPlan | Takeover, ...]:
    """Return the Byzantine replicas, both permanent and temporary."""
    return (*plan.traitors, *plan.takeovers)


def troubles_of(plan: Plan) -> set[str]:
    """Return the names of a plan's faults, excluding network and Byzantine ones."""
    drift = {"clock drift"} if any(clock.drift for clock in plan.clocks) else set()
    offset = {"wrong clock"} if any(clock.offset for clock in plan.clocks) else set()
    slow = {"slow process"} if any(plan.turns) else set()
    return {name_of(fault) for fault in plan.faults} | drift | offset | slow


def encode_plan(plan: Plan) -> bytes:
    """A plan as JSON that a person can read."""
    return msgspec.json.format(msgspec.json.encode(plan), indent=2)


def decode_plan(data: bytes) -> Plan:
    """Parse a plan from JSON. Raises msgspec.DecodeError."""
    return msgspec.json.decode(data, type=Plan)
