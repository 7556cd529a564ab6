"""Checks the links that a joining replica (a newcomer) will need as a member (MEMBER-2).

While it catches up, it connects to all members. Afterwards the higher id connects to the lower, and it needs links to
the other newcomers too. So the replicas that vote probe the newcomers, and each notes whose probes arrive.

A probe proves nothing about its sender. This guards against firewalls and wrong addresses, not against liars.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from quorate.config import Member
from quorate.core.quorum import quorums_of
from quorate.folders.folder import ReplicaFolder
from quorate.net.handshake import Hello, Identity
from quorate.net.probe import PROBE_SECONDS, probe
from quorate.net.tls import Credentials
from quorate.runtime.open_links import Roster

PAUSE_SECONDS: Final = 0.5
VALID_US: Final = round((PROBE_SECONDS + 2 * PAUSE_SECONDS) * 1_000_000)
"""How long a successful probe counts. It outlasts a round of probes in which one runs into its time-out."""


class Reachability:
    """Tracks the probes that a replica has sent and received.

    *coming* returns the next configuration's replicas while it waits for its newcomers, and otherwise none.
    """

    def __init__(
        self, folder: ReplicaFolder, coming: Callable[[], tuple[Member, ...]], roster: Roster, now: Callable[[], int]
    ) -> None:
        self._own = folder.key_pair.public_key.hex()
        self._present = {member.public_key: at for at, member in enumerate(folder.configuration.replicas)}
        self._coming = coming
        self._roster = roster
        self._now = now
        self._outgoing: dict[str, int] = {}
        """Expiry of the last answered outgoing probe, by peer key."""
        self._incoming: dict[str, int] = {}
        """Expiry of the last incoming probe, by peer key."""

    async def probe_newcomers(
        self, identity: Identity, credentials: Credentials | None, could_vote: Callable[[], bool]
    ) -> None:
        """Keep probing the replicas that a pending reconfiguration adds, until all are ready. Nothing is sent while
        *could_vote* returns False."""

        async def probe_one(member: Member) -> None:
            key = bytes.fromhex(member.public_key)
            hello = await probe(identity, member.host, member.port, credentials, greets=key)
            if hello is not None and hello.public_key == key:
                self._note(self._outgoing, member.public_key)

        while True:
            await asyncio.sleep(PAUSE_SECONDS)
            newcomers = [one for one in self._next_peers() if one.public_key not in self._present]
            if newcomers and could_vote():
                await asyncio.gather(*map(probe_one, newcomers))

    def on_probe(self, hello: Hello) -> None:
        """Record an incoming probe."""
        key = hello.public_key.hex()
        if key in self._present or any(one.public_key == key for one in self._next_peers()):
            self._note(self._incoming, key)

    def missing_links(self) -> list[str]:
        """Return the missing links ("to NAME", "from NAME") if they cut this joining replica off from a quorum of the
        next configuration, or else an empty list. Requiring all links would let a faulty replica block every change."""
        peers = self._next_peers()
        missing = [why for member in peers if (why := self._why_down(member)) is not None]
        count = 1 + len(peers)
        return missing if count - len(missing) < quorums_of(count).quorum else []

    def _why_down(self, member: Member) -> str | None:
        key, now = member.public_key, self._now()
        is_linked = key in self._present and self._roster.replica(self._present[key]) is not None
        if not is_linked and self._outgoing.get(key, now) <= now:
            return f"to {member.name}"
        return f"from {member.name}" if self._incoming.get(key, now) <= now else None

    def _next_peers(self) -> list[Member]:
        return [one for one in self._coming() if one.public_key != self._own]

    def _note(self, probes: dict[str, int], key: str) -> None:
        now = self._now()
        for expired in [one for one, until in probes.items() if until <= now]:
            del probes[expired]
        probes[key] = now + VALID_US
