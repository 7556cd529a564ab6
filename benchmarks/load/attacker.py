"""`python -m benchmarks.load.attacker FOLDER ATTACK SECONDS [PID]`: f replicas of a laboratory attack, or a
client does, while another client floods the cluster. Prints a line once it has begun. PID is the correct replica that
has to be paused for the attack to come into play.

A process of its own: what the attackers' side of the lies takes is not the load's.
"""

from __future__ import annotations

import asyncio
import os
import signal
import sys
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Final

import uvloop

from quorate.auth.keys import KeyPair
from quorate.core.quorum import quorums_of
from quorate.lab.attack.catalogue import Attack, Kind, choose_paused, choose_traitor, find_attack
from quorate.lab.attack.course import NUDGE_AFTER_SECONDS, NUDGE_TIMEOUTS
from quorate.lab.attack.dialects import dialect_of
from quorate.lab.attack.faults import FaultInjector, LabCutter
from quorate.lab.attack.liar import LyingClient
from quorate.lab.attack.members import Laboratory, load_laboratory

FLOOD: Final = "flood"
_SEED: Final = 1


def roles_in(attack: Attack, count: int) -> tuple[tuple[int, ...], int | None]:
    """The traitors among *count* replicas, and the correct replica that is paused. Further traitors suit the roles of
    the views that follow."""
    faults = 0 if attack.kind is Kind.CLIENT else quorums_of(count).faults
    traitors = tuple((choose_traitor(attack, 0, count) + ahead) % count for ahead in range(faults))
    return traitors, choose_paused(attack, 0, count, traitors)


async def attack_for(laboratory: Laboratory, attack: Attack, seconds: float, paused_pid: int | None = None) -> None:
    """Begin, go on for so long, and end."""
    configuration = laboratory.configuration
    count = configuration.replica_count
    traitors, _ = roles_in(attack, count)
    folder = laboratory.cluster.replica
    hands = FaultInjector(folder, count, LabCutter(folder, count))
    liars: list[tuple[KeyPair, tuple[str, ...]]] = [(laboratory.callers[1], (FLOOD,))]
    if attack.kind is Kind.CLIENT and attack.name != FLOOD:
        liars.append((laboratory.liar, attack.strategies))
    async with AsyncExitStack() as stack:
        dialect = dialect_of(configuration.service)
        for number, (key, strategies) in enumerate(liars):
            liar = LyingClient(key, configuration, strategies, dialect, f"liar-{number}", _SEED)
            stack.push_async_callback(liar.stop)
        await hands.begin(attack, traitors, _SEED)
        print("begun", flush=True)
        await asyncio.sleep(NUDGE_AFTER_SECONDS)
        if paused_pid is not None:
            await _pause(paused_pid, NUDGE_TIMEOUTS * configuration.settings.view_change_timeout_ms / 1000)
        await asyncio.sleep(seconds)
        await hands.end(attack, traitors)


async def _pause(pid: int, seconds: float) -> None:
    os.kill(pid, signal.SIGSTOP)
    try:
        await asyncio.sleep(seconds)
    finally:
        os.kill(pid, signal.SIGCONT)


def main() -> None:
    """Attack, and end."""
    _, folder, name, seconds, *paused = sys.argv
    uvloop.run(attack_for(load_laboratory(Path(folder)), find_attack(name), float(seconds), *map(int, paused)))


if __name__ == "__main__":
    main()
