"""Experiments of the lab page: a small simulated cluster, and the faults that a visitor injects.

An experiment is rerun from the start after each change. Runs are deterministic, so events before a newly added fault
stay the same. The whole experiment is encoded in a URL, which reproduces the same messages.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from functools import partial
from typing import Annotated, Final, Literal

import msgspec
from msgspec import Meta, Struct
from msgspec.structs import replace

from quorate.config import Settings
from quorate.errors import ConfigurationError
from quorate.lab.adversary.registry import CLIENT_STRATEGIES, REPLICA_STRATEGIES
from quorate.lab.run_file.recorder import Recorder
from quorate.lab.sim.checkers import Judge, Verdict
from quorate.lab.sim.network import two_way_cut
from quorate.lab.sim.plan import ClientPlan, Crash, Cut, Fault, NetworkPlan, Pause, Plan, Turned
from quorate.lab.sim.world import World

MILLISECOND: Final = 1_000
END_MAX: Final = 5_000_000
"""Maximum length of an experiment, in microseconds of virtual time."""
NEVER: Final = 10**12
BEAT: Final = 16 * MILLISECOND
"""Interval at which all clients send together, so that a viewer sees distinct rounds."""
FEW: Final = 3
"""Number of requests per client in the `quiet` variant."""
STEP: Final = 10 * MILLISECOND
"""Virtual time between two writes of new invariant violations to the run file."""
SERIOUS: Final = ("agreement", "equal executions", "linearizability", "exactly once", "equal checkpoints")
"""The invariants whose violations the page shows.

With more than f Byzantine replicas, other invariants also fail before any harm is visible.
"""
SETTINGS: Final = Settings(
    checkpoint_interval=8,
    view_change_timeout_ms=120,
    view_change_timeout_max_ms=480,
    status_interval_ms=20,
    batches_in_flight=1,
    tentative_execution=False,  # so the client is answered after COMMIT, as in the paper's figure
    read_only_path=False,  # so f + 1 equal answers are enough
    commit_delay_ms=0,
    digest_replies=False,
    slow_primary_factor=8,
    recovery_pause_ms=10,
)


class Injection(Struct, frozen=True, forbid_unknown_fields=True):
    """A fault or recovery that a visitor injects at a replica or a client."""

    at: Annotated[int, Meta(ge=0, le=END_MAX)]
    what: Literal["lie", "cut", "kill", "pause", "recover"]
    who: Annotated[int, Meta(ge=0, le=16)]
    until: Annotated[int, Meta(ge=0, le=END_MAX)] | None = None
    """End time, or None for never. Byzantine behaviour ends only when the replica is recovered."""
    how: Annotated[str, Meta(max_length=64)] = ""
    """Name of the Byzantine strategy."""


class Experiment(Struct, frozen=True, forbid_unknown_fields=True):
    """A small simulated cluster, its clients and injected faults."""

    seed: Annotated[int, Meta(ge=0, le=2**31)] = 1
    replicas: Annotated[int, Meta(ge=4, le=10)] = 4
    clients: Annotated[int, Meta(ge=1, le=2)] = 2
    end: Annotated[int, Meta(ge=1, le=END_MAX)] = 400_000
    deeds: Annotated[tuple[Injection, ...], Meta(max_length=32)] = ()
    variant: Literal["", "signed", "reads", "quiet"] = ""
    """A settings variant that some attacks need: signed messages, unordered reads, or clients that stop early."""


LIMITS: Final = {
    "seed": "the seed is a number up to 2147483648",
    "replicas": "an experiment has 4 to 10 replicas",
    "clients": "an experiment has 1 or 2 clients",
    "variant": "the only other settings are “signed”, “reads” and “quiet”",
    "deeds": "an experiment has at most 32 faults",
    "what": "a fault is lie, cut, kill, pause or recover",
    "who": "there is no such node",
    "how": "there is no such lie",
    **dict.fromkeys(("at", "until", "end"), f"a time is at most {END_MAX} microseconds"),
}
"""Error messages for invalid values in an experiment's link, by field."""


def decode_experiment(data: bytes) -> Experiment:
    """Parse and validate an experiment from JSON. Raises ConfigurationError."""
    try:
        experiment = msgspec.json.decode(data, type=Experiment)
    except msgspec.DecodeError as error:
        field = re.search(r"\.(\w+)`$", str(error))
        raise ConfigurationError(LIMITS.get(field[1] if field else "", f"this is no experiment: {error}")) from None
    for deed in experiment.deeds:
        _check(deed, experiment)
    return experiment


def _check(deed: Injection, experiment: Experiment) -> None:
    is_client = deed.who >= experiment.replicas
    if deed.who >= experiment.replicas + experiment.clients:
        raise ConfigurationError(f"there is no node {deed.who}")
    if is_client and deed.what != "lie":
        raise ConfigurationError(f"a client can only lie: {deed.what}")
    if deed.what == "lie" and deed.how not in (CLIENT_STRATEGIES if is_client else REPLICA_STRATEGIES):
        raise ConfigurationError(f"there is no such lie: {deed.how}")


def plan_of(experiment: Experiment) -> Plan:
    """Convert an experiment to a simulation plan."""
    count, reads = experiment.replicas, experiment.variant == "reads"
    authentication = "signature" if experiment.variant == "signed" else "mac"
    requests = FEW if experiment.variant == "quiet" else 10**6
    client = ClientPlan(requests=requests, keys=1, verb="" if reads else "append", queries=reads, beat=BEAT)
    return Plan(
        seed=experiment.seed,
        profile="lab",
        replicas=count,
        settings=replace(SETTINGS, replica_authentication=authentication, read_only_path=reads),
        network=NetworkPlan(delay=MILLISECOND, spread=300),
        clients=(client,) * experiment.clients,
        turns=(400,) * count,
        faults=tuple(_fault(deed, count) for deed in _merged(experiment.deeds) if deed.what != "recover"),
        safety=NEVER,
        eager_liars=True,
    )


def _merged(deeds: Iterable[Injection]) -> list[Injection]:
    """Merge overlapping faults of one kind at one replica, or the end of the first would also end the second."""
    merged: list[Injection] = []
    for deed in sorted(deeds, key=lambda deed: deed.at):
        for place, first in enumerate(merged):
            is_alike = deed.what != "lie" and (first.what, first.who) == (deed.what, deed.who)
            if is_alike and (first.until is None or deed.at <= first.until):
                until = None if first.until is None or deed.until is None else max(first.until, deed.until)
                merged[place] = replace(first, until=until)
                break
        else:
            merged.append(deed)
    return merged


def _fault(deed: Injection, replicas: int) -> Fault:
    until = NEVER if deed.until is None else max(deed.at, deed.until)
    match deed.what:
        case "lie":
            return Turned(deed.at, deed.who, (deed.how,))
        case "kill":
            return Crash(deed.at, until, deed.who)
        case "pause":
            return Pause(deed.at, until, deed.who)
        case _:
            others = [replica for replica in range(replicas) if replica != deed.who]
            return Cut(deed.at, until, f"replica {deed.who}", two_way_cut([deed.who], others))


class ExperimentJudge(Judge):
    """A `Judge` that reports only `SERIOUS` violations, and each rule only once."""

    def accuse(self, rule: str, text: str) -> None:
        """Record a violation if it is serious and the first of its rule."""
        if rule in SERIOUS and rule not in {verdict.rule for verdict in self.verdicts}:
            self.verdicts.append(Verdict(rule, text))


class Stage(World):
    """The simulation of an experiment. It continues after a violation, so that visitors see the consequences."""

    waits_for_quorum = False  # as in the paper, a replica that is cut off asks for the next view

    def _make_judge(self) -> Judge:
        clients = {pair.public_key for pair in self._cluster.client_keys}
        return ExperimentJudge(set(range(self.plan.replicas)), clients)

    def _is_over(self) -> bool:
        return False

    def recover(self, replica: int) -> None:
        """Restart a replica with honest code, like `quorate recover`. Traitors keep its old session keys. No effect on
        a dead or paused replica."""
        node, faults = self.replicas[replica], self.plan.faults
        pauses = [fault for fault in faults if isinstance(fault, Pause) and fault.replica == replica]
        if node.behaviour is None or any(pause.at <= self.now < pause.until for pause in pauses):
            return
        if self._liars.pop(replica, None):
            self._conspiracy.lose(replica)
        node.recover(is_clean=False)


def run_experiment(experiment: Experiment, write: Callable[[bytes], object]) -> None:
    """Run an experiment, and write its run file line by line. An error of *write* ends it."""
    stage = Stage(plan_of(experiment))
    for deed in experiment.deeds:
        if deed.what == "recover":
            stage.schedule(deed.at, partial(stage.recover, deed.who))
    record(stage, experiment.end, write)


def record(world: Stage, end: int, write: Callable[[bytes], object]) -> None:
    """Run a simulation until the virtual time *end*, and write its run file line by line."""
    recorder = Recorder(world, write)
    world.begin()
    for until in range(0, end, STEP):
        world.advance(min(until + STEP, end))
        recorder.judge()
    recorder.end()
