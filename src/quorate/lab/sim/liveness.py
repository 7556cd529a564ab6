"""Checks at the end of a simulation: liveness once the faults have healed, and equal final states."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from quorate.core.replica import Replica
from quorate.lab.sim.checkers import Judge
from quorate.lab.sim.nodes import ReplicaNode
from quorate.lab.sim.rot import hashed, is_whole
from quorate.lab.sim.workload import ClientNode
from quorate.messages.digests import checkpoint_digest


class Pending(NamedTuple):
    """The reasons why a simulation has not finished yet."""

    reasons: tuple[str, ...]

    def describe(self) -> str:
        """Format the reasons, one per line."""
        return "\n    ".join(("not done in the time that is given:", *self.reasons))


def look_for_end(replicas: Sequence[ReplicaNode], clients: Sequence[ClientNode], judge: Judge) -> Pending | None:
    """Return why the run is unfinished, or None if it is finished.

    It is finished when all requests of correct clients are answered and committed, and all correct replicas have caught
    up, recovered from lost votes, and repaired corrupt memory.
    """
    waiting = [client for client in clients if client.is_correct and (client.attempt is not None or not client.is_done)]
    behind = [node for node in replicas if node.is_correct and not _is_level(node, judge)]
    silent = [node for node in replicas if node.is_correct and node.has_lost_votes]
    rotten = [node for node in replicas if node.is_correct and not node.service.is_sound]
    promised = judge.promised()
    if not waiting and not behind and not silent and not rotten and not promised:
        return None
    reasons = [client.describe() for client in waiting]
    reasons += [f"replica {node.address} has not executed {judge.last_executed}" for node in behind]
    reasons += [f"replica {node.address} lost its votes and has not recovered" for node in silent]
    reasons += [f"the memory of replica {node.address} rotted and is not repaired" for node in rotten]
    reasons += [f"client {promise}, and no replica has committed it" for promise in promised]
    reasons += [node.describe() for node in replicas]
    return Pending(tuple(reasons))


def _is_level(node: ReplicaNode, judge: Judge) -> bool:
    report = node.report()
    return report is not None and report.last_executed >= judge.last_executed


def is_rot_hidden(node: ReplicaNode) -> bool:
    """Whether a correct replica has undetected memory corruption. It detects it by the next checkpoint, so clients must
    keep sending until then."""
    report = node.report()
    return node.is_correct and not node.service.is_sound and report is not None and not report.needs_state


def check_states(replicas: Sequence[ReplicaNode], judge: Judge) -> None:
    """Check that correct replicas end with equal, intact states, and have reported any corruption that they found."""
    ends: dict[bytes, int] = {}
    for node in replicas:
        report = node.report()
        if not node.is_correct or report is None or report.last_executed != judge.last_executed:
            continue
        assert isinstance(node.behaviour, Replica)
        if node.behaviour.core.tentative:
            continue  # its state is ahead of what it has committed
        service, number = node.service.inner, report.last_executed + 1
        with suppress(Exception):
            service.checkpoint(number)  # one with defects may fail at its first try
        service.checkpoint(number)
        tables = node.behaviour.core.tables.snapshot()
        digest = checkpoint_digest(hashed(service, number), tables.digest())
        ends.setdefault(digest, node.address)
        if report.last_executed != node.behaviour.core.configuration.border:  # the next configuration has other tables
            judge.final_digest = digest
        if not is_whole(service, number):
            judge.accuse("whole states", f"replica {node.address} ends with a state that is damaged")
        if node.address in judge.rotten.found and judge.state_incidents.isdisjoint(report.incidents):
            judge.accuse("told damage", f"replica {node.address} found its state damaged, and reports no incident")
    if len(ends) > 1:
        judge.accuse("equal states", f"these replicas end with different states: {sorted(ends.values())}")
