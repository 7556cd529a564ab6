"""Runs commands on the machines of machines.sh."""

import os
import shlex
import subprocess
import time
from pathlib import Path

from tools.machines.manual import ROOT

HERE = Path(__file__).parent
TOP = ROOT / os.environ.get("MACHINES", "build/machines")
SHARE = TOP / "share"
LOG = TOP / "commands.log"
ALL, REPLICAS, ADMIN = range(5), range(4), 4
_TIMEOUT = 900
"""Seconds after which a command counts as hung. It is generous, because the host may be busy."""


class Failure(Exception):
    """A step did not have the expected result."""


def machines(*arguments: object) -> None:
    subprocess.run([HERE / "machines.sh", *map(str, arguments)], check=True)


def on(machine: int, script: str, *, code: int = 0) -> str:
    """Run each line as root, and return the standard output. Raises Failure unless each exits with *code*."""
    # One shell for each command, because `set -e` ignores a failure before `&&`.
    return "".join(shell(machine, command, code=code) for command in script.splitlines()).strip()


def shell(machine: int, script: str, *, code: int = 0) -> str:
    """Run a whole script in one shell."""
    command = shlex.join(["timeout", str(_TIMEOUT), "bash", "-eo", "pipefail", "-c", script])
    arguments = [HERE / "machines.sh", "on", str(machine), command]
    done = subprocess.run(arguments, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    record = f"node{machine}# {script}\n{done.stdout}{done.stderr}"
    with LOG.open("a") as log:
        log.write(record)
    if done.returncode != code:
        raise Failure(f"{record}exit code {done.returncode}, expected {code}")
    return done.stdout


def eventually(machine: int, command: str) -> str:
    """Repeat a command until it succeeds."""
    deadline = time.monotonic() + _TIMEOUT / 2
    while True:
        try:
            return on(machine, command)
        except Failure:
            if time.monotonic() > deadline:
                raise
        time.sleep(1)


def expect(machine: int, command: str, output: str) -> None:
    if (seen := on(machine, command)) != output:
        raise Failure(f"node{machine}# {command}\nprinted {seen!r}, expected {output!r}")


def write(machine: int, path: str, text: str, mode: str = "644") -> None:
    shell(machine, f"printf %s {shlex.quote(text)} | install -D -m {mode} /dev/stdin {path}")


def start_service(machine: int, name: str, command: str) -> None:
    """Run a program of the check in /root, also after a reboot."""
    unit = f"[Service]\nWorkingDirectory=/root\nExecStart={command}\n[Install]\nWantedBy=multi-user.target\n"
    write(machine, f"/etc/systemd/system/{name}.service", unit)
    on(machine, f"systemctl enable --now {name}")
