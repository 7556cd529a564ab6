"""A group of replicas that serves Redis."""

from __future__ import annotations

from quorate.core.replica import Replica
from quorate.messages.reads import Read
from quorate.redis.engine.operation import Pipeline, encode_command, encode_operation
from quorate.redis.engine.service import RedisService
from support.core.group import Group


def operation(*commands: bytes) -> bytes:
    """Redis commands, as a gateway has them ordered."""
    return encode_operation(Pipeline(0, 2, b"".join(encode_command(command.split()) for command in commands)))


class RedisGroup(Group):
    """Replicas with a Redis service, whose rules are compiled or not."""

    def __init__(self, is_compiled: bool, holds_commits: bool = False) -> None:
        from quorate.native.replica import CompiledReplica

        super().__init__(holds_commits=holds_commits)
        for number, authenticator in enumerate(self.authenticators):
            everything = (number, self.configuration, RedisService(), authenticator)
            keyring = {"keyring": authenticator} if is_compiled else {}
            self.replicas[number] = (CompiledReplica if is_compiled else Replica)(*everything, **keyring)
        self.session = self.open_session()
        self.nonce = 0

    def write(self, *commands: bytes) -> None:
        self.nonce += 1
        self.submit(self.request((operation(*commands),), self.session, self.nonce))

    def ask(self, *reads: tuple[int, tuple[bytes, ...]]) -> None:
        """READs of clients come in one turn."""
        for number, replica in enumerate(self.replicas):
            for nonce, (client, operations) in enumerate(reads, start=self.nonce):
                frame = self.clients[client].seal_read(Read(self.clients[client].client_id, nonce, operations))
                replica.receive(self.authenticators[number].open(frame), self.now, self.wall)
            self.settle(number)
        self.nonce += len(reads)
        self.run()
