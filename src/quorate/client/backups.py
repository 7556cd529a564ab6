"""FETCH-BACKUP: ask one replica for parts of a checkpoint that it holds. The reader checks what the replica sends."""

from __future__ import annotations

import asyncio
from typing import NamedTuple

from quorate.auth.authenticator import ClientAuthenticator
from quorate.client.replicas import Replicas
from quorate.messages.protocol import BackupPieces, FetchBackup
from quorate.messages.tree import PARTS, ROOT_ENTRY, Path


class Pieces(NamedTuple):
    """The answer of a replica."""

    sequence_number: int
    answer: int
    """A `BackupAnswer`."""
    paths: tuple[Path, ...]
    """The nodes that it sent. If there are none, it sent the root entry, or nothing."""
    data: tuple[bytes, ...]


class _Pending(NamedTuple):
    question: FetchBackup
    future: asyncio.Future[Pieces]


def is_asked_for(path: Path, asked: tuple[Path, ...]) -> bool:
    """Whether this is one of the nodes that were *asked* for, or the list of the parts of a large one."""
    return path in asked or (path[-1:] == (PARTS,) and path[:-1] in (asked or (ROOT_ENTRY,)))


class BackupQuestions:
    """The pending FETCH-BACKUP requests: one per replica and backup."""

    def __init__(self, authenticator: ClientAuthenticator, replicas: Replicas) -> None:
        self._authenticator = authenticator
        self._replicas = replicas
        self._pending: dict[tuple[int, int], _Pending] = {}

    def awaits(self, message: BackupPieces) -> bool:
        """Whether an answer, not verified yet, is to the present question. One to an earlier question is late."""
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
        """Ask one replica as soon as it is connected. Waits until it answers. There is one question at a time."""
        await self._replicas.until(lambda connected: replica_id in connected)
        question = FetchBackup(self._authenticator.client_id, nonce, sequence_number, paths)
        future: asyncio.Future[Pieces] = asyncio.get_running_loop().create_future()
        self._pending[replica_id, nonce] = _Pending(question, future)
        try:
            self._replicas.send(replica_id, self._authenticator.seal_question(question, replica_id))
            return await future
        finally:
            del self._pending[replica_id, nonce]
