"""The interface through which the fault injector controls the cluster's processes."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Protocol

from quorate.lab.attack.paths import Path as LinkPath
from quorate.lab.chaos.plan import Change


class Machines(Protocol):
    """The processes of one cluster: replicas and gateways."""

    @property
    def gateway_count(self) -> int:
        """How many gateways there are."""

    def storage(self, replica: int) -> Path:
        """The folder in which a replica keeps its data."""

    async def start(self, replica: int) -> None:
        """Start a replica that is down."""

    async def start_newcomer(self, replica: int) -> None:
        """Start a replica with a new key and a new folder on a spare machine."""

    async def reconfigure(self, change: Change) -> None:
        """Reconfigure the cluster, and wait for removed replicas to exit. Raises QuorateError."""

    async def restore(self, sources: Sequence[int], members: Sequence[int]) -> None:
        """Restore the stopped cluster from the folders of *sources*, and start it again. Raises QuorateError."""

    async def kill(self, replica: int) -> None:
        """Send SIGKILL to a replica, and wait for it to exit."""

    async def stop(self, replica: int) -> None:
        """Send SIGTERM to a replica, and wait for it to exit."""

    async def let_recover(self, replica: int, is_clean: bool) -> None:
        """Run `quorate recover` for a replica that is down, with `--clean` if it must keep nothing of its state."""

    def pause(self, replica: int) -> None:
        """Stop the process with SIGSTOP, if it runs."""

    def resume(self, replica: int) -> None:
        """Resume a replica with SIGCONT, unless its process has exited."""

    async def restart_gateway(self, gateway: int, seconds: float) -> None:
        """Kill a gateway, and restart it after *seconds*."""

    async def lose(self, paths: Sequence[LinkPath]) -> None:
        """Cut exactly these directed links between replicas, and restore all others."""

    def why_no_partitions(self) -> str | None:
        """Return why links cannot be cut on this machine, or None if they can."""

    def ended_by_itself(self) -> list[str]:
        """Describe unexpected process exits, and crashes of the native extension."""
