"""The fault schedule of a chaos run. It is a pure function of a seed, so that a run can be repeated.

Fault kinds are drawn without replacement from a shuffled deck, so that each occurs regularly. `driver` decides when a
step begins, since replicas need time to recover, and at most f may be faulty at once (see `victims`).

Ids shift when members change. So a plan names a replica by its machine: `replica-N` runs on machine N.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from enum import StrEnum
from itertools import count, cycle
from random import Random
from typing import Final, TypeVar

from msgspec import Struct

from quorate.core.quorum import Quorums, quorums_of
from quorate.messages.protocol import REPLICAS_MAX

_Card = TypeVar("_Card")


class Fault(StrEnum):
    """The kinds of injected fault."""

    KILL = "kill"
    KILL_AGAIN = "kill-again"
    STOP = "stop"
    PAUSE = "pause"
    CUT = "cut"
    DEAF = "one-way-deaf"
    UNHEARD = "one-way-unheard"
    DAMAGE_STATE = "damage-state"
    DAMAGE_VOTES = "damage-votes"
    WIPE = "wipe"
    RECOVER = "recover"
    KILL_ALL = "kill-all"
    KILL_GATEWAY = "kill-gateway"


class ChangeKind(StrEnum):
    """The kinds of step that involve the whole cluster, of which one runs at a time."""

    REPLACE = "replace"
    RESIZE = "resize"
    SETTINGS = "settings"
    UPGRADE = "upgrade"
    ENDLESS_CALL = "endless-call"


WORDS: Final = {
    Fault.KILL: "SIGKILL, and started again",
    Fault.KILL_AGAIN: "SIGKILL, and again while it starts",
    Fault.STOP: "SIGTERM, and started again",
    Fault.PAUSE: "SIGSTOP, and SIGCONT",
    Fault.CUT: "cut off from the other replicas",
    Fault.DEAF: "hears nothing from the other replicas",
    Fault.UNHEARD: "is not heard by the other replicas",
    Fault.DAMAGE_STATE: "a file of its state rots, is cut off or goes",
    Fault.DAMAGE_VOTES: "its votes rot, are cut off or go",
    Fault.WIPE: "all that it kept goes",
    Fault.RECOVER: "killed, and `quorate recover` before it starts again",
    Fault.KILL_ALL: "SIGKILL for all at once",
    Fault.KILL_GATEWAY: "SIGKILL for a gateway, and started again",
    ChangeKind.REPLACE: "a new replica takes the place of another",
    ChangeKind.RESIZE: "the group grows, or shrinks to its first size",
    ChangeKind.SETTINGS: "a setting changes at all replicas",
    ChangeKind.UPGRADE: "the classes change to a new version",
    ChangeKind.ENDLESS_CALL: "a call never ends, and the replicas drop it",
}
PARTITIONS: Final = frozenset({Fault.CUT, Fault.DEAF, Fault.UNHEARD})
"""The faults that need network namespaces. Their names are the shapes of `lab.attack.paths`."""
_PACK: Final = {
    Fault.KILL: 3,
    Fault.KILL_AGAIN: 1,
    Fault.STOP: 1,
    Fault.PAUSE: 2,
    Fault.CUT: 2,
    Fault.DEAF: 1,
    Fault.UNHEARD: 1,
    Fault.DAMAGE_STATE: 2,
    Fault.DAMAGE_VOTES: 2,
    Fault.WIPE: 2,
    Fault.RECOVER: 1,
    Fault.KILL_ALL: 2,
    Fault.KILL_GATEWAY: 1,
}
"""Relative frequency of each fault: its number of cards in the shuffled deck."""
_PAUSE_SECONDS: Final = (0.2, 2.0)
_LENGTHS: Final = {Fault.PAUSE: (0.5, 5.0), Fault.CUT: (0.5, 6.0), Fault.DEAF: (0.5, 6.0), Fault.UNHEARD: (0.5, 6.0)}
_OTHER_LENGTH: Final = (0.1, 2.5)
_FAULTS_PER_CHANGE: Final = 4
_GROWTHS: Final = (1, 3, 3)
SPARE_MACHINES: Final = max(_GROWTHS) + 1
"""Number of spare machines: enough to replace a replica of the largest group."""
_FIRST_RESTORE_SECONDS: Final = (5.0, 45.0)
_RESTORE_INTERVAL_SECONDS: Final = (45.0, 150.0)
SMALL_WORK_MS: Final = 1
"""An `operation_work_ms` with which a burst of calls exceeds the budget of its request."""
_SETTINGS: Final[dict[str, tuple[bool | int | str, ...]]] = {
    "checkpoint_interval": (16, 64, 32),
    "batch_requests_max": (4, 256),
    "operation_work_ms": (2 * SMALL_WORK_MS, SMALL_WORK_MS, 1000, SMALL_WORK_MS),
    "tentative_execution": (False, True),
    "read_only_path": (False, True),
    "multi_party": (False, True),
    "request_authentication": ("mac", "signature"),
}
"""The values that each setting takes in turn."""


class Step(Struct, frozen=True):
    """One scheduled fault."""

    number: int
    pause: float
    """Delay after the start of the previous step, in seconds. It is longer if a replica must recover first."""
    fault: Fault
    replicas: tuple[int, ...]
    """The target replicas; empty for a gateway fault."""
    seconds: float
    """Duration of the fault or the downtime."""
    chance: int
    """Seed for the remaining choices, such as which byte is corrupted and which gateway dies."""

    def __str__(self) -> str:
        whom = ", ".join(map(str, self.replicas))
        hit = f" {whom}" if whom and self.fault is not Fault.KILL_ALL else ""
        return f"{self.fault}{hit} for {self.seconds:.1f} s"


class Change(Struct, frozen=True):
    """A reconfiguration, an upgrade or an endless call. The next faults overlap it, unless it is an endless call."""

    number: int
    pause: float
    fault: ChangeKind
    leaving: tuple[int, ...] = ()
    joining: tuple[int, ...] = ()
    settings: dict[str, bool | int | str] = {}
    version: int = 0
    """For an upgrade: its number, counted from 1."""

    @property
    def growth(self) -> int:
        """How many replicas the group gains; negative if it shrinks."""
        return len(self.joining) - len(self.leaving)

    def __str__(self) -> str:
        parts = [*(f"{one} leaves" for one in self.leaving), *(f"{one} joins" for one in self.joining)]
        parts += [f"version {self.version}"] if self.version else []
        parts += [f"{name}={value}" for name, value in self.settings.items()]
        return f"{self.fault}: {', '.join(parts)}" if parts else str(self.fault)


class Restore(Struct, frozen=True):
    """A scheduled restore: all replicas stop under load, and restart from a backup of their folders."""

    due: float
    """Start time, in seconds into the run. It is real time, so a slow machine runs as many restores as a fast one."""
    kills: bool
    """Whether the replicas are stopped with SIGKILL rather than SIGTERM."""
    chance: int
    """Seed for the choice of folders to back up."""

    def __str__(self) -> str:
        return f"restore from the folders, after {'SIGKILL' if self.kills else 'SIGTERM'} for all"


def name_of(machine: int) -> str:
    """The name of the replica on a machine, and of its folder."""
    return f"replica-{machine}"


def machine_of(name: str) -> int:
    """The machine of the replica with this name."""
    return int(name.removeprefix("replica-"))


def draw_plan(seed: int, quorums: Quorums, seconds: float, kinds: Sequence[ChangeKind] = ()) -> list[Step | Change]:
    """Generate as many steps as could start in *seconds* if recovery took no time. A longer plan from the same seed
    begins with the same steps. Changes of these *kinds* come between the faults."""
    steps: list[Step | Change] = []
    passed = 0.0
    for step in _steps(Random(f"chaos {seed} {quorums.replica_count}"), quorums.replica_count, kinds):
        passed += step.pause
        if passed > seconds:
            return steps
        steps.append(step)
    raise AssertionError("the pack never ends")


def draw_restores(seed: int, seconds: float) -> list[Restore]:
    """Generate the restore schedule for a run of *seconds*."""
    random, restores = Random(f"restores {seed}"), []
    kills, due = _deal(random, (False, True)), random.uniform(*_FIRST_RESTORE_SECONDS)
    while due <= seconds:
        restores.append(Restore(round(due, 1), next(kills), random.getrandbits(32)))
        due += random.uniform(*_RESTORE_INTERVAL_SECONDS)
    return restores


def _steps(random: Random, replica_count: int, kinds: Sequence[ChangeKind]) -> Iterator[Step | Change]:
    faults = _deal(random, [fault for fault, times in _PACK.items() for _ in range(times)])
    changes, group = _deal(random, kinds), _Group(random, replica_count)
    for number in count(1):
        if kinds and number % (_FAULTS_PER_CHANGE + 1) == 0:
            yield group.change(number, next(changes))
        else:
            yield _draw_step(random, number, next(faults), group.members)


def _deal(random: Random, cards: Sequence[_Card]) -> Iterator[_Card]:
    while True:
        pack = list(cards)
        random.shuffle(pack)
        yield from pack


class _Group:
    """The membership after the changes planned so far."""

    def __init__(self, random: Random, replica_count: int) -> None:
        self.members = list(range(replica_count))
        self._random = random
        self._first_count = replica_count
        self._spare = list(range(replica_count, replica_count + SPARE_MACHINES))
        self._versions = count(1)
        self._values = {name: cycle(values) for name, values in _SETTINGS.items()}

    def change(self, number: int, kind: ChangeKind) -> Change:
        random, surplus = self._random, len(self.members) - self._first_count
        pause = round(random.uniform(*_PAUSE_SECONDS), 1)
        if kind is ChangeKind.ENDLESS_CALL:
            return Change(number, pause, kind)
        if kind is ChangeKind.UPGRADE:
            return Change(number, pause, kind, version=next(self._versions))
        if kind is ChangeKind.SETTINGS:
            name = random.choice(list(_SETTINGS))
            return Change(number, pause, kind, settings={name: next(self._values[name])})
        growth = 0 if surplus else min(random.choice(_GROWTHS), REPLICAS_MAX - self._first_count)
        leavers, newcomers = (1, 1) if kind is ChangeKind.REPLACE else (surplus, growth)
        leaving, joining = sorted(random.sample(self.members, leavers)), self._spare[:newcomers]
        self.members = sorted({*self.members, *joining} - set(leaving))
        self._spare = self._spare[newcomers:] + leaving
        return Change(number, pause, kind, tuple(leaving), tuple(joining))


def _draw_step(random: Random, number: int, fault: Fault, members: Sequence[int]) -> Step:
    return Step(
        number=number,
        pause=round(random.uniform(*_PAUSE_SECONDS), 1),
        fault=fault,
        replicas=_draw_replicas(random, fault, members),
        seconds=round(random.uniform(*_LENGTHS.get(fault, _OTHER_LENGTH)), 1),
        chance=random.getrandbits(32),
    )


def _draw_replicas(random: Random, fault: Fault, members: Sequence[int]) -> tuple[int, ...]:
    if fault is Fault.KILL_GATEWAY:
        return ()
    if fault is Fault.KILL_ALL:
        return tuple(members)
    return tuple(sorted(random.sample(members, random.randint(1, quorums_of(len(members)).faults))))
