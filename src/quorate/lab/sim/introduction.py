"""The summary of a simulation's nodes and faults that is printed above its trace."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from quorate.lab.sim.plan import Fault, Plan, name_of
from quorate.lab.sim.trace import name_of_node


def liars_in(plan: Plan) -> set[int]:
    """Return the addresses of the nodes that are Byzantine for the whole run."""
    clients = {plan.replicas + at for at, client in enumerate(plan.clients) if client.strategies}
    return clients | {traitor.replica for traitor in plan.traitors if traitor.strategies}


def introduce(plan: Plan) -> Iterator[str]:
    """Yield lines that summarise a plan: cluster size, faults and Byzantine strategies."""
    clients = "1 client" if len(plan.clients) == 1 else f"{len(plan.clients)} clients"
    yield f"{plan.replicas} replicas, {clients}, network {plan.network.kind}"
    faults = Counter(map(_fault, plan.faults))
    if faults:
        told = (f"{fault}, {count} times" if count > 1 else fault for fault, count in faults.items())
        yield f"faults: {'; '.join(told)}"
    for traitor in plan.traitors:
        if traitor.strategies:
            yield f"replica {traitor.replica} is a traitor: {', '.join(traitor.strategies)}"
    for takeover in plan.takeovers:
        yield f"replica {takeover.replica} is broken into, and lies for some time: {', '.join(takeover.strategies)}"
    for at, client in enumerate(plan.clients, start=plan.replicas):
        if client.strategies:
            yield f"client {name_of_node(at, plan.replicas)} lies: {', '.join(client.strategies)}"


def _fault(fault: Fault) -> str:
    replica = getattr(fault, "replica", None)
    return name_of(fault) if replica is None else f"{name_of(fault)} of replica {replica}"
