"""Replays a recorded world as a run of `reads`. Whether the results themselves are right is left to the judge."""

from __future__ import annotations

from collections import Counter, defaultdict

from quorate.lab.sim.checkers import Attempt
from quorate.messages.reads import Read, ReadReply
from quorate.messages.records import CheckpointRecord, PreparedRecord
from specification import reads
from specification.logic import NUMBER, READ
from specification.recording import Asked, Completed, Received, Sent, Stored, Traced, Transcript, Wrote
from specification.run import Refused, Run

NOT_NEW = -1
"""The outcome that the trace has for a request that was not run."""


class Replay:
    """Takes a replica's steps of execution only when a read or a reply depends on them, as each is costly."""

    def __init__(self, transcript: Transcript) -> None:
        self._events, liars, executions = transcript.events, transcript.liars, transcript.executions()
        executed = {one["sequence_number"] for one in executions}
        self._numbers = {
            tuple(request): one["sequence_number"]
            for one in executions
            for *request, outcome in one["requests"]
            if outcome != NOT_NEW
        }
        asked = {(one.read.client, one.read.nonce) for one in self._events if isinstance(one, Asked)}
        self.run = Run(transcript.replicas, liars, {NUMBER: range(max(executed, default=0) + 1), READ: asked})
        self._promised, self._committed = Counter[int](), Counter[int]()
        self._last_read: dict[str, Read] = {}
        self._answers: defaultdict[tuple[bytes, int], list[ReadReply]] = defaultdict(list)
        wrote = [one for one in self._events if isinstance(one, Wrote) and one.replica not in liars]
        for number in {one.sequence_number for one in wrote}:
            self.run.take(reads.order_write, number)

    def follow(self) -> None:
        for event in self._events:
            match event:
                case Asked(client, read):
                    self._last_read[client] = read
                    self.run.take_if_allowed(reads.begin_read, (read.client, read.nonce))  # not if it is repeated
                case Received(_, ReadReply() as reply):
                    self._answers[reply.client, reply.nonce].append(reply)
                case Received(i, Read() as read) if i not in self.run.liars:
                    self._receive(i, (read.client, read.nonce))
                case Completed(attempt, results):
                    self._complete(attempt, results)
                case Sent(i, ReadReply() as reply) if i not in self.run.liars:
                    self._answer(i, reply)
                case Traced(i, "executed", {"sequence_number": n}) | Stored(i, CheckpointRecord(sequence_number=n)):
                    self._committed[i] = max(n, self._committed[i])
                case Stored(i, PreparedRecord(n)) if n in self.run.domains[NUMBER]:
                    self._promised[i] = max(n, self._promised[i])

    def _execute(self, i: int) -> None:
        if not self.run.has(reads.promised, i, self._promised[i]):
            self.run.take(reads.promise, i, self._promised[i])
        if not self.run.has(reads.committed, i, self._committed[i]):
            self.run.take(reads.execute_for_good, i, self._committed[i])

    def _receive(self, i: int, r: tuple[bytes, int]) -> None:
        if r in self.run.domains[READ] and not self.run.has(reads.received, i, r):
            self._execute(i)
            self.run.take_if_allowed(reads.receive_read, i, r)  # not if a liar has guessed the nonce

    def _answer(self, i: int, reply: ReadReply) -> None:
        r = reply.client, reply.nonce
        if r in self.run.domains[READ]:  # else a lying client has asked
            self._execute(i)
            for since in {answer.since for answer in reply.answers if answer is not None}:
                if max(since, reply.sequence_number) not in self.run.domains[NUMBER]:
                    raise Refused(f"replica {i} answers a READ from a state that nobody has committed")
                self.run.take(reads.answer_read, i, r, since, reply.sequence_number)

    def _complete(self, attempt: Attempt, results: tuple[bytes | None, ...]) -> None:
        for place, (operation, result) in enumerate(zip(attempt.operations, results, strict=True)):
            if place not in attempt.ordered:
                self._accept_read(self._last_read[attempt.client], operation, result)
        if (n := self._numbers.get((attempt.public_key, *attempt.request))) and not self.run.has(reads.visible, n):
            self._accept_reply(n)

    def _accept_reply(self, n: int) -> None:
        for i in range(self.run.replicas):
            if i in self.run.liars:
                self.run.hear(reads.promised, i, n)
            else:
                self._execute(i)
        self.run.take(reads.accept_reply, n)

    def _accept_read(self, read: Read, operation: bytes, result: bytes | None) -> None:
        r = read.client, read.nonce
        spans = [
            (reply.replica, range(answer.since, reply.sequence_number + 1))
            for reply in self._answers[r]
            for asked, answer in zip(read.operations, reply.answers, strict=False)
            if asked == operation and answer is not None and answer.result == result
        ]
        for n in sorted({span.start for _, span in spans if span.start in self.run.domains[NUMBER]}):
            alike = {j for j, span in spans if n in span}
            for j in alike:
                self.run.hear(reads.vouches, j, r, n)
            if self.run.take_if_allowed(reads.accept_read, r, n, among=alike):
                return
        raise Refused(f'accept_read lacks "a quorum for one number": {operation!r} gave {result!r}')


def replay(transcript: Transcript) -> Counter[str]:
    """Return how often each step was taken. Raises Refused."""
    if not any(isinstance(event, Asked) for event in transcript.events):
        return Counter()
    one = Replay(transcript)
    one.follow()
    return one.run.taken
