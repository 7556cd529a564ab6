"""State of a checkpoint transfer in progress. The rules are in `state_transfer`."""

from __future__ import annotations

from typing import Final, NamedTuple

from quorate.core.parts import PartedNode
from quorate.core.tables import TablesSnapshot
from quorate.messages.report import Progress
from quorate.messages.tree import ROOT_ENTRY, NodeKind, Path

PATIENCE: Final = 5
PATIENCE_MAX: Final = 50
"""Initial and maximum values of `Transfer.patience`, in status intervals."""


class Node(NamedTuple):
    """A received node whose digest has been verified."""

    digest: bytes
    kind: NodeKind
    data: bytes


class Transfer:
    """The missing, requested and received nodes of one state transfer."""

    looks_at: int | None = None
    """When to next ask an on-disk service for its missing nodes (ST-7)."""

    def __init__(self, sequence_number: int, digest: bytes, base: int, before: Transfer | None = None) -> None:
        self.sequence_number: Final = sequence_number
        self.digest: Final = digest
        self.base: Final = base
        """This replica's own checkpoint, with which nodes are compared."""
        self.certificate: tuple[bytes, ...] = ()
        """The CHECKPOINT frames known for the target when the transfer began. They may be fewer than a quorum if the
        target comes from a NEW-VIEW."""
        self.tables: TablesSnapshot | None = None
        self.service_digest = b""
        self.wanted: dict[Path, bytes] = {}
        """The nodes that differ and were not asked for yet, with their digests."""
        self.asked: dict[Path, tuple[bytes, int]] = {}
        """The nodes that were asked for: digest and peer."""
        self.questions: dict[int, int] = {}
        """The deadline of each peer's outstanding request, after which others are asked."""
        self.came: dict[Path, Node] = {}
        self.known: dict[Path, Node] = {} if before is None else before.known | before.came
        """Nodes fetched for an earlier target checkpoint. Most can be reused."""
        self.leaves: dict[Path, bytes] = {}
        self.parted: PartedNode | None = None
        """The large node that is coming in parts. There is one at a time."""
        self.large: dict[Path, bytes] = {}
        """All nodes that come in parts, with their digests."""
        self.asked_for_list: set[int] = set()
        """Peers asked for the current large node's part list. An older version does not answer, so it is asked for
        other nodes meanwhile."""
        self.turns_at = 0
        """Deadline for switching to another part list if nothing arrives."""
        self.rests: dict[int, int] = {}
        """The earliest time at which each peer may be asked again."""
        self.root_due = 0
        self.patience: int = PATIENCE if before is None else min(2 * before.patience, PATIENCE_MAX)
        """Status intervals without a response before a newer checkpoint is tried. It doubles with each switch, because
        slow links need longer, and responses for the previous target are useless."""
        self.answer_due = 0
        """When to try a newer checkpoint. Each received piece postpones it."""
        self.fetched_bytes = 0
        self.fetched_nodes = 0

    def is_unanswered(self, now: int) -> bool:
        """Whether the transfer has stalled, perhaps because no reachable peer still has this checkpoint. Switching to a
        newer one loses nothing, as fetched nodes are reused."""
        return now >= self.answer_due

    def note_answer(self, now: int, status_interval: int) -> None:
        """Restart the stall timer, on a response or on the first request."""
        self.answer_due = now + self.patience * status_interval

    def pauses(self, now: int) -> list[int]:
        """Return the delays until paused peers, or the local disk, may be asked again."""
        is_wanting = self.wanted or self.parted is not None
        rests = [until - now for until in self.rests.values() if until > now] if is_wanting else []
        return rests if self.looks_at is None else [*rests, max(self.looks_at - now, 0)]

    def progress(self) -> Progress:
        """Return the progress, for status reports."""
        parts = 0 if self.parted is None else self.parted.outstanding
        outstanding = len(self.wanted) + len(self.asked) + parts
        return Progress(self.sequence_number, self.fetched_nodes, self.fetched_bytes, outstanding)

    @property
    def is_complete(self) -> bool:
        """Whether all differing nodes have arrived."""
        return self.tables is not None and not (self.wanted or self.asked or self.large)

    # ------------------------------------------------------------------------------------------- questions

    def take(self, peer: int, count: int) -> tuple[Path, ...]:
        """Assign the next paths to a peer, and return them. Parts of a large node come first."""
        paths: tuple[Path, ...] = ()
        if self.parted is not None and (peer not in self.asked_for_list or self.parted.has_list_of(peer)):
            self.asked_for_list.add(peer)
            paths = self.parted.take(peer)
        if not paths:
            paths = tuple(path for path, _ in zip(self.wanted, range(count), strict=False))
            for path in paths:
                self.asked[path] = (self.wanted.pop(path), peer)
        return paths

    def end_question(self, peer: int) -> None:
        """End a peer's request after a response or timeout, and requeue the nodes that it did not send."""
        if self.questions.pop(peer, None) is None:
            return
        for path in [path for path, (_, asked) in self.asked.items() if asked == peer]:
            self.wanted[path] = self.asked.pop(path)[0]
        if self.parted is not None:
            self.parted.end_question(peer)

    # --------------------------------------------------------------------------------------------- answers

    def digest_of(self, path: Path) -> bytes | None:
        """Return the expected digest of a missing node, or None if it is not needed."""
        asked = self.asked.get(path)
        return asked[0] if asked is not None else self.wanted.get(path, self.large.get(path))

    def add(self, path: Path, node: Node) -> None:
        """Store a verified node."""
        self.came[path] = node
        if node.kind is NodeKind.LEAF:
            self.leaves[path] = node.data
        self.want_no_more(path)

    def want_no_more(self, path: Path) -> None:
        """Stop requesting a node, which is now in memory or on the service's disk."""
        self.wanted.pop(path, None)
        self.asked.pop(path, None)
        self.end_parts(path)

    def expect_parts(self, path: Path, digest: bytes, weak: int) -> None:
        """Mark a large node for fetching in parts. Both sides handle one such node at a time."""
        self.wanted.pop(path, None)
        self.asked.pop(path, None)
        self.large[path] = digest
        if self.parted is None:
            self.parted = PartedNode(path, weak)
            self.asked_for_list.clear()

    def end_parts(self, path: Path) -> None:
        """Finish a large node, and start on the next."""
        if self.large.pop(path, None) is None or self.parted is None or self.parted.path != path:
            return
        weak, self.parted = self.parted.weak, None
        if self.large:
            self.expect_parts(*next(iter(self.large.items())), weak)

    def turn_over(self) -> None:
        """After a large node stalls, try another list of its parts, and ask all peers again. Also request the whole
        node, as the list may be a lie and the node small."""
        assert self.parted is not None
        self.parted.turn_over()
        self.asked_for_list.clear()
        path = self.parted.path
        if path != ROOT_ENTRY and path not in self.asked:
            self.wanted[path] = self.large[path]
