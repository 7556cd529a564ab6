"""A client for backups, in front of a group in this process."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from quorate.client.backups import Pieces
from quorate.errors import PermissionDenied, RequestTimeout
from quorate.messages.access import Accepted, AccessOperation, AccessResult, Mark, decode_result, encode_access
from quorate.messages.codec import decode_envelope
from quorate.messages.protocol import FetchBackup
from quorate.messages.tree import Path as TreePath
from support.core.group import Group

Twist = Callable[[Pieces], Pieces | None]
"""What a liar makes of an answer; None: it says nothing in time."""


class FakeAccess:
    """Has marks ordered by the group."""

    def __init__(self, group: Group, client: int) -> None:
        self._group = group
        self._client = client
        self._timestamp = 1000
        self.marks: list[int] = []

    def execute(self, operation: AccessOperation) -> AccessResult:
        self._timestamp += 1
        group = self._group
        group.submit(group.request((encode_access(operation),), 0, self._timestamp, self._client), 0)
        results = [reply.results for _, reply in group.replies if reply.timestamp == self._timestamp]
        if not results:
            raise PermissionDenied("this client is no administrator")
        return decode_result(results[0][0] or b"")

    async def mark(self) -> int:
        accepted = self.execute(Mark())
        assert isinstance(accepted, Accepted)
        self.marks.append(accepted.sequence_number)
        return accepted.sequence_number


class FakeClient:
    """Stands where an `AsyncClient` does, in front of a group."""

    def __init__(self, group: Group, client: int = 0) -> None:
        self.configuration = group.configuration
        self.access = FakeAccess(group, client)
        self.twists: dict[int, Twist] = {}
        self.asked: list[tuple[int, int]] = []
        self.between: Callable[[], None] = lambda: None
        """What happens before each question."""
        self._group = group
        self._authenticator = group.clients[client]

    async def fetch_backup(
        self, replica: int, nonce: int, number: int, paths: tuple[TreePath, ...], timeout: float
    ) -> Pieces:
        await asyncio.sleep(0)
        self.between()
        self.asked.append((replica, number))
        group = self._group
        question = FetchBackup(self._authenticator.client_id, nonce, number, paths)
        group.pieces.clear()
        group.receive(replica, self._authenticator.seal_question(question, replica))
        if not group.pieces:
            raise RequestTimeout("stopped")
        ((_, message, frame),) = group.pieces
        answer = Pieces(message.sequence_number, message.answer, message.paths, decode_envelope(frame).attachments)
        twisted = self.twists.get(replica, lambda same: same)(answer)
        if twisted is None:
            raise RequestTimeout("it says nothing")
        return twisted
