"""The clients whose requests wait: who has most, and whose turn it is (facts 1.7; C7, P7).

Each client has one place in the queue that the view-change timer follows, however many sessions it has. Example:
client A has a hundred requests here, and B came later with one. The timer runs for A's first request. When that
session gets on, A goes to the back, and the timer runs for B's.
"""

from __future__ import annotations

from typing import NamedTuple


class Turn(NamedTuple):
    """The session of a client that has to get on next. The view-change timer runs for it."""

    client: bytes
    session: int
    timestamp: int
    """The timestamp of its request when the turn began. A newer request in its place does not start the timer again."""


class Places:
    """The sessions of each client that have a request waiting."""

    def __init__(self) -> None:
        self._sessions: dict[bytes, dict[int, int]] = {}
        """By client its sessions in the order in which their requests came, with the timestamps of these."""
        self._crowds: dict[int, dict[bytes, None]] = {}
        """By number of requests the clients that have so many."""
        self._most = 0
        """No client has more requests than this."""
        self._turns: dict[bytes, Turn] = {}
        """By client its turn. The client that has waited longest is first."""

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
        """A client that has as many requests here as any other. There must be one."""
        while not self._crowds.get(self._most):
            self._most -= 1
        return next(iter(self._crowds[self._most]))

    def turn(self) -> Turn | None:
        """Whose turn it is; None: nobody waits."""
        return next(iter(self._turns.values()), None)

    def take(self, client: bytes, session: int, timestamp: int) -> None:
        """A request waits from now on, perhaps in the place of an earlier one of its session."""
        sessions = self._sessions.setdefault(client, {})
        if sessions.pop(session, None) is None:
            self._move(client, len(sessions), len(sessions) + 1)
        sessions[session] = timestamp
        if client not in self._turns:
            self._turns[client] = Turn(client, session, timestamp)

    def leave(self, client: bytes, session: int) -> None:
        """The request of a session does not wait any more."""
        sessions = self._sessions[client]
        del sessions[session]
        self._move(client, len(sessions) + 1, len(sessions))
        if not sessions:
            del self._sessions[client], self._turns[client]
        elif self._turns[client].session == session:
            self._pass_turn(client)

    def got_on(self, client: bytes, session: int, timestamp: int) -> None:
        """A session has executed this timestamp, while a newer request of it waits. Repeating what was executed
        before the turn began is no progress. Otherwise a primary could hold up a client by replays."""
        turn = self._turns.get(client)
        if turn is not None and turn.session == session and turn.timestamp <= timestamp:
            self._pass_turn(client)

    def _pass_turn(self, client: bytes) -> None:
        """The client goes behind all others."""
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
