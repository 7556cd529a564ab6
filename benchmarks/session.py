"""A whole run: its parts one after the other, and what they found."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, TypeVar

from benchmarks import attacks, endurance, floors, machine, memory, outages
from benchmarks.files import andrew, many_files, mounted, transfers
from benchmarks.measurement import MeasurementFailed, Skipped
from benchmarks.parts import DEFAULT, PARTS, Form, Part
from benchmarks.plan import Effort, only
from benchmarks.results import Attacks, Comparison, Look, Outage, Results, all_ratios, all_summaries
from benchmarks.runner import Plan, Runner
from benchmarks.systems.quorate import Quorate

OUTAGES: Final = "primary-killed"
ATTACKS: Final = attacks.PART
MEMORY: Final = "memory"
ENDURANCE: Final = "ten-million"
ANDREW: Final = "andrew"
FILES: Final = "files"
MOUNT: Final = "mount"
MANY_FILES: Final = "million-files"
OTHERS: Final = {
    OUTAGES: "the primary is killed under load",
    ATTACKS: "throughput under attack",
    MEMORY: "memory for a million keys",
    ENDURANCE: "ten million operations on disk: memory and disk (not in the short form)",
    ANDREW: "the Andrew benchmark on a mount: four replicas, one replica, and the local disk",
    FILES: "the file service: large writes and reads against their floors, and new files",
    MOUNT: "processor time of large writes and reads on a mount, with --baseline against another installation",
    MANY_FILES: "memory for 4 GB in a million files, also in a state transfer and a backup (not in the short form)",
}
"""The parts that compare nothing."""
NAMES: Final = (*(part.name for part in PARTS), *OTHERS)
_OUTAGES: Final = {Form.SHORT: 2, Form.FULL: 5}
_ATTACK_SECONDS: Final = {Form.SHORT: 3.0, Form.FULL: 4.0}
_ATTACKS: Final = {Form.SHORT: attacks.FEW, Form.FULL: attacks.ALL}
_ENDURANCE_STEPS: Final = 100
_ONLY_FULL: Final = (ENDURANCE, MANY_FILES)
_FILE_ROUNDS: Final = {Form.SHORT: 3, Form.FULL: 9}
_LARGE_FILE_MIB: Final = {Form.SHORT: 384, Form.FULL: 2048}

_Found = TypeVar("_Found")


def names_in(part: Part) -> set[str]:
    """Of its systems and workloads."""
    return {system.name for system in part.systems} | {workload.name for workload in part.workloads}


Tell = Callable[[str, int], None]
Warn = Callable[[str], None]


@dataclass(frozen=True, slots=True)
class Choice:
    """What of everything is measured, and how thoroughly."""

    form: Form
    names: Sequence[str] = ()
    """Of parts, systems and workloads; without any, everything that the form has."""
    repetitions: int | None = None
    seconds: float | None = None
    baseline: Path | None = None
    """The Python of another installation of Quorate."""

    def plans(self) -> list[tuple[Part, Plan]]:
        """The comparisons. A name of a part keeps that part; without one, the first part is kept that has all of the
        named systems and workloads; that of the default configuration, which takes long, only if no other has."""
        if self._names_parts:
            return [(part, self._plan(part)) for part in PARTS if part.name in self.names]
        wanted = set(self.names)
        chosen = [part for part in PARTS if wanted <= names_in(part) and (wanted or part.is_in(self.form))]
        if wanted:
            chosen = sorted(chosen, key=lambda part: part is DEFAULT)[:1]
        return [(part, self._plan(part)) for part in chosen]

    def _plan(self, part: Part) -> Plan:
        """What is named is measured also if the form leaves it out."""
        named = set(self.names) - set(NAMES)
        systems = part.systems_in(self.form, named)
        workloads = part.workloads_in(self.form, named)
        kept = {*only(named, [each.name for each in systems]), *only(named, [each.name for each in workloads])}
        return Plan(
            [each for each in systems if each.name in kept],
            [each for each in workloads if each.name in kept],
            self._effort(part.effort_in(self.form)),
            part.limited_to,
        )

    @property
    def _names_parts(self) -> bool:
        return any(name in NAMES for name in self.names)

    def has(self, name: str) -> bool:
        """Whether a part that compares nothing is measured."""
        return name in self.names if self.names else (name not in _ONLY_FULL or self.form is Form.FULL)

    def _effort(self, effort: Effort) -> Effort:
        """The effort with what was asked for changed; shorter measurements warm up for less, too."""
        if self.repetitions is not None:
            effort = replace(effort, repetitions=self.repetitions)
        if self.seconds is not None:
            effort = replace(
                effort,
                seconds=self.seconds,
                warm_up=min(effort.warm_up, self.seconds / 2),
                tuning_seconds=min(effort.tuning_seconds, self.seconds),
            )
        return effort

    @property
    def steps(self) -> int:
        """How many there are, for the progress bar."""
        others = {OUTAGES: self.outages, ATTACKS: attacks.steps(self.attacks), MEMORY: 1, ENDURANCE: _ENDURANCE_STEPS}
        others |= dict.fromkeys((ANDREW, FILES, MOUNT, MANY_FILES), 1)
        return sum(plan.steps for _, plan in self.plans()) + sum(
            steps for name, steps in others.items() if self.has(name)
        )

    @property
    def outages(self) -> int:
        """How often the primary is killed."""
        return self.repetitions or _OUTAGES[self.form]

    @property
    def attacks(self) -> Sequence[str]:
        """Those that are named, or else those of the form."""
        return [name for name in attacks.ALL if name in self.names] or _ATTACKS[self.form]

    @property
    def attack_seconds(self) -> float:
        """What the measurement of each lasts."""
        return self.seconds or _ATTACK_SECONDS[self.form]


class Session:
    """Carries out a choice. What fails is noted, and the rest goes on."""

    def __init__(self, choice: Choice, directory: Path, tell: Tell, warn: Warn) -> None:
        self._choice = choice
        self._directory = directory
        self._tell = tell
        self._warn = warn
        self._behind = 0
        self._skipped: list[Skipped] = []

    def run(self) -> Results:
        """Everything that was chosen."""
        directory, form = self._directory, self._choice.form
        description = machine.describe(directory)
        plans = self._choice.plans()
        least = floors.measure(directory) if any(part is DEFAULT for part, _ in plans) else None
        comparisons = [self._compare(part, plan) for part, plan in plans]
        rounds = self._choice.repetitions or _FILE_ROUNDS[form]
        return Results(
            machine=description,
            form=form.value,
            comparisons=comparisons,
            floors=least,
            outages=self._outages() if self._choice.has(OUTAGES) else [],
            attacks=self._attacks() if self._choice.has(ATTACKS) else None,
            memory=self._step(MEMORY, memory.measure),
            andrew=self._step(ANDREW, lambda: andrew.measure(directory, rounds)),
            file_transfers=self._step(FILES, lambda: transfers.measure(directory, _LARGE_FILE_MIB[form])),
            mount_transfers=self._step(MOUNT, lambda: mounted.measure(directory, rounds, self._choice.baseline)),
            file_memory=self._step(MANY_FILES, lambda: many_files.measure(directory, many_files.FILES, self._written)),
            looks=self._looks() if self._choice.has(ENDURANCE) else [],
            skipped=self._skipped,
        )

    def _compare(self, part: Part, plan: Plan) -> Comparison:
        before = self._behind
        runner = Runner(
            plan,
            self._directory,
            lambda what, behind: self._tell(f"{part.title}: {what}", before + behind),
            self._warn,
        )
        runner.run()
        self._behind += plan.steps
        systems = [system.name for system in plan.systems]
        workloads = [workload.name for workload in plan.workloads]
        ours = [system.name for system in plan.systems if isinstance(system, Quorate)]
        return Comparison(
            name=part.name,
            title=part.title,
            repetitions=plan.effort.repetitions,
            seconds=plan.effort.seconds,
            systems=systems,
            ours=ours,
            workloads=workloads,
            titles={each.name: each.title for each in plan.systems}
            | {each.name: each.title for each in plan.workloads},
            ratios=all_ratios(runner.measurements, ours, systems, workloads),
            summaries=all_summaries(runner.measurements, systems, workloads),
            skipped=runner.skipped,
            measurements=runner.measurements,
            trials=runner.trials,
        )

    def _outages(self) -> list[Outage]:
        found = []
        for _ in range(self._choice.outages):
            self._tell(OTHERS[OUTAGES], self._behind)
            try:
                found.append(outages.measure(self._directory))
            except MeasurementFailed as error:
                self._skip(Skipped(OUTAGES, str(error), has_failed=True))
            self._behind += 1
        return found

    def _attacks(self) -> Attacks | None:
        def tell(what: str) -> None:
            self._tell(f"{OTHERS[ATTACKS]}: {what}", self._behind)
            self._behind += 1

        try:
            found, skipped = attacks.measure(self._directory, self._choice.attacks, self._choice.attack_seconds, tell)
        except MeasurementFailed as error:
            self._skip(Skipped(ATTACKS, str(error), has_failed=True))
            return None
        for each in skipped:
            self._skip(each)
        return found

    def _step(self, name: str, measure: Callable[[], _Found]) -> _Found | None:
        """A part that is one step. None: it was not chosen, or has failed."""
        if not self._choice.has(name):
            return None
        self._tell(OTHERS[name], self._behind)
        self._behind += 1
        try:
            return measure()
        except MeasurementFailed as error:
            self._skip(Skipped(name, str(error), has_failed=True))
            return None

    def _written(self, files: int) -> None:
        self._tell(f"{files:,} of {many_files.FILES:,} files", self._behind - 1)

    def _looks(self) -> list[Look]:
        before = self._behind

        def tell(done: int) -> None:
            share = min(1.0, done / endurance.OPERATIONS)
            self._tell(f"{done:,} of {endurance.OPERATIONS:,} operations", before + int(_ENDURANCE_STEPS * share))

        try:
            return endurance.measure(self._directory, tell)
        except MeasurementFailed as error:
            self._skip(Skipped(ENDURANCE, str(error), has_failed=True))
            return []

    def _skip(self, skipped: Skipped) -> None:
        self._skipped.append(skipped)
        self._warn(f"{skipped.verdict}: {skipped.system}: {skipped.reason}")
