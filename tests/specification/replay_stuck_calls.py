"""Replays a recorded world as runs of `stuck_calls`, one for each operation on which a correct replica was stuck."""

from __future__ import annotations

from collections import Counter, defaultdict

from quorate.messages.protocol import Stuck
from quorate.messages.records import CheckpointRecord, DecidedRecord
from quorate.messages.skips import Stance, StuckRecord, covers, label
from specification import stuck_calls
from specification.logic import ROUND
from specification.recording import Event, Kept, Ran, Received, Sent, Stored, Transcript, message_in
from specification.run import Refused, Run

FACTS = {Stance.STUCK: stuck_calls.stuck, Stance.DROP: stuck_calls.voted_drop, Stance.RUN: stuck_calls.voted_run}


class Replay:
    """Finds the steps for one operation. A vote counts only if the replica has heard it."""

    def __init__(self, transcript: Transcript, events: list[Event], operation: tuple[int, bytes, int]) -> None:
        self._operation = operation
        kept = {one.record.round for one in events if isinstance(one, Kept) and one.record.operation == operation}
        said = {one.message.round for one in events if isinstance(one, Sent | Received) and self._is_ours(one.message)}
        self._first_round = min(*kept, 1)  # 0 before state format 6
        rounds = {self._round(k) for k in (*range(max(kept) + 1), *said)}
        self.run = Run(transcript.replicas, transcript.liars, {ROUND: sorted(rounds)})
        self._heard: defaultdict[int, set[int]] = defaultdict(set)
        self._have_checkpoint: set[int] = set()

    def follow(self, event: Event) -> None:
        number, digest, position = self._operation
        match event:
            case Received(i, message) if self._is_ours(message):
                self._heard[i].add(message.replica)
                self._hear(message)
            case _ if event[0] in self.run.liars:
                pass
            case Kept(i, record) if record.operation == self._operation:
                self._keep(i, record)
            case Ran(i, n, d, skip, until) if (n, d) == (number, digest):
                if (until is None or position < until) and not covers(skip, position):
                    self.run.take(stuck_calls.finish, i)
            case Stored(i, CheckpointRecord(sequence_number=n)) if n >= number:
                self._have_checkpoint.add(i)
            case Sent(i, message) if self._is_ours(message):
                self._say(i, message.stance, self._round(message.round))

    def _is_ours(self, message: object) -> bool:
        return isinstance(message, Stuck) and (message.sequence_number, message.digest, message.position) == (
            self._operation
        )

    def _round(self, number: int) -> int:
        return max(number - self._first_round, 0)

    def _hear(self, message: Stuck) -> None:
        k = self._round(message.round)
        self.run.hear(FACTS[message.stance], message.replica, k)
        if message.stance is Stance.DROP:  # STUCK-3 counts it as both
            self.run.hear(stuck_calls.stuck, message.replica, k)

    def _keep(self, i: int, record: StuckRecord) -> None:
        run, k, heard = self.run, self._round(record.round), self._heard[i] | {i}
        if record.is_final:
            signers = {message_in(frame).replica for frame in record.certificate}
            run.take(stuck_calls.drop if record.is_dropped else stuck_calls.resume, i, k, among=signers)
        elif record.stance is not Stance.STUCK:
            run.take(stuck_calls.vote_drop if record.stance is Stance.DROP else stuck_calls.vote_run, i, k, among=heard)
        elif not run.take_if_allowed(stuck_calls.get_stuck, i, k):
            run.take(stuck_calls.catch_up, i, k, among=heard - {i})

    def _say(self, i: int, stance: Stance, k: int) -> None:
        if self.run.has(FACTS[stance], i, k):
            return
        if stance is not Stance.RUN:
            raise Refused(f"replica {i} says {stance.name} without a record")
        if i in self._have_checkpoint:  # it answers for a fetched state as for its own execution
            self.run.take(stuck_calls.finish, i)
        self.run.take(stuck_calls.answer_run, i, k)


def replay(transcript: Transcript) -> Counter[str]:
    """Return how often each step was taken. Raises Refused."""
    liars, taken = transcript.liars, Counter[str]()
    records = [one.record for one in transcript.events if isinstance(one, Kept) and one.replica not in liars]
    events = _without_replaced_runs([one for one in transcript.events if records and _may_matter(one)])
    stored = (one.record for one in events if isinstance(one, Stored))
    decided = {(one.sequence_number, one.digest) for one in stored if isinstance(one, DecidedRecord)}
    for operation in sorted({record.operation for record in records if record[:2] in decided}):
        one = Replay(transcript, events, operation)
        try:
            for event in events:
                one.follow(event)
        except Refused as refusal:
            raise Refused(f"operation {label(operation[0], operation[2])}: {refusal}") from None
        taken += one.run.taken
    return taken


def _without_replaced_runs(events: list[Event]) -> list[Event]:
    """Leave out a replica's runs from a number on, if it has later run another batch at that number."""
    replaced: set[int] = set()
    standing: defaultdict[int, dict[int, Ran]] = defaultdict(dict)
    for at, event in enumerate(events):
        if isinstance(event, Ran):
            runs, number = standing[event.replica], event.sequence_number
            if any(one.sequence_number == number and one.digest != event.digest for one in runs.values()):
                replaced |= {place for place, one in runs.items() if one.sequence_number >= number}
                standing[event.replica] = {place: one for place, one in runs.items() if place not in replaced}
            standing[event.replica][at] = event
    return [event for at, event in enumerate(events) if at not in replaced]


def _may_matter(event: Event) -> bool:
    return isinstance(event, Kept | Ran) or isinstance(event[-1], Stuck | DecidedRecord | CheckpointRecord)
