"""Others' tests of file systems, on a mount of four replicas: `make mount-pjdfstest` and `make mount-fsx`."""

from __future__ import annotations

import os
import secrets
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from itertools import cycle
from pathlib import Path
from tempfile import TemporaryDirectory

import click

from files.fuse.rig import Rig, kill, why_no_mount
from quorate.cli.options import Seconds

HERE = Path(__file__).resolve().parent


@contextmanager
def mounted(*options: str) -> Iterator[tuple[Rig, Path]]:
    with TemporaryDirectory(prefix="quorate-") as name:
        home = Path(name)
        if reason := why_no_mount(home / "probe"):
            raise click.ClickException(reason)
        home.chmod(0o711)  # pjdfstest acts as other users too
        with closing(Rig(home)) as rig:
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
@click.option("--every", default=20.0, show_default=True, type=Seconds(), help="Seconds from one kill to the next.")
def fsx(operations: int, seed: int | None, every: float) -> None:
    """Check each read of one file against a model, while the replicas are killed in turn, and started again."""
    seed = secrets.randbits(32) if seed is None else seed
    artifacts = HERE.parents[2] / "build" / "fsx"
    artifacts.mkdir(parents=True, exist_ok=True)
    click.echo(f"{operations} operations with seed {seed}")
    with mounted() as (rig, folder):
        options = ["-f", HERE / "fsx.toml", "-N", str(operations), "-S", str(seed), "-P", artifacts]
        began, judge = time.monotonic(), subprocess.Popen(["fsx", *options, folder / "file"])
        try:
            kills = kill_in_turn(rig, judge, every)
        finally:
            kill(judge)
    click.echo(f"{time.monotonic() - began:.0f} seconds, {kills} kills")
    sys.exit(1 if judge.returncode else 0)


def kill_in_turn(rig: Rig, judge: subprocess.Popen[bytes], every: float) -> int:
    """Until the judge ends. The role of primary moves on in the same order, so most victims have it."""
    kills, victims = 0, cycle(range(4))
    while not ends_within(judge, every / 2):
        victim, kills = next(victims), kills + 1
        rig.kill_replicas(victim)
        click.echo(f"killed replica {victim}")
        if not ends_within(judge, every / 2):
            rig.start_replicas()
    return kills


def ends_within(process: subprocess.Popen[bytes], seconds: float) -> bool:
    try:
        process.wait(seconds)
    except subprocess.TimeoutExpired:
        return False
    return True


if __name__ == "__main__":
    judges()
