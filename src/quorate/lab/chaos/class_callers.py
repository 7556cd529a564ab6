"""A workload for replicated classes that checks every result against a local model.

Each object has one caller, which makes its calls sequentially. A local instance given the same calls therefore predicts
the replicas' results. After a call with an unknown outcome, which may still execute, the caller moves to a new object.
A final call on each object checks that every acknowledged call took effect exactly once.

Results that depend on time, randomness, the caller, a timer or other objects cannot be predicted. After such a result,
the object is no longer checked. A restore raises all tokens, so the models learn their lower bound from the cluster.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Collection, Iterator, Sequence
from random import Random
from typing import Final, NamedTuple

import msgspec

from quorate.client.aio import AsyncClient
from quorate.core.ports import Context
from quorate.errors import ConfigurationError, RequestFailed
from quorate.lab.attack.callers import now
from quorate.lab.chaos.history import OperationRecord
from quorate.lab.chaos.workload import BURST_SHARE, PATIENCE_SECONDS, BaseWorkload, patient_among
from quorate.messages.access import Grant
from quorate.objects.engine.service import ObjectsService
from quorate.objects.proxy.idempotency import KEEP_SECONDS_MAX, with_key, without_key
from quorate.objects.wire.calls import (
    Call,
    RaisedWithFrames,
    Returned,
    decode_answer,
    decode_calls,
    encode,
    encode_plain,
)
from quorate.services.loading import load_service
from quorate.services.registry import SHORT_NAMES, describe

CALLS_MAX: Final = 40
"""Number of calls after which a caller moves to a new object."""
_BURST_OBJECTS: Final = 10
_THINK_SECONDS: Final = 0.1
_KEYED_SHARE: Final = 0.2
"""Share of the calls that are sent twice with an idempotency key."""
_COPY_CALLS: Final = 8
"""Number of random calls that compare an object of a restored copy with its model."""
_SHOWN: Final = 80
_CONTEXTS: Final = (Context(b"a" * 32, 10**15, b"a" * 32, 1), Context(b"b" * 32, 2 * 10**15, b"b" * 32, 2))
"""Two contexts that differ in every field, to detect results that depend on the context."""


class _Sent(NamedTuple):
    operation: bytes
    token_floor: int
    invoked: int
    returned: int | None = None


class ObjectModel:
    """A local model of one replicated object, which predicts its answers."""

    def __init__(self, kind: str, name: str, service: str) -> None:
        self.kind: Final = kind
        """The class of the object."""
        self.name: Final = name
        self.calls = 0
        self.is_foreseeable = True
        self.doubtful: bytes | None = None
        """The last call, if its outcome is unknown."""
        self.keyed: tuple[bytes, bytes] | None = None
        """The last answered call with an idempotency key, and its answer."""
        self.sent: list[_Sent] = []
        self._service = service
        self._replicas = [_classes(service) for _ in _CONTEXTS]
        self._replicas[0].authority.find = lambda key: Grant(key, "caller", owner="owner")  # only some keys have one

    def answer(self, operation: bytes, token_floor: int = 0) -> bytes | None:
        """Apply a call and return the expected answer, or None once the object has become unpredictable."""
        self.calls += 1
        for replica in self._replicas:
            replica.raise_token_floor(token_floor)
        answers = {
            _without_frames(replica.execute(operation, context))
            for replica, context in zip(self._replicas, _CONTEXTS, strict=True)
        }
        is_alone = not any(one.objects_opened or one.next_deadline() is not None for one in self._replicas)
        self.is_foreseeable = self.is_foreseeable and len(answers) == 1 and is_alone
        return answers.pop() if self.is_foreseeable else None

    def last_answers(self, operation: bytes, token_floor: int) -> set[bytes | None]:
        """Return the valid answers to the final call: with and without the call whose outcome is unknown."""
        if self.doubtful is None:
            return {self.answer(operation, token_floor)}
        for replica in self._replicas:
            replica.table.freeze(0)
        without = self.answer(operation, token_floor)
        for replica in self._replicas:
            replica.revert()
        self.answer(self.doubtful, self.sent[-1].token_floor)
        return {without, self.answer(operation, token_floor)}

    def states_between(self, since: int, until: int) -> Iterator[ObjectModel]:
        """Yield a new model for each state that the object may have had in that period."""
        begun = [call for call in self.sent if call.invoked <= until]
        ended = (at + 1 for at, call in enumerate(begun) if call.returned is not None and call.returned < since)
        prefixes = {tuple(begun[:count]) for count in range(max(ended, default=0), len(begun) + 1)}
        for calls in prefixes | {tuple(call for call in one if call.returned is not None) for one in prefixes}:
            model = ObjectModel(self.kind, self.name, self._service)
            for call in calls:
                model.answer(call.operation, call.token_floor)
            yield model


def callers_of_classes(clients: Sequence[AsyncClient], service: str, seed: int) -> ClassCallers:
    """Create a workload for replicated classes, with a few callers per client."""
    patience = list(enumerate(PATIENCE_SECONDS))
    callers = {f"client {index}-{one}": (each, wait) for one, wait in patience for index, each in enumerate(clients)}
    return ClassCallers(callers, service, seed)


class ClassCallers(BaseWorkload):
    """The workload for replicated classes. It has the interface of `workload.Workload`."""

    def __init__(self, clients: dict[str, tuple[AsyncClient, float]], service: str, seed: int) -> None:
        super().__init__()
        self._clients = clients
        """Each caller's client and timeout in seconds."""
        self._service = service
        self._sampler = _classes(service)
        self._kinds = self._sampler.sampled_classes
        self._random = Random(f"calls {seed}")
        self._objects: list[ObjectModel] = []
        self._records: list[OperationRecord] = []
        self._token_floors: dict[str, int] = {}
        """By incarnation."""
        self._probes = itertools.count()
        self.problems: list[str] = []

    @property
    def records(self) -> Sequence[OperationRecord]:
        """The history of all operations."""
        return self._records

    @property
    def patient(self) -> Collection[str]:
        """Names of the callers with a long timeout."""
        return patient_among(self._clients)

    async def close(self) -> None:
        """Do nothing: the clients' owner closes them."""

    def start(self) -> None:
        """Start the callers."""
        self._callers.run(self._call(caller) for caller in self._clients)

    async def read_all(self) -> None:
        """Make a final call on every object, and check its answer."""
        caller = next(iter(self._clients))
        floor = await self._token_floor(self._clients[caller][0])
        for expected in self._objects:
            operation, invoked = self._sample(expected.kind, expected.name), now()
            answers: set[bytes | None] = {None}
            if expected.is_foreseeable:
                answers = expected.last_answers(operation, floor)
            while (answer := await self._ask(caller, "the end", operation)) is None:
                await asyncio.sleep(_THINK_SECONDS)
            expected.sent.append(_Sent(operation, floor, invoked, now()))
            self._compare(expected, operation, answer, answers)

    async def check_copy(self, client: AsyncClient, since: int, until: int) -> tuple[int, list[str]]:
        """Check that every object of a restored copy answers like a state that it may have had in that period.

        Return the number of objects that could be judged, and the problems. The calls change the copy."""
        judged, problems, floor = set(), [], await self._token_floor(client)
        for one in self._objects:
            models = list(one.states_between(since, until))
            samples = [self._sample(one.kind, one.name) for _ in range(_COPY_CALLS)]
            for operation in (*samples, *(call.operation for call in one.sent)):  # its own calls reach all its keys
                if None in (answers := [model.answer(operation, floor) for model in models]):
                    break
                judged.add(one.name)
                answer = _without_frames(await client.submit(operation, max(PATIENCE_SECONDS), only_reads=False))
                if answer not in answers:
                    problems.append(_mismatch(models[0], operation, answer, set(answers)))
                    break
                models = [model for model, own in zip(models, answers, strict=True) if own == answer]
        return len(judged), problems

    async def touch(self) -> None:
        """Make one more call after the run, to advance the replicas towards a checkpoint."""
        await self._ask(next(iter(self._clients)), "the end", self._sample(self._kinds[0], "touched"))

    async def _call(self, caller: str) -> None:
        objects: list[ObjectModel] = []
        while not self._callers.is_over:
            count = _BURST_OBJECTS if caller in self.patient and self._random.random() < BURST_SHARE else 1
            objects = [one for one in objects if one.calls < CALLS_MAX and one.is_foreseeable and not one.doubtful]
            objects += (self._new_object(caller) for _ in range(count - len(objects)))
            async with asyncio.TaskGroup() as calls:
                for expected in objects[:count]:
                    calls.create_task(self._call_object(caller, expected))
            await asyncio.sleep(self._random.random() * 2 * _THINK_SECONDS)

    def _new_object(self, caller: str) -> ObjectModel:
        name = f"{caller.replace(' ', '-')}-{len(self._objects)}"
        self._objects.append(ObjectModel(self._random.choice(self._kinds), name, self._service))
        return self._objects[-1]

    async def _call_object(self, caller: str, expected: ObjectModel) -> None:
        operation = self._sample(expected.kind, expected.name)
        if expected.keyed is not None and self._random.random() < _KEYED_SHARE:
            earlier, first = expected.keyed
            self._compare(expected, earlier, await self._ask(caller, caller, earlier) or first, {first})
        client = self._clients[caller][0]
        floor, incarnation, invoked = await self._token_floor(client), client.configuration.incarnation, now()
        expected.doubtful = operation
        expected.sent.append(_Sent(operation, floor, invoked))
        sent = operation
        if self._random.random() < _KEYED_SHARE:
            sent = with_key(operation, f"{expected.name} {expected.calls}", KEEP_SECONDS_MAX)
            await self._ask(caller, caller, sent)
            expected.is_foreseeable &= client.configuration.incarnation == incarnation  # either floor may apply
        answer = await self._ask(caller, caller, sent)
        if answer is not None and sent is not operation:
            expected.keyed = sent, answer
        if answer is not None:
            expected.doubtful = None
            expected.sent[-1] = _Sent(operation, floor, invoked, now())
            self._callers.served[caller] = invoked
            self._compare(expected, operation, answer, {expected.answer(operation, floor)})

    async def _token_floor(self, client: AsyncClient) -> int:
        """Return the lower bound for tokens in the client's incarnation: the first id of a new queue is just above."""
        while (incarnation := client.configuration.incarnation) not in self._token_floors:
            put = Call("quorate.Queue", f"token-floor-{next(self._probes)}", "put", msgspec.Raw(encode([0])))
            try:
                answer = decode_answer(
                    await client.submit(encode_plain([put]), max(PATIENCE_SECONDS), only_reads=False)
                )
            except RequestFailed:
                await asyncio.sleep(_THINK_SECONDS)
            else:
                assert isinstance(answer, Returned)
                self._token_floors[incarnation] = msgspec.msgpack.decode(answer.values[0]) - 1
        return self._token_floors[incarnation]

    async def _ask(self, caller: str, name: str, operation: bytes) -> bytes | None:
        """Make a call, and record it in the history. Return its result, or None if the outcome is unknown."""
        client, seconds = self._clients[caller]
        record = OperationRecord(name, _describe(operation), now())
        try:
            answer = await client.submit(operation, seconds, only_reads=self._sampler.only_reads(operation))
        except BaseException as error:
            self._records.append(record.failed(error))
            if isinstance(error, RequestFailed):
                return None
            raise
        result = repr(answer)[:_SHOWN]
        self._records.append(msgspec.structs.replace(record, returned=now(), result=result))
        return _without_frames(answer)

    def _compare(self, expected: ObjectModel, operation: bytes, answer: bytes, possible: set[bytes | None]) -> None:
        if answer in possible or None in possible:
            return
        expected.is_foreseeable = False  # suppress follow-on errors
        self.problems.append(_mismatch(expected, operation, answer, possible))

    def _sample(self, kind: str, name: str) -> bytes:
        """Generate a random call on this object, with arguments based on the method's annotations."""
        while True:
            mark, call = decode_calls(without_key(self._sampler.sample_operation(self._random)))
            if kind in (call.kind, call.kind.rpartition(":")[2]):
                return encode_plain([mark, msgspec.structs.replace(call, name=name)])


def _classes(service: str) -> ObjectsService:
    found = load_service(service)
    if not isinstance(found, ObjectsService):
        able = ", on ".join(
            short for short, name in SHORT_NAMES.items() if describe(name).callers or describe(name).dialect
        )
        raise ConfigurationError(
            f"--service {service}: chaos works on {able}, on objects, and on a module with replicated classes"
        )
    return found


def _without_frames(answer: bytes) -> bytes:
    """Remove an exception's traceback: the replicas run a copy of the module that has more lines than the models'."""
    decoded = decode_answer(answer)
    return (
        encode_plain(RaisedWithFrames(decoded.index, decoded.error))
        if isinstance(decoded, RaisedWithFrames)
        else answer
    )


def _mismatch(expected: ObjectModel, operation: bytes, answer: bytes, possible: set[bytes | None]) -> str:
    wanted = " or ".join(sorted(repr(one)[:_SHOWN] for one in possible))
    return (
        f"{expected.name}: its call {expected.calls}, {_describe(operation)}, was answered with "
        f"{repr(answer)[:_SHOWN]}; the class itself says {wanted}"
    )


def _describe(operation: bytes) -> str:
    call = decode_calls(without_key(operation))[-1]
    return f"{call.kind.rpartition(':')[2]}.{call.method} {call.name}"
