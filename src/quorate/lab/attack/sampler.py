"""Samples a live replica's messages and events for the lab page, as lines of a run file.

It records all messages of a few sequence numbers. The watcher sets the sampling stride so that a person can follow, and
the cost is the same at ten batches a second or a thousand. View changes are always recorded. Recording stops when the
watcher stops polling.

Replicas share the machine's monotonic clock, so the watcher can merge their lines.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Any, Final

from quorate.core.effects import Broadcast, Effect, Send, SendReply, Trace
from quorate.core.ports import Authenticator, Opened
from quorate.errors import AuthenticationFailed, MalformedMessage
from quorate.lab.attack.callers import now
from quorate.lab.run_file.lines import Line, Names, describe_message, describe_step, encode_line
from quorate.messages.codec import decode, decode_batch, decode_envelope
from quorate.messages.digests import DIGEST_BYTES, request_digest
from quorate.messages.protocol import (
    SEPARATE_BYTES,
    Checkpoint,
    Commit,
    Message,
    NewView,
    Prepare,
    PrePrepare,
    Reply,
    Request,
    ViewChange,
)
from quorate.runtime.ports import Link
from quorate.runtime.reception import Reception, Refusals

LINES_MAX: Final = 20_000
REQUESTS_MAX: Final = 4_096
"""Maximum number of requests whose arrival time is kept until they are proposed."""
LARGE_MAX: Final = 16
FOLLOWED: Final = 3
"""Number of requests per batch that are traced from request to reply."""
FOLLOWED_MAX: Final = 200
BURST: Final = 4
"""Number of batches per poll that are sampled at the requested interval (stride).

After that, the interval quadruples with each sample, because the lab page takes a second or two to notice that an idle
cluster has become busy.
"""
PATIENCE: Final = 5_000_000
"""Time without a poll after which the watcher is presumed gone, in microseconds."""
GRACE: Final = 2_000_000
"""Extra recording time after `PATIENCE` runs out. The replica may itself have stalled, and then it reads its backlog
before the watcher's poll."""
GARBAGE_MAX: Final = 100
"""Maximum number of malformed frames reported per poll. A Byzantine peer may send any number."""
LOOKED_AT: Final = frozenset({PrePrepare, Prepare, Commit, Checkpoint, ViewChange, NewView})
STEPS: Final = ("prepared", "committed", "executed", "executed-tentatively", "stable")
RARE_STEPS: Final = ("view-change", "entered-view", "state-fetched")

RequestKey = tuple[bytes, int, int]


class KeyNames(Names):
    """Labels clients by key prefix. The lab page's server, which polls all replicas, assigns their numbers."""

    def request(self, client: bytes, session: int, timestamp: int) -> str:
        """Return a `client.session.timestamp` label."""
        return f"{client.hex()[:8]}.{session}.{timestamp}"

    def known(self, beginning: str) -> int | str:
        """Return a client's key prefix unchanged."""
        return beginning


class TraceSampler:
    """Samples one replica's trace lines, and buffers them until the watcher polls."""

    def __init__(self, service: str = "") -> None:
        self.operations = 0
        """Number of client operations received while being watched."""
        self._names = KeyNames(0, service=service)
        self._lines: deque[bytes] = deque(maxlen=LINES_MAX)
        self._written = 0
        self._stride = 0
        """Sampling interval in sequence numbers; 0 if nobody is watching."""
        self._numbers_told = 0
        """Number of batches sampled since the last poll."""
        self._wishes: dict[int, tuple[int, int]] = {}
        """The stride that each recent watcher has asked for, and when."""
        self._asked_at = 0
        self._missed_at: int | None = None
        """When the watcher's poll was found to be overdue."""
        self._garbage_told = 0
        self._came: OrderedDict[RequestKey, int] = OrderedDict()
        self._large: deque[tuple[Request, bytes]] = deque(maxlen=LARGE_MAX)
        """Recent large requests with their bytes. They are sent separately; batches hold only their digests."""
        self._followed: OrderedDict[RequestKey, None] = OrderedDict()

    def tell(self, after: int, stride: int, watcher: int) -> tuple[int, tuple[bytes, ...]]:
        """Return the total line count and the lines after index *after*, and sample as finely as any watcher asks."""
        self._asked_at = now()
        self._wishes = {other: wish for other, wish in self._wishes.items() if self._asked_at - wish[1] < PATIENCE}
        self._wishes[watcher] = (stride, self._asked_at)
        self._stride = min(wanted for wanted, _ in self._wishes.values())
        self._numbers_told, self._garbage_told, self._missed_at = 0, 0, None
        missing = min(len(self._lines), max(0, self._written - after))
        return self._written, tuple(self._lines)[len(self._lines) - missing :]

    @property
    def is_watched(self) -> bool:
        """Whether a watcher has polled recently."""
        if self._stride and now() - self._asked_at > PATIENCE:
            self._missed_at = self._missed_at or now()
            if now() - self._missed_at > GRACE:
                self._stride = 0
                for table in (self._came, self._large, self._followed):
                    table.clear()
        return self._stride > 0

    # ------------------------------------------------------------------------------------------- what it sees

    def hears(self, opened: Opened) -> None:
        """Record an incoming message if it is sampled. It is recorded in full, as its sender may not be observed."""
        message = opened.message
        if isinstance(message, Request):
            self._note_request(message, opened.envelope.payload)
        elif self._is_looked_at(message):
            attachments = opened.envelope.attachments
            line = self._describe(message, attachments)
            if isinstance(message, PrePrepare):
                line = _naming(line, [request for request, _, _ in self._follow(attachments)])
            self._put("got", line)

    def refuses(self, frame: bytes, sender: int, authenticator: Authenticator) -> None:
        """Record a peer's frame that was refused before it reached the core."""
        reason = "not authentic"
        try:
            message = decode(decode_envelope(frame).payload)
        except MalformedMessage:
            self._garbage_told += 1
            if self._garbage_told <= GARBAGE_MAX:
                self._put("got", {"m": "GARBAGE", "from": sender, "refused": reason})
            return
        if self._is_looked_at(message):
            with suppress(AuthenticationFailed, MalformedMessage):
                authenticator.open(frame)
                reason = "of another sender"
            self._put("got", {**self._describe(message, ()), "from": sender, "refused": reason})

    def _note_request(self, message: Request, payload: bytes) -> None:
        key = (message.client, message.session, message.timestamp)
        if key in self._came:
            return
        self.operations += len(message.operations)
        self._came[key] = now()
        if len(self._came) > REQUESTS_MAX:
            self._came.popitem(last=False)
        if len(payload) > SEPARATE_BYTES // 2:
            self._large.append((message, payload))

    def does(self, effects: Iterable[Effect]) -> None:
        """Record the outgoing messages and trace events among *effects* that are sampled."""
        for effect in effects:
            if isinstance(effect, SendReply):
                self._answers(effect)
            elif isinstance(effect, Trace):
                self._steps(effect)
            elif isinstance(effect, Broadcast | Send) and self._is_looked_at(effect.message):
                self._sends(effect)

    def _is_looked_at(self, message: Message) -> bool:
        """Whether *message* is sampled. VIEW-CHANGE and NEW-VIEW have no sequence number, and are always sampled."""
        return type(message) in LOOKED_AT and getattr(message, "sequence_number", 0) % self._stride == 0

    def _sends(self, effect: Broadcast | Send) -> None:
        attachments = decode_envelope(effect.frame).attachments
        line = self._describe(effect.message, attachments)
        if isinstance(effect.message, PrePrepare):
            followed = self._follow(attachments)
            for request, came, text in followed:
                self._put("msg", {"m": "REQUEST", "r": [request], "text": text}, came)
            line = _naming(line, [request for request, _, _ in followed])
        receiver = effect.receiver if isinstance(effect, Send) else None
        self._put("msg", {**line, "to": receiver})

    def _answers(self, effect: SendReply) -> None:
        reply = effect.message
        if not isinstance(reply, Reply):
            return
        if (reply.client, reply.session, reply.timestamp) in self._followed:
            self._put("msg", self._describe(reply, ()))

    def _steps(self, trace: Trace) -> None:
        details: dict[str, Any] = trace.details
        event = trace.event
        number = details.get("sequence_number")
        is_seen = event in STEPS and isinstance(number, int) and number % self._stride == 0
        if is_seen or event in RARE_STEPS or (event == "refused" and isinstance(details.get("sender"), int)):
            self._put("step", describe_step(event, details, self._names))
        if is_seen and event == "executed":
            self._numbers_told += 1
            if self._numbers_told >= BURST:
                self._stride *= 4

    # ------------------------------------------------------------------------------------------------- inside

    def _describe(self, message: Message, attachments: Sequence[bytes]) -> Line:
        return describe_message(message, attachments, self._names)

    def _follow(self, attachments: Sequence[bytes]) -> list[tuple[str, int, list[str]]]:
        """Start tracing the first requests of a batch. Return their names, arrival times and operations."""
        found = []
        try:
            frames = decode_batch(attachments[0]).requests[:FOLLOWED] if attachments else ()
            for frame in frames:
                is_apart = len(frame) == DIGEST_BYTES
                request = self._find_large(frame) if is_apart else decode(decode_envelope(frame).payload)
                if isinstance(request, Request):
                    key = (request.client, request.session, request.timestamp)
                    self._followed[key] = None
                    text = [self._names.operation(operation) for operation in request.operations[:FOLLOWED]]
                    found.append((self._names.request(*key), self._came.get(key, now()), text))
        except MalformedMessage:
            pass  # a liar's batch may be anything
        while len(self._followed) > FOLLOWED_MAX:
            self._followed.popitem(last=False)
        return found

    def _find_large(self, digest: bytes) -> Request | None:
        """Return the recent large request with this digest, or None.

        Hashing is costly, so it is deferred until here.
        """
        return next((message for message, payload in reversed(self._large) if request_digest(payload) == digest), None)

    def _put(self, kind: str, line: Line, at: int | None = None) -> None:
        self._written += 1
        self._lines.append(encode_line({"k": kind, "t": now() if at is None else at, **line}))


def _naming(proposal: Line, followed: list[str]) -> Line:
    """Return the proposal's line listing only the *followed* requests, and a count of the rest."""
    others = proposal.get("more", 0) + len(proposal["r"] or ()) - len(followed)
    return proposal | {"r": followed} | ({"more": others} if others else {})


class TracedReception(Reception):
    """A `Reception` that records refused frames, which would otherwise look like lost ones."""

    def __init__(self, authenticator: Authenticator, refusals: Refusals, sampler: TraceSampler) -> None:
        super().__init__(authenticator, refusals)
        self._sampler = sampler

    def open(self, link: Link, frame: bytes) -> Opened | None:
        """Authenticate and decode *frame*. Return None if it is rejected, and record that while being watched."""
        opened = super().open(link, frame)
        if opened is None and link.peer.replica_id is not None and self._sampler.is_watched:
            self._sampler.refuses(frame, link.peer.replica_id, self._authenticator)
        return opened
