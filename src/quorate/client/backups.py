"""FETCH-BACKUP: ask one replica for parts of a checkpoint that it holds. The reader checks what the replica sends."""

from __future__ import annotations

import asyncio
from typing import NamedTuple

from quorate.auth.authenticator import ClientAuthenticator
from quorate.client.replicas import Replicas
from quorate.messages.protocol import BackupPieces, FetchBackup
from quorate.messages.tree import PARTS, ROOT_ENTRY, Path


class Pieces(NamedTuple):
    """A replica's answer to FETCH-BACKUP."""

    sequence_number: int
    answer: int
    """The reply's status, as a `BackupAnswer` value."""
    paths: tuple[Path, ...]
    """Paths of the returned nodes. Empty if the answer is the root entry, or nothing."""
    data: tuple[bytes, ...]


class _Pending(NamedTuple):
    question: FetchBackup
    future: asyncio.Future[Pieces]


def is_asked_for(path: Path, asked: tuple[Path, ...]) -> bool:
    """Whether *path* names a node in *asked*, or the part list of such a node."""
    return path in asked or (path[-1:] == (PARTS,) and path[:-1] in (asked or (ROOT_ENTRY,)))


class BackupQuestions:
    """The pending FETCH-BACKUP requests: one per replica and backup."""

    def __init__(self, authenticator: ClientAuthenticator, replicas: Replicas) -> None:
        self._authenticator = authenticator
        self._replicas = replicas
        self._pending: dict[tuple[int, int], _Pending] = {}

    def awaits(self, message: BackupPieces) -> bool:
        """Whether an unverified answer matches the current request, and not an earlier one."""
        pending = self._pending.get((message.replica, message.nonce))
        if pending is None:
            return False
        asked = pending.question
        is_same = asked.sequence_number in (0, message.sequence_number)
        return is_same and all(is_asked_for(path, asked.paths) for path in message.paths)

    def receive(self, message: BackupPieces, attachments: tuple[bytes, ...]) -> None:
        """Complete a request with its verified reply. The *attachments* are not verified."""
        future = self._pending[message.replica, message.nonce].future
        if not future.done():
            future.set_result(Pieces(message.sequence_number, message.answer, message.paths, attachments))

    async def ask(self, replica_id: int, nonce: int, sequence_number: int, paths: tuple[Path, ...]) -> Pieces:
        """Send FETCH-BACKUP once the replica is connected, and await its answer. One request at a time."""
        await self._replicas.until(lambda connected: replica_id in connected)
        question = FetchBackup(self._authenticator.client_id, nonce, sequence_number, paths)
        future: asyncio.Future[Pieces] = asyncio.get_running_loop().create_future()
        self._pending[replica_id, nonce] = _Pending(question, future)
        try:
            self._replicas.send(replica_id, self._authenticator.seal_question(question, replica_id))
            return await future
        finally:
            del self._pending[replica_id, nonce]
