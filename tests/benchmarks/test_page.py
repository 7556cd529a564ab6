"""What a run leaves: the summary, the pictures, the page. Of runs that are made up."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import nullcontext
from itertools import count
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
from benchmarks.document import BEGIN, END, merged, write
from benchmarks.figures import rows
from benchmarks.latencies import histogram
from benchmarks.measurement import FAILED, NOT_MEASURED, Measured, Measurement, MeasurementFailed, Skipped
from benchmarks.outages import judge
from benchmarks.parts import PARTS, Form, Part
from benchmarks.plan import Load, Workload
from benchmarks.plots import CAPTIONS, plots
from benchmarks.report import figures_table, markdown, tables
from benchmarks.results import (
    Attacks,
    Comparison,
    Floors,
    KeyMemory,
    Look,
    Results,
    UnderAttack,
    all_ratios,
    all_summaries,
    joined,
)
from benchmarks.session import OTHERS, Choice
from benchmarks.switches import SWITCHES
from benchmarks.systems.quorate import QUORATE, Quorate
from benchmarks.systems.system import System

from benchmarks import attacks, endurance, floors

MACHINE = {
    "date": "today",
    "commit": "abc",
    "processors": 2,
    "processor": "made up",
    "system": "Linux",
    "python": "3.11",
    "fdatasync_ms": 0.5,
    "load_average": 0.1,
}
FLOORS = Floors(
    signature=1e-6,
    verification=1e-6,
    message=1e-6,
    sync=0.5e-6,
    execution=1e-6,
    byte_hashed=1e-9,
    byte_sent=1e-9,
    byte_written=1e-9,
)
Speed = Callable[[System], float]


def measurement(system: System, workload: Workload, repetition: int, speed: Speed) -> Measurement:
    """So many times as many operations as anybody asks for, and as little latency."""
    operations = max(1, int(300_000 * speed(system)))
    samples = [0.0002 / speed(system)] * 10
    measured = Measured(
        operations=operations,
        seconds=1.0,
        latency=dict.fromkeys(("p50", "p90", "p99", "p99.9"), samples[0]),
        histogram=histogram(samples),
        processor_seconds={"primary": 1e-6 * operations, "backup": 1e-6 * operations, "client": 0.0},
        processor_seconds_in_all=4e-6 * operations,
        processes=4,
        others_share=0.0,
        operations_in_all=operations,
        bytes_written=6 * workload.operations.value_bytes * operations,
        bytes_sent={"primary": round(100 / speed(system)) * operations} if system.name.startswith("counted") else {},
        bytes_received={"client": round(100 / speed(system)) * operations} if system.name.startswith("counted") else {},
    )
    return Measurement(system=system.name, workload=workload.name, repetition=repetition, setting="", measured=measured)


def comparison(part: Part, speed: Speed) -> Comparison:
    """Two repetitions of a whole part."""
    measurements = [
        measurement(system, workload, repetition, speed)
        for repetition in range(2)
        for system in part.systems
        for workload in part.workloads
        if workload.load in system.loads and workload in part.limited_to.get(system.name, part.workloads)
    ]
    systems, workloads = [each.name for each in part.systems], [each.name for each in part.workloads]
    ours = [each.name for each in part.systems if isinstance(each, Quorate)]
    return Comparison(
        name=part.name,
        title=part.title,
        repetitions=2,
        seconds=1.0,
        systems=systems,
        ours=ours,
        workloads=workloads,
        titles={each.name: each.title for each in part.systems} | {each.name: each.title for each in part.workloads},
        ratios=all_ratios(measurements, ours, systems, workloads),
        summaries=all_summaries(measurements, systems, workloads),
        skipped=[],
        measurements=measurements,
        trials=[],
    )


def whole_run(speed: Speed, share_under_attack: float = 0.9, silence: int = 1010) -> Results:
    """Everything, measured."""
    moments = {moment: 50 for moment in range(8000) if not 2000 <= moment < 2000 + silence}
    looks = [Look(operations=at * 100_000, memory_bytes=50_000_000, disk_bytes=10_000_000) for at in range(1, 101)]
    outcomes = [
        UnderAttack(
            attack=name,
            row="X1",
            throughput=1000 * share_under_attack,
            without_faulty=1000.0,
            latency={"p50": 0.1, "p99": 0.2},
            views=1,
            attacker_share=0.05,
            others_share=0.0,
        )
        for name in attacks.ALL
    ]
    return Results(
        machine=MACHINE,
        form="full",
        comparisons=[comparison(part, speed) for part in PARTS],
        outages=[judge(moments, 2000.0, 1000)],
        looks=looks,
        floors=FLOORS,
        attacks=Attacks(without_attack=800.0, outcomes=outcomes, durability="sync"),
        memory=KeyMemory(keys=1_000_000, compiled=100 / speed(QUORATE), python=300.0),
    )


def ours_first(system: System) -> float:
    """Quorate with all that it has is ten times as fast as all others."""
    return 1.0 if isinstance(system, Quorate) and "-no-" not in system.name else 0.1


def ours_last(system: System) -> float:
    """Quorate is slow, the slower the larger."""
    return 0.001 / system.replicas if isinstance(system, Quorate) else 1.0


EMPTY = Results(machine=MACHINE, form="short", comparisons=[])


@pytest.fixture(scope="module")
def good() -> Results:
    """A run in which Quorate is the fastest."""
    return whole_run(ours_first)


# ---------------------------------------------------------------------------------------------------- summary


def test_a_run_that_measured_nothing_says_so():
    assert {row.result for row in rows(EMPTY)} == {NOT_MEASURED}


def test_a_whole_run_has_every_figure(good):
    found = rows(good)

    assert len(found) == len(rows(EMPTY))
    assert [row for row in found if row.result == NOT_MEASURED] == []


def test_the_summary_says_what_was_measured():
    found = {row.measure: row.result for row in rows(whole_run(ours_last, share_under_attack=0.5, silence=1100))}

    assert found["the lowest throughput, as a share of what n - f replicas do alone"].startswith("50% under ")
    assert found["growth after the first million"] == "memory at most 1.00 times, disk 1.00 times what it was"
    assert float(found["throughput, in units of PySyncObj at its best"].split()[0]) < 0.01


def test_some_attacks_are_not_all_attacks(good):
    some = Attacks(without_attack=800.0, outcomes=good.attacks.outcomes[:3])
    (row,) = (each for each in rows(msgspec.structs.replace(good, attacks=some)) if "attack" in each.workload)

    assert row.result.endswith(f"3 of {len(attacks.ALL)} attacks were tried")


def test_attacks_can_be_named():
    choice = Choice(Form.FULL, ("attacks", "mute"), None, None)

    assert (choice.attacks, choice.plans()) == (["mute"], [])


def test_a_later_run_replaces_only_the_parts_that_it_has(good):
    slow = whole_run(ours_last, share_under_attack=0.5)
    later = Results(
        machine=MACHINE | {"date": "tomorrow"}, form="full", comparisons=slow.comparisons[1:2], attacks=slow.attacks
    )
    both = joined(good, later)

    assert both.comparisons == [good.comparisons[0], slow.comparisons[1], *good.comparisons[2:]]
    assert (both.attacks, both.floors, both.outages) == (slow.attacks, good.floors, good.outages)
    assert "Measured today" in markdown(both)
    assert "measured tomorrow" in markdown(both)


def test_a_long_run_that_was_cut_short_is_not_ten_million_operations(good):
    short = msgspec.structs.replace(good, looks=good.looks[:50])
    (row,) = (each for each in rows(short) if each.workload == "ten million operations")

    assert row.result.endswith("in 5,000,000 operations")


def test_the_default_configuration_stands_first_with_its_ratios(good):
    found = [(row.measure.split(",")[0], row.result.split(";")[0]) for row in rows(good)[:12]]

    assert all(row.workload.startswith("default, ") for row in rows(good)[:12])
    assert found == [
        *(("p50", "0.1"), ("throughput", "10"), ("p99", "0.1"), ("throughput", "10")),
        *(("processor time of all processes", share) for share in ("0.592", "0.4", "0.0751")),
        ("bytes that a replica writes for each byte of the values", "1.5"),
        *[("processor time of a replica with TLS", "1")] * 2,
        ("throughput", "1"),
        ("the lowest throughput", f"90% under {attacks.ALL[0]}"),
    ]


def test_no_figure_is_computed_from_what_failed(good):
    parts = [
        msgspec.structs.replace(part, skipped=[Skipped(name, "it broke", has_failed=True) for name in part.systems])
        for part in good.comparisons
    ]
    others = [Skipped(name, "it broke", has_failed=True) for name in OTHERS]
    run = msgspec.structs.replace(EMPTY, comparisons=parts, skipped=others, floors=FLOORS, attacks=good.attacks)

    assert [row.workload for row in rows(run) if row.result != FAILED] == ["memory for a million keys of 100 bytes"]


def test_every_part_of_the_floors_is_measured(tmp_path, monkeypatch):
    monkeypatch.setattr(floors, "_PIECES", 1)
    monkeypatch.setattr(floors, "_CALLS", 1)
    monkeypatch.setattr(floors, "time", SimpleNamespace(process_time=count().__next__))

    assert min(msgspec.structs.astuple(floors.measure(tmp_path))) > 0
    assert not list(tmp_path.iterdir())


def test_what_grows_is_not_flat():
    looks = [Look(operations=at * 1_000_000, memory_bytes=100, disk_bytes=100 + 10 * at) for at in range(1, 11)]

    assert endurance.growth(looks) == (1.0, pytest.approx(200 / 120))
    assert endurance.growth(looks[:1]) is None
    assert endurance.growth([]) is None


def test_a_look_has_the_most_that_was_taken_since_the_one_before(monkeypatch: pytest.MonkeyPatch, tmp_path: Path):
    heights = iter(range(500, 0, -1))
    load = SimpleNamespace(measure=lambda order: SimpleNamespace(operations_in_all=20_000))
    running = SimpleNamespace(load=load, cluster=tmp_path, roles={"primary": [1]}, view=lambda: 0)
    (tmp_path / "replica-0").mkdir()
    monkeypatch.setattr(endurance, "started", lambda *of: nullcontext((SimpleNamespace(check=lambda: None), running)))
    monkeypatch.setattr(endurance, "memory_of", lambda pid: next(heights))
    monkeypatch.setattr(endurance, "room_of", lambda folder: 7)

    looks = endurance.measure(tmp_path, lambda done: None)

    assert [look.memory_bytes for look in looks] == list(range(500, 0, -5))
    assert {look.disk_bytes for look in looks} == {7}
    assert looks[-1].operations == endurance.OPERATIONS


def test_what_goes_up_and_down_between_the_same_heights_is_flat():
    heights = [10, 30, 20, 35, 15] * 20
    looks = [
        Look(operations=at * 100_000, memory_bytes=1, disk_bytes=height * 1_000_000)
        for at, height in enumerate(heights, 1)
    ]
    table = next(table for table in tables(msgspec.structs.replace(EMPTY, looks=looks)) if "disk" in table.title)

    assert endurance.growth(looks) == (1.0, 1.0)
    assert [row[2] for row in table.rows] == ["35.0"] * 10


# -------------------------------------------------------------------------------------------------- outages


def test_an_outage_is_the_longest_silence_after_the_kill():
    moments = {moment: 10 for moment in range(5000) if not 1003 <= moment < 2040}

    outage = judge(moments, 1000.5, 1000)

    assert outage.rate_before == 10_000
    assert outage.silent_ms == 1039  # replies that were under way came in the first milliseconds
    assert outage.back_ms == 0


def test_throughput_comes_back_when_a_whole_window_has_it():
    moments = dict.fromkeys(range(2000), 10) | {moment: 5 if moment < 3500 else 10 for moment in range(3000, 6000)}

    outage = judge(moments, 2000.0, 1000)

    assert outage.silent_ms == 1000
    assert outage.back_ms == pytest.approx(480, abs=5)  # 95 % of a window of 200 ms


def test_throughput_that_does_not_come_back_is_said_so():
    moments = dict.fromkeys(range(2000), 10) | dict.fromkeys(range(3000, 6000), 5)

    assert judge(moments, 2000.0, 1000).back_ms is None


@pytest.mark.parametrize(("moments", "when"), [({3000: 1}, "before"), ({1500: 1}, "after")])
def test_no_answers_are_no_outage_but_a_failure(moments, when):
    with pytest.raises(MeasurementFailed, match=f"{when} the primary was killed"):
        judge(moments, 2000.0, 1000)


# --------------------------------------------------------------------------------------------- page and pictures


def test_a_whole_run_has_every_picture(good):
    assert plots(good).keys() == CAPTIONS.keys()


def test_a_run_of_nothing_has_no_picture():
    assert plots(EMPTY) == {}


def test_pictures_name_every_system_beside_its_peers(good):
    picture = "".join(plots(good)["throughput-latency.svg"].split())

    for system in good.comparison("peers").systems:
        if system != "etcd-txn":  # its name is broken elsewhere
            assert "".join(good.comparison("peers").titles[system].split())[:12] in picture


def test_every_switch_has_its_line(good):
    (table,) = (table for table in tables(good) if table.title == "What each optimisation brings")

    assert [row[1] for row in table.rows] == ["10"] * len(SWITCHES)


def test_bytes_are_shown_where_they_are_counted(good):
    (table,) = (
        table
        for table in tables(good)
        if table.title.endswith("64 concurrent SETs of 4,096 bytes") and "bytes that travel" in table.title
    )

    assert table.columns[-2:] == ["bytes sent", "bytes received"]
    assert table.rows[0][-2:] == ["primary 100", "client 100"]


def test_the_page_has_the_figures_the_pictures_and_the_tables(good, tmp_path):
    page = write(good, tmp_path).read_text()

    assert page.index("## Summary") < page.index("](performance/") < page.index("## All tables")
    for name in CAPTIONS:
        assert f"](performance/{name})" in page
        assert (tmp_path / "performance" / name).read_text().startswith("<svg")
    for row in figures_table(good).rows:
        assert row[1] in page
    assert markdown(good).strip() in page


def test_writing_again_keeps_what_people_wrote_and_drops_old_pictures(good, tmp_path):
    page = write(good, tmp_path)
    page.write_text(page.read_text().replace("# Performance\n", "# Performance\n\nMine.\n") + "\nAlso mine.\n")

    write(EMPTY, tmp_path)

    text = page.read_text()
    assert text.startswith("# Performance\n\nMine.\n")
    assert text.endswith("Also mine.\n")
    assert text.count(BEGIN) == text.count(END) == 1
    assert "](performance/" not in text
    assert list((tmp_path / "performance").iterdir()) == []


def test_a_page_without_marks_gets_them_at_its_end():
    assert merged("# Page\n", "measured") == f"# Page\n\n{BEGIN}\n\nmeasured\n\n{END}\n"
    assert merged(merged("# Page\n", "measured"), "again") == f"# Page\n\n{BEGIN}\n\nagain\n\n{END}\n"


def test_workloads_for_separate_identities_are_taken_by_quorate_alone():
    for part in PARTS:
        for system in part.systems:
            assert (Load.IDENTITIES in system.loads) <= isinstance(system, Quorate)
