"""Four hosts in network namespaces, joined by a bridge in a fifth. Nothing of it touches the machine's own network."""

from __future__ import annotations

import secrets
import subprocess
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from support.needs import AS_ROOT, unavailable

HOSTS = [f"10.99.0.{number + 1}" for number in range(4)]
OWN_HOST = "10.99.0.9"
"""Of the namespace `hub`, which has the bridge."""
DELAYS_MS = (5, 10, 20, 40)
"""From each host to the bridge, and back. So the round trips between hosts take 30 to 120 ms."""


class Sites:
    """The namespaces and their processes, which end with *stack*."""

    def __init__(self, place: Path, stack: ExitStack, eventually: Callable[..., Any]) -> None:
        self._place, self._stack, self._eventually = place, stack, eventually
        self._prefix = f"quorate-{secrets.token_hex(3)}"
        for name in ("hub", *range(4)):
            if subprocess.run(["ip", "netns", "add", f"{self._prefix}-{name}"], check=False).returncode:
                unavailable("network namespaces cannot be made here", AS_ROOT)
            stack.callback(subprocess.run, ["ip", "netns", "delete", f"{self._prefix}-{name}"], check=True)
            self.ip(name, "link set lo up")
        self.ip("hub", "link add switch up address 02:00:00:00:00:09 type bridge")
        self.ip("hub", f"address add {OWN_HOST}/24 dev switch")
        for number, host in enumerate(HOSTS):
            self.ip("hub", f"link add port{number} type veth peer name eth0 netns {self._prefix}-{number}")
            self._join_with_delay(number)
            self.ip(number, f"address add {host}/24 dev eth0")
            self.ip(number, "link set eth0 up")

    def _join_with_delay(self, number: int) -> None:
        """Many kernels lack netem, so VDE's `wirefilter` carries the packets between two tap devices."""
        self.ip("hub", f"link add site{number} up type bridge")
        self.ip("hub", f"link set port{number} master site{number} up")
        for tap, bridge in ((f"far{number}", f"site{number}"), (f"near{number}", "switch")):
            self.ip("hub", f"tuntap add {tap} mode tap")
            self.ip("hub", f"link set {tap} master {bridge} up")
        wire = self._place / f"wire{number}"
        self.start("hub", "vde_switch", "--hub", "--tap", f"far{number}", "--sock", str(wire))
        self._eventually((wire / "ctl").exists, "the socket of vde_switch")
        self.start("hub", "wirefilter", "-v", f"{wire}:tap://near{number}", "-d", f"{DELAYS_MS[number]}+1")

    def ip(self, site: object, words: str) -> None:
        subprocess.run(["ip", "-netns", f"{self._prefix}-{site}", *words.split()], check=True)

    def start(self, site: object, *words: str, **options: Any) -> subprocess.Popen[bytes]:
        """Its standard input stays open, as VDE's programs end with it."""
        command = ["ip", "netns", "exec", f"{self._prefix}-{site}", *words]
        process = subprocess.Popen(command, cwd=self._place, stdin=subprocess.PIPE, **options)
        self._stack.enter_context(process)
        self._stack.callback(process.kill)
        return process

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        command = ["ip", "netns", "exec", f"{self._prefix}-hub", *words]
        return subprocess.run(command, cwd=self._place, capture_output=True, text=True, timeout=120, check=False)

    def mount_small_disk(self, path: Path) -> None:
        """A disk that a test can fill."""
        path.mkdir()
        if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=200m,mode=700", "tmpfs", path], check=False).returncode:
            unavailable("nothing can be mounted here", AS_ROOT)
        self._stack.callback(subprocess.run, ["umount", path], check=True)
