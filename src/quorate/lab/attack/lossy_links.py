"""A filter between a node and its links that drops frames on command."""

from __future__ import annotations

from quorate.net.links import Link, LinkHandler


class LinkFilter:
    """A link handler that drops frames from selected replicas, and forwards everything else."""

    def __init__(self, handler: LinkHandler) -> None:
        self.deaf_to: frozenset[int] = frozenset()
        """The replicas whose frames are lost."""
        self._handler = handler

    def link_opened(self, link: Link) -> None:
        """Notify the node of a new link."""
        self._handler.link_opened(link)

    def frames_received(self, link: Link, frames: list[bytes]) -> None:
        """Forward frames to the node, unless their sender is blocked."""
        if link.peer.replica_id is None or link.peer.replica_id not in self.deaf_to:
            self._handler.frames_received(link, frames)

    def link_closed(self, link: Link, reason: str) -> None:
        """Notify the node of a closed link."""
        self._handler.link_closed(link, reason)
