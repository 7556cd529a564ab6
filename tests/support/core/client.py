"""A scripted client of a group."""

from __future__ import annotations

from support.core.group import Group


class Client:
    """One client that asks the primary for one thing after the other."""

    def __init__(self, group: Group) -> None:
        self.group = group
        self.session = group.open_session()
        self.timestamp = 0

    def ask(self, milliseconds: int) -> None:
        """One operation, and then a pause."""
        self.timestamp += 1
        frame = self.group.request((b"add 1",), self.session, self.timestamp)
        self.group.submit(frame, self.group.core(0).primary)
        self.group.advance(milliseconds)
