"""Finds the steps of `agreement` for REPLYs, and for the results that clients accept.

A REPLY names no sequence number. So its request is looked up in the batches that its sender has executed. Requests of
session 0, which are never executed tentatively, and denials, which are not ordered, are left out.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from quorate.core.log import open_batch
from quorate.lab.sim.checkers import Attempt
from quorate.messages.digests import NULL_DIGEST, reply_digest
from quorate.messages.protocol import Outcome, Reply
from quorate.messages.records import BatchRecord
from specification import agreement
from specification.recording import Stored, Transcript
from specification.run import Refused, Run

RequestId = tuple[bytes, int, int]
"""Client, session and timestamp."""
Chain = Mapping[int, bytes]
"""The digests of a replica's tentative batches, by rising number."""


class Result(NamedTuple):
    request: RequestId
    digest: bytes

    @classmethod
    def of(cls, reply: Reply) -> Result:
        digest = reply.results if isinstance(reply.results, bytes) else reply_digest(reply.outcome, reply.results)
        return cls((reply.client, reply.session, reply.timestamp), digest)

    def __str__(self) -> str:
        return f"{self.digest.hex()[:8]} for request {self.request[2]} of session {self.request[1]}"


class Answer(NamedTuple):
    """A correct replica's REPLY, and the digest that it had at one number."""

    replica: int
    result: Result
    view: int | None
    """None if the batch is decided."""
    digest: bytes
    is_in_checkpoint: bool

    def claims(self) -> list[tuple[int, bytes]]:
        return [(self.view or 0, self.digest)]

    def take(self, run: Run) -> None:
        if self.is_in_checkpoint and not run.has(agreement.decided, self.replica, self.digest):
            for j in run.liars:  # f + 1 replicas vouch for a fetched state; who has heard whom is not checked
                run.hear(agreement.decided, j, self.digest)
            run.take(agreement.learn, self.replica, self.digest)
        if self.view is None:
            run.take(agreement.reply, self.replica, self.result, self.digest)
        else:
            run.take(agreement.reply_tentatively, self.replica, self.result, self.view, self.digest)


class Acceptance(NamedTuple):
    """A result that a client has accepted, and the replies with it that had arrived."""

    result: Result
    replies: Sequence[Reply]

    def claims(self) -> list[tuple[int, bytes]]:
        return [(reply.view, NULL_DIGEST) for reply in self.replies]

    def take(self, run: Run) -> None:
        for reply in self.replies:
            run.hear(agreement.replied, reply.replica, self.result, NULL_DIGEST)
        final = {reply.replica for reply in self.replies if not reply.is_tentative}
        by_view = {view: {one.replica for one in self.replies if one.view == view} for view, _ in self.claims()}
        if not any(run.take_if_allowed(agreement.accept, self.result, v, among=final | by_view[v]) for v in by_view):
            try:
                run.take(agreement.accept_final, self.result, among=final)
            except Refused as refusal:
                raise Refused(f"no view has a quorum of replies, and {refusal}") from None


class Basis(NamedTuple):
    """What a REPLY was computed from."""

    time: int
    reply: Reply
    number: int
    chain: Chain
    checkpoint: int


class Replies:
    """The replies of correct replicas and the results of correct clients, each with its time."""

    def __init__(self, transcript: Transcript) -> None:
        records = (event.record for event in transcript.events if isinstance(event, Stored))
        batches = {record.digest: record.batch for record in records if isinstance(record, BatchRecord)}
        self._requests = {
            digest: {(one.client, one.session, one.timestamp) for one in open_batch(batch).requests}
            for digest, batch in batches.items()
        }
        executions = sorted(transcript.executions(), key=lambda one: -one["sequence_number"])
        self._agreed = {one["sequence_number"]: one["digest"] for one in executions}
        self._first = {tuple(request[:3]): one["sequence_number"] for one in executions for request in one["requests"]}
        self._sent: defaultdict[Result, list[Basis]] = defaultdict(list)
        self._received: defaultdict[RequestId, list[Reply]] = defaultdict(list)
        self._accepted: list[tuple[int, int, Acceptance]] = []

    def final_batches(self, reply: Reply, chain: Chain) -> dict[int, bytes]:
        """The batches that have to be decided at the sender of a reply, by number."""
        if not _is_checked(reply):
            return {}
        number = self._number_of(reply, chain)
        if number not in chain:
            return {number: self._agreed[number]}
        return {} if reply.is_tentative else {n: digest for n, digest in chain.items() if n <= number}

    def see_sent(self, time: int, reply: Reply, chain: Chain, checkpoint: int) -> None:
        if _is_checked(reply):
            basis = Basis(time, reply, self._number_of(reply, chain), dict(chain), checkpoint)
            self._sent[Result.of(reply)].append(basis)

    def see_received(self, reply: Reply) -> None:
        self._received[reply.client, reply.session, reply.timestamp].append(reply)

    def see_accepted(self, time: int, attempt: Attempt, results: tuple[bytes | None, ...]) -> None:
        if not attempt.ordered:
            return
        received = self._received[attempt.public_key, *attempt.request]
        ordered = tuple(results[place] for place in attempt.ordered)
        alike = [Result.of(reply) for reply in received if ordered in _readings(reply)]
        sent = [result for result in alike if self._sent[result]]
        if not sent:
            raise Refused(f"accept lacks a correct replica's reply: client {attempt.client} got {ordered!r:.80}")
        by_result = {result: [reply for reply in received if Result.of(reply) == result] for result in sent}
        result = max(sent, key=lambda one: len({reply.replica for reply in by_result[one]}))  # outcomes may differ
        number = min(basis.number for basis in self._sent[result])
        self._accepted.append((number, time, Acceptance(result, by_result[result])))

    def by_number(self) -> defaultdict[int, list[tuple[int, Answer | Acceptance]]]:
        """The steps with their times. A reply takes them where it or an equal one has its request."""
        entries = defaultdict(list)
        for result, sent in self._sent.items():
            for n in {basis.number for basis in sent}:
                for time, reply, _, chain, checkpoint in (basis for basis in sent if basis.number >= n):
                    view = reply.view if reply.is_tentative and n in chain else None
                    digest = chain.get(n) or self._agreed[n]
                    entries[n].append((time, Answer(reply.replica, result, view, digest, n <= checkpoint)))
        for number, time, acceptance in self._accepted:
            entries[number].append((time, acceptance))
        return entries

    def _number_of(self, reply: Reply, chain: Chain) -> int:
        request = reply.client, reply.session, reply.timestamp
        tentative = (n for n, digest in chain.items() if request in self._requests.get(digest, ()))
        if (number := next(tentative, self._first.get(request))) is None:
            raise Refused(f"replica {reply.replica} replies {Result.of(reply)}, which nobody has executed")
        return number


def _readings(reply: Reply) -> list[object]:
    """The results that a caller may get from a reply. An aborted operation has none."""
    return [reply.results, reply.results[:-1]] if reply.outcome == Outcome.ABORTED else [reply.results]


def _is_checked(reply: Reply) -> bool:
    """Only a lying client sends timestamp 0, which a new session's row takes for a repetition."""
    return reply.session != 0 and reply.timestamp != 0 and reply.outcome != Outcome.DENIED
