"""Migration endpoints that execute Redis commands: a cluster, or a Redis server (`migration.server`)."""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import partial
from typing import Any, Final, Protocol

import hiredis

from quorate.contract.service import Context
from quorate.errors import QuorateError, RequestFailed
from quorate.gateways.ports import Invoker
from quorate.messages.error_texts import code_of_text
from quorate.messages.reasons import Code
from quorate.redis.engine import RedisService
from quorate.redis.engine.operation import DATABASES, Pipeline, encode_command, encode_operation
from quorate.redis.gateway.large import LargeInvoker
from quorate.redis.gateway.replies import last_code

Command = Sequence[bytes]
_ANSWER_SECONDS: Final = 120.0


class MovingFailed(QuorateError):
    """The data could not be read or written."""


class Endpoint(Protocol):
    """A migration source or target that executes Redis commands."""

    name: str
    """The name used in messages."""

    async def run(self, database: int, commands: Sequence[Command], *, only_reads: bool = False) -> list[Any]:
        """Execute *commands* and return their decoded replies. Errors are returned as `hiredis.ReplyError` values."""


class ClusterEndpoint:
    """A Quorate cluster as a migration endpoint."""

    def __init__(self, invoker: Invoker, message_bytes: int = 1 << 20) -> None:
        self._invoker = invoker
        self._message_bytes = message_bytes
        """Maximum size of an operation sent in one message. Larger ones are sent in pieces."""
        self._large = LargeInvoker(invoker, message_bytes)
        self.name = "the cluster"

    async def run(self, database: int, commands: Sequence[Command], *, only_reads: bool = False) -> list[Any]:
        """Execute *commands* and return their decoded replies, resending any that the work budget postponed."""
        replies: list[Any] = []
        while len(replies) < len(commands):
            some = await self._run_at_once(database, commands[len(replies) :], only_reads)
            while len(some) > 1 and _code_of(some[-1]) is Code.POSTPONED:
                some.pop()
            replies += some
        return replies

    async def _run_at_once(self, database: int, commands: Sequence[Command], only_reads: bool) -> list[Any]:
        if database >= DATABASES:
            raise MovingFailed(f"there are keys in database {database}; a cluster has databases 0 to {DATABASES - 1}")
        operation = encode_operation(Pipeline(database, 2, b"".join(map(encode_command, commands))))
        invoker = self._invoker if len(operation) <= self._message_bytes else self._large
        try:
            result = await invoker.submit(operation, _ANSWER_SECONDS, only_reads=only_reads)
            if only_reads and last_code(result) is Code.REPLY_TOO_LARGE:
                result = await self._large.submit(operation, _ANSWER_SECONDS, only_reads=True)
        except RequestFailed as error:
            raise MovingFailed(f"{self.name} has not executed everything: {error}") from error
        reader = hiredis.Reader()
        reader.feed(result)
        return [reader.gets() for _ in commands]


class CheckpointEndpoint(ClusterEndpoint):
    """A copy of a cluster's state in this process. Its keys are read without commands, which is much faster."""

    def __init__(self, invoker: Invoker, message_bytes: int, service: RedisService, context: Context) -> None:
        super().__init__(invoker, message_bytes)
        self.export = partial(service.export, context)


def _code_of(reply: object) -> Code:
    return code_of_text(str(reply)) if isinstance(reply, hiredis.ReplyError) else Code.OTHER


async def ask(endpoint: Endpoint, *command: bytes, database: int = 0) -> Any:
    """Run one read-only command and return its reply. Raises MovingFailed if that is an error."""
    reply = (await endpoint.run(database, [command], only_reads=True))[0]
    if isinstance(reply, hiredis.ReplyError):
        raise MovingFailed(f"{endpoint.name} refuses {command[0].decode()}: {reply}")
    return reply


def given(reply: Any, endpoint: Endpoint, database: int, name: bytes) -> Any:
    """Return *reply*, or raise MovingFailed naming the key if it is an error."""
    if isinstance(reply, hiredis.ReplyError):
        raise MovingFailed(f"{endpoint.name} does not give the key {name!r} of database {database}: {reply}")
    return reply


def is_too_much(reply: object) -> bool:
    """Whether the cluster refused a command for its reply size or its cost, so that a smaller one may succeed."""
    return _code_of(reply) in (Code.REPLY_TOO_LARGE, Code.POSTPONED, Code.TOO_MUCH_WORK)


def is_unknown_command(reply: object) -> bool:
    """Whether *reply* is an unknown-command error."""
    return _code_of(reply) is Code.UNKNOWN_COMMAND


def counts_in(info: bytes) -> dict[int, dict[bytes, bytes]]:
    """Return what a reply to INFO says about each non-empty database, such as `keys` and `expires`."""
    rows = re.findall(rb"(?m)^db([0-9]+):(.*)", info)
    return {int(number): dict(re.findall(rb"(\w+)=([0-9]+)", facts)) for number, facts in rows}


async def sizes(endpoint: Endpoint) -> dict[int, int]:
    """Return the number of keys in each non-empty database."""
    counts = counts_in(await ask(endpoint, b"INFO", b"keyspace"))
    return {number: int(facts[b"keys"]) for number, facts in counts.items()}


async def why_partial(server: Endpoint) -> str:
    """Return why *server* may have only a part of the data, or "" for a standalone master and its live replica."""
    lines = (await ask(server, b"INFO")).decode(errors="replace").splitlines()
    facts = dict(line.split(":", 1) for line in lines if ":" in line)
    mode, role = facts.get("redis_mode") or facts.get("server_mode"), facts.get("role")
    if mode == "cluster" or facts.get("cluster_enabled") == "1":
        return "is a node of a Redis Cluster, and has only the keys of its own slots. Import each master in turn"
    if mode != "standalone" or role not in ("master", "slave"):
        return f"has the mode {mode} and the role {role}, so it may lack keys. Import from a standalone master"
    if role == "slave" and facts.get("master_link_status") != "up":
        return "is a replica whose link to its master is down, so it may lack writes. Import from the master"
    return ""
