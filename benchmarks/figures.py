"""The summary of a run: its main figures, each with what it measures. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from operator import attrgetter
from statistics import median
from typing import Final, NamedTuple

from benchmarks import endurance
from benchmarks.attacks import ALL
from benchmarks.measurement import FAILED, NOT_MEASURED, Measured
from benchmarks.parts import (
    DEFAULT,
    FAR_COMMITTED,
    FAR_MACS,
    FAR_UNREPLICATED,
    FEW_KEYS,
    FULL_LOAD,
    GROWTH,
    I64,
    LARGE,
    LINKS,
    MANY_KEYS,
    NARROW,
    ONE_GET,
    PEERS,
    SERVICE,
    SERVICE_IN_PYTHON,
    SERVICES,
    SIZES,
    VALUES,
    group_of,
    value_of,
    without_of,
)
from benchmarks.plan import C64, C1000, ONE, REDIS, REDIS_P16, Workload
from benchmarks.results import Results, rate_of, spread_of, text_of
from benchmarks.session import ATTACKS, ENDURANCE, OUTAGES
from benchmarks.summary import NOISE_LIMIT, Figure, Pair, Spread, paired, single
from benchmarks.switches import DIGEST_REPLIES, SEPARATE_TRANSMISSION
from benchmarks.systems.etcd import ETCD, ETCD_TRANSACTIONS
from benchmarks.systems.pysyncobj import PYSYNCOBJ
from benchmarks.systems.quorate import QUORATE, QUORATE_MACS, QUORATE_SYNC, QUORATE_SYNC_TLS
from benchmarks.systems.redis_server import REDIS_SERVER


class Row(NamedTuple):
    """One figure."""

    workload: str
    measure: str
    result: str


class _Found(NamedTuple):
    """What was measured for one row."""

    words: str
    is_disturbed: bool = False


_FAILED: Final = _Found(FAILED)
_THROUGHPUT: Final[Figure] = attrgetter("throughput")


class _Reader:
    """Looks figures up in a run."""

    def __init__(self, results: Results) -> None:
        self.results = results

    def figure(
        self,
        part: str,
        ours: Pair,
        figure: Figure,
        theirs: Pair | None = None,
        words: Callable[[Spread], str] = text_of,
    ) -> _Found | None:
        """Of a system under a workload: by itself, or in units of another."""
        comparison = self.results.comparison(part)
        if comparison is None:
            return None
        if self.has_failed(part, ours, theirs or ours):
            return _FAILED
        taken = comparison.measurements
        value = paired(taken, ours, theirs, figure) if theirs else single(taken, ours, figure)
        summaries = [comparison.summary(*each) for each in (ours, theirs or ours)]
        return _Found(words(value), any(each.is_disturbed for each in summaries if each)) if value else None

    def has_failed(self, part: str, *pairs: Pair) -> bool:
        """Whether any of these measurements has."""
        comparison = self.results.comparison(part)
        return comparison is not None and any(comparison.has_failed(*each) for each in pairs)

    def missing(self, part: str) -> _Found | None:
        """What stands for a figure that a part which compares nothing lacks."""
        return _FAILED if any(each.system == part and each.has_failed for each in self.results.skipped) else None

    def throughput(self, part: str, system: str, workload: str) -> _Found | None:
        """Operations a second."""
        return self.figure(part, (system, workload), _THROUGHPUT, words=rate_of)

    def ratio(self, part: str, system: str, other: str, workload: str) -> _Found | None:
        """Of throughputs."""
        return self.figure(part, (system, workload), _THROUGHPUT, (other, workload))

    def latency_ratio(self, part: str, ours: Pair, theirs: Pair, percentile: str = "p50") -> _Found | None:
        """Of a percentile."""
        return self.figure(part, ours, lambda measured: measured.latency[percentile], theirs)

    def latency(self, part: str, system: str, workload: str, percentile: str = "p50") -> _Found | None:
        """In milliseconds."""
        return self.figure(
            part,
            (system, workload),
            lambda measured: 1000 * measured.latency[percentile],
            words=lambda value: f"{value.median:.2f} ms",
        )


def _row(workload: str, measure: str, found: _Found | None, beside: str = "") -> Row:
    if found is None or found is _FAILED:
        return Row(workload, measure, FAILED if found else NOT_MEASURED)
    return Row(workload, measure, found.words + ("*" if found.is_disturbed else "") + (f"; {beside}" if beside else ""))


def _against(ours: _Found | None, theirs: _Found | None, unit: str = "") -> str:
    return f"{ours.words} against {theirs.words}{unit}" if ours and theirs else ""


def rows(results: Results) -> list[Row]:
    """All figures, first those of the default configuration; one that the run lacks says so."""
    read = _Reader(results)
    return [
        *_default_beside_peers(read),
        *_default_against_floors(read),
        *_default_against_itself(read),
        *_attacks(read),
        *_full_load(read),
        *_concurrent(read),
        *_one_at_a_time(read),
        *_far(read),
        *_gateway(read),
        *_bytes(read),
        *_growth(read),
        *_memory(read),
        *_services(read),
        *_outage(read),
        *_endurance(read),
    ]


def _default(workload: Workload) -> str:
    return f"default, {workload.title}"


def _default_beside_peers(read: _Reader) -> Iterator[Row]:
    part, ours = DEFAULT.name, QUORATE_SYNC.name
    batching = "etcd with 64 puts a transaction"

    def latency(workload: Workload, percentile: str, peer: str, title: str) -> Row:
        found = read.latency_ratio(part, (ours, workload.name), (peer, workload.name), percentile)
        both = (read.latency(part, each, workload.name, percentile) for each in (ours, peer))
        return _row(_default(workload), f"{percentile}, in units of {title}", found, _against(*both))

    def throughput(workload: Workload, peer: str, title: str) -> Row:
        found = read.ratio(part, ours, peer, workload.name)
        own, other = (read.throughput(part, each, workload.name) for each in (ours, peer))
        return _row(_default(workload), f"throughput, in units of {title}", found, _against(own, other, " a second"))

    yield latency(ONE, "p50", ETCD.name, "etcd")
    yield throughput(C64, ETCD_TRANSACTIONS.name, batching)
    yield latency(C1000, "p99", ETCD_TRANSACTIONS.name, batching)
    yield throughput(REDIS, REDIS_SERVER.name, "redis-server, which replicates nothing")


def _default_against_floors(read: _Reader) -> Iterator[Row]:
    floors, size = read.results.floors, LARGE.operations.value_bytes
    yield _against_floor(read, REDIS, floors.command(REDIS.outstanding) if floors else None)
    yield _against_floor(read, I64, floors.request if floors else None)
    yield _against_floor(read, LARGE, floors.value(size) if floors else None)

    def written(measured: Measured) -> float:
        return measured.bytes_written / measured.processes / (measured.operations * size)

    found = read.figure(
        DEFAULT.name,
        (QUORATE_SYNC.name, LARGE.name),
        written,
        words=lambda value: text_of(value) if value.low else f"{NOT_MEASURED}: the kernel counted no writes to a disk",
    )
    yield _row(_default(LARGE), "bytes that a replica writes for each byte of the values", found)


def _against_floor(read: _Reader, workload: Workload, floor: float | None) -> Row:
    measure = "processor time of all processes, in units of the floor"
    if floor is None:
        return _row(_default(workload), measure, None)
    ours = (QUORATE_SYNC.name, workload.name)
    found = read.figure(DEFAULT.name, ours, lambda measured: measured.cost / floor)
    cost = read.figure(DEFAULT.name, ours, lambda measured: 1e6 * measured.cost, words=rate_of)
    return _row(_default(workload), measure, found, _against(cost, _Found(f"{1e6 * floor:.0f}"), " us"))


def _default_against_itself(read: _Reader) -> Iterator[Row]:
    part, ours = DEFAULT.name, QUORATE_SYNC.name
    for workload in DEFAULT.limited_to[QUORATE_SYNC_TLS.name]:
        secured, plain = (QUORATE_SYNC_TLS.name, workload.name), (ours, workload.name)
        found = read.figure(part, secured, attrgetter("replica_cost"), plain)
        yield _row(_default(workload), "processor time of a replica with TLS, in units of without", found)
    found = read.figure(part, (ours, MANY_KEYS.name), _THROUGHPUT, (ours, FEW_KEYS.name))
    many, few = (read.throughput(part, ours, each.name) for each in (MANY_KEYS, FEW_KEYS))
    measure = f"throughput, in units of that with {FEW_KEYS.operations.keys:,} keys"
    yield _row(_default(MANY_KEYS), measure, found, _against(many, few, " a second"))


def _full_load(read: _Reader) -> Iterator[Row]:
    comparison = read.results.comparison(FULL_LOAD.name)
    lasted = f"for {comparison.seconds:g} s" if comparison else ""
    for workload in FULL_LOAD.workloads:
        found = read.throughput(FULL_LOAD.name, QUORATE_SYNC.name, workload.name)
        yield _row(_default(workload), "operations a second at full load, without a view change", found, lasted)


def _concurrent(read: _Reader) -> Iterator[Row]:
    ours, part = QUORATE_MACS.name, PEERS.name
    for workload in (C64, C1000):
        what = f"{workload.title}, memory, MACs"
        found = read.ratio(part, ours, PYSYNCOBJ.name, workload.name)
        yield _row(what, "throughput, in units of PySyncObj at its best", found)
        found = read.throughput(part, ours, workload.name)
        yield _row(what, "operations a second", found)


def _one_at_a_time(read: _Reader) -> Iterator[Row]:
    ours, part = QUORATE_MACS.name, PEERS.name
    what = "one at a time, memory, MACs"
    found = read.latency_ratio(part, (ours, ONE.name), (PYSYNCOBJ.name, ONE.name))
    yield _row(what, "p50, in units of PySyncObj at its best", found)
    yield _row(what, "p50", read.latency(part, ours, ONE.name))
    signed = read.latency(part, QUORATE.name, ONE.name)
    yield _row("one at a time, memory, signed", "p50", signed)


def _far(read: _Reader) -> Iterator[Row]:
    what = "one at a time over links of 1 ms"
    for title, system, workload in (
        (" without tentative execution", FAR_COMMITTED, ONE),
        (" with tentative execution", FAR_MACS, ONE),
        (" for read-only operations", FAR_MACS, ONE_GET),
    ):
        theirs = (FAR_UNREPLICATED.name, workload.name)
        found = read.latency_ratio(LINKS.name, (system.name, workload.name), theirs)
        yield _row(what, f"p50{title}, in units of unreplicated", found)


def _gateway(read: _Reader) -> Iterator[Row]:
    ours, part = QUORATE_MACS.name, PEERS.name
    found = read.ratio(part, ours, REDIS_SERVER.name, REDIS.name)
    yield _row(f"{REDIS.title}, memory, MACs", "throughput, in units of redis-server, which replicates nothing", found)
    found = read.throughput(part, ours, REDIS_P16.name)
    yield _row(f"{REDIS_P16.title}, memory, MACs", "operations a second", found)


def _bytes(read: _Reader) -> Iterator[Row]:
    arguments, results = value_of(4096, is_read=False).name, value_of(4096, is_read=True).name
    sent = _bytes_ratio(read, SEPARATE_TRANSMISSION, arguments, "primary")
    measure = "separate transmission: the share of the bytes that the primary still sends"
    yield _row("4 KiB arguments", measure, sent)
    narrow = VALUES_NARROW
    found = read.ratio(NARROW.name, narrow, without_of(narrow, SEPARATE_TRANSMISSION), arguments)
    measure = "separate transmission: the gain in throughput on links of limited bandwidth"
    yield _row("4 KiB arguments", measure, found)
    received = _bytes_ratio(read, DIGEST_REPLIES, results, "client")
    measure = "digest replies: the share of the bytes that the client still receives"
    yield _row("4 KiB results", measure, received)


VALUES_COUNTED: Final = VALUES.systems[0].name
VALUES_NARROW: Final = NARROW.systems[0].name


def _bytes_ratio(read: _Reader, switch: str, workload: str, role: str) -> _Found | None:
    """What the primary sends, or the client receives, for an operation: with the optimisation, in units of without."""
    comparison = read.results.comparison(VALUES.name)
    if comparison is None:
        return None
    pairs = [(name, workload) for name in (VALUES_COUNTED, without_of(VALUES_COUNTED, switch))]
    if read.has_failed(VALUES.name, *pairs):
        return _FAILED
    summaries = [comparison.summary(*each) for each in pairs]
    carried = [each.bytes_sent if role == "primary" else each.bytes_received for each in summaries if each]
    if len(carried) < 2:
        return None
    whole, without = (each[role] for each in carried)
    return _Found(f"{whole / without:.2f}: {whole:,.0f} bytes an operation in place of {without:,.0f}")


def _growth(read: _Reader) -> Iterator[Row]:
    comparison = read.results.comparison(GROWTH.name)
    pairs = [(group_of(size).name, C1000.name) for size in (SIZES[0], SIZES[-1])]
    found = _FAILED if read.has_failed(GROWTH.name, *pairs) else None
    if comparison is not None and found is None:
        ends = [comparison.summary(*each) for each in pairs]
        costs = [each.replica_microseconds for each in ends if each]
        if len(costs) == 2:
            grown = costs[1] / costs[0]
            found = _Found(f"{grown:.2f} times ({costs[0]:.1f} us to {costs[1]:.1f} us)")
    measure = f"replica CPU for an operation, from n = {SIZES[0]} to n = {SIZES[-1]}"
    yield _row(f"growth with n, {C1000.title}", measure, found)


def _memory(read: _Reader) -> Iterator[Row]:
    memory, found = read.results.memory, None
    if memory is not None:
        share = memory.compiled / memory.python
        found = _Found(f"{share:.2f}: {memory.compiled:.0f} bytes a key in place of {memory.python:.0f}")
    measure = "the native table, in units of the table in Python"
    yield _row("memory for a million keys of 100 bytes", measure, found)


def _services(read: _Reader) -> Iterator[Row]:
    found = read.ratio(SERVICES.name, SERVICE.name, SERVICE_IN_PYTHON.name, C64.name)
    yield _row(f"{SERVICE.title}, {C64.title}", "throughput, in units of that without the native extension", found)


def _outage(read: _Reader) -> Iterator[Row]:
    outages = read.results.outages
    silent = spread_of([each.silent_ms - each.timeout_ms for each in outages])
    found = _Found(f"the time-out and {text_of(silent)} ms") if silent else read.missing(OUTAGES)
    what = "primary killed under load"
    yield _row(what, "first reply", _disturbed(found, outages))
    backs = [float("inf") if each.back_ms is None else each.back_ms for each in outages]
    found = read.missing(OUTAGES)
    if backs:
        middle = median(backs)
        found = _Found("not within the time" if middle == float("inf") else f"after {middle:,.0f} ms")
    measure = "throughput back to 95 %"
    yield _row(what, measure, _disturbed(found, outages))


def _disturbed(found: _Found | None, outages: Sequence[object]) -> _Found | None:
    shares = [getattr(each, "others_share", 0.0) for each in outages]
    return found._replace(is_disturbed=max(shares, default=0.0) > NOISE_LIMIT) if found and outages else found


def _endurance(read: _Reader) -> Iterator[Row]:
    looks, what = read.results.looks, "ten million operations"
    measure = "growth after the first million"
    grown = endurance.growth(looks)
    if grown is None:
        yield _row(what, measure, read.missing(ENDURANCE))
        return
    words = f"memory at most {grown[0]:.2f} times, disk {grown[1]:.2f} times what it was"
    shorter = f"in {looks[-1].operations:,} operations" if looks[-1].operations < endurance.OPERATIONS else ""
    yield _row(what, measure, _Found(words), shorter)


def _attacks(read: _Reader) -> Iterator[Row]:
    attacks, what = read.results.attacks, f"{_default(C64)}, under attack"
    measure = "the lowest throughput, as a share of what n - f replicas do alone"
    # The attack whose measurement failed may be the worst.
    if (failed := read.missing(ATTACKS)) or attacks is None or not attacks.outcomes:
        yield _row(what, measure, failed)
        return
    if attacks.durability != "sync":
        what = f"{C64.title}, {attacks.durability}, under attack"
    worst = min(attacks.outcomes, key=lambda each: each.share)
    is_disturbed = any(each.others_share > NOISE_LIMIT for each in attacks.outcomes)
    found = _Found(f"{worst.share:.0%} under {worst.attack}", is_disturbed)
    yield _row(what, measure, found, f"{len(attacks.outcomes)} of {len(ALL)} attacks were tried")
