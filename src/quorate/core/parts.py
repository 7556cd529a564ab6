"""Reassembles a state tree node that is too large for one message (`messages.tree`). Pure.

Only the digest of the whole node is vouched for, so each source sends a list of the digests of its parts. If f + 1
sources send the same list, one of them is correct, and this replica follows that list. Until then it tries each list
for a while. It asks for parts only where the same list came from: a part with another digest convicts its sender, and
is asked of somebody else. When all parts are here and do not make the node that is vouched for, everybody who sent that
list has lied. Parts that another list names too are kept. So a liar can only cause a delay.
"""

from __future__ import annotations

from collections import Counter
from typing import Final, NamedTuple

from quorate.messages.tree import DIGEST_SIZE, EMPTY, PARTS, PARTS_A_QUESTION, Path, child_digests, leaf_digest

ALONE_MAX: Final = 1024
"""Maximum length of a part list (256 MiB of data) that is tried before f + 1 sources agree on it."""


class SplitNode(NamedTuple):
    """A node of a held checkpoint that is sent in parts."""

    sequence_number: int
    path: Path
    data: bytes
    digests: bytes
    """The concatenated digests of its parts."""


class PartedNode:
    """Download state of a large node: received parts, each source's part list, and pending requests."""

    def __init__(self, path: Path, weak: int) -> None:
        self.path: Final = path
        self.weak: Final = weak
        """Size of a weak certificate, f + 1."""
        self._lists: dict[int, bytes] = {}
        """The part digests that each source claims."""
        self.liars: set[int] = set()
        """The sources that sent something wrong. They are not asked any more."""
        self._followed = b""
        """The part list in use, or empty."""
        self._wanted: dict[int, bytes] = {}
        """Digests of the missing parts, by part number."""
        self._asked: dict[int, tuple[int, ...]] = {}
        """Outstanding part numbers, by source."""
        self._here: dict[bytes, bytes] = {}
        """Parts by their digests."""
        self._turn = 0

    @property
    def outstanding(self) -> int:
        """The number of missing parts, or 1 while the list of parts is unknown."""
        return len(self._wanted) if self._followed else 1

    def has_list_of(self, source: int) -> bool:
        """Whether a source has sent its list of part digests."""
        return source in self._lists

    def take(self, source: int) -> tuple[Path, ...]:
        """Return the paths to request from a source next: its list, or a few parts, which are then assigned to it."""
        if source in self.liars:
            return ()
        if source not in self._lists:
            return ((*self.path, PARTS),)
        if self._lists[source] != self._followed:
            return ()
        asked = {number for numbers in self._asked.values() for number in numbers}
        free = (number for number in self._wanted if number not in asked)
        numbers = tuple(number for number, _ in zip(free, range(PARTS_A_QUESTION), strict=False))
        if numbers:
            self._asked[source] = numbers
        return tuple((*self.path, PARTS, number) for number in numbers)

    def end_question(self, source: int) -> None:
        """Release the parts assigned to a source that has answered or timed out."""
        self._asked.pop(source, None)

    def put(self, source: int, path: Path, data: bytes) -> bool:
        """Store a received list or part. If it is invalid, exclude its sender and return False."""
        if source in self.liars:
            return True
        is_right = self._put_list(source, data) if path[-1] == PARTS else self._put_part(source, path, data)
        if not is_right:
            self._convict({source})
        return is_right

    def whole(self) -> bytes | None:
        """Return the assembled node once all parts have arrived. The caller verifies it."""
        if not self._followed or self._wanted:
            return None
        return b"".join([self._here[digest] for digest in child_digests(self._followed)])

    def refute(self) -> set[int]:
        """Exclude and return the senders of the current list, after the assembled node failed verification."""
        liars = {source for source, digests in self._lists.items() if digests == self._followed}
        self._convict(liars)
        return liars

    def turn_over(self) -> None:
        """After a stall, switch to another list of part digests, unless f + 1 sources agree on the current one. If no
        list is left, readmit the excluded sources."""
        self._turn += 1
        if not self._lists:
            self.liars.clear()
        self._follow()

    def _put_list(self, source: int, digests: bytes) -> bool:
        if not digests or len(digests) % DIGEST_SIZE or EMPTY in child_digests(digests):
            return False
        self._lists.setdefault(source, digests)
        self._follow()
        return source not in self.liars

    def _put_part(self, source: int, path: Path, data: bytes) -> bool:
        number = path[-1]
        digest = self._wanted.get(number)
        if digest is None or self._lists.get(source) != self._followed:
            return True  # requested under another part list, or already received from another peer
        if leaf_digest(path, data) != digest:
            return False
        self._here[digest] = data
        del self._wanted[number]
        return True

    def _convict(self, liars: set[int]) -> None:
        """Exclude these sources, and discard their lists."""
        self.liars |= liars
        for source in liars:
            self._lists.pop(source, None)
            self._asked.pop(source, None)
        self._follow()

    def _follow(self) -> None:
        """Select the list of part digests to download by, and drop the received parts that no list names."""
        followed, is_vouched = self._choose()
        if is_vouched:
            self.liars |= {source for source, digests in self._lists.items() if digests != followed}
            self._lists = dict.fromkeys(self._lists.keys() - self.liars, followed)
        if followed == self._followed:
            return
        self._followed = followed
        self._asked.clear()
        named = {digest for digests in self._lists.values() for digest in child_digests(digests)}
        self._here = {digest: data for digest, data in self._here.items() if digest in named}
        self._wanted = {
            number: digest for number, digest in enumerate(child_digests(followed)) if digest not in self._here
        }

    def _choose(self) -> tuple[bytes, bool]:
        """Return the part list to use, and whether a correct source sent it."""
        counts = Counter(self._lists.values())
        for digests, count in counts.items():
            if count >= self.weak:
                return digests, True
        alone = sorted((digests for digests in counts if len(digests) <= ALONE_MAX * DIGEST_SIZE), key=len)
        return alone[self._turn % len(alone)] if alone else b"", False
