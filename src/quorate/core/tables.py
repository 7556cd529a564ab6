"""The core's replicated tables: all replicated state apart from the service's.

They are the client table (exactly-once execution, OSDI'99 4.1), the access table, the members, the approvals, the
recoveries, the disk reports, the penalties, the agreed time and the seed. Every checkpoint's digest covers them
(ACCESS-5, EPOCH-4, MEMBER-1).
Views, replica ids and MACs are not in them, as these differ between correct replicas (facts 1.3).
"""

from __future__ import annotations

from hashlib import sha256
from typing import Final, NamedTuple

import msgspec
from msgspec import Struct

from quorate import features
from quorate.contract.authority import Authority
from quorate.contract.headroom import Headroom
from quorate.core.access import AccessTable, access_digest
from quorate.core.administration import administer
from quorate.core.agreed_time import AgreedTime
from quorate.core.approvals import Approvals
from quorate.core.disk_table import DiskReport, DiskTable, report_in
from quorate.core.members import Members
from quorate.core.penalties import Penalties
from quorate.core.recoveries import Recoveries
from quorate.core.sessions import IDLE_MAX, SessionHistory, Timestamps, sessions_max
from quorate.errors import MalformedMessage, UnknownStateFormat
from quorate.messages.access import (
    STATE_FORMAT,
    Refused,
    encode_access,
)
from quorate.messages.codec import decode_as
from quorate.messages.digests import WHOLE_BYTES_MAX, encoded_bytes, reply_digest, results_bytes
from quorate.messages.protocol import REQUESTS_MAX, ClientId, Digest, Natural, Outcome, Request

Results = tuple[bytes | None, ...]
KEPT_BYTES_MAX: Final = 4096
"""Maximum size of the results in a session's row. Larger ones are replaced by their digest (REQ-5)."""
CLIENT_BYTES_MAX: Final = 64 * KEPT_BYTES_MAX
"""Maximum bytes of a client's latest large results in a checkpoint. Older ones are kept as digests (SESS-4)."""
GENESIS_SEED: Final = sha256(b"quorate seed").digest()


def next_seed(seed: bytes, sequence_number: int, digest: bytes) -> bytes:
    """Extend the hash chain over all batches, which also seeds the services' random numbers."""
    return sha256(seed + sequence_number.to_bytes(8, "big") + digest).digest()


class SessionRow(Struct, array_like=True):
    """A session's last executed request and its reply."""

    timestamp: int
    outcome: int
    results: Results | bytes
    """The results, or their digest if they are large. Format 1 of the state always has the results."""
    request: bytes = b""
    """The request's digest. It and the next two fields are for receipts, and are set from state format 4 on."""
    sequence_number: int = 0
    time: int = 0

    def stored(self) -> SessionRow | tuple[int, int, Results | bytes]:
        """Return the row as a checkpoint stores it. Without a digest or time it has the layout of older formats."""
        return self if self.request or self.time else (self.timestamp, self.outcome, self.results)


class ClientRow(Struct, array_like=True):
    """A client's sessions, the least recently used first, and the request of session 0 with the largest timestamp."""

    opening: SessionRow
    sessions: dict[int, SessionRow]
    history: SessionHistory | None = None
    """None until the client opens a session in state format 4."""


class _StoredRow(Struct, array_like=True):
    opening: SessionRow
    sessions: list[tuple[int, SessionRow]]
    history: SessionHistory | None = None


def row_digest(client: bytes, encoded: bytes) -> bytes:
    """The digest of a client's row."""
    return sha256(client + encoded).digest()


class TablesSnapshot(Struct, frozen=True, array_like=True):
    """The tables at a checkpoint."""

    time: Natural
    seed: Digest
    rows: dict[ClientId, bytes]
    access: bytes
    recoveries: bytes = b""
    state_format: Natural = 1
    proposed_time: Natural = 0
    """See `AgreedTime`."""
    members: bytes = b""
    approvals: bytes = b""
    disks: bytes = b""
    penalties: bytes = b""

    def digest(self, row_digests: dict[bytes, bytes] | None = None) -> bytes:
        """Return the tables' digest, which a CHECKPOINT's digest covers.

        Fields added after format 1 are hashed only if present. Rows are hashed in key order; pass *row_digests* if they
        are already computed.
        """
        if row_digests is None:
            row_digests = {client: row_digest(client, encoded) for client, encoded in self.rows.items()}
        hashed = sha256(b"quorate tables" + self.time.to_bytes(8, "big") + self.seed + access_digest(self.access))
        if self.recoveries:
            hashed = sha256(b"quorate recoveries" + hashed.digest() + sha256(self.recoveries).digest())
        if self.state_format >= features.FORMAT_IN_CHECKPOINTS:
            agreed = self.state_format.to_bytes(8, "big") + self.proposed_time.to_bytes(8, "big")
            hashed = sha256(b"quorate state format" + hashed.digest() + agreed)
        if self.members:
            hashed = sha256(b"quorate membership table" + hashed.digest() + sha256(self.members).digest())
        if self.approvals:
            hashed = sha256(b"quorate approvals" + hashed.digest() + sha256(self.approvals).digest())
        if self.disks:
            hashed = sha256(b"quorate disks" + hashed.digest() + sha256(self.disks).digest())
        if self.penalties:
            hashed = sha256(b"quorate penalties" + hashed.digest() + sha256(self.penalties).digest())
        for client in sorted(row_digests):
            hashed.update(row_digests[client])
        return hashed.digest()


class Verdict(NamedTuple):
    """The client table's decision on whether to execute a request."""

    is_new: bool
    outcome: int
    results: Results | bytes
    """The results of a request that was executed before, or their digest if they are large."""


class ReplicatedTables:
    """The client table, the access table, the last agreed time in microseconds, and the seed."""

    def __init__(
        self,
        access: AccessTable,
        sessions_per_client: int,
        recoveries: Recoveries | None = None,
        state_format: int = STATE_FORMAT,
        members: Members | None = None,
        approvals_needed: int = 1,
        headroom: Headroom | None = None,
    ) -> None:
        """Create the tables. Without *members* they cannot execute reconfigurations."""
        self._members = members
        self.is_multi_party = False
        self.approvals: Final = Approvals(approvals_needed)
        self.access: Final = access
        self.penalties: Final = Penalties()
        self.recoveries: Final = recoveries or Recoveries()
        self.disks: Final = DiskTable(() if members is None else members.keys, headroom)
        self.state_format = state_format
        """The format of the replicated state (FORMAT-1): how operations are executed, and what a checkpoint holds."""
        self._sessions_per_client = sessions_per_client
        self.agreed_time = AgreedTime(0)
        self.seed = GENESIS_SEED
        self._rows: dict[bytes, ClientRow] = {}
        self._encoded: dict[bytes, bytes] = {}
        self._digests: dict[bytes, bytes] = {}
        self._changed: set[bytes] = set()

    @property
    def members(self) -> Members:
        """The membership table."""
        assert self._members is not None
        return self._members

    @property
    def time(self) -> int:
        """The agreed time, in microseconds since 1970."""
        return self.agreed_time.now

    def time_until(self, deadline: int | None, wall: int) -> int | None:
        """Return the microseconds until a tick is needed, for the service's deadline (TIME-2) or to advance the agreed
        time (TIME-3). None: never."""
        time, state_format = self.agreed_time, self.state_format
        wait = time.until_tick(wall) if time.proposed and state_format >= features.CLOCK_JUMPS else None
        if deadline is None:
            return wait
        is_halted = state_format >= features.TIME_AFTER_CLOCK_ERRORS and time.is_halted(wall)
        left = 0 if is_halted else max(0, deadline - time.after(wall, state_format).now)
        return left if wait is None else min(left, wait)

    def advance(self, proposed_time: int, sequence_number: int, digest: bytes) -> None:
        """Advance the agreed time (TIME-1, TIME-3) and the seed at the start of a batch."""
        self.agreed_time = self.agreed_time.after(proposed_time, self.state_format)
        self.seed = next_seed(self.seed, sequence_number, digest)

    def disk_report(self, request: Request) -> DiskReport | None:
        """Return the disk report in a member's request, if the state format supports it."""
        is_member = self.recoveries.replica_of(request.client) is not None
        return report_in(request) if is_member and self.state_format >= features.DISK_ALARM else None

    def may_use(self, client: bytes) -> bool:
        """Whether this client is in the access table and not revoked."""
        return self.access.grant(client) is not None

    def may_administer(self, client: bytes) -> bool:
        """Whether the client may change the access table (ACCESS-1)."""
        grant = self.access.grant(client)
        return grant is not None and grant.is_administrator

    def may_audit(self, client: bytes) -> bool:
        """ACCESS-10: whether the client may read these tables and make backups."""
        grant = self.access.grant(client)
        return grant is not None and (grant.is_administrator or grant.is_auditor)

    def govern(self, authority: Authority | None, *, is_multi_party: bool) -> None:
        """Apply the setting `multi_party`, and connect the service's *authority* to these tables."""
        self.is_multi_party = is_multi_party
        if authority is not None:
            authority.is_multi_party, authority.find = is_multi_party, self.access.find
            authority.has_permit, authority.use_permit = self.approvals.has_permit, self.approvals.use_permit
            authority.save_permits, authority.lift_penalties = self.approvals.save_permits, self.penalties.lift

    def session(self, client: bytes, session: int) -> SessionRow | None:
        """The row of a session."""
        row = self._rows.get(client)
        return None if row is None else row.sessions.get(session)

    def session_count(self) -> int:
        """How many sessions are open."""
        return sum(len(row.sessions) for row in self._rows.values())

    def judge(self, request: Request) -> Verdict:
        """EXEC-2: whether a request of an open session is to be executed. If not, the verdict says how it is
        answered.
        """
        if not self.may_use(request.client):
            return Verdict(False, Outcome.DENIED, ())
        row = self.session(request.client, request.session)
        if row is None:
            history = self._rows[request.client].history if request.client in self._rows else None
            is_expired = history is not None and history.was_never_executed(request.session, request.timestamp)
            return Verdict(False, Outcome.SESSION_EXPIRED if is_expired else Outcome.SESSION_CLOSED, ())
        if request.timestamp > row.timestamp:
            return Verdict(True, Outcome.EXECUTED, ())
        if request.timestamp == row.timestamp:
            return Verdict(False, row.outcome, row.results)
        return Verdict(False, Outcome.STALE, ())

    def record(
        self, request: Request, outcome: int, results: Results, request_digest: bytes = b"", sequence_number: int = 0
    ) -> bytes | None:
        """Store an executed request's reply, and mark its session as most recently used. If the results are large,
        store and return only their digest (REQ-5)."""
        sessions = self._rows[request.client].sessions
        row = sessions.pop(request.session)
        row.timestamp = request.timestamp
        row.outcome = outcome
        if self.state_format >= features.RECEIPTS:
            row.request, row.sequence_number, row.time = request_digest, sequence_number, self.time
        is_large = self.state_format >= features.LARGE_RESULTS_BY_DIGEST and results_bytes(results) > KEPT_BYTES_MAX
        digest = reply_digest(outcome, results) if is_large else None
        row.results = results if digest is None else digest
        sessions[request.session] = row
        self._changed.add(request.client)
        return digest

    def open_session(self, request: Request, sequence_number: int, index: int) -> Verdict:
        """SESS-1: open a session. Its id is derived from the sequence number and the request's index in the batch.

        Beyond the limit the least recently used session is closed. So no opening may be executed twice: replays would
        close the client's live sessions."""
        if not self.may_use(request.client):
            return Verdict(False, Outcome.DENIED, ())
        verdict = self.judge_opening(request)
        if verdict is not None:
            return verdict
        session = sequence_number * REQUESTS_MAX + index
        results = (session.to_bytes(8, "big"),)
        row = self._row_of(request.client)
        if row.history is None and self.state_format >= features.LASTING_SESSIONS:
            row.history = SessionHistory(session, session, Timestamps(row.opening.timestamp, []), Timestamps(0, []))
        self._record_opening(request, Outcome.SESSION_OPENED, results, session)
        row.sessions[session] = SessionRow(0, Outcome.SESSION_OPENED, ())
        limit = self._sessions_per_client if row.history is None else sessions_max(self._sessions_per_client)
        while len(row.sessions) > limit:
            self._close(row, next(iter(row.sessions)))
        return Verdict(True, Outcome.SESSION_OPENED, results)

    def _close(self, row: ClientRow, session: int) -> None:
        closed = row.sessions.pop(session)
        if row.history is not None:
            row.history.closed.add(closed.timestamp, session, sessions_max(self._sessions_per_client))

    def close_idle_sessions(self, previous_checkpoint: int) -> list[tuple[bytes, int]]:
        """SESS-1: close the sessions that were unused for `IDLE_MAX`, and return them with their clients.

        One that was used after *previous_checkpoint* stays, as the time may have jumped."""
        if self.state_format < features.IDLE_SESSIONS_CLOSE:
            return []
        idle, now = [], self.time
        for client, row in self._rows.items():
            for session, last in row.sessions.items():
                if not last.time:  # never used, or only before format 4
                    last.time = now
                    self._changed.add(client)
                elif abs(now - last.time) > IDLE_MAX and last.sequence_number <= previous_checkpoint:
                    idle.append((client, session))
        for client, session in idle:
            self._close(row := self._rows[client], session)
            if row.history is not None:
                row.history.opened.trim(len(row.sessions) + self._sessions_per_client)
            self._changed.add(client)
        return idle

    def change_access(self, request: Request, sequence_number: int, room: int) -> tuple[Verdict, list[bytes]]:
        """ACCESS-1: execute an administrator's operations on the access table, once. Return the verdict, and the
        clients that were revoked.

        *room* is how many bytes the results may have. Results beyond it are left out. A revoked client's sessions
        are closed and its row is dropped. Its key never comes back (ACCESS-2)."""
        if not self.may_audit(request.client):
            return Verdict(False, Outcome.DENIED, ()), []
        verdict = self.judge_opening(request)
        if verdict is not None:
            return verdict, []
        before = self.access.revoked()
        results: list[bytes | None] = []
        for operation in request.operations:
            if self.may_audit(request.client):
                encoded = encode_access(administer(self, request.client, operation, sequence_number))
            else:
                encoded = encode_access(Refused("this client revoked itself"))
            fits = len(encoded) <= room
            results.append(encoded if fits else None)
            room -= len(encoded) if fits else 0
        self._record_opening(request, Outcome.EXECUTED, tuple(results))
        revoked = sorted(self.access.revoked() - before)
        for client in revoked:
            self._rows.pop(client, None)
            self._encoded.pop(client, None)
            self._digests.pop(client, None)
            self._changed.discard(client)
        return Verdict(True, Outcome.EXECUTED, tuple(results)), revoked

    def judge_opening(self, request: Request) -> Verdict | None:
        """SESS-2: return the verdict for a duplicate or stale request of session 0, or None if it should be
        executed."""
        row = self._rows.get(request.client)
        if row is None or request.timestamp > row.opening.timestamp:
            return None
        if request.timestamp == row.opening.timestamp:
            return Verdict(False, row.opening.outcome, row.opening.results)
        if row.history is not None and not request.operations:
            session = row.history.opened.session_at(request.timestamp)
            if session is None and request.timestamp > row.history.opened.floor:
                return None
            if session:
                return Verdict(False, Outcome.SESSION_OPENED, (session.to_bytes(8, "big"),))
        return Verdict(False, Outcome.STALE, (row.opening.timestamp.to_bytes(8, "big"),))

    def _row_of(self, client: bytes) -> ClientRow:
        return self._rows.setdefault(client, ClientRow(SessionRow(0, Outcome.STALE, ()), {}))

    def _record_opening(self, request: Request, outcome: int, results: Results, session: int = 0) -> None:
        row = self._row_of(request.client)
        if request.timestamp >= row.opening.timestamp:
            row.opening = SessionRow(request.timestamp, outcome, results)
        if row.history is not None:
            row.history.last = max(row.history.last, session)
            row.history.opened.add(request.timestamp, session, sessions_max(self._sessions_per_client))
        self._changed.add(request.client)

    def trim_results(self) -> list[tuple[Request, bytes, Results]]:
        """SESS-4: replace each client's cached results beyond `CLIENT_BYTES_MAX` by their digests. Return (request,
        digest, results) for each, to be stored in `LargeResults`."""
        trimmed = []
        size_of = encoded_bytes if self.state_format >= features.IDLE_SESSIONS_CLOSE else results_bytes
        for client in sorted(self._changed):
            if self._rows[client].history is None:
                continue
            room = CLIENT_BYTES_MAX
            for session, row in reversed(self._rows[client].sessions.items()):
                if isinstance(row.results, bytes) or (size := size_of(row.results)) <= WHOLE_BYTES_MAX:
                    continue
                room -= size
                if room < 0:
                    digest = reply_digest(row.outcome, row.results)
                    trimmed.append((Request(client, session, row.timestamp, ()), digest, row.results))
                    row.results = digest
        return trimmed

    def snapshot(self) -> TablesSnapshot:
        """Take a snapshot. Only changed rows are encoded again; the others cost one pointer each."""
        for client in sorted(self._changed):  # a set of bytes has another order in every process
            row = self._rows[client]
            # Sessions as a list: their order, least recently used first, is part of what is agreed.
            fields = (row.opening.stored(), [(session, one.stored()) for session, one in row.sessions.items()])
            encoded = msgspec.msgpack.encode(fields if row.history is None else (*fields, row.history))
            self._encoded[client] = encoded
            self._digests[client] = row_digest(client, encoded)
        self._changed.clear()
        return self._with_rows(dict(self._encoded))

    def digest(self) -> bytes:
        """The digest of the tables at the last snapshot."""
        return self._with_rows({}).digest(self._digests)

    def _with_rows(self, rows: dict[bytes, bytes]) -> TablesSnapshot:
        members = b"" if self._members is None else self._members.encode()
        access, recoveries, time = self.access.encode(), self.recoveries.encode(), self.agreed_time
        newer = self.state_format, time.proposed, members, self.approvals.encode(), self.disks.encode()
        return TablesSnapshot(time.now, self.seed, rows, access, recoveries, *newer, self.penalties.encode())

    def restore(self, snapshot: TablesSnapshot) -> None:
        """Load a snapshot. Raises MalformedMessage if it is damaged, and UnknownStateFormat if a newer version of
        Quorate wrote it.

        A configuration begins with a checkpoint of the one before. The recoveries in it are of other replicas, and of
        votes that do not count any more. So they are left out."""
        if snapshot.state_format > STATE_FORMAT:
            raise UnknownStateFormat(snapshot.state_format, STATE_FORMAT)
        rows: dict[bytes, ClientRow] = {}
        try:
            for client, encoded in snapshot.rows.items():
                stored = msgspec.msgpack.decode(encoded, type=_StoredRow)
                rows[client] = ClientRow(stored.opening, dict(stored.sessions), stored.history)
        except msgspec.DecodeError as error:
            raise MalformedMessage(f"not a row of the client table: {error}") from None
        self.access.restore(snapshot.access)
        self.approvals.restore(snapshot.approvals)
        self.disks.restore(snapshot.disks)
        self.penalties.restore(snapshot.penalties)
        is_present = self._members is None or self._members.restore(snapshot.members)
        self.recoveries.restore(snapshot.recoveries if is_present else b"")
        self.agreed_time = AgreedTime(snapshot.time, snapshot.proposed_time)
        self.seed, self.state_format = snapshot.seed, snapshot.state_format
        self._rows = rows
        self._encoded = dict(snapshot.rows)
        self._digests = {client: row_digest(client, encoded) for client, encoded in snapshot.rows.items()}
        self._changed.clear()


def encode_snapshot(snapshot: TablesSnapshot) -> bytes:
    """Encode a snapshot for the journal. Empty trailing tables are omitted, to match older versions' encoding."""
    end = None if snapshot.penalties else -1 if snapshot.disks else -2 if snapshot.members or snapshot.approvals else -4
    return msgspec.msgpack.encode(msgspec.structs.astuple(snapshot)[:end])


def decode_snapshot(data: bytes) -> TablesSnapshot:
    """Decode a snapshot. Raises MalformedMessage."""
    return decode_as(msgspec.msgpack.Decoder(TablesSnapshot).decode, data, "the tables of a checkpoint")
