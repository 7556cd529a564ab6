"""The client's rules for one session with one outstanding request (OSDI'99 4.1). Pure.

A request goes to the replica that is probably the primary. If no answer comes in time, or the link to it is lost,
the request goes to all. A result is believed once enough replicas vouch for it (`client.votes`), so that at least
one correct replica does (B13).

**Steps.** A session is opened by an ordered request of its own. So what is outstanding is either an `OPENING` or the
caller's `REQUEST`. `_RULES` says what follows from each outcome in each step.

**Never twice.** A cluster keeps only the sessions of a client that were used last. "Session closed" leaves open whether
an earlier copy of the request was executed (C3), so the request fails. "Session expired" says that none was, so the
caller may send it again (SESS-3).

**Timestamps** of openings, and of requests after idling, come from the wall clock, with random bits below it. If that
of an opening is too old (STALE), the session is opened with a larger one.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from quorate.auth.authenticator import ClientAuthenticator
from quorate.client.openings import NUMBER_MAX, Openings, Views, number_of
from quorate.client.outstanding import Outstanding, Step
from quorate.client.pacing import MAKING_SHARE, FixedPacing
from quorate.client.pacing import first_interval_of as first_interval_of
from quorate.client.request_sizes import check_size, first_that_fit
from quorate.client.silence import Reach, explain
from quorate.client.votes import Ballot, Results
from quorate.config import ClusterConfiguration
from quorate.core.estimates import BLOCK_BYTES, SAMPLE_BYTES
from quorate.core.quorum import designated_of, primary_of, quorums_of
from quorate.errors import PermissionDenied, RequestFailed, RequestRefused
from quorate.messages.digests import results_bytes
from quorate.messages.protocol import SEPARATE_BYTES, Outcome, Reply, Request

IDLE_MICROSECONDS: Final = 2_000_000
"""Idle time after which a session may have been closed."""
_SPREAD: Final = 1 << 20
"""Range of the random offset that separates the opening timestamps of processes sharing a key."""
_BACK_OFF_MAX: Final = 16
"""Maximum retransmission interval, as a multiple of the first."""
SIGNED_AFTERWARDS: Final = 100
"""Number of new requests that are signed after a retransmission, as replicas may be rejecting the MACs (REQ-3)."""
RESULTS_LOST: Final = (
    "the request was executed, but the replicas no longer have its large result, for example since they were restarted "
    "or replaced before it arrived: call again only if the operation is idempotent"
)


class SendRequest(NamedTuple):
    """Send this frame to these replicas."""

    receivers: tuple[int, ...]
    frame: bytes
    needs_primary: bool = False
    """Whether prompt ordering depends on the primary's copy: it is the only one, or the request is large and backups
    delay forwarding it (SEP-4)."""


class Completed(NamedTuple):
    """The results of the request's operations, in their order. A result is None if the service failed, or if the
    client may only read and the operation may have changed something. If there are fewer results than operations,
    the others were not executed: the reply or budget was used up, they no longer fit (EXEC-3), the key may have no
    concurrent calls (STUCK-8), or the session expired.
    """

    results: Results
    outcome: int = Outcome.EXECUTED
    """READ_ONLY and DISK_FULL say why results are None. ABORTED says that the last result's operation was dropped."""


class Failed(NamedTuple):
    """The request failed without a trusted result."""

    error: RequestFailed
    results_lost: bool = False


SessionEffect = SendRequest | Completed | Failed


class Loan(NamedTuple):
    """A request delegated to the native sender (`Session.lend`)."""

    request: tuple[int, int, int]
    """The request's session and timestamp, and the estimated current view."""
    primary: int
    goes_to_all: bool
    """Whether to send it to the backups too."""


class Session:
    """One session of a client. It has one request at a time, and each is executed at most once.

    Times are monotonic microseconds. `first_open_timestamp` is the wall clock, in `ticks` to the microsecond. A
    caller with randomness puts random bits below the microseconds (`known.opening_timestamp`), as openings with
    equal timestamps get the same session. `first_timestamp` is that of the first request. It is random too: if two
    processes share a session after all, neither takes the answer to the other's request for its own."""

    def __init__(
        self,
        authenticator: ClientAuthenticator,
        configuration: ClusterConfiguration,
        first_open_timestamp: int,
        first_timestamp: int = 1,
        ticks: int = 1,
        pacing: FixedPacing | None = None,
    ) -> None:
        self._authenticator = authenticator
        self._pacing = pacing or FixedPacing(configuration)
        self._use(configuration)
        self._openings = Openings(first_open_timestamp, 1 + (first_timestamp - 1) % _SPREAD, ticks)
        self._next_timestamp = first_timestamp
        self._session: int | None = None
        self._announced_links = 0
        self._last_used = 0
        self._operations: tuple[bytes, ...] | None = None
        self._outstanding: Outstanding | None = None
        self._effects: list[SessionEffect] = []
        self._to_sign = 0
        """Number of upcoming requests to sign regardless of the policy."""
        self._lent_at: int | None = None
        """When the current request was delegated to the native sender, or None if it was not."""
        self._lent_until = 0
        """When Python takes over a natively sent request that has no answer. Only then is its size considered."""
        self._results_due: int | None = None
        """Deadline for the full results, once enough replicas agree on their digest."""
        self._unreliable: set[int] = set()
        """Replicas that failed to send full results when last designated. They are not waited for (DIG-4)."""

    def _use(self, configuration: ClusterConfiguration) -> None:
        self._configuration = configuration
        self._quorums = quorums_of(configuration.replica_count)
        self._everyone = tuple(range(configuration.replica_count))
        self._longest_interval = _BACK_OFF_MAX * first_interval_of(configuration)
        self._views = Views(configuration.replica_count, configuration.first_view)

    # ------------------------------------------------------------------------------------------- questions

    @property
    def is_idle(self) -> bool:
        """Whether a new request may begin."""
        return self._operations is None and self._lent_at is None

    @property
    def is_opening(self) -> bool:
        """Whether the session is still being opened."""
        return self._outstanding is not None and self._outstanding.step is Step.OPENING

    @property
    def primary(self) -> int:
        """The replica that is probably the primary."""
        return primary_of(self._views.believed, self._quorums.replica_count)

    def needs_opening(self) -> bool:
        """Whether the next request has to open a session first."""
        return self._session is None

    @property
    def awaited(self) -> tuple[int, int]:
        """Session and timestamp of the current request."""
        assert self._outstanding is not None
        return self._outstanding.request.session, self._outstanding.request.timestamp

    def awaits(self, session: int, timestamp: int) -> bool:
        """Whether a reply of this session and timestamp may be of use."""
        outstanding = self._outstanding
        if outstanding is None and self._lent_at is None:
            return False
        if outstanding is None:
            return (session, timestamp) == (self._session, self._next_timestamp - 1)
        return outstanding.request.timestamp == timestamp and outstanding.request.session == session

    def unanswered_by(self, replica: int) -> bytes:
        """The current request's frame, or nothing if this replica has answered it."""
        return sent.frame if (sent := self._outstanding) and not sent.votes.has_heard(replica) else b""

    def explain(self, reach: Reach) -> str:
        """Why the current request has no answer yet (`client.silence`)."""
        votes = None if self._outstanding is None else self._outstanding.votes
        return explain(reach) if votes is None else explain(reach, len(votes), votes.are_alike())

    def next_deadline(self) -> int | None:
        """Return when `settle` must be called even without input, or None."""
        if self._lent_at is not None:
            return self._results_due or self._lent_until
        return None if self._outstanding is None else self._outstanding.next_deadline()

    # ---------------------------------------------------------------------------------------------- inputs

    def begin(self, operations: tuple[bytes, ...], now: int) -> None:
        """Have *operations* executed, together and in this order. Raises RequestRefused if they cannot be sent."""
        if self._operations is not None:
            raise RuntimeError("a session has one outstanding request: wait for it, or abandon it")
        check_size(self._configuration, operations)
        self._operations = operations
        if self.needs_opening():
            self._open(now)
        else:
            self._request(now)

    def administer(self, operations: tuple[bytes, ...], now: int) -> None:
        """Start a request with administrative *operations* on the access table. They are idempotent, so they are resent
        as a new request if their outcome is unknown."""
        if self._operations is not None:
            raise RuntimeError("a session has one outstanding request: wait for it, or abandon it")
        check_size(self._configuration, operations)
        self._operations = operations
        self._administer(now)

    def receive(self, reply: Reply, now: int) -> None:
        """Record an authenticated reply. Call `settle` afterwards."""
        if reply.replica >= self._quorums.replica_count:
            return
        self._views.state(reply.replica, reply.view)
        if self._outstanding is not None and self.awaits(reply.session, reply.timestamp):
            self._outstanding.take(reply)

    def believe(self, ballot: Ballot, voters: Iterable[tuple[int, int, bool]], now: int) -> None:
        """Complete the current request with an agreed outcome, whose replies the native extension has counted.

        *voters* holds (replica, view, whether it sent full results) for each replica that answered.
        """
        if self._outstanding is not None:
            whole = set()
            for replica, view, has_results in voters:
                self._views.state(replica, view)
                if has_results:
                    whole.add(replica)
            self._conclude(self._outstanding, ballot, self._outstanding.designated in whole, now)

    def link_changed(self, replica: int, now: int) -> None:
        """Handle a link opening or closing: messages in transit on it are presumed lost."""
        if replica == self.primary:
            self.primary_lost(now)
        if self._outstanding is not None and replica == self._outstanding.designated:
            self._unreliable.add(replica)

    def primary_lost(self, now: int) -> None:
        """Schedule an immediate broadcast, because the primary's link changed or is missing.

        Replicas that have the request get it again, since a repeat makes them forward a large one (SEP-4). For a very
        large request that all have, repeating it to one backup is enough.
        """
        if self._outstanding is not None:
            self._outstanding.deadline, self._outstanding.has_lost_primary = now, True

    def follow(self, configuration: ClusterConfiguration, now: int) -> None:
        """Switch to a newer configuration; the authenticator must switch first. The session survives this. Any pending
        request is resent to the new replicas, and its earlier replies no longer count."""
        self._use(configuration)
        self._pacing.follow(configuration)
        self._unreliable.clear()
        if (sent := self._outstanding) is None:
            return
        assert self._operations is not None
        if sent.step is Step.OPENING and first_that_fit(configuration, self._operations) != self._operations:
            self._operations = self._outstanding = None
            self._effects.append(Completed(()))
        else:
            self._send_to_next_group(sent, now)

    def _send_to_next_group(self, sent: Outstanding, now: int) -> None:
        """Resend the current request after a reconfiguration, without the trailing operations that no longer fit.
        It keeps its timestamp, so only one version is executed (REQ-2). The number of results tells which operations
        remain (EXEC-3). An access change that no longer fits fails."""
        request, frame = sent.request, self._authenticator.seal(sent.request, True)
        if len(frame) > self._configuration.settings.request_bytes_max:
            operations = first_that_fit(self._configuration, request.operations)
            if not operations and sent.step is Step.ACCESS:  # an empty request would open a session
                self._outstanding = None
                self._fail("request_bytes_max was lowered while the request was on its way: outcome unknown")
                return
            request = Request(request.client, request.session, request.timestamp, operations)
            frame = self._authenticator.seal(request, True)
        self._wait_for(sent.step, request, frame, True, now).votes.keep_results_of(sent.votes)
        self._effects.append(SendRequest(self._everyone, frame))

    def abandon(self) -> None:
        """Give up the current request. It may still be executed; it is never sent again."""
        self._operations = self._lent_at = self._results_due = None
        self._outstanding = None
        self._effects.clear()

    def settle(self, now: int) -> list[SessionEffect]:
        """Process the replies, then the timers, and return the resulting effects."""
        while self._outstanding is not None:
            ballot = self._outstanding.votes.certified()
            if ballot is None:
                self._ask_for_results(self._outstanding, now)
                self._retransmit_when_due(self._outstanding, now)
                break
            has_designated = self._outstanding.votes.has_whole(self._outstanding.designated)
            self._conclude(self._outstanding, ballot, has_designated, now)
        effects, self._effects = self._effects, []
        return effects

    # -------------------------------------------------------------------------------------------- lending

    def lend(self, now: int) -> Loan | None:
        """Delegate the next request to an external sender, which also delivers its results.

        End the delegation with `give_back` on success, or else with `take_back`. Returns None if the request must go
        through `begin`.
        """
        if self._session is None or self._to_sign or self._pacing.results_time(now):
            return None
        timestamp, client = self._timestamp_at(now), self._authenticator.client_id
        if self._unreliable:
            designated = designated_of(client, self._session, timestamp, self._quorums.replica_count)
            if designated in self._unreliable:
                return None
        self._next_timestamp = timestamp + 1
        self._lent_at, self._lent_until = now, now + self._pacing.interval()
        goes_to_all = self._goes_to_all(Step.REQUEST, now)
        return Loan((self._session, timestamp, self._views.believed), self.primary, goes_to_all)

    def await_results(self, now: int) -> None:
        """Set the deadline for a natively sent request's full results, at twice the digests' latency (DIG-1)."""
        if self._lent_at is not None and self._results_due is None:
            self._results_due = min(2 * now - self._lent_at, self._lent_until)

    def give_back(self, now: int) -> None:
        """Record that the native sender has completed the request delegated by `lend`."""
        if self._lent_at is not None:
            self._pacing.answered(self._lent_at, 0, now)
        self.abandon()
        self._last_used = now

    def take_back(self, operations: tuple[bytes, ...]) -> None:
        """Take over the request delegated to the native sender, if any, as if this session had sent it."""
        if self._lent_at is None or self._session is None:
            return
        began, self._lent_at = self._lent_at, None
        self._operations = operations
        request = Request(self._authenticator.client_id, self._session, self._next_timestamp - 1, operations)
        self._wait_for(Step.REQUEST, request, self._authenticator.seal(request), False, began)
        if self._outstanding is not None:
            self._outstanding.whole_due, self._results_due = self._results_due, None

    def repeat(self, now: int) -> None:
        """Resend the request from Python because the native sender's copy did not reach the primary."""
        if self._outstanding is not None:
            self._effects.append(self._first_copy(self._outstanding.step, self._outstanding.frame, now))

    def _conclude(self, outstanding: Outstanding, ballot: Ballot, has_designated: bool, now: int) -> None:
        """Apply the agreed answer to the current request.

        The designated replica counts as reliable again if it sent the results in time, or if they were too large for a
        slow link to deliver in time.
        """
        size = results_bytes(ballot.results)
        if size >= SAMPLE_BYTES or (has_designated and (outstanding.whole_due is None or now <= outstanding.whole_due)):
            self._unreliable.discard(outstanding.designated)
        self._pacing.answered(outstanding.began, len(outstanding.frame), now, size)
        rule = _RULES.get((outstanding.step, ballot.outcome), Session._on_unexpected)
        rule(self, ballot, now)
        if self._outstanding is outstanding:  # otherwise the rule has sent another request
            self._outstanding = None

    # --------------------------------------------------------------------------------------------- sending

    def _open(self, now: int) -> None:
        self._session = None
        timestamp = self._openings.next(now)
        if timestamp > NUMBER_MAX:
            self._fail(f"the client {self._name()} has used up its opening timestamps: give it a new key")
            return
        self._send(Step.OPENING, Request(self._authenticator.client_id, 0, timestamp, ()), now)

    def _timestamp_at(self, now: int) -> int:
        """Return the next request timestamp. After idling it jumps to the clock, above closed sessions' (SESS-3)."""
        if now - self._last_used >= IDLE_MICROSECONDS:
            return max(self._next_timestamp, self._openings.next(now))
        return self._next_timestamp

    def _request(self, now: int) -> None:
        assert self._session is not None
        assert self._operations is not None
        timestamp = self._timestamp_at(now)
        self._next_timestamp = timestamp + 1
        request = Request(self._authenticator.client_id, self._session, timestamp, self._operations)
        self._send(Step.REQUEST, request, now)

    def _administer(self, now: int) -> None:
        assert self._operations is not None
        timestamp = self._openings.next(now)
        self._send(Step.ACCESS, Request(self._authenticator.client_id, 0, timestamp, self._operations), now)

    def _send(self, step: Step, request: Request, now: int) -> None:
        is_signed = self._to_sign > 0
        self._to_sign = max(0, self._to_sign - 1)
        frame = self._authenticator.seal(request, is_signed)
        self._wait_for(step, request, frame, is_signed, now)
        self._effects.append(self._first_copy(step, frame, now))

    def _wait_for(self, step: Step, request: Request, frame: bytes, is_signed: bool, began: int) -> Outstanding:
        has_path, results_time = self._configuration.settings.read_only_path, self._pacing.results_time(began)
        interval = self._pacing.interval(len(frame)) + results_time // MAKING_SHARE
        self._outstanding = Outstanding(step, request, frame, is_signed, self._quorums, has_path, began, interval)
        if len(frame) >= BLOCK_BYTES and self._configuration.settings.separate_requests:
            self._outstanding.sent_to_all = began
        if results_time or self._outstanding.sent_to_all is not None:
            self._outstanding.progress = (0,) * len(self._everyone)
        return self._outstanding

    def _first_copy(self, step: Step, frame: bytes, now: int) -> SendRequest:
        """Send a request to the presumed primary, or to all if it is large (SEP-1) or `_goes_to_all` selects it."""
        settings = self._configuration.settings
        is_separate = settings.separate_requests and len(frame) > SEPARATE_BYTES
        if not self._goes_to_all(step, now) and not is_separate:
            return SendRequest((self.primary,), frame, needs_primary=True)
        return SendRequest(self._everyone, frame, needs_primary=is_separate)

    def _goes_to_all(self, step: Step, now: int) -> bool:
        """Whether to broadcast: so backups can time the primary (TIMER-5), or as a link's first request (SESS-5)."""
        is_sample = step is Step.REQUEST and self._pacing.samples(self._views.believed, now)
        announced = self._announced_links if step is Step.REQUEST else 0
        self._announced_links = self._pacing.links_opened if step is Step.REQUEST else 0
        return announced < self._pacing.links_opened or is_sample

    def _ask_for_results(self, outstanding: Outstanding, now: int) -> None:
        """DIG-4: ask all replicas, once, for the full results. Used when the digest is agreed but the designated
        replier sent no results, or wrong ones. This does not force a signature."""
        if not outstanding.lacks_results(now):
            return
        designated = outstanding.designated
        may_come = designated not in self._unreliable and not outstanding.votes.has_heard(designated)
        if may_come and outstanding.whole_due is not None and now < outstanding.whole_due:
            return
        sender = designated if outstanding.sent_to_all is None else None
        if may_come and outstanding.is_on_its_way(self._pacing, now, sender):
            outstanding.whole_due = outstanding.deadline = now + self._pacing.interval()
            return
        self._unreliable.add(designated)
        outstanding.was_asked_whole = True
        self._send_again(outstanding, now)

    def _send_again(self, outstanding: Outstanding, now: int) -> None:
        receivers, backups = self._everyone, [replica for replica in self._everyone if replica != self.primary]
        is_known_to_all = outstanding.sent_to_all is not None and len(outstanding.frame) >= BLOCK_BYTES
        if outstanding.has_lost_primary and is_known_to_all and backups:
            receivers = (self.primary, backups[outstanding.request.timestamp % len(backups)])
        outstanding.sent_to_all, outstanding.has_lost_primary = now, False
        outstanding.progress = self._pacing.progress()
        outstanding.deadline = now + outstanding.interval
        self._effects.append(SendRequest(receivers, outstanding.frame))

    def _retransmit_when_due(self, outstanding: Outstanding, now: int) -> None:
        """Retransmit an overdue request to all replicas, with exponential backoff (OSDI'99 4.1). This and the next
        requests are signed, as some replicas may no longer accept this client's MACs (REQ-3)."""
        if now >= outstanding.deadline and outstanding.is_on_its_way(self._pacing, now):
            outstanding.deadline = now + self._pacing.interval()
        if now >= outstanding.deadline:
            if outstanding.end_round(self._quorums.quorum):
                self._outstanding = None
                self._fail(RESULTS_LOST, results_lost=True)
                return
            if not outstanding.is_signed:
                outstanding.frame = self._authenticator.seal(outstanding.request, True)
                outstanding.is_signed = True
            if self._configuration.settings.request_authentication == "mac":
                self._to_sign = SIGNED_AFTERWARDS
            self._send_again(outstanding, now)
            outstanding.interval = max(outstanding.interval, min(2 * outstanding.interval, self._longest_interval))

    # ------------------------------------------------------------------------------------------ conclusions

    def _on_opened(self, ballot: Ballot, now: int) -> None:
        number = number_of(ballot.results)
        if number is None:
            self._on_unexpected(ballot, now)
            return
        self._session = number
        self._last_used = now
        self._request(now)

    def _on_stale_opening(self, ballot: Ballot, now: int) -> None:
        """Reopen the session with a larger timestamp, because the replicas have seen a later opening."""
        if self._passed_by(ballot, now):
            self._open(now)

    def _on_executed(self, ballot: Ballot, now: int) -> None:
        assert self._operations is not None
        if len(ballot.results) > len(self._operations):
            self._on_unexpected(ballot, now)
            return
        self._last_used = now
        self._operations = None
        self._effects.append(Completed(ballot.results, ballot.outcome))

    def _on_administered(self, ballot: Ballot, now: int) -> None:
        self._operations = None
        self._effects.append(Completed(ballot.results))

    def _on_stale_access(self, ballot: Ballot, now: int) -> None:
        """Retry with a larger timestamp, because another process with this key used session 0."""
        if self._passed_by(ballot, now):
            self._administer(now)

    def _passed_by(self, ballot: Ballot, now: int) -> bool:
        """After a STALE reply, raise session 0's timestamp above the reported one. If none is given, return False."""
        number = number_of(ballot.results)
        if number is None:
            self._on_unexpected(ballot, now)
            return False
        self._openings.pass_by(number)
        return True

    def _on_no_administrator(self, ballot: Ballot, now: int) -> None:
        self._operations = None
        self._effects.append(Failed(PermissionDenied(f"the client {self._name()} has no administrator rights")))

    def _on_expired(self, ballot: Ballot, now: int) -> None:
        self._session = self._operations = None
        self._effects.append(Completed(()))

    def _on_closed(self, ballot: Ballot, now: int) -> None:
        """Fail the request: its session is closed, and an earlier copy may have been executed."""
        self._fail(
            "the session was closed while the request was on its way: outcome unknown, it is not sent again; "
            "raise sessions_per_client, or give each process a key of its own"
        )

    def _on_stale_request(self, ballot: Ballot, now: int) -> None:
        """Fail the request: another process executed a later timestamp in this session."""
        self._fail(
            "another process used this session: outcome unknown, the request is not sent again; "
            "give every process a key of its own"
        )

    def _on_denied(self, ballot: Ballot, now: int) -> None:
        self._fail(f"the cluster does not admit the client {self._name()}: an administrator has to add it")

    def _on_unexpected(self, ballot: Ballot, now: int) -> None:
        self._fail(
            f"the replicas answered in a way that this version does not know (outcome {ballot.outcome}): "
            "outcome unknown; use the client of the replicas' version"
        )

    def _fail(self, text: str, *, results_lost: bool = False) -> None:
        """Fail the request, and discard its session."""
        self._session = None
        self._operations = None
        self._effects.append(Failed(RequestRefused(text), results_lost))

    def _name(self) -> str:
        return self._authenticator.client_id.hex()


_RULES: Final[dict[tuple[Step, int], Callable[[Session, Ballot, int], None]]] = {
    (Step.OPENING, Outcome.SESSION_OPENED): Session._on_opened,
    (Step.OPENING, Outcome.STALE): Session._on_stale_opening,
    (Step.OPENING, Outcome.DENIED): Session._on_denied,
    (Step.REQUEST, Outcome.EXECUTED): Session._on_executed,
    (Step.REQUEST, Outcome.READ_ONLY): Session._on_executed,
    (Step.REQUEST, Outcome.ABORTED): Session._on_executed,
    (Step.REQUEST, Outcome.DISK_FULL): Session._on_executed,
    (Step.REQUEST, Outcome.SESSION_CLOSED): Session._on_closed,
    (Step.REQUEST, Outcome.SESSION_EXPIRED): Session._on_expired,
    (Step.REQUEST, Outcome.STALE): Session._on_stale_request,
    (Step.REQUEST, Outcome.DENIED): Session._on_denied,
    (Step.ACCESS, Outcome.EXECUTED): Session._on_administered,
    (Step.ACCESS, Outcome.STALE): Session._on_stale_access,
    (Step.ACCESS, Outcome.DENIED): Session._on_no_administrator,
}
"""The handler for each (step, outcome). Any other pair is unexpected."""
