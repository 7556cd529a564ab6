"""A workload of blocking commands at the gateways: BLPOP and SUBSCRIBE, with callers that push and publish.
`deliveries` checks its history."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Collection, Sequence
from contextlib import closing
from random import Random
from typing import Final

from quorate.errors import RequestFailed
from quorate.lab.attack.callers import now
from quorate.lab.chaos.history import OperationRecord
from quorate.lab.chaos.workload import PATIENCE_SECONDS, BaseWorkload, Unreached
from quorate.redis.engine.operation import encode_command
from quorate.redis.lab.deliveries import wrong_with_messages, wrong_with_queue
from quorate.redis.lab.doors import GatewayDoor, Reply, as_list, read_reply

_QUEUE: Final = "queue"
_CHANNEL: Final = "news"
_WAIT: Final = b"1"
"""BLPOP timeout in seconds. The caller then retries until stopped."""
_LOOK_SECONDS: Final = 0.5
"""Interval at which an idle subscriber checks whether to stop."""
_THINK_SECONDS: Final = 0.1

Address = tuple[str, int]


class WaitingCallers(BaseWorkload):
    """A workload with one pusher, popper, publisher and subscriber per gateway. It has the interface of
    `workload.Workload`."""

    def __init__(self, gateways: Sequence[Address], seed: int) -> None:
        super().__init__()
        self._gateways = gateways
        self._random = Random(f"waiting {seed}")
        self._doors: dict[str, GatewayDoor] = {}
        for index, address in enumerate(gateways):
            for role in ("pusher", "popper", "publisher"):
                self._doors[f"{role} {index}"] = GatewayDoor(*address, max(PATIENCE_SECONDS))
        self._records: list[OperationRecord] = []
        self._sent: dict[str, int] = {}
        """The time at which each value's push or publish began."""

    @property
    def records(self) -> Sequence[OperationRecord]:
        """The history of operations."""
        return self._records

    @property
    def problems(self) -> Sequence[str]:
        """Return the violations in the queue's and the channel's history."""
        return [*wrong_with_queue(self._records), *wrong_with_messages(self._records)]

    @property
    def patient(self) -> Collection[str]:
        """The callers with a long timeout, which here are all of them."""
        return [*self._doors, *(f"subscriber {index}" for index in range(len(self._gateways)))]

    def start(self) -> None:
        """Start the callers."""
        work = {"pusher": self._push, "popper": self._pop, "publisher": self._publish}
        callers = [work[caller.partition(" ")[0]](caller) for caller in self._doors]
        self._callers.run([*callers, *(self._subscribe(index) for index in range(len(self._gateways)))])

    async def read_all(self) -> None:
        """Read what is left in the queue."""
        door = next(iter(self._doors.values()))
        while await self._perform("the end", f"rest {_QUEUE}", _rest(door)) is None:
            await asyncio.sleep(_THINK_SECONDS)

    async def touch(self) -> None:
        """Make one unrecorded write, so that the cluster's sequence number advances."""
        await next(iter(self._doors.values())).run([b"RPUSH", b"touched", b"x"])

    async def close(self) -> None:
        """Close the connections."""
        for door in self._doors.values():
            await door.close()

    # -------------------------------------------------------------------------------------------- the callers

    async def _push(self, caller: str) -> None:
        await self._send(caller, b"RPUSH", f"push {_QUEUE}")

    async def _publish(self, caller: str) -> None:
        await self._send(caller, b"PUBLISH", f"publish {_CHANNEL}")

    async def _send(self, caller: str, command: bytes, operation: str) -> None:
        """Push or publish unique values, one at a time, until the workload stops."""
        door, target = self._doors[caller], operation.partition(" ")[2]
        while not self._callers.is_over:
            text, invoked = f"{caller.replace(' ', '-')}.{len(self._sent)}", now()
            self._sent[text] = invoked
            words = [command, target.encode(), text.encode()]
            if await self._perform(caller, f"{operation} {text}", _run(door, words)) is not None:
                self._callers.served[caller] = invoked
            await asyncio.sleep(self._random.random() * 2 * _THINK_SECONDS)

    async def _pop(self, caller: str) -> None:
        while not self._callers.is_over:
            text = await self._perform(caller, f"pop {_QUEUE}", _first(self._doors[caller]))
            if text is None:
                await asyncio.sleep(_THINK_SECONDS)
            elif text:
                self._note_received(caller, text)

    async def _subscribe(self, index: int) -> None:
        """Receive messages from a gateway, and reconnect whenever the connection ends."""
        connections = 0
        while not self._callers.is_over:
            connections += 1
            try:
                await self._hear(f"subscriber {index}", connections, self._gateways[index])
            except (OSError, EOFError, RequestFailed):
                await asyncio.sleep(_THINK_SECONDS)

    async def _hear(self, caller: str, connection: int, address: Address) -> None:
        reader, writer = await asyncio.open_connection(*address)
        with closing(writer):
            writer.write(encode_command([b"SUBSCRIBE", _CHANNEL.encode()]))
            while (reply := await self._next_reply(reader)) is not None:
                kind, _, text = as_list(reply)
                if kind == b"message" and isinstance(text, bytes):
                    name = f"{caller}, connection {connection}"
                    self._records.append(OperationRecord(name, f"hear {_CHANNEL}", now(), now(), text.decode()))
                    self._note_received(caller, text.decode())

    async def _next_reply(self, reader: asyncio.StreamReader) -> Reply:
        """Wait for the next reply. Returns None if the workload stops first."""
        reading = asyncio.ensure_future(read_reply(reader))
        try:
            while not reading.done() and not self._callers.is_over:
                await asyncio.wait([reading], timeout=_LOOK_SECONDS)
            return reading.result() if reading.done() else None
        finally:
            reading.cancel()

    def _note_received(self, caller: str, text: str) -> None:
        """Record that *caller* has made progress since *text* was sent."""
        self._callers.served[caller] = self._sent.get(text, 0)

    async def _perform(self, caller: str, operation: str, answer: Awaitable[str]) -> str | None:
        """Await an operation's result, and record it unless it had no effect. Returns None if the outcome is
        unknown."""
        invoked, failure = now(), "the caller stopped waiting"
        try:
            result = await answer
        except Unreached:
            return None
        except RequestFailed as error:
            self._records.append(OperationRecord(caller, operation, invoked, failure=str(error)))
            return None
        except BaseException:
            self._records.append(OperationRecord(caller, operation, invoked, failure=failure))
            raise
        if result or not operation.startswith("pop "):
            self._records.append(OperationRecord(caller, operation, invoked, now(), result))
        return result


async def _run(door: GatewayDoor, words: Sequence[bytes]) -> str:
    return str(await door.run(words))


async def _first(door: GatewayDoor) -> str:
    """Pop the queue's first element with BLPOP. Returns an empty string on timeout."""
    reply = await door.run([b"BLPOP", _QUEUE.encode(), _WAIT])
    return "" if reply is None else _text(as_list(reply)[1])


async def _rest(door: GatewayDoor) -> str:
    return " ".join(map(_text, as_list(await door.run([b"LRANGE", _QUEUE.encode(), b"0", b"-1"]))))


def _text(reply: Reply) -> str:
    if not isinstance(reply, bytes):
        raise RequestFailed(f"the service answered {reply!r}")
    return reply.decode()
