"""Others' tests of file systems, on a mount of four replicas: `make mount-pjdfstest` and `make mount-fsx`."""

from __future__ import annotations

import os
import secrets
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from itertools import cycle
from pathlib import Path
from tempfile import TemporaryDirectory

import click

from quorate import connect_sync
from quorate.cli.common.options import Seconds
from quorate.files.client import Files
from quorate.files.protocol.operations import ROOT, GetDelegations, SetDelegations
from quorate.lab.attack.members import make_laboratory
from support.files.rig import SECONDS, Rig, kill, why_no_mount

HERE = Path(__file__).resolve().parent
RECALL_SECONDS = 13
LIES = (
    *("wrong-replies", "stale-answers", "withhold-replies", "equivocate", "forge-requests", "duplicate-requests"),
    *("wrong-time", "lying-checkpoint", "wrong-bodies", "mutate", "improvise"),
)


@contextmanager
def mounted(*options: str) -> Iterator[tuple[Rig, Path]]:
    with TemporaryDirectory(prefix="quorate-") as name:
        home = Path(name)
        if reason := why_no_mount(home / "probe"):
            raise click.ClickException(reason)
        home.chmod(0o711)  # pjdfstest acts as other users too
        with closing(Rig(home)) as rig:
            make_laboratory(rig.folders)
            rig.start_replicas()
            try:
                yield rig, rig.mount("mount", *options)
            finally:
                click.echo(rig.log("mount"), err=True, nl=False)


@click.group()
def judges() -> None:
    """Judge a mount."""


@judges.command()
@click.argument("patterns", nargs=-1)
def pjdfstest(patterns: tuple[str, ...]) -> None:
    """Run the cases with PATTERNS in their names, or all. A failure makes the exit code 1."""
    if os.geteuid() != 0:
        raise click.ClickException("pjdfstest needs root")
    with mounted("--allow-other") as (rig, folder):
        options = ["-c", HERE / "pjdfstest.toml", "-p", folder, "-s", rig.home]
        judge = subprocess.run(["pjdfstest", *options, *patterns], check=False)
    sys.exit(1 if judge.returncode else 0)


@judges.command()
@click.option("--operations", default=200_000, show_default=True, type=click.IntRange(1))
@click.option("--seed", type=click.IntRange(0), help="By default a new one.")
@click.option("--every", default=20.0, show_default=True, type=Seconds(), help="Seconds from one fault to the next.")
def fsx(operations: int, seed: int | None, every: float) -> None:
    """Check each read of one file against a model, while the replicas in turn are killed or become traitors, and a
    second mount recalls the delegation."""
    seed = secrets.randbits(32) if seed is None else seed
    artifacts = HERE.parents[2] / "build" / "fsx"
    artifacts.mkdir(parents=True, exist_ok=True)
    click.echo(f"{operations} operations with seed {seed}")
    with mounted() as (rig, folder), ThreadPoolExecutor() as pool:
        other = rig.mount("other")
        options = ["-f", HERE / "fsx.toml", "-N", str(operations), "-S", str(seed), "-P", artifacts]
        began, judge = time.monotonic(), subprocess.Popen(["fsx", *options, folder / "file"])
        recalls = pool.submit(force_recalls, rig, other, judge)
        try:
            faults = harm_in_turn(rig, judge, every)
        finally:
            kill(judge)
    click.echo(f"{recalls.result()} recalls")
    kills = faults["killed"]
    click.echo(f"{time.monotonic() - began:.0f} seconds, {kills} kills, {faults.total() - kills} traitors")
    sys.exit(1 if judge.returncode else 0)


def force_recalls(rig: Rig, other: Path, judge: subprocess.Popen[bytes]) -> int:
    """Change the volume now and then, until the judge ends. Returns how often it had a holder."""
    recalls = 0
    with connect_sync(rig.client, wait_seconds=SECONDS) as client:
        files = Files(client)
        while not ends_within(judge, RECALL_SECONDS):
            recalls += bool(files.run(GetDelegations(ROOT)).holders)
            (other / "recall").touch()
            files.run(SetDelegations(ROOT, is_enabled=True))  # ends the pause after a slow recall
    return recalls


def harm_in_turn(rig: Rig, judge: subprocess.Popen[bytes], every: float) -> Counter[str]:
    """Until the judge ends. The role of primary moves on in the same order, so many victims have it."""
    faults: Counter[str] = Counter()
    for victim, fault in zip(cycle(range(4)), cycle((*LIES, *["killed"] * 4))):
        if ends_within(judge, every / 2):
            break
        rig.kill_replicas(victim)
        if fault in LIES:
            rig.start_traitor(victim, fault, seed=faults.total())
        faults[fault] += 1
        click.echo(f"replica {victim}: {fault}")
        ends_within(judge, every / 2)
        if fault in LIES:
            rig.kill_replicas(victim)
        rig.start_replicas()
    return faults


def ends_within(process: subprocess.Popen[bytes], seconds: float) -> bool:
    try:
        process.wait(seconds)
    except subprocess.TimeoutExpired:
        return False
    return True


if __name__ == "__main__":
    judges()
