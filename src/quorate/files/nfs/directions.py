"""What a user has to type to reach an export."""

from __future__ import annotations

import shlex
from typing import Final, NamedTuple

from quorate.address import Address

_ALL_ADDRESSES: Final = {"0.0.0.0": "127.0.0.1", "::": "::1"}
_OPTIONS: Final = "hard,actimeo=1,nosuid,nodev"
"""Programs wait for a cluster that is away, and caches hold for a second. Any client of the volume can make a program
that is setuid root, or a device, so this machine must not honour them."""


class Directions(NamedTuple):
    """Where an export is. Both ports are named, as the gateway has no portmapper."""

    host: str
    port: int
    name: str
    is_read_only: bool = False

    def mount_command(self, platform: str) -> str:
        """For the kernel of a `sys.platform`. It needs root, and a folder after it. Locks stay on the machine."""
        if platform == "darwin":
            own = "tcp,resvport,locallocks"
        else:
            protocol = "tcp6" if ":" in self.host else "tcp"
            own = f"proto={protocol},mountproto={protocol},nolock,noacl"
        options = f"vers=3,port={self.port},mountport={self.port},{own},{_OPTIONS}"
        if self.is_read_only:
            options += ",ro"
        return shlex.join(["mount", "-t", "nfs", "-o", options, f"{self._server}:/{self.name}"])

    def url(self) -> str:
        """For libnfs. A path may follow the export's name."""
        return f"nfs://{self._server}/{self.name}?nfsport={self.port}&mountport={self.port}"

    @property
    def _server(self) -> str:
        return Address(_ALL_ADDRESSES.get(self.host, self.host), self.port).url_host
