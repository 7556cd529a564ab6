"""The roots that a store retains: checkpoints held by the protocol, and those needed for a restart."""

from __future__ import annotations

from collections.abc import Collection


class Roots:
    """The roots of checkpoints by their sequence numbers."""

    def __init__(self, stable: int | None) -> None:
        self.held: dict[int, bytes] = {}
        self.stable = stable
        """The stable checkpoint recorded on disk, or None if nothing restarts from this store. The protocol releases
        the previous checkpoint before that record is written. Another thread may set this."""
        self._kept: set[tuple[int, bytes]] = set()

    def hold(self, sequence_number: int, root: bytes) -> None:
        """Retain a checkpoint that has been written."""
        self.held[sequence_number] = root
        self._kept.add((sequence_number, root))

    def release(self, keep: Collection[int]) -> None:
        """Release all checkpoints except those in *keep*."""
        self.held = {number: root for number, root in self.held.items() if number in keep}

    def kept(self) -> set[bytes]:
        """The roots whose trees have to stay whole."""
        return {root for _, root in self._kept}

    def forget(self, lost: Collection[bytes]) -> None:
        """Forget roots whose trees are no longer on disk."""
        self._kept = {(number, root) for number, root in self._kept if root not in lost}

    def drop(self) -> list[bytes]:
        """Forget the checkpoints that nobody needs any more, and return their roots."""
        stable = self.stable
        dropped = sorted(
            (number, root)
            for number, root in self._kept
            if self.held.get(number) != root and (stable is None or number < stable)
        )
        self._kept.difference_update(dropped)
        return [root for _, root in dropped]
