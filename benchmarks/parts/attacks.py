"""A correct client's throughput under the lab's attacks, against that of the three correct replicas alone."""

from __future__ import annotations

from functools import partial
from typing import Final

from benchmarks.load.attacker import roles_in
from benchmarks.load.order import Order
from benchmarks.measurement import Metric, Sample
from benchmarks.processes import python_module
from benchmarks.rounds import Options, Rows, alternate
from benchmarks.systems.quorate import cluster_of
from quorate.lab.attack.catalogue import ATTACKS, Attack, Kind

_FEW: Final = ("equivocate", "slow-primary", "read-flood", "partial-macs")
_ALL: Final = tuple(name for name, attack in ATTACKS.items() if attack.kind is not Kind.PERTURBATION)
_REPLICAS: Final = 4
_SETTLE_SECONDS: Final = 4.0
"""Time for the view changes at the start of an attack."""
_BEGIN_SECONDS: Final = 30.0


def attacks(options: Options) -> Rows:
    """Each turn under attack has a new cluster."""
    seconds = 3 * options.seconds
    with cluster_of() as quiet:
        load = quiet.loaded().load
        quiet.kill(_REPLICAS - 1)
        alone = partial(load.measure, Order(outstanding=64, seconds=seconds, warm_up=0.5))
        for name in _ALL if options.full else _FEW:
            turns = {"attacked": partial(_attacked, ATTACKS[name], seconds), "three replicas alone": alone}
            found = alternate(turns, options.slow_rounds)
            yield found.row(f"`{name}`", "attacked", Metric.RATE, ("attacked", "three replicas alone"))


def _attacked(attack: Attack, seconds: float) -> Sample:
    traitors, paused = roles_in(attack, _REPLICAS)
    with cluster_of(traitors=traitors) as cluster:
        processes, load = cluster.processes, cluster.loaded().load
        words = [str(cluster.folders.path), attack.name, f"{2 * (_SETTLE_SECONDS + seconds):g}"]
        words += [] if paused is None else [str(cluster.pids[paused])]
        processes.start("attacker", python_module("benchmarks.load.attacker", *words))
        processes.wait_until(lambda: bool(processes.log_of("attacker").read_bytes()), _BEGIN_SECONDS, "attacking")
        sample = load.measure(Order(outstanding=64, seconds=seconds, warm_up=_SETTLE_SECONDS))
        processes.check()  # an attacker that has died would flatter the figure
    return sample
