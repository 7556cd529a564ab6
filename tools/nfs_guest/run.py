"""Test the NFS gateway with Linux' own client: `make nfs-guest`, or with ARGS="crashes mounts programs own_mount".

Four replicas and the gateway run on this machine. The client runs in qemu, so it needs neither KVM nor NFS in this
machine's kernel. The guest sees /usr and this checkout, read-only, and its network leads only to the gateway.

ARGS=andrew runs the paper's experiment: the Andrew benchmark on four replicas, on one, and in the guest's memory.
Emulation slows the programs but not the cluster, which flatters the ratio. So the differences are printed too.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from typing import Final

from benchmarks import andrew
from quorate.folders.creation import create_cluster
from quorate.local.addresses import LOOPBACK, free_ports

HERE: Final = Path(__file__).resolve().parent
BUILT: Final = HERE.parents[1] / "build" / "nfs-guest"
CHECKS: Final = ("pjdfstest", "crashes", "mounts", "programs", "own_mount", "andrew")
GATEWAY_IN_GUEST: Final = "10.0.2.100"
SECONDS: Final = 3600
IS_ROOT: Final = os.geteuid() == 0
"""Only root can pass the guest's connections on from a port below 1024."""

EXPECTED_FAILURES: Final = {
    "utimensat::y2038": "NFS version 3 has no times after 2106",
    "unlink::open_file_not_freed": "the client renames an open file instead of removing it, so it keeps a link",
}


class Cluster:
    """Replicas that sync their disks, and a gateway."""

    def __init__(self, folder: Path, replicas: int) -> None:
        self.port, *ports = free_ports(1 + replicas)
        self._folder = create_cluster(folder, [(LOOPBACK, port) for port in ports], "quorate.files")
        self._processes: list[subprocess.Popen[str]] = []

    def start(self) -> None:
        """Start all processes."""
        gateway = ["gateway", "nfs", self._folder.client(), "--listen", f"{LOOPBACK}:{self.port}", "--wait", "60"]
        gateway += ["--json", "--single-mount"] + ([] if IS_ROOT else ["--any-port"])
        for words in (*(["replica", folder] for folder in self._folder.replicas()), gateway):
            command = [sys.executable, "-m", "quorate", *words, "--log-level", "error"]
            self._processes.append(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))

    def mount_command(self) -> str:
        """The next one that the gateway prints."""
        said = ""
        for line in self._processes[-1].stdout:
            said += line
            if line == "}\n":
                return json.loads(said)["mount"]
        sys.exit("the gateway has ended")

    def kill_primary(self) -> None:
        """`kill -9` for the one that the replicas name."""
        status = [sys.executable, "-m", "quorate", "status", self._folder.client(), "--json"]
        replicas = json.loads(subprocess.run(status, capture_output=True, check=False).stdout)["replicas"]
        view = max(replica["view"] or 0 for replica in replicas)
        self._processes[view % len(replicas)].kill()

    def kill(self) -> None:
        """`kill -9` for everything."""
        for process in self._processes:
            process.kill()
        while self._processes:
            self._processes.pop().communicate()


def qemu(job: Path, ports: list[int]) -> list[str]:
    """The command that runs the guest."""
    relay = f"socat -lf/dev/null -b262144 - TCP:{LOOPBACK}:{{}},,nodelay" + ",,lowport" * IS_ROOT
    forwards = ",".join(f"guestfwd=tcp:{GATEWAY_IN_GUEST}:{port}-cmd:{relay.format(port)}" for port in ports)
    return [
        *("timeout", "--foreground", str(SECONDS), "qemu-system-x86_64", "-accel", "tcg", "-m", "1024"),
        *("-nodefaults", "-display", "none", "-serial", "stdio", "-no-reboot"),
        *("-kernel", str(BUILT / "vmlinuz"), "-initrd", str(BUILT / "initrd")),
        *("-append", "console=ttyS0 quiet panic=-1 mitigations=off no_timer_check cryptomgr.notests"),
        *("-netdev", f"user,id=net,restrict=on,ipv6=off,{forwards}"),
        *("-device", "virtio-net-pci,netdev=net,romfile="),
        *("-virtfs", "local,path=/usr,mount_tag=usr,security_model=none,readonly=on"),
        *("-virtfs", f"local,path={HERE.parents[1]},mount_tag=checkout,security_model=none,readonly=on"),
        *("-virtfs", f"local,path={job},mount_tag=job,security_model=none"),
    ]


def run_guest(clusters: dict[str, Cluster], job: Path) -> None:
    """Run the guest to its end, and do what it asks for."""
    cluster, command = clusters["four"], qemu(job, [each.port for each in clusters.values()])
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, errors="replace") as guest:
        try:
            for line in map(str.rstrip, guest.stdout):
                print(line, flush=True)
                if line.startswith("please tell how to mount "):
                    mount_command = clusters[line.split()[-1]].mount_command()
                    (job / "draft").write_text(mount_command.replace(LOOPBACK, GATEWAY_IN_GUEST))
                    (job / "draft").rename(job / "mount")
                elif line == "please kill primary":
                    cluster.kill_primary()
                    (job / "killed-primary").touch()
                elif line == "please kill everything":
                    cluster.kill()
                    (job / "killed-everything").touch()
                    cluster.start()
        finally:
            guest.terminate()


def pjdfstest_has_passed(log: Path) -> bool:
    """Whether it ran to its end, and only those cases failed that NFS cannot pass."""
    text = log.read_text(errors="replace")
    failures = re.findall(r"^(\S+)\s+FAILED", text, re.MULTILINE)
    for name in failures:
        print(f"{name} failed: {EXPECTED_FAILURES.get(name, f'UNEXPECTED, see {log}')}")
    summary = re.search(r"^Summary: (\d+) failed.*", text, re.MULTILINE)
    print(summary[0] if summary else f"pjdfstest has not ended, see {log}")
    return summary is not None and int(summary[1]) == len(failures) and set(failures) <= set(EXPECTED_FAILURES)


def print_andrew(log: Path) -> None:
    """The median seconds of each phase."""
    seconds: dict[tuple[str, str], list[float]] = defaultdict(list)
    for place, began, ended, phase in (line.split(maxsplit=3) for line in log.read_text().splitlines()):
        seconds[phase, place].append(float(ended) - float(began))
    rows = {phase: [median(seconds[phase, place]) for place in ("four", "one", "tmp")] for phase in andrew.PHASES}
    rows["all"] = [sum(column) for column in zip(*rows.values(), strict=True)]
    print("| phase | four replicas, s | one replica, s | tmpfs, s | four minus one, s | four in units of one |")
    for phase, (four, one, local) in rows.items():
        print(f"| {phase} | {four:.1f} | {one:.1f} | {local:.1f} | {four - one:.1f} | {four / one:.2f} |")


def main(checks: list[str]) -> int:
    """Returns the exit code."""
    if not set(checks) <= set(CHECKS):
        sys.exit(f"the checks are: {' '.join(CHECKS)}")
    subprocess.run([HERE / "build.sh", BUILT], check=True)
    job = BUILT / "job"
    shutil.rmtree(job, ignore_errors=True)
    job.mkdir()
    (job / "checks").write_text(" ".join(checks))
    (job / "checkout").write_text(str(HERE.parents[1]))
    (job / "finished").touch()
    for path in (HERE / "job.sh", HERE / "pjdfstest.toml"):
        shutil.copy(path, job)
    if "pjdfstest" in checks:
        shutil.copy(shutil.which("pjdfstest") or sys.exit("pjdfstest is not on the PATH"), job)
    sizes = {"four": 4}
    if "andrew" in checks:
        sizes["one"] = 1
        andrew.make_tree(job / "source", divisor=4, functions=1)  # so that the emulated compiler hides less
        (job / "phases").write_text("".join(f"{phase}:{script}\n" for phase, script in andrew.PHASES.items()))
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        clusters = {name: Cluster(Path(folder, name), replicas) for name, replicas in sizes.items()}
        for cluster in clusters.values():
            stack.callback(cluster.kill)
            cluster.start()
        run_guest(clusters, job)
    passed = set((job / "finished").read_text().split())
    if "andrew" in passed:
        print_andrew(job / "andrew.log")
    if "pjdfstest" in passed and not pjdfstest_has_passed(job / "pjdfstest.log"):
        passed.remove("pjdfstest")
    for name in checks:
        print(f"{name}: {'passed' if name in passed else 'FAILED'}")
    return int(passed != set(checks))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:] or ["pjdfstest"]))
