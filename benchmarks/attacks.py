"""What correct clients have of the cluster while f replicas attack it, and clients flood it: for every strategy of the
laboratory's catalogue, beside the throughput of the correct replicas alone. That is measured before and after each
attack, which is held against the mean of the two: the pace of a shared machine drifts.

All replicas with nobody attacking are measured too: where there are more replicas than processors, what the f others
compute takes from the correct ones, attack or not.

The correct replicas are ordinary ones in the default configuration. Only traitors are a laboratory's (`quorate
lab-replica`). The attackers compute on the same machine, so the share of the processors that they leave is about the
most that can be left of the throughput.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Final

from benchmarks.attacker import roles_in
from benchmarks.load.order import Order
from benchmarks.machine import share_of_processors
from benchmarks.measurement import Measured, MeasurementFailed, Skipped
from benchmarks.plan import C64, Load
from benchmarks.processes import Processes, python_module
from benchmarks.results import Attacks, UnderAttack
from benchmarks.started import in_one_view, started
from benchmarks.systems.quorate import QUORATE_SYNC, SYNC
from benchmarks.systems.system import Running
from quorate.core.quorum import quorums_of
from quorate.lab.attack.catalogue import ATTACKS, Attack, Kind

PART: Final = "attacks"
FEW: Final = ("equivocate", "flood", "mute", "slow-primary", "read-flood", "partial-macs", "wrong-bodies")
"""What the short form tries."""
ALL: Final = tuple(name for name, attack in ATTACKS.items() if attack.kind is not Kind.PERTURBATION)
_REPLICAS: Final = QUORATE_SYNC.replicas
_SETTLE_SECONDS: Final = 4.0
"""From the begin of an attack to that of the measurement: at most f view changes are over then."""
_WARM_UP_SECONDS: Final = 0.5
_BEGIN_SECONDS: Final = 20.0
_ATTACKER: Final = "attacker"
WANTED_SHARE: Final = 0.7


def measure(
    directory: Path, names: Sequence[str], seconds: float, tell: Callable[[str], None]
) -> tuple[Attacks, list[Skipped]]:
    """The correct replicas alone and each attack on a cluster of its own, in turn; and what failed."""
    tell(f"{_REPLICAS} replicas, nobody attacks")
    with _quiet(directory, seconds, dead=0) as measure_all:
        together = measure_all()
    outcomes, skipped = [], []
    with _quiet(directory, seconds, dead=quorums_of(_REPLICAS).faults) as measure_alone:
        alone = measure_alone()
        for name in names:
            tell(name)
            try:
                measured, views = _measure_attack(directory, ATTACKS[name], seconds)
                before, alone = alone, measure_alone()
            except MeasurementFailed as error:
                skipped.append(Skipped(PART, f"{name}: {error}", has_failed=True))
                continue
            outcomes.append(_outcome(ATTACKS[name], measured, views, (before + alone) / 2))
    return Attacks(without_attack=together, outcomes=outcomes, durability=SYNC["durability"]), skipped


def steps(names: Sequence[str]) -> int:
    """How often `measure` tells what it does."""
    return 1 + len(names)


@contextmanager
def _quiet(directory: Path, seconds: float, dead: int) -> Iterator[Callable[[], float]]:
    """A cluster that nobody attacks, as a function that measures its throughput."""
    with started(QUORATE_SYNC, directory, Load.CLIENT) as (processes, running):
        for pid in running.roles["backup"][:dead]:
            processes.kill(pid)
        roles = {"replica": list(_replicas(processes).values())}

        def throughput() -> float:
            with in_one_view(running):
                return _load(running, seconds, _WARM_UP_SECONDS, roles).throughput

        _load(running, _SETTLE_SECONDS, 0, roles)
        yield throughput


def _measure_attack(directory: Path, attack: Attack, seconds: float) -> tuple[Measured, int]:
    """And the view in the end."""
    traitors, paused = roles_in(attack, _REPLICAS)
    with started(replace(QUORATE_SYNC, traitors=traitors), directory, Load.CLIENT) as (processes, running):
        if running.cluster is None:
            raise MeasurementFailed("it has no folder")
        pids = _replicas(processes)
        words = [str(running.cluster), attack.name, f"{2 * _SETTLE_SECONDS + 2 * seconds:g}"]
        words += [] if paused is None else [str(pids[paused])]
        attacker = processes.start("attacker", python_module("benchmarks.attacker", *words))
        processes.wait_until(lambda: bool(processes.log_of("attacker").read_bytes()), _BEGIN_SECONDS, "attacking")
        roles = {
            "replica": [pid for replica, pid in pids.items() if replica not in traitors],
            _ATTACKER: [attacker.pid, *(pids[replica] for replica in traitors)],
        }
        measured = _load(running, seconds, _SETTLE_SECONDS, roles)
        view = running.view()
        processes.end(attacker)
    return measured, view


def _outcome(attack: Attack, measured: Measured, views: int, without_faulty: float) -> UnderAttack:
    return UnderAttack(
        attack=attack.name,
        row=attack.row,
        throughput=measured.throughput,
        without_faulty=without_faulty,
        latency=measured.latency,
        views=views,
        attacker_share=share_of_processors(measured.processor_seconds[_ATTACKER], measured.seconds),
        others_share=measured.others_share,
    )


def _load(running: Running, seconds: float, warm_up: float, roles: dict[str, list[int]]) -> Measured:
    if running.load is None:
        raise MeasurementFailed("it has no load process")
    return running.load.measure(Order(outstanding=C64.outstanding, seconds=seconds, warm_up=warm_up, roles=roles))


def _replicas(processes: Processes) -> dict[int, int]:
    """The process ids of those that run, by replica."""
    return {int(name.removeprefix("replica-")): pid for name, pid in processes.running() if name.startswith("replica-")}
