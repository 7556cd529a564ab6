"""Moves a checkpoint's leaves into a service piece by piece, so that the state is never in memory twice."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, MutableMapping
from typing import Final

from quorate.messages.tree import Path

PIECE_BYTES: Final = 4 << 20
"""Bytes of leaves that are installed at a time. A piece may exceed this by one leaf."""

Fetch = Callable[[Path], bytes | None]


class LazyLeaves(MutableMapping[Path, bytes]):
    """A mapping of checkpoint leaves that avoids a second copy: each leaf is in *held*, which this object takes over,
    until it is installed in the service, and is then read back from there.

    *between_pieces* is called after each installed piece but the last.
    """

    def __init__(self, held: MutableMapping[Path, bytes], between_pieces: Callable[[], object] = tuple) -> None:
        self._held = held
        self._moved: dict[Path, Fetch] = {}
        self.between_pieces: Final = between_pieces

    def read_from(self, fetch: Fetch, paths: Iterable[Path]) -> None:
        """Free these leaves, and from now on read them with *fetch*."""
        for path in paths:
            self._held.pop(path, None)
            self._moved[path] = fetch

    def clear(self) -> None:
        """Drop all leaves and the reference to the service, without reading them."""
        self._held.clear()
        self._moved.clear()

    def __getitem__(self, path: Path) -> bytes:
        return (self._moved[path](path) or b"") if path in self._moved else self._held[path]

    def __setitem__(self, path: Path, contents: bytes) -> None:
        self._moved.pop(path, None)
        self._held[path] = contents

    def __delitem__(self, path: Path) -> None:
        if self._moved.pop(path, None) is None:
            del self._held[path]

    def __iter__(self) -> Iterator[Path]:
        yield from self._held
        yield from self._moved

    def __len__(self) -> int:
        return len(self._held) + len(self._moved)


def pieces_of(leaves: Mapping[Path, bytes], fetch: Fetch) -> Iterator[Mapping[Path, bytes]]:
    """Split *leaves* into one or more pieces of about `PIECE_BYTES`. The caller installs each before taking the next.

    `LazyLeaves` then frees the piece, and reads it back with *fetch* on demand. Any other mapping is a single piece.
    """
    if not isinstance(leaves, LazyLeaves):
        yield leaves
        return
    piece: dict[Path, bytes] = {}
    size = 0
    for path in sorted(leaves):  # a subtree is emptied before its leaves are installed
        if size >= PIECE_BYTES:
            yield piece
            leaves.read_from(fetch, (one for one, contents in piece.items() if contents))
            leaves.between_pieces()
            piece, size = {}, 0
        piece[path] = leaves[path]
        size += len(piece[path])
    yield piece
