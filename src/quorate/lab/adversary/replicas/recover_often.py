"""C11, B21: a replica that says again and again that it recovers, or that others do."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.auth.keys import KeyShare
from quorate.core.effects import Broadcast, Effect
from quorate.lab.adversary.traitor import Strategy, Tools
from quorate.messages.protocol import NewKey, Request
from quorate.messages.recoveries import recovery_request

EVERY = 30_000


class RecoverOften(Strategy):
    """Repeatedly broadcasts RECOVERY requests and NEW-KEYs without recovering.

    Each pair has a higher counter and a new key share. Some name another replica as their sender, but are authenticated
    with this replica's keys.
    """

    row = "C11"

    def __init__(self, tools: Tools) -> None:
        super().__init__(tools)
        self._due = 0
        self._counter = 0
        self._wall = 0

    def adds(self, now: int) -> Sequence[Effect]:
        """Send a RECOVERY request and a NEW-KEY, if they are due."""
        if now < self._due:
            return ()
        self._due = now + EVERY
        tools = self.tools
        self._counter = max(self._counter + 1, self._wall)
        key_share = KeyShare(tools.random.randbytes(32)).public
        whose = tools.random.choice((tools.replica_id, tools.replica_id, *tools.peers))
        said: list[NewKey | Request] = [
            recovery_request(tools.replica_keys[whose], self._counter, key_share),
            NewKey(self._counter, key_share, whose),
        ]
        return [Broadcast(message, tools.authenticator.seal(message)) for message in said]

    def wall(self, wall: int) -> int:
        """Record the wall clock time and return it unchanged.

        Forged recovery counters are based on it, like real ones.
        """
        self._wall = wall
        return wall

    def next_deadline(self) -> int | None:
        """Return when the next RECOVERY request is due."""
        return self._due
