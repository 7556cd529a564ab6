"""Runs programs that use Redis, unchanged, against a cluster of four whose primary is killed meanwhile.

`make applications` runs all, and `make applications ARGS="celery bullmq"` some. Each program has a cluster of its own,
and a script beside this file: it does what an application would do, prints `working` when it is in the middle, and
checks the results. The table at the end is the one in docs/reference/redis.md.

With `--backlog`, job queues run another script. It adds that many jobs before it starts a worker, and prints lines such
as `progress done 500`. The primary is killed when the delayed jobs become due, and no other view change may happen.
"""

from __future__ import annotations

import argparse
import os
import re
import signal
import subprocess
import sys
import threading
import time
from typing import Final

from cluster import running_cluster
from installing import FOLDER, command_of, environment_of, install, language_of, why_not
from programs import PROGRAMS, Program

PATIENCE: Final = 180.0
"""Seconds for one script, or for its next progress. Most scripts need about ten in all."""
PROGRESS_SECONDS: Final = 10.0
JOBS_MIN: Final = 1000
"""Fewer jobs may be done before the primary is killed."""
_BEHIND_THE_CLUSTER: Final = ("nice", "-n", "10")
"""Dozens of workers would have machines of their own. Here they must not keep the primary from its processor."""
WORKS: Final = "works"
LINES_SHOWN: Final = 15


class Progress:
    """Shows now and then how far a script is, and ends one that does not get on."""

    def __init__(self, process: subprocess.Popen[str], jobs: int) -> None:
        self._process, self._jobs = process, jobs
        self._began = self._moved_at = time.monotonic()
        self._latest: list[str] = []
        self.is_over = threading.Event()
        threading.Thread(target=self._watch, daemon=True).start()

    def note(self, words: list[str]) -> None:
        """The script has added or done so many jobs."""
        if words != self._latest:
            self._latest, self._moved_at = words, time.monotonic()

    def show(self, text: str) -> None:
        """Print a line with the time since the start."""
        print(f"  {time.monotonic() - self._began:5.0f} s  {text}", flush=True)

    def _watch(self) -> None:
        while not self.is_over.wait(PROGRESS_SECONDS):
            if time.monotonic() > self._moved_at + PATIENCE:
                os.killpg(self._process.pid, signal.SIGKILL)
                return
            if self._latest:
                self.show(f"{int(self._latest[1]):,} of {self._jobs:,} jobs {self._latest[0]}")


def run(program: Program, jobs: int) -> str:
    """Run its script, and kill the primary in the middle. Returns `WORKS`, or what went wrong."""
    FOLDER.mkdir(parents=True, exist_ok=True)
    log = FOLDER / f"{program.name}.log"
    backlog = {"JOBS": str(jobs), "RUNS": str(FOLDER / f"{program.name}.runs")}
    with log.open("w") as errors, running_cluster(errors if jobs else None) as cluster:
        process = subprocess.Popen(
            [*(_BEHIND_THE_CLUSTER if jobs else ()), *command_of(program)],
            env=environment_of(cluster.port) | backlog,
            stdout=subprocess.PIPE,
            stderr=errors,
            text=True,
            process_group=0,  # so that its workers end with it
        )
        assert process.stdout is not None
        progress = Progress(process, jobs)
        was_working = False
        try:
            for line in process.stdout:
                if line == "working\n":
                    later = re.findall(r" entered-view .* primary=(\d+)", log.read_text(errors="replace"))
                    os.kill(cluster.replicas[int(later[-1])] if later else cluster.primary, signal.SIGKILL)
                    was_working = process.poll() is None
                    progress.show("the primary is killed")
                elif line.startswith("progress "):
                    progress.note(line.split()[1:])
            code = process.wait()
        finally:
            progress.is_over.set()
            if process.poll() is None:  # Ctrl-C
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()
            process.stdout.close()
        view = cluster.view() if jobs and code == 0 and was_working else 1
        progress.show("over")
    if code == 0 and was_working:
        if view == 1:
            return WORKS
        return f"FAILED: each job ran once, but there were {view} view changes for one kill; see {log}"
    print("".join(log.read_text(errors="replace").splitlines(keepends=True)[-LINES_SHOWN:]), end="")
    reason = f"no progress within {PATIENCE:.0f} seconds" if code == -signal.SIGKILL else f"exit code {code}"
    return f"FAILED: {reason if code else 'it ended before the primary was killed'}; see {log}"


def attempt(program: Program, jobs: int) -> str:
    """Install it and run it. Returns the last column of the table."""
    missing = why_not(program)
    if missing is not None:
        return f"{'FAILED' if os.environ.get('CI') == 'true' else 'skipped'}: {missing}"
    try:
        install(language_of(program))
    except subprocess.CalledProcessError as error:
        return f"FAILED: could not be installed: `{' '.join(error.cmd[:3])}` ended with exit code {error.returncode}"
    print(f"{program.name} {program.version} ...", flush=True)
    return run(program, jobs)


def with_backlog(jobs: int) -> list[Program]:
    """The job queues, with the scripts that give them so many jobs."""
    tried = f"{jobs:,} waiting jobs, {jobs // 5:,} of them due at once; one view change"
    return [program._replace(script=program.backlog, tried=tried) for program in PROGRAMS if program.backlog]


def chosen(names: list[str], programs: list[Program]) -> list[Program]:
    """The programs with these names, or all."""
    known = {program.name.lower(): program for program in programs}
    unknown = [name for name in names if name.lower() not in known]
    if unknown:
        print(f"there is no program {unknown[0]!r}; choose from {' '.join(known)}", file=sys.stderr)
        raise SystemExit(2)
    return [known[name.lower()] for name in names] or programs


def main() -> int:
    """Install, run, and print the table. Returns the exit code."""
    parser = argparse.ArgumentParser(
        description="Run programs that use Redis against a cluster whose primary is killed meanwhile.",
        epilog='Example: make applications ARGS="celery bullmq". '
        "Exit codes: 0 all work or were skipped; 1 one failed, or was missing with CI=true; 2 unknown program.",
    )
    parser.add_argument("name", nargs="*", help=", ".join(program.name.lower() for program in PROGRAMS))
    parser.add_argument(
        "--backlog",
        type=int,
        metavar="JOBS",
        help="have Celery and BullMQ work off so many waiting jobs, a fifth of them due at once",
    )
    options = parser.parse_args()
    if options.backlog is not None and options.backlog < JOBS_MIN:
        parser.error(f"--backlog needs at least {JOBS_MIN} jobs, or they are done before the primary is killed")
    jobs = options.backlog or 0
    programs = chosen(options.name, with_backlog(jobs) if jobs else list(PROGRAMS))
    outcomes = {program: attempt(program, jobs) for program in programs}
    print("\n| program | version | tried while the primary was killed | outcome |\n|---|---|---|---|")
    for program, outcome in outcomes.items():
        print(f"| {program.name} | {program.version} | {program.tried} | {outcome} |")
    return int(any(outcome.startswith("FAILED") for outcome in outcomes.values()))


if __name__ == "__main__":
    sys.exit(main())
