"""What will happen in a simulated world. A plan is drawn from a seed, can be written to a file, and can be made
smaller.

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
"""What rots in a memory: the value of a key, a key (which is gone then), or a digest in the tree above them."""


class SatellitePlan(Struct, frozen=True):
    """Some nodes are behind a satellite link, so every message to them and from them takes long."""

    nodes: tuple[int, ...]
    """The nodes behind the link."""
    delay: int = 270_000
    jitter: int = 30_000
    """How much longer a message may take."""
    loss: float = 0.0


class LinePlan(Struct, frozen=True):
    """One direction of a connection: how long and how narrow it is."""

    sender: int
    receiver: int
    delay: int
    jitter: int = 0
    """How much longer a message may take."""
    bytes_a_second: int = 0
    """A message waits until those before it are through. 0: any number of bytes."""


class NetworkPlan(Struct, frozen=True):
    """How the network behaves while faults may happen. After healing nothing is lost, duplicated or very late."""

    delay: int = 100
    """The shortest delay of a message between any two nodes."""
    spread: int = 400
    """What is added to the delay. Without a tail it is evenly spread between 0 and this. With a tail it is log-normal,
    with this median."""
    tail: float = 0.0
    """The sigma of the log-normal delay. With 1, one message in a thousand takes twenty times the median."""
    distances: tuple[int, ...] = ()
    """The place of each node on a line, in microseconds. The distance of two nodes is added to their delay. Empty: all
    are in one room."""
    straggler_share: float = 0.0
    straggler_delay: int = 0
    """How much later a message may be that is late. The share above says how many are."""
    loss: float = 0.0
    duplication: float = 0.0
    duplicate_delay: int = 0
    """How much later a second copy may arrive."""
    in_order: bool = False
    """Whether the messages of a link arrive in the order in which they were sent, as with TCP."""
    satellite: SatellitePlan | None = None
    kind: str = "room"
    """The name of this kind of network."""
    lines: tuple[LinePlan, ...] = ()
    """Their times are added to the above. With lines the nodes have connections as in a real cluster: replicas are told
    when one opens, and replicas and clients measure them (LINK-1, LINK-6)."""


class ClockPlan(Struct, frozen=True):
    """A node's clocks: how far its wall clock is off, and how fast both run."""

    offset: int = 0
    drift: int = 0
    """Parts in a million."""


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
    """It dies after so many effects of its next turn. None: it dies at once."""
    loses_votes: bool = False
    """Whether it keeps its votes in memory only. Then it starts again without them, and counts as one of the f."""
    while_writing: bool = False
    """Whether it dies when it has written the next record, before that is synced, whatever `effects` says."""
    kept: float = 1.0
    """Which share of the bytes that it wrote and did not sync is on the disk. With less than all, its last records are
    gone, or the last one is only half there."""


class Death(Struct, frozen=True, tag=True):
    """The process of a replica ends and never starts again. The replica is listed with the traitors, since it is one of
    the f."""

    at: int
    replica: int


class Pause(Struct, frozen=True, tag=True):
    """The process of a replica stands still and goes on later, as after SIGSTOP or during a long garbage collection.
    What arrives waits."""

    at: int
    until: int
    replica: int


class ShortOfCpu(Struct, frozen=True, tag=True):
    """After each turn a replica waits up to so long for the CPU. Then it reads all that has arrived in one turn."""

    at: int
    until: int
    replica: int
    longest: int


class ClockJump(Struct, frozen=True, tag=True):
    """A replica's wall clock is set."""

    at: int
    replica: int
    by: int


class ClientDeath(Struct, frozen=True, tag=True):
    """A client's process dies with its request under way, and comes back as a new session."""

    at: int
    until: int
    client: int


class SlowDisk(Struct, frozen=True, tag=True):
    """Each sync of a replica's disk takes up to so long, and what depends on it waits."""

    at: int
    until: int
    replica: int
    longest: int


class FullDisk(Struct, frozen=True, tag=True):
    """For some time a replica's disk takes nothing more."""

    at: int
    until: int
    replica: int


class BitRot(Struct, frozen=True, tag=True):
    """The process of a replica ends, and one bit on its disk changes before it starts again. It has lost its votes, and
    counts as one of the f."""

    at: int
    until: int
    replica: int
    place: float
    """Where the bit is, as a share of everything that is stored."""


class MemoryRot(Struct, frozen=True, tag=True):
    """Something in the memory of a running service changes behind its back. The replica is one of the f until it has
    noticed that and fetched the right data. Only registers can rot, since nobody knows other services from inside."""

    at: int
    replica: int
    kind: RotKind
    place: float
    """Where it is, as a share of everything that can rot in this way."""


class Turned(Struct, frozen=True, tag=True):
    """A replica or a client follows the rules until then, and lies from then on."""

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
    """A replica that lies. Its strategies are named in the order in which they are put around the honest replica."""

    replica: int
    strategies: tuple[str, ...]


class Takeover(Struct, frozen=True):
    """Somebody breaks into a replica, which lies for some time and then recovers. The next takeover begins as soon as
    the replica has recovered."""

    replica: int
    strategies: tuple[str, ...]
    duration: int
    """How long it lies. The first takeover begins after the same time."""
    is_clean: bool
    """Whether it recovers with an empty disk. If not, it keeps what was on its disk when it was broken into."""


class ClientPlan(Struct, frozen=True):
    """What a client process does. It makes requests one after the other, each with one or more operations."""

    requests: int = 10
    operations_max: int = 1
    keys: int = 2
    think: int = 2000
    """The longest pause between two requests."""
    strategies: tuple[str, ...] = ()
    """How it lies. Empty: it is honest."""
    large_share: float = 0.0
    """Which share of its operations has large values, whose results are sent as digests."""
    queries: bool = False
    """Whether it uses the read-only path for what only reads."""
    verb: str = ""
    """The one kind of operation that it asks for, for example `append`. Empty: all kinds."""
    beat: int = 0
    """It makes requests only at multiples of this time, so that several clients ask together. 0: at any time."""
    shares_key: bool = False
    """Whether it has the first client's key."""
    is_recycled: bool = False
    """Whether a new process makes each request."""


class AccessChange(Struct, frozen=True):
    """A client that the cluster does not know at first is admitted, or one is revoked."""

    at: int
    client: int
    is_revoked: bool


class MemberChange(Struct, frozen=True):
    """Replicas join and leave, and settings change. `lab.sim.changes` keeps the group within its bounds."""

    at: int
    joining: int = 0
    leaving: tuple[int, ...] = ()
    """Their ids at that moment, modulo n."""
    settings: dict[str, bool | int | str] = {}
    strategies: tuple[str, ...] = ()
    """How as many newcomers lie as the new f allows. Empty: all are correct."""
    signs_for: Literal["all", "one", "nobody"] = "all"
    """Who gets the NEW-CONFIGURATIONs of traitors."""
    confidant: int | None = None
    """The address of the node to which traitors show the transition as soon as they can assemble it."""
    begins_in_view_0: bool = False
    """Whether the first primary is the first replica that stays, and not a random one."""


class Plan(Struct, frozen=True):
    """A world before it runs. Equal plans run equally in every process."""

    seed: int
    profile: str
    replicas: int
    settings: Settings
    network: NetworkPlan
    clients: tuple[ClientPlan, ...]
    clocks: tuple[ClockPlan, ...] = ()
    turns: tuple[int, ...] = ()
    """How long a turn of each replica takes. What arrives meanwhile is handled in the next turn."""
    syncs: tuple[int, ...] = ()
    """How long a sync of each replica's disk takes at most."""
    faults: tuple[Fault, ...] = ()
    traitors: tuple[TraitorPlan, ...] = ()
    takeovers: tuple[Takeover, ...] = ()
    """What an attacker does that moves from replica to replica. The replica that it is in is one of the f."""
    safety: int = 1_000_000
    """For how long faults may happen. After that all faults but the traitors end, and everything has to come to an
    end."""
    liveness: int = 60_000_000
    """How long that may take at most."""
    access: tuple[AccessChange, ...] = ()
    """What the first client, who is an administrator then, changes in the access table, one change after the other."""
    service: str = ""
    """The replicated service, as `quorate up --service` takes it. Empty: registers."""
    rules: RulesName = "python"
    """Whether correct replicas run the rules in Python or the compiled ones. The world runs the same either way."""
    changes: tuple[MemberChange, ...] = ()
    """What the first client, who is an administrator then, changes of the members, one change after the other."""
    rooms: tuple[int, ...] = ()
    """The bytes of room on every disk, each for an equal part of `safety`. The last stays. Empty: nobody measures."""
    skipped: tuple[int, ...] = ()
    """The batches that all replicas skip, as after `quorate skip`."""
    time_resets: tuple[int, ...] = ()
    """When the first client, who is an administrator then, runs `quorate reset-time`."""


def time_to_heal(settings: Settings, replicas: int) -> int:
    """How long a healed world may take: f bad primaries one after the other, each with the longest timeout, and views
    to spare."""
    return ((quorums_of(replicas).faults + 3) * settings.view_change_timeout_max_ms + 10_000) * 1_000


def liars_of(plan: Plan) -> tuple[TraitorPlan | Takeover, ...]:
    """The replicas that lie, some of them for a while."""
    return (*plan.traitors, *plan.takeovers)


def troubles_of(plan: Plan) -> set[str]:
    """The names of everything that goes wrong in a world, except for the network and lies."""
    drift = {"clock drift"} if any(clock.drift for clock in plan.clocks) else set()
    offset = {"wrong clock"} if any(clock.offset for clock in plan.clocks) else set()
    slow = {"slow process"} if any(plan.turns) else set()
    return {name_of(fault) for fault in plan.faults} | drift | offset | slow


def encode_plan(plan: Plan) -> bytes:
    """A plan as JSON that a person can read."""
    return msgspec.json.format(msgspec.json.encode(plan), indent=2)


def decode_plan(data: bytes) -> Plan:
    """The plan in a file. Raises msgspec.DecodeError."""
    return msgspec.json.decode(data, type=Plan)
