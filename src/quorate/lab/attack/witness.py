"""What a replica of a laboratory sees while somebody watches it on the lab page: lines of a run file.

It looks at few sequence numbers, and at all messages of these. The watcher chooses how few, so that a person can
follow. So watching costs the same whether the cluster orders ten batches a second or a thousand. Changes of the leader
are always told. When nobody asks any more, it stops.

Replicas share the machine's monotonic clock, so the watcher can put the lines of all of them in one order.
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
from quorate.lab.run_file.lines import Line, Names, describe_message, describe_step, encode_line, readable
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
"""So many requests are remembered with the time at which they came, until they are proposed."""
LARGE_MAX: Final = 16
FOLLOWED: Final = 3
"""So many requests of a batch are followed from the client and back."""
FOLLOWED_MAX: Final = 200
BURST: Final = 4
"""How many numbers are told at the stride that the watcher asked for. After that the stride grows fourfold with each
number, because the watcher needs a second or two to notice that an idle cluster has become busy."""
PATIENCE: Final = 5_000_000
"""When nobody has asked for so long, in microseconds, nobody watches."""
GRACE: Final = 2_000_000
"""For so much longer a replica looks after it has noticed that. It may have stood still itself, and then it reads what
has arrived meanwhile before it reads the watcher's question."""
GARBAGE_MAX: Final = 100
"""So many frames that are no message are told in one answer. A liar may send any number."""
LOOKED_AT: Final = frozenset({PrePrepare, Prepare, Commit, Checkpoint, ViewChange, NewView})
STEPS: Final = ("prepared", "committed", "executed", "executed-tentatively", "stable")
RARE_STEPS: Final = ("view-change", "entered-view", "state-fetched")

RequestKey = tuple[bytes, int, int]


class KeyNames(Names):
    """Names clients by the beginning of their keys. The watcher, who sees all replicas, numbers them."""

    def request(self, client: bytes, session: int, timestamp: int) -> str:
        """The name of a request."""
        return f"{client.hex()[:8]}.{session}.{timestamp}"

    def known(self, beginning: str) -> int | str:
        """A client stays a text here."""
        return beginning


class Witness:
    """Keeps the lines of one replica until the watcher fetches them."""

    def __init__(self) -> None:
        self.operations = 0
        """How many operations clients have asked it for since it is watched."""
        self._names = KeyNames(0)
        self._lines: deque[bytes] = deque(maxlen=LINES_MAX)
        self._written = 0
        self._stride = 0
        """One of so many numbers is looked at. 0: nobody watches."""
        self._numbers_told = 0
        """How many numbers were looked at since the watcher asked last."""
        self._has_values = False
        self._asked_at = 0
        self._missed_at: int | None = None
        """When it has noticed that the watcher's next question is overdue."""
        self._garbage_told = 0
        self._came: OrderedDict[RequestKey, int] = OrderedDict()
        self._large: deque[tuple[Request, bytes]] = deque(maxlen=LARGE_MAX)
        """The latest large requests and their bytes. They travel apart from their batch, which has their digests."""
        self._followed: OrderedDict[RequestKey, None] = OrderedDict()

    def tell(self, after: int, stride: int, has_values: bool) -> tuple[int, tuple[bytes, ...]]:
        """The lines since the *after*-th, and how many there were in all. From now on look at every *stride*-th
        number."""
        self._stride, self._has_values, self._asked_at = stride, has_values, now()
        self._numbers_told, self._garbage_told, self._missed_at = 0, 0, None
        missing = min(len(self._lines), max(0, self._written - after))
        return self._written, tuple(self._lines)[len(self._lines) - missing :]

    @property
    def is_watched(self) -> bool:
        """Whether somebody has asked lately."""
        if self._stride and now() - self._asked_at > PATIENCE:
            self._missed_at = self._missed_at or now()
            if now() - self._missed_at > GRACE:
                self._stride = 0
                for table in (self._came, self._large, self._followed):
                    table.clear()
        return self._stride > 0

    # ------------------------------------------------------------------------------------------- what it sees

    def hears(self, opened: Opened) -> None:
        """An authentic message has come. All of it is told, since its sender may not be observed."""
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
        """A frame has come by the link of another replica, and the rules will not hear of it."""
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
        """The replica does this now."""
        for effect in effects:
            if isinstance(effect, SendReply):
                self._answers(effect)
            elif isinstance(effect, Trace):
                self._steps(effect)
            elif isinstance(effect, Broadcast | Send) and self._is_looked_at(effect.message):
                self._sends(effect)

    def _is_looked_at(self, message: Message) -> bool:
        """Whether this message is told. Those of a change of the leader have no number, and are told always."""
        return type(message) in LOOKED_AT and getattr(message, "sequence_number", 0) % self._stride == 0

    def _sends(self, effect: Broadcast | Send) -> None:
        attachments = decode_envelope(effect.frame).attachments
        line = self._describe(effect.message, attachments)
        if isinstance(effect.message, PrePrepare):
            followed = self._follow(attachments)
            for request, came, text in followed:
                values = {"text": text} if self._has_values else {}
                self._put("msg", {"m": "REQUEST", "r": [request], **values}, came)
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
        return describe_message(message, attachments, self._names, self._has_values)

    def _follow(self, attachments: Sequence[bytes]) -> list[tuple[str, int, list[str]]]:
        """Follow the first requests of a batch. Returns their names, when they came, and what they ask."""
        found = []
        try:
            frames = decode_batch(attachments[0]).requests[:FOLLOWED] if attachments else ()
            for frame in frames:
                is_apart = len(frame) == DIGEST_BYTES
                request = self._find_large(frame) if is_apart else decode(decode_envelope(frame).payload)
                if isinstance(request, Request):
                    key = (request.client, request.session, request.timestamp)
                    self._followed[key] = None
                    text = [readable(operation) for operation in request.operations[:FOLLOWED]]
                    found.append((self._names.request(*key), self._came.get(key, now()), text))
        except MalformedMessage:
            pass  # a liar's batch may be anything
        while len(self._followed) > FOLLOWED_MAX:
            self._followed.popitem(last=False)
        return found

    def _find_large(self, digest: bytes) -> Request | None:
        """The large request with this digest. Digests of much data cost time, so they are computed only here."""
        return next((message for message, payload in reversed(self._large) if request_digest(payload) == digest), None)

    def _put(self, kind: str, line: Line, at: int | None = None) -> None:
        self._written += 1
        self._lines.append(encode_line({"k": kind, "t": now() if at is None else at, **line}))


def _naming(proposal: Line, followed: list[str]) -> Line:
    """The line of a proposal that names only these of its requests, and counts the others."""
    others = proposal.get("more", 0) + len(proposal["r"] or ()) - len(followed)
    return proposal | {"r": followed} | ({"more": others} if others else {})


class WitnessedReception(Reception):
    """Tells the witness of the frames that it refuses. Else they could not be told from frames that never came."""

    def __init__(self, authenticator: Authenticator, refusals: Refusals, witness: Witness) -> None:
        super().__init__(authenticator, refusals)
        self._witness = witness

    def open(self, link: Link, frame: bytes) -> Opened | None:
        """The message in *frame*; None: it was refused."""
        opened = super().open(link, frame)
        if opened is None and link.peer.replica_id is not None and self._witness.is_watched:
            self._witness.refuses(frame, link.peer.replica_id, self._authenticator)
        return opened
