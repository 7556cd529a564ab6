"""The Redis workload of `quorate chaos`, run through the client library, through gateways, and in Lua scripts."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from quorate.client.aio import AsyncClient
from quorate.errors import RequestFailed
from quorate.lab.chaos.course import CombinedWorkload, Work
from quorate.lab.chaos.history import ACCOUNTS
from quorate.lab.chaos.workload import PATIENCE_SECONDS, Answer, Workload, patient_among
from quorate.lab.sim.register import ABSENT, DONE, REFUSED
from quorate.redis.lab.doors import Command, DirectDoor, Door, GatewayDoor, Reply, ScriptDoor
from quorate.redis.lab.waiting_callers import WaitingCallers

_SUM: Final = (b"FIELDS", b"1", b"sum")
_LONG_SECONDS: Final = b"1000000000"
_BRIEF_MILLISECONDS: Final = b"700"


def callers_of_redis(clients: Sequence[AsyncClient], gateways: Sequence[tuple[str, int]], seed: int) -> Work:
    """Create the workload: several callers per client and gateway, plus blocking callers at the gateways."""
    doors: dict[str, Door] = {}
    for one, seconds in enumerate(PATIENCE_SECONDS):
        for index, client in enumerate(clients):
            doors[f"client {index}-{one}"] = DirectDoor(client, seconds)
        for index, (host, port) in enumerate(gateways):
            doors[f"gateway {index}-{one}"] = GatewayDoor(host, port, seconds)
            doors[f"script {index}-{one}"] = ScriptDoor(host, port, seconds)
    bursting = patient_among(name for name, door in doors.items() if isinstance(door, DirectDoor))
    callers = {name: RedisCaller(door, has_fields=True) for name, door in doors.items()}
    workload = Workload(callers, seed, bursting=bursting)
    return CombinedWorkload([workload, WaitingCallers(gateways, seed)])


class RedisCaller:
    """Executes workload operations as Redis commands. Implements `lab.chaos.workload.Caller`.

    With *has_fields*, every second counter is in a hash with fields that expire.
    """

    def __init__(self, door: Door, has_fields: bool = False) -> None:
        self._door = door
        self._has_fields = has_fields

    async def execute(self, operation: str) -> Answer:
        """Execute the operation. Raises RequestFailed."""
        _, key, *words = operation.encode().split(b" ")
        if self._has_fields and key.startswith(b"counter-") and int(key[-1:]) % 2 == 0:
            return await _count_in_hash(self._door, key, *words)
        return await _execute(self._door, operation)

    async def close(self) -> None:
        """Close the connection."""
        await self._door.close()


async def _execute(door: Door, operation: str) -> Answer:
    verb, key, *words = operation.encode().split(b" ")
    match verb:
        case b"read":
            return Answer(_text(await door.run([b"GET", key])))
        case b"write":
            return Answer(_expect(await door.run([b"SET", key, *words]), b"OK", DONE))
        case b"add":
            return Answer(str(await door.run([b"INCRBY", key, *words])))
        case b"append":
            return Answer(_text((await door.together([[b"APPEND", key, *words], [b"GET", key]]))[-1]))
        case b"swap":
            old = None if words[0] == ABSENT else words[0]
            return Answer((DONE if await door.swap(key, old, words[1]) else REFUSED).decode())
        case b"transfer":
            replies = await door.together([*_postings(key, words[0]), [b"APPEND", key, words[0]], _audit(key)])
            return _audited(replies[-1])
        case b"audit":
            return _audited(await door.run(_audit(key)))
    raise AssertionError(operation)


async def _count_in_hash(door: Door, key: bytes, addend: bytes | None = None) -> Answer:
    """Read a counter, or add to it. It has to keep its distant deadline while the fields beside it come and expire."""
    commands: list[Command] = []
    if addend is not None:
        commands += [[b"HINCRBY", key, b"sum", addend], [b"HEXPIRE", key, _LONG_SECONDS, b"NX", *_SUM]]
        commands.append([b"HSETEX", key, b"PX", _BRIEF_MILLISECONDS, b"FIELDS", b"1", addend, b""])
    *_, total, seconds = await door.together([*commands, [b"HGET", key, b"sum"], [b"HTTL", key, *_SUM]])
    return Answer(ABSENT.decode() if seconds == [-1] else _text(total))  # without its deadline, it counts as lost


def _accounts(ledger: bytes) -> list[bytes]:
    return [b"account-%d-of-%b" % (account, ledger) for account in range(ACCOUNTS)]


def _postings(ledger: bytes, entry: bytes) -> list[Command]:
    _, source, target, amount = entry.removesuffix(b".").split(b":")
    accounts = _accounts(ledger)
    return [[b"DECRBY", accounts[int(source)], amount], [b"INCRBY", accounts[int(target)], amount]]


def _audit(ledger: bytes) -> Command:
    return [b"MGET", ledger, *_accounts(ledger)]


def _audited(reply: Reply) -> Answer:
    if not isinstance(reply, list):
        raise RequestFailed(f"MGET was answered by {reply!r}")
    ledger, *balances = map(_text, reply)
    return Answer(ledger, tuple(0 if one == ABSENT.decode() else int(one) for one in balances))


def _text(reply: Reply) -> str:
    """Return the string in a reply, or ABSENT for nil."""
    if reply is None:
        return ABSENT.decode()
    if not isinstance(reply, bytes):
        raise RequestFailed(f"the service answered {reply!r}")
    return reply.decode()


def _expect(reply: Reply, wanted: bytes, result: bytes) -> str:
    if reply != wanted:
        raise RequestFailed(f"the service answered {reply!r}")
    return result.decode()
