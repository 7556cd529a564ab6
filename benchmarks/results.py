"""All that a run found out, as it is written to JSON and as tables, plots and figures read it."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from benchmarks.measurement import FAILED, Measurement, Skipped
from benchmarks.summary import Ratio, Spread, Summary, ratio, spread, summarize


class Comparison(msgspec.Struct, frozen=True, kw_only=True):
    """What one part of a run measured: systems under workloads."""

    name: str
    title: str
    repetitions: int
    seconds: float
    systems: list[str]
    ours: list[str]
    """Those of the systems that are Quorate."""
    workloads: list[str]
    titles: dict[str, str]
    """Of systems and workloads, by name."""
    ratios: list[Ratio]
    summaries: list[Summary]
    skipped: list[Skipped]
    measurements: list[Measurement]
    trials: list[Measurement]
    """What chose the settings of systems that have several."""

    def ratio(self, system: str, other: str, workload: str) -> Ratio | None:
        """How many times the other's throughput a system has."""
        return ratio(self.measurements, system, other, workload)

    def ratio_text(self, system: str, other: str, workload: str) -> str:
        """A ratio and its extremes; a dash where there is none to be had."""
        if found := self.ratio(system, other, workload):
            return text_of(found.value)
        were_tried = all(self.has_failed(each, workload) or self.summary(each, workload) for each in (system, other))
        return FAILED if were_tried and any(self.has_failed(each, workload) for each in (system, other)) else "-"

    def has_failed(self, system: str, workload: str) -> bool:
        """Whether it was tried, and has no figures."""
        return any(each.has_failed and each.covers(system, workload) for each in self.skipped)

    def summary(self, system: str, workload: str) -> Summary | None:
        """What was measured of one system under one workload."""
        return next((each for each in self.summaries if (each.system, each.workload) == (system, workload)), None)


class Outage(msgspec.Struct, frozen=True, kw_only=True):
    """The primary was killed under load, once."""

    timeout_ms: int
    """How long a request may wait before the primary is suspected."""
    outstanding: int
    rate_before: float
    """Operations a second in the time before."""
    silent_ms: float
    """From the kill to the first reply after the longest time without any."""
    back_ms: float | None
    """From then until the throughput is at 95 % of what it was before; None if it was not within the time."""
    moments: dict[int, int]
    """Answers by millisecond, 0 being the kill."""
    others_share: float


class Look(msgspec.Struct, frozen=True, kw_only=True):
    """What a long run's replicas took, after so many operations."""

    operations: int
    memory_bytes: int
    """Resident memory of the replica that has most."""
    disk_bytes: int
    """What the files of the replica that has most take."""


class KeyMemory(msgspec.Struct, frozen=True, kw_only=True):
    """What a key with a value of 100 bytes takes in a replica's memory."""

    keys: int
    compiled: float
    """Bytes a key, in the compiled table."""
    python: float
    """Bytes a key, in the table in Python, which version 0.1 has."""


class UnderAttack(msgspec.Struct, frozen=True, kw_only=True):
    """Throughput of correct clients while one attack lasts."""

    attack: str
    row: str
    throughput: float
    without_faulty: float
    """That of the n - f correct replicas alone around then: the f others are dead, nobody attacks."""
    latency: dict[str, float]
    views: int
    """By how many views the cluster went on."""
    attacker_share: float
    """The share of the machine's processors that the traitors and the lying and flooding clients used."""
    others_share: float

    @property
    def share(self) -> float:
        """What is left of the throughput."""
        return self.throughput / self.without_faulty


class Attacks(msgspec.Struct, frozen=True, kw_only=True):
    """All attacks of a run, and what they are measured by."""

    without_attack: float
    """Throughput of all n replicas, when nobody attacks."""
    outcomes: list[UnderAttack]
    durability: str = "memory"
    """Of the replicas. Files that do not tell are of runs in memory."""


class Andrew(msgspec.Struct, frozen=True, kw_only=True):
    """The seconds of each phase of the Andrew benchmark."""

    four_replicas: dict[str, float]
    one_replica: dict[str, float]
    local: dict[str, float]


class Transfer(msgspec.Struct, frozen=True, kw_only=True):
    """Writing or reading a large file."""

    bytes_a_second: float
    processor_seconds_a_byte: float
    """Of all processes together."""
    floor: float
    """The part of that which cannot be avoided."""


class FileTransfers(msgspec.Struct, frozen=True, kw_only=True):
    """What the calls of the file service cost."""

    write: Transfer
    read: Transfer
    disk_bytes_a_byte: float
    create: float
    empty: float
    """The seconds of making a file, and of an empty ordered operation."""


class MountCosts(msgspec.Struct, frozen=True, kw_only=True):
    """Processor seconds a byte of a large file on a mount, of all processes together. One value for each round."""

    write: list[float]
    read: list[float]


class MountTransfers(msgspec.Struct, frozen=True, kw_only=True):
    """This checkout, and the installation that it took turns with."""

    ours: MountCosts
    baseline: MountCosts | None


class FileMemory(msgspec.Struct, frozen=True, kw_only=True):
    """The most bytes of a replica's own memory with so many files."""

    files: int
    file_bytes: int
    writing: int
    fetching: int
    backup: int


class Floors(msgspec.Struct, frozen=True, kw_only=True):
    """What the parts of an operation cost, and from them the least that a client and four replicas need together. All
    in processor seconds."""

    signature: float
    verification: float
    """With the multiples of the key computed beforehand."""
    message: float
    """A small one, sent and received."""
    sync: float
    """A small write and fdatasync."""
    execution: float
    byte_hashed: float
    byte_sent: float
    byte_written: float

    @property
    def request(self) -> float:
        """An operation in a request of its own: one signature, four verifications, the request and four replies."""
        return self.signature + 4 * self.verification + 5 * self.message

    def value(self, size: int) -> float:
        """An operation with a large value: all five hash it, and each replica receives it and writes it once."""
        return size * (5 * self.byte_hashed + 4 * (self.byte_sent + self.byte_written))

    def command(self, connections: int) -> float:
        """A command through the gateway: two messages, four executions, and its share of a batch that has a command of
        each connection. A batch is a request, 24 messages among the replicas, and two syncs at each."""
        batch = self.request + 24 * self.message + 8 * self.sync
        return 2 * self.message + 4 * self.execution + batch / connections


class Results(msgspec.Struct, frozen=True, kw_only=True):
    """A whole run."""

    machine: dict[str, str | int | float]
    form: str
    comparisons: list[Comparison]
    floors: Floors | None = None
    outages: list[Outage] = []
    looks: list[Look] = []
    attacks: Attacks | None = None
    memory: KeyMemory | None = None
    andrew: Andrew | None = None
    file_transfers: FileTransfers | None = None
    mount_transfers: MountTransfers | None = None
    file_memory: FileMemory | None = None
    skipped: list[Skipped] = []
    """What of the rest could not be measured."""
    later_runs: list[dict[str, str | int | float]] = []
    """The `machine` of each run that was `joined` to this one."""

    def comparison(self, name: str) -> Comparison | None:
        """One part, if it was measured."""
        return next((each for each in self.comparisons if each.name == name), None)

    @property
    def all_skipped(self) -> list[Skipped]:
        """What could not be measured, in all parts."""
        return [*(skipped for each in self.comparisons for skipped in each.skipped), *self.skipped]


def joined(first: Results, later: Results) -> Results:
    """One page of two runs. A part that both have is taken from the later one, so no ratio spans two runs."""
    parts = {name: value for name, value in msgspec.structs.asdict(later).items() if value}
    parts |= {
        "machine": first.machine,
        "form": first.form,
        "comparisons": list({each.name: each for each in (*first.comparisons, *later.comparisons)}.values()),
        "skipped": [*(each for each in first.skipped if each.system not in _parts_of(later)), *later.skipped],
        "later_runs": [*first.later_runs, later.machine, *later.later_runs],
    }
    return msgspec.structs.replace(first, **parts)


def _parts_of(results: Results) -> set[str]:
    """The names of the comparisons, and of the attacks if they were measured."""
    return {each.name for each in results.comparisons} | ({"attacks"} if results.attacks else set())


def text_of(value: Spread) -> str:
    """A median, and its extremes where they differ."""
    return _written(value, ".3g")


def rate_of(value: Spread) -> str:
    """The same in whole numbers."""
    return _written(value, ",.0f")


def _written(value: Spread, form: str) -> str:
    extremes = f" ({value.low:{form}} to {value.high:{form}})" if value.low != value.high else ""
    return f"{value.median:{form}}{extremes}"


def spread_of(values: Sequence[float]) -> Spread | None:
    """The spread of some values, None when there is none."""
    return spread(values) if values else None


def all_summaries(
    measurements: Sequence[Measurement], systems: Sequence[str], workloads: Sequence[str]
) -> list[Summary]:
    """Of every system under every workload that was measured, in the order of the tables."""
    found = (summarize(measurements, system, workload) for workload in workloads for system in systems)
    return [summary for summary in found if summary is not None]


def all_ratios(
    measurements: Sequence[Measurement], ours: Sequence[str], systems: Sequence[str], workloads: Sequence[str]
) -> list[Ratio]:
    """Of each of ours to every other system."""
    found = (
        ratio(measurements, system, other, workload)
        for workload in workloads
        for system in ours
        for other in systems
        if other != system
    )
    return [each for each in found if each is not None]
