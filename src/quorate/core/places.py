"""Round-robin order and counts of the clients with pending requests (facts 1.7; C7, P7).

The view-change timer follows a queue in which each client has one entry, however many sessions it has. Example: client
A has a hundred pending requests, and B arrives later with one. The timer runs for A's first request. Once that session
makes progress, A moves to the back and the timer runs for B.
"""

from __future__ import annotations

from typing import NamedTuple


class Turn(NamedTuple):
    """The session that must make progress next. The view-change timer runs for it."""

    client: bytes
    session: int
    timestamp: int
    """The request's timestamp when the client's turn began. A newer request in its place does not restart the timer."""


class Places:
    """The sessions of each client that have a request waiting."""

    def __init__(self) -> None:
        self._sessions: dict[bytes, dict[int, int]] = {}
        """Client -> session -> timestamp of its pending request, in arrival order."""
        self._crowds: dict[int, dict[bytes, None]] = {}
        """Clients, grouped by their number of pending requests."""
        self._most = 0
        """Upper bound on any client's pending requests."""
        self._turns: dict[bytes, Turn] = {}
        """The session to time for each client, longest-waiting client first."""

    def count(self, client: bytes) -> int:
        """How many requests of a client wait."""
        return len(self._sessions.get(client, ()))

    def sessions(self, client: bytes) -> list[int]:
        """The sessions of a client that have a request waiting."""
        return list(self._sessions.get(client, ()))

    def first(self, client: bytes) -> int:
        """The session of a client whose request has waited longest."""
        return next(iter(self._sessions[client]))

    def crowded(self) -> bytes:
        """Return a client with the most pending requests. At least one request must be pending."""
        while not self._crowds.get(self._most):
            self._most -= 1
        return next(iter(self._crowds[self._most]))

    def turn(self) -> Turn | None:
        """Return the session that the view-change timer should run for, or None if no request is pending."""
        return next(iter(self._turns.values()), None)

    def take(self, client: bytes, session: int, timestamp: int) -> None:
        """Register a session's pending request, replacing any earlier one."""
        sessions = self._sessions.setdefault(client, {})
        if sessions.pop(session, None) is None:
            self._move(client, len(sessions), len(sessions) + 1)
        sessions[session] = timestamp
        if client not in self._turns:
            self._turns[client] = Turn(client, session, timestamp)

    def leave(self, client: bytes, session: int) -> None:
        """Remove a session's pending request."""
        sessions = self._sessions[client]
        del sessions[session]
        self._move(client, len(sessions) + 1, len(sessions))
        if not sessions:
            del self._sessions[client], self._turns[client]
        elif self._turns[client].session == session:
            self._pass_turn(client)

    def got_on(self, client: bytes, session: int, timestamp: int) -> None:
        """Record that a session executed *timestamp* while a newer request of it is pending. If it is the client's
        timed session, move the client to the back of the queue.

        Timestamps older than the timed request do not count, or a primary could starve a client with replays.
        """
        turn = self._turns.get(client)
        if turn is not None and turn.session == session and turn.timestamp <= timestamp:
            self._pass_turn(client)

    def _pass_turn(self, client: bytes) -> None:
        """Move the client to the back of the queue."""
        del self._turns[client]
        session = self.first(client)
        self._turns[client] = Turn(client, session, self._sessions[client][session])

    def _move(self, client: bytes, before: int, after: int) -> None:
        if before:
            crowd = self._crowds[before]
            del crowd[client]
            if not crowd:
                del self._crowds[before]
        if after:
            self._crowds.setdefault(after, {})[client] = None
            self._most = max(self._most, after)
