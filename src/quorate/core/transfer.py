"""The fetch of a checkpoint that is in progress. Data; the rules are in `state_transfer`."""

from __future__ import annotations

from typing import Final, NamedTuple

from quorate.core.parts import PartedNode
from quorate.core.tables import TablesSnapshot
from quorate.messages.report import Progress
from quorate.messages.tree import ROOT_ENTRY, NodeKind, Path

PATIENCE: Final = 5
PATIENCE_MAX: Final = 50
"""Status intervals."""


class Node(NamedTuple):
    """A node that came and has the right digest."""

    digest: bytes
    kind: NodeKind
    data: bytes


class Transfer:
    """One fetch: what is wanted, what was asked of whom, and what has come."""

    looks_at: int | None = None
    """When a service with its state on disk is asked next what it lacks (ST-7)."""

    def __init__(self, sequence_number: int, digest: bytes, base: int, before: Transfer | None = None) -> None:
        self.sequence_number: Final = sequence_number
        self.digest: Final = digest
        self.base: Final = base
        """This replica's own checkpoint, with which nodes are compared."""
        self.certificate: tuple[bytes, ...] = ()
        """The CHECKPOINTs that vouched for the checkpoint when the fetch began. They are no quorum if only a
        NEW-VIEW names it."""
        self.tables: TablesSnapshot | None = None
        self.service_digest = b""
        self.wanted: dict[Path, bytes] = {}
        """The nodes that differ and were not asked for yet, with their digests."""
        self.asked: dict[Path, tuple[bytes, int]] = {}
        """The nodes that were asked for: digest and peer."""
        self.questions: dict[int, int] = {}
        """By peer that has not answered yet, when others are asked for the same."""
        self.came: dict[Path, Node] = {}
        self.known: dict[Path, Node] = {} if before is None else before.known | before.came
        """What came of an earlier checkpoint. Most of it is part of this one too."""
        self.leaves: dict[Path, bytes] = {}
        self.parted: PartedNode | None = None
        """The large node that is coming in parts. There is one at a time."""
        self.large: dict[Path, bytes] = {}
        """All nodes that come in parts, with their digests."""
        self.asked_for_list: set[int] = set()
        """The peers that were asked for the list of parts of the present one. An older version does not answer, so
        it is asked for other nodes meanwhile."""
        self.turns_at = 0
        """When another list of parts is tried, if nothing comes before."""
        self.rests: dict[int, int] = {}
        """By peer until when it is not asked again."""
        self.root_due = 0
        self.patience: int = PATIENCE if before is None else min(2 * before.patience, PATIENCE_MAX)
        """After so many status intervals without an answer a newer checkpoint is looked for. It is more each time:
        on a slow link an answer takes long, and an answer to an earlier question is of no use."""
        self.answer_due = 0
        """When a newer checkpoint is looked for. Each piece that comes moves it on."""
        self.fetched_bytes = 0
        self.fetched_nodes = 0

    def is_unanswered(self, now: int) -> bool:
        """Whether nothing came in time. Perhaps nobody who can be reached has this checkpoint any more. Looking for
        a newer one loses nothing, as what came counts there too."""
        return now >= self.answer_due

    def note_answer(self, now: int, status_interval: int) -> None:
        """Something came, or the first question is sent now."""
        self.answer_due = now + self.patience * status_interval

    def pauses(self, now: int) -> list[int]:
        """How long it takes until peers that rest may be asked again, or the own disk."""
        is_wanting = self.wanted or self.parted is not None
        rests = [until - now for until in self.rests.values() if until > now] if is_wanting else []
        return rests if self.looks_at is None else [*rests, max(self.looks_at - now, 0)]

    def progress(self) -> Progress:
        """How far it is, for people."""
        parts = 0 if self.parted is None else self.parted.outstanding
        outstanding = len(self.wanted) + len(self.asked) + parts
        return Progress(self.sequence_number, self.fetched_nodes, self.fetched_bytes, outstanding)

    @property
    def is_complete(self) -> bool:
        """Whether every node that differs is here."""
        return self.tables is not None and not (self.wanted or self.asked or self.large)

    # ------------------------------------------------------------------------------------------- questions

    def take(self, peer: int, count: int) -> tuple[Path, ...]:
        """What to ask a peer for now. Parts of a large node come first."""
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
        """The peer has answered, or is late. What it did not send is wanted again."""
        if self.questions.pop(peer, None) is None:
            return
        for path in [path for path, (_, asked) in self.asked.items() if asked == peer]:
            self.wanted[path] = self.asked.pop(path)[0]
        if self.parted is not None:
            self.parted.end_question(peer)

    # --------------------------------------------------------------------------------------------- answers

    def digest_of(self, path: Path) -> bytes | None:
        """The digest that is vouched for, of a node that is not here yet."""
        asked = self.asked.get(path)
        return asked[0] if asked is not None else self.wanted.get(path, self.large.get(path))

    def add(self, path: Path, node: Node) -> None:
        """A node is here."""
        self.came[path] = node
        if node.kind is NodeKind.LEAF:
            self.leaves[path] = node.data
        self.want_no_more(path)

    def want_no_more(self, path: Path) -> None:
        """A node is here, or on the service's disk."""
        self.wanted.pop(path, None)
        self.asked.pop(path, None)
        self.end_parts(path)

    def expect_parts(self, path: Path, digest: bytes, weak: int) -> None:
        """A node is too large to come whole. One is put together at a time, here as at the peers."""
        self.wanted.pop(path, None)
        self.asked.pop(path, None)
        self.large[path] = digest
        if self.parted is None:
            self.parted = PartedNode(path, weak)
            self.asked_for_list.clear()

    def end_parts(self, path: Path) -> None:
        """A large node is here; the next one has its turn."""
        if self.large.pop(path, None) is None or self.parted is None or self.parted.path != path:
            return
        weak, self.parted = self.parted.weak, None
        if self.large:
            self.expect_parts(*next(iter(self.large.items())), weak)

    def turn_over(self) -> None:
        """No part of a large node has come for a while. Try another list of its parts, and ask all peers again. Ask
        one of them for the whole node too: whoever sent the list may have lied, and the node may not be large."""
        assert self.parted is not None
        self.parted.turn_over()
        self.asked_for_list.clear()
        path = self.parted.path
        if path != ROOT_ENTRY and path not in self.asked:
            self.wanted[path] = self.large[path]
