"""C11: a replica that makes requests whenever it likes, with its own key or with keys that clients lent it."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.core.effects import Broadcast, Effect
from quorate.core.ports import Opened
from quorate.lab.adversary.proposals import BatchForger, proposal
from quorate.lab.adversary.traitor import Tools
from quorate.messages.protocol import Batch, PrePrepare, Request


class OwnRequests(BatchForger):
    """Injects its own requests: into its batches as primary, and as if relayed from a client as backup."""

    row = "C11"

    def __init__(self, tools: Tools) -> None:
        super().__init__(tools)
        self._seen: dict[bytes, Request] = {}
        """The latest request of each client."""
        self._made: list[Effect] = []

    def hears(self, opened: Opened, now: int) -> Opened | None:
        """Record each client's latest request, and sometimes queue a fabricated request for the peers."""
        message = opened.message
        if isinstance(message, Request):
            self._seen[message.client] = message
            if self.tools.random.random() < 0.3 or self.tools.conspiracy.is_eager:
                made, frame = self._make(now)
                self._made += self.tools.send_each(self.tools.peers, made, frame)
        return opened

    def adds(self, now: int) -> Sequence[Effect]:
        """Send the queued fabricated requests."""
        made, self._made = self._made, []
        return made

    def forge(self, effect: Broadcast, message: PrePrepare, batch: Batch) -> Sequence[Effect]:
        """Add up to two fabricated requests to the batch."""
        random, room = self.tools.random, self.tools.settings.batch_requests_max - len(batch.requests)
        made = [self._make(batch.time)[1] for _ in range(min(self.tools.choose(range(3), eager=1), room))]
        if not made:
            return (effect,)
        requests = [*batch.requests, *made]
        random.shuffle(requests)
        return (Broadcast(*proposal(self.tools, message, Batch(batch.time, tuple(requests)))),)

    def _make(self, now: int) -> tuple[Request, bytes]:
        """Fabricate a request, authenticated with this replica's or a Byzantine client's key.

        Return it and its frame.
        """
        tools, random = self.tools, self.tools.random
        lent = random.choice([None, *tools.conspiracy.clients.values()])
        client = tools.public_key if lent is None else lent.client_id
        seen = self._seen.get(client)
        session, timestamp = (now, 0) if seen is None else (seen.session, seen.timestamp)
        request = random.choice(
            (
                Request(client, 0, now, ()),
                Request(client, 0, timestamp + 1, ()),
                Request(client, max(1, session), timestamp + 1, (b"append liar puppet.",)),
                Request(client, max(1, session), 2**63 - 1, (b"append liar puppet.",)),
                Request(client, 1 + random.randrange(2**20), 1, (b"append liar puppet.",)),
            )
        )
        return request, tools.authenticator.seal(request) if lent is None else lent.seal(request)
