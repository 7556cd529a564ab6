"""The summary of a run: its main figures, each with what it measures. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from statistics import median
from typing import Final, NamedTuple

from benchmarks import endurance
from benchmarks.attacks import ALL
from benchmarks.parts import (
    FAR_COMMITTED,
    FAR_MACS,
    FAR_UNREPLICATED,
    GROWTH,
    I64,
    IDENTITIES_PART,
    LINKS,
    NARROW,
    ONE_GET,
    PEERS,
    SERVICE,
    SERVICE_IN_PYTHON,
    SERVICES,
    SIZES,
    STATE,
    STATE_SIZES,
    VALUES,
    group_of,
    state_of,
    value_of,
    without_of,
)
from benchmarks.plan import C64, C1000, ONE, REDIS, REDIS_P16
from benchmarks.results import Results, spread_of, text_of
from benchmarks.summary import NOISE_LIMIT, Spread, latency_ratio
from benchmarks.switches import DIGEST_REPLIES, SEPARATE_TRANSMISSION
from benchmarks.systems.etcd import ETCD, ETCD_TRANSACTIONS
from benchmarks.systems.pysyncobj import PYSYNCOBJ
from benchmarks.systems.quorate import QUORATE, QUORATE_MACS, QUORATE_SYNC
from benchmarks.systems.redis_server import REDIS_SERVER


class Row(NamedTuple):
    """One figure."""

    workload: str
    measure: str
    result: str


class _Found(NamedTuple):
    """What was measured for one row."""

    words: str
    value: float
    is_disturbed: bool = False


NOT_MEASURED: Final = "not measured"


class _Reader:
    """Looks figures up in a run."""

    def __init__(self, results: Results) -> None:
        self.results = results

    def throughput(self, part: str, system: str, workload: str) -> _Found | None:
        """Operations a second."""
        comparison = self.results.comparison(part)
        summary = comparison.summary(system, workload) if comparison else None
        if summary is None:
            return None
        value = summary.throughput
        words = f"{value.median:,.0f} ({value.low:,.0f} to {value.high:,.0f})"
        return _Found(words, value.median, summary.is_disturbed)

    def ratio(self, part: str, system: str, other: str, workload: str) -> _Found | None:
        """Of throughputs."""
        comparison = self.results.comparison(part)
        found = comparison.ratio(system, other, workload) if comparison else None
        return _of(found.value) if found else None

    def latency_ratio(
        self, part: str, ours: tuple[str, str], theirs: tuple[str, str], percentile: str = "p50"
    ) -> _Found | None:
        """Of a percentile, each of a system under a workload."""
        comparison = self.results.comparison(part)
        value = latency_ratio(comparison.measurements, ours, theirs, percentile) if comparison else None
        return _of(value) if value else None

    def p50(self, part: str, system: str, workload: str) -> _Found | None:
        """In milliseconds."""
        comparison = self.results.comparison(part)
        summary = comparison.summary(system, workload) if comparison else None
        if summary is None:
            return None
        value = 1000 * summary.latency["p50"]
        return _Found(f"{value:.2f} ms", value, summary.is_disturbed)


def _of(value: Spread) -> _Found:
    return _Found(text_of(value), value.median)


def _row(workload: str, measure: str, found: _Found | None, beside: str = "") -> Row:
    if found is None:
        return Row(workload, measure, NOT_MEASURED)
    return Row(workload, measure, found.words + ("*" if found.is_disturbed else "") + (f"; {beside}" if beside else ""))


def rows(results: Results) -> list[Row]:
    """All figures; one that the run lacks says so."""
    read = _Reader(results)
    return [
        *_concurrent(read),
        *_one_at_a_time(read),
        *_far(read),
        *_gateway(read),
        *_bytes(read),
        *_identities(read),
        *_growth(read),
        *_state(read),
        *_memory(read),
        *_services(read),
        *_outage(read),
        *_endurance(read),
        *_attacks(read),
    ]


def _concurrent(read: _Reader) -> Iterator[Row]:
    ours, part = QUORATE_MACS.name, PEERS.name
    for workload in (C64, C1000):
        what = f"{workload.title}, memory, MACs"
        found = read.ratio(part, ours, PYSYNCOBJ.name, workload.name)
        yield _row(what, "throughput, in units of PySyncObj at its best", found)
        found = read.throughput(part, ours, workload.name)
        yield _row(what, "operations a second", found)
    transactions = read.throughput(part, ETCD_TRANSACTIONS.name, C64.name)
    beside = [f"fdatasync {read.results.machine['fdatasync_ms']} ms"]
    if transactions is not None:
        beside.append(f"etcd with 64 puts a transaction {transactions.words} a second")
    own = read.throughput(part, QUORATE_SYNC.name, C64.name)
    if own is not None:
        beside.append(f"Quorate {own.words} a second")
    found = read.ratio(part, QUORATE_SYNC.name, ETCD.name, C64.name)
    measure = "throughput, in units of etcd with three nodes and one put a transaction"
    yield _row(f"{C64.title}, as `make up` starts it", measure, found, "; ".join(beside))


def _one_at_a_time(read: _Reader) -> Iterator[Row]:
    ours, part = QUORATE_MACS.name, PEERS.name
    what = "one at a time, memory, MACs"
    found = read.latency_ratio(part, (ours, ONE.name), (PYSYNCOBJ.name, ONE.name))
    yield _row(what, "p50, in units of PySyncObj at its best", found)
    yield _row(what, "p50", read.p50(part, ours, ONE.name))
    signed = read.p50(part, QUORATE.name, ONE.name)
    yield _row("one at a time, memory, signed", "p50", signed)
    found = read.latency_ratio(part, (QUORATE_SYNC.name, ONE.name), (ETCD.name, ONE.name))
    yield _row("one at a time, as `make up` starts it", "p50, in units of etcd", found)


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
    yield _row(REDIS.title, "throughput, in units of redis-server, which replicates nothing", found)
    found = read.throughput(part, ours, REDIS_P16.name)
    yield _row(REDIS_P16.title, "operations a second", found)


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
    summaries = [comparison.summary(name, workload) for name in (VALUES_COUNTED, without_of(VALUES_COUNTED, switch))]
    carried = [each.bytes_sent if role == "primary" else each.bytes_received for each in summaries if each]
    if len(carried) < 2:
        return None
    whole, without = (each[role] for each in carried)
    return _Found(f"{whole / without:.2f}: {whole:,.0f} bytes an operation in place of {without:,.0f}", whole / without)


def _identities(read: _Reader) -> Iterator[Row]:
    for system, how in ((QUORATE, "signed"), (QUORATE_MACS, "with MACs")):
        found = read.throughput(IDENTITIES_PART.name, system.name, I64.name)
        yield _row(IDENTITIES_PART.title, f"operations a second, requests {how}", found)


def _growth(read: _Reader) -> Iterator[Row]:
    comparison = read.results.comparison(GROWTH.name)
    found = None
    if comparison is not None:
        ends = [comparison.summary(group_of(size).name, C1000.name) for size in (SIZES[0], SIZES[-1])]
        costs = [each.replica_microseconds for each in ends if each]
        if len(costs) == 2:
            grown = costs[1] / costs[0]
            found = _Found(f"{grown:.2f} times ({costs[0]:.1f} us to {costs[1]:.1f} us)", grown)
    measure = f"replica CPU for an operation, from n = {SIZES[0]} to n = {SIZES[-1]}"
    yield _row(f"growth with n, {C1000.title}", measure, found)


def _state(read: _Reader) -> Iterator[Row]:
    """From the fewest keys to the most that were measured."""
    small, ours = state_of(STATE_SIZES[0]).name, QUORATE_MACS.name
    what = f"growth with the state, {STATE_SIZES[0]:,} to {STATE_SIZES[-1]:,} keys"
    base = read.throughput(STATE.name, ours, small)
    found = [(size, read.throughput(STATE.name, ours, state_of(size).name)) for size in STATE_SIZES[1:]]
    measured = [(size, each) for size, each in found if each]
    measure = ("throughput, in units of the smallest state", "p99, in units of the smallest state")
    if base is None or not measured:
        yield from (_row(what, each, None) for each in measure)
        return
    size, last = measured[-1]
    share = last.value / base.value
    throughput = _Found(f"{share:.2f} of it ({base.value:,.0f} to {last.value:,.0f} a second)", share)
    p99 = read.latency_ratio(STATE.name, (ours, state_of(size).name), (ours, small), "p99")
    for each, value in zip(measure, (throughput, p99), strict=True):
        yield _row(what, each, value, "" if size == STATE_SIZES[-1] else f"to {size:,} keys")


def _memory(read: _Reader) -> Iterator[Row]:
    memory, found = read.results.memory, None
    if memory is not None:
        share = memory.compiled / memory.python
        found = _Found(f"{share:.2f}: {memory.compiled:.0f} bytes a key in place of {memory.python:.0f}", share)
    measure = "the native table, in units of the table in Python"
    yield _row("memory for a million keys of 100 bytes", measure, found)


def _services(read: _Reader) -> Iterator[Row]:
    found = read.ratio(SERVICES.name, SERVICE.name, SERVICE_IN_PYTHON.name, C64.name)
    yield _row(f"{SERVICE.title}, {C64.title}", "throughput, in units of that without the native extension", found)


def _outage(read: _Reader) -> Iterator[Row]:
    outages = read.results.outages
    silent = spread_of([each.silent_ms - each.timeout_ms for each in outages])
    found = _Found(f"the time-out and {text_of(silent)} ms", silent.median) if silent else None
    what = "primary killed under load"
    yield _row(what, "first reply", _disturbed(found, outages))
    backs = [float("inf") if each.back_ms is None else each.back_ms for each in outages]
    found = None
    if backs:
        middle = median(backs)
        found = _Found("not within the time" if middle == float("inf") else f"after {middle:,.0f} ms", middle)
    measure = "throughput back to 95 %"
    yield _row(what, measure, _disturbed(found, outages))


def _disturbed(found: _Found | None, outages: Sequence[object]) -> _Found | None:
    shares = [getattr(each, "others_share", 0.0) for each in outages]
    return found._replace(is_disturbed=max(shares, default=0.0) > NOISE_LIMIT) if found else None


def _endurance(read: _Reader) -> Iterator[Row]:
    looks, what = read.results.looks, "ten million operations"
    measure = "growth after the first million"
    grown = endurance.growth(looks)
    if grown is None:
        yield _row(what, measure, None)
        return
    words = f"memory at most {grown[0]:.2f} times, disk {grown[1]:.2f} times what it was"
    shorter = f"in {looks[-1].operations:,} operations" if looks[-1].operations < endurance.OPERATIONS else ""
    yield _row(what, measure, _Found(words, max(grown)), shorter)


def _attacks(read: _Reader) -> Iterator[Row]:
    attacks, what = read.results.attacks, "under attack, 64 concurrent, requests signed"
    measure = "the lowest throughput, as a share of what n - f replicas do alone"
    if attacks is None or not attacks.outcomes:
        yield _row(what, measure, None)
        return
    worst = min(attacks.outcomes, key=lambda each: each.share)
    is_disturbed = any(each.others_share > NOISE_LIMIT for each in attacks.outcomes)
    found = _Found(f"{worst.share:.0%} under {worst.attack}", worst.share, is_disturbed)
    yield _row(what, measure, found, f"{len(attacks.outcomes)} of {len(ALL)} attacks were tried")
