"""Builds the mount command and the URL for an export."""

from __future__ import annotations

import shlex
from typing import Final, NamedTuple

from quorate.text.address import Address

_ALL_ADDRESSES: Final = {"0.0.0.0": "127.0.0.1", "::": "::1"}
_OPTIONS: Final = "hard,actimeo=1,nosuid,nodev"
"""NFS mount options: wait out cluster outages, and cache attributes for one second.

Any client of the volume can create setuid programs and devices, so this machine must not honour them.
"""


class Directions(NamedTuple):
    """The address of an export. The NFS and MOUNT ports are always explicit, as there is no portmapper."""

    host: str
    port: int
    name: str
    is_read_only: bool = False

    def mount_command(self, platform: str) -> str:
        """Return the mount command for a `sys.platform`, without the mount point. It needs root. Locks stay local."""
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
        """Return the libnfs URL. A path may follow the export name."""
        return f"nfs://{self._server}/{self.name}?nfsport={self.port}&mountport={self.port}"

    @property
    def _server(self) -> str:
        return Address(_ALL_ADDRESSES.get(self.host, self.host), self.port).url_host
