"""What the driver needs of the processes that it hits. The command line provides it."""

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
        """Make a change, and wait until the replicas that leave have exited. Raises QuorateError."""

    async def restore(self, sources: Sequence[int], members: Sequence[int]) -> None:
        """Restore the stopped cluster from the folders of *sources*, and start it again. Raises QuorateError."""

    async def kill(self, replica: int) -> None:
        """SIGKILL, and wait for its end."""

    async def stop(self, replica: int) -> None:
        """SIGTERM, and wait for its end."""

    async def let_recover(self, replica: int, is_clean: bool) -> None:
        """Run `quorate recover` for a replica that is down, with `--clean` if it must keep nothing of its state."""

    def pause(self, replica: int) -> None:
        """Stop the process with SIGSTOP, if it runs."""

    def resume(self, replica: int) -> None:
        """Let the process go on with SIGCONT, if it runs."""

    async def restart_gateway(self, gateway: int, seconds: float) -> None:
        """Kill a gateway, and start it again after so many seconds."""

    async def lose(self, paths: Sequence[LinkPath]) -> None:
        """Lose everything on these paths between replicas, and nothing else."""

    def why_no_partitions(self) -> str | None:
        """Why `lose` is not possible here. None: it is."""

    def ended_by_itself(self) -> list[str]:
        """Processes that have ended although nobody ended them, and compiled parts that have crashed."""
