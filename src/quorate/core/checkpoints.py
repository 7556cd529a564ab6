"""Checkpoints, stability and garbage collection (OSDI'99 4.3)."""

from __future__ import annotations

from typing import Final

from quorate.core import admission, guard
from quorate.core.backlog import Lease
from quorate.core.context import Core
from quorate.core.ports import Opened
from quorate.core.state import Frozen, HeldCheckpoint, Mode
from quorate.core.tables import TablesSnapshot, encode_snapshot
from quorate.errors import require
from quorate.messages.digests import checkpoint_digest
from quorate.messages.history import History, Interval
from quorate.messages.protocol import Checkpoint
from quorate.messages.records import CheckpointRecord, Forget, StableRecord
from quorate.messages.skips import Skip

STUCK_ROUNDS_MAX: Final = 5
"""Maximum number of STATUS rounds without progress before a replica starts a state transfer."""
CATCH_UP_ROUNDS_MAX: Final = 30
"""Replaces `STUCK_ROUNDS_MAX` while replaying the batches after a state transfer (ST-9). It is higher because STATUS
may be delayed while the fetched state is written."""
DIVERGED: Final = "others vouch for another state than the own; what differs is fetched"
PACE_MAX: Final = 8
"""Maximum number of one-millisecond hashing steps per turn. Used while hashing a checkpoint blocks execution."""
LINGER_TIME: Final = 1_000_000
"""Extra microseconds for which old checkpoints are kept for a state transfer, to cover the longest round trip."""
LINGERING_MAX: Final = 32


def hold(core: Core, sequence_number: int, tables: TablesSnapshot) -> HeldCheckpoint:
    """Checkpoint the current state and hash it synchronously. *tables* are those that the core started with."""
    service_digest = core.service.checkpoint(sequence_number)
    while service_digest is None:
        service_digest = core.service.digest(sequence_number)
    core.tables.disks.restore(tables.disks)  # as in `freeze`
    return keep(core, sequence_number, Frozen(tables, tables.digest()), service_digest)


def keep(core: Core, sequence_number: int, frozen: Frozen, service_digest: bytes) -> HeldCheckpoint:
    """Store and return a checkpoint whose service state has been hashed."""
    digest = checkpoint_digest(service_digest, frozen.digest)
    checkpoint = HeldCheckpoint(digest, service_digest, frozen.tables)
    core.checkpoints.held[sequence_number] = checkpoint
    return checkpoint


def newest(core: Core) -> tuple[int, TablesSnapshot]:
    """Return the latest checkpoint's number and tables, hashed or not. A rollback returns the service to it."""
    if core.checkpoints.hashing is not None:
        sequence_number, frozen = core.checkpoints.hashing
        return sequence_number, frozen.tables
    sequence_number = max(core.checkpoints.held)
    return sequence_number, core.checkpoints.held[sequence_number].tables


def take(core: Core, sequence_number: int) -> None:
    """CP-1: freeze the state every K sequence numbers. It may be hashed while more is executed."""
    require(core.checkpoints.hashing is None, "a checkpoint is taken when the one before is hashed")
    if core.history is not None:
        keep_history(core, core.history, sequence_number)
    for closed in core.tables.close_idle_sessions(sequence_number - core.settings.checkpoint_interval):
        core.large_results.drop(closed)
    for trimmed in core.tables.trim_results():
        core.large_results.put(*trimmed)
    frozen = Frozen(core.tables.snapshot(), core.tables.digest())
    core.checkpoints.hashing = (sequence_number, frozen)
    core.guard.unfrozen, core.meter.interval_work = sequence_number, 0
    freeze(core, sequence_number)


def keep_history(core: Core, history: History, last: int) -> None:
    """BACKUP-3: store the batches since the previous checkpoint."""
    after, tables = newest(core)
    decided = core.log.decided_batches(after, last)
    numbered, is_skipped = enumerate(decided, after + 1), core.guard.attempts.is_skipped
    skipped: dict[int, Skip] = {at: skip for at, (digest, _) in numbered if (skip := is_skipped(at, digest))}
    if len(decided) == last - after:
        history.keep(Interval(after, tables.seed, last, core.tables.seed, skipped), [data for _, data in decided])


def freeze(core: Core, sequence_number: int) -> bool:
    """Have the service freeze its state. Returns whether its digest is known at once. If the service fails, nothing is
    executed until it works again (GUARD-3)."""
    try:
        service_digest = core.service.checkpoint(sequence_number)
    except Exception as error:  # noqa: BLE001 - whatever a service raises
        guard.postpone_checkpoint(core, sequence_number, error)
        return False
    core.guard.unfrozen = None
    # What a service writes in `checkpoint` must not count as growth: a replica that starts from here never sees it.
    core.tables.disks.restore(newest(core)[1].disks)
    if service_digest is not None:
        vouch(core, service_digest)
    return service_digest is not None


def is_taken(core: Core) -> bool:
    """Whether the service has frozen the newest checkpoint, so that its state may change again."""
    return core.checkpoints.hashing is None or core.checkpoints.hashing[0] != core.guard.unfrozen


def has_to_wait(core: Core, sequence_number: int) -> bool:
    """Whether this batch must wait because it ends a checkpoint interval while the previous checkpoint is still being
    hashed, or written to a slow disk. Messages are still handled meanwhile."""
    waits = core.checkpoints.hashing is not None and sequence_number % core.settings.checkpoint_interval == 0
    core.checkpoints.is_late = core.checkpoints.is_late or waits
    return waits


def hash_some(core: Core) -> bool:
    """Hash part of the pending checkpoint. Return whether it is finished."""
    if core.checkpoints.hashing is None or guard.checkpoint_has_to_rest(core) or core.guard.must_restart():
        return False
    sequence_number = core.checkpoints.hashing[0]
    if not is_taken(core):
        return freeze(core, sequence_number) or is_taken(core)
    for _ in range(present_pace(core, sequence_number)):
        try:
            service_digest = core.service.digest(sequence_number)
        except Exception as error:  # noqa: BLE001 - whatever a service raises
            guard.postpone_checkpoint(core, sequence_number, error)
            return False
        if service_digest is not None:
            set_pace(core)
            vouch(core, service_digest)
            return True
    return False


def present_pace(core: Core, sequence_number: int) -> int:
    """Return this turn's hashing step count. It doubles with each quarter of the interval that has passed."""
    if core.checkpoints.is_late:
        return PACE_MAX
    quarters = 4 * (core.last_executed - sequence_number) // core.settings.checkpoint_interval
    return min(core.checkpoints.pace << quarters, PACE_MAX)


def set_pace(core: Core) -> None:
    """Set how fast the next checkpoint is hashed: faster if this one was late, slower if it was early."""
    checkpoints = core.checkpoints
    assert checkpoints.hashing is not None
    if checkpoints.is_late:
        checkpoints.pace = min(2 * checkpoints.pace, PACE_MAX)
    elif 2 * (core.last_executed - checkpoints.hashing[0]) < core.settings.checkpoint_interval:
        checkpoints.pace = max(1, checkpoints.pace - 1)
    checkpoints.is_late = False


def vouch(core: Core, service_digest: bytes) -> None:
    """CP-1: store a checkpoint whose digest is now known, and broadcast its CHECKPOINT."""
    assert core.checkpoints.hashing is not None
    sequence_number, frozen = core.checkpoints.hashing
    core.checkpoints.hashing = core.guard.checkpoint = None
    checkpoint = keep(core, sequence_number, frozen, service_digest)
    tables = encode_snapshot(checkpoint.tables)
    core.persist(CheckpointRecord(sequence_number, checkpoint.digest, checkpoint.service_digest, tables))
    core.trace("checkpoint", sequence_number=sequence_number, digest=checkpoint.digest)
    said = say(core, sequence_number, checkpoint.digest)
    if said is not None:
        record(core, *said)
    else:
        stabilise_if_vouched(core, sequence_number)
    if is_catching_up(core):
        stabilise_passed(core)  # waiting for the peers' next CHECKPOINT would limit it to their pace


def say(core: Core, sequence_number: int, digest: bytes) -> tuple[Checkpoint, bytes] | None:
    """Broadcast CHECKPOINT, and return the message and its frame. A non-voting replica sends none and returns None
    (REC-2)."""
    if core.mode not in (Mode.NORMAL, Mode.VIEW_CHANGE):
        return None
    message = Checkpoint(sequence_number, digest, core.replica_id, core.epoch)
    return message, core.broadcast(message)


def take_back(core: Core) -> None:
    """Drop our own CHECKPOINTs after the state was replaced: the old state may have been corrupt."""
    for votes in core.checkpoints.votes.values():
        votes.pop(core.replica_id, None)
    core.checkpoints.vouchers.forget(core.replica_id)


def on_checkpoint(core: Core, opened: Opened) -> None:
    """Handle CHECKPOINT: remember it as one of its sender's latest, and count it as a vote if it is inside the
    window."""
    message = opened.message
    assert isinstance(message, Checkpoint)
    reason = admission.accept_checkpoint(core, message)
    if reason is not None:
        admission.refuse(core, message, reason)
        return
    record(core, message, opened.frame)


def record(core: Core, message: Checkpoint, frame: bytes) -> None:
    """Record a CHECKPOINT vote, and check whether the checkpoint is now stable.

    A sender's first vote for a number counts, unless a later one matches the local state. Otherwise an equivocating
    replica could keep a checkpoint from becoming stable here although peers can prove it.
    """
    core.checkpoints.vouchers.add(message, frame)
    if is_forgotten(core, message):
        core.checkpoints.forgotten = message.sequence_number
    if not core.log.in_window(message.sequence_number):
        stabilise_passed(core)
        return
    votes = core.checkpoints.votes.setdefault(message.sequence_number, {})
    present = votes.setdefault(message.replica, (message, frame))
    if present[0].digest != message.digest:
        admission.refuse(core, message, "a second vote for another digest")
        held = core.checkpoints.held.get(message.sequence_number)
        if held is not None and held.digest == message.digest:
            votes[message.replica] = (message, frame)
    stabilise_if_vouched(core, message.sequence_number)


def is_forgotten(core: Core, message: Checkpoint) -> bool:
    """Whether a CHECKPOINT shows that this replica runs from an old copy of its records.

    Peers pass on its own CHECKPOINTs in their certificates. It signs one only after storing it, and `reads.promised`
    covers all that is stored, even if that has not been replayed yet.
    """
    is_own = message.replica == core.replica_id and not core.succession.has_lost_votes
    return is_own and message.sequence_number > max(core.last_executed, core.reads.promised)


def stabilise_if_vouched(core: Core, sequence_number: int) -> None:
    """CP-3: make a local checkpoint stable if a quorum of CHECKPOINTs matches it. If f + 1 agree on another digest,
    mark the local state as diverged."""
    held = core.checkpoints.held.get(sequence_number)
    votes = core.checkpoints.votes.get(sequence_number, {})
    if held is None:
        return
    frames = [frame for _, (vote, frame) in sorted(votes.items()) if vote.digest == held.digest]
    if len(frames) >= core.quorums.quorum:
        stabilise(core, sequence_number, tuple(frames))
        return
    others = [vote.digest for vote, _ in votes.values() if vote.digest != held.digest]
    is_damaged = any(others.count(digest) >= core.quorums.weak for digest in set(others))
    if is_damaged and core.diverged_at is None:
        core.diverged_at = sequence_number
        core.refuse("STATE", DIVERGED, core.replica_id)
        core.note("state-diverged", sequence_number=sequence_number)


def stabilise_passed(core: Core) -> None:
    """CP-5: stabilise a lagging replica's newest checkpoint once a quorum, itself included, has sent CHECKPOINTs at or
    above it. Then f + 1 correct replicas have passed that state, although their votes for it are forgotten. Does
    nothing if the local state has diverged.
    """
    newest = max(core.checkpoints.held)
    if newest <= core.log.low_watermark or core.diverged_at is not None:
        return
    frames = [
        frame
        for replica, number, frame in core.checkpoints.vouchers.newest()
        if number > newest or replica == core.replica_id
    ]
    if len(frames) >= core.quorums.quorum:
        stabilise(core, newest, tuple(frames))


def stabilise(core: Core, sequence_number: int, certificate: tuple[bytes, ...]) -> None:
    """CP-4: move the low watermark h to this locally held checkpoint, and discard the log up to it."""
    digest = core.checkpoints.held[sequence_number].digest
    let_linger(core)
    core.backlog.extend(core.log, sequence_number)
    core.log.move_low_watermark(sequence_number)
    if is_catching_up(core):  # the window has room for more decisions
        core.timers.status_due = core.timers.status_forced = core.now
    checkpoints = core.checkpoints
    checkpoints.votes = {number: votes for number, votes in checkpoints.votes.items() if number > sequence_number}
    checkpoints.stable_certificate = certificate
    core.touched = {number for number in core.touched if number > sequence_number} | set(core.log.admit_chosen())
    core.parked = {number for number in core.parked if number > sequence_number}
    release_old(core)
    core.persist(StableRecord(sequence_number, digest, certificate))
    core.persist(Forget(sequence_number))
    core.trace("stable", sequence_number=sequence_number, digest=digest)


def let_linger(core: Core) -> None:
    """ST-2, MEMBER-2: retain the previous stable checkpoint for a while if a replica is looking for one. In a busy
    group each one would be gone before a replica that has received its certificate can request it."""
    checkpoints = core.checkpoints
    is_wanted = core.succession.newcomers or core.now < checkpoints.linger_until
    if is_wanted and len(checkpoints.lingering) < LINGERING_MAX:
        until = checkpoints.lingering[core.log.low_watermark] = core.now + core.status_interval + LINGER_TIME
        # Whoever fetches one of them also needs the batches after it (GC-2).
        core.backlog.leases[core.replica_id] = Lease(min(checkpoints.lingering), until)


def stable_records(core: Core) -> tuple[CheckpointRecord, StableRecord] | None:
    """Return the records that persist the stable checkpoint, or None if there is none yet."""
    number = core.log.low_watermark
    if not number:
        return None
    held = core.checkpoints.held[number]
    checkpoint = CheckpointRecord(number, held.digest, held.service_digest, encode_snapshot(held.tables))
    return checkpoint, StableRecord(number, held.digest, core.checkpoints.stable_certificate)


def release_old(core: Core) -> None:
    """Discard the checkpoints below the low watermark, except those that are pinned or still linger."""
    lingering = {number: until for number, until in core.checkpoints.lingering.items() if core.now < until}
    core.checkpoints.lingering = lingering
    pinned = {number for number, _, _ in core.pins.values()} | lingering.keys()
    core.checkpoints.held = {
        number: held
        for number, held in core.checkpoints.held.items()
        if number >= core.log.low_watermark or number in pinned
    }
    core.service.release(core.checkpoints.held.keys())


def is_catching_up(core: Core) -> bool:
    """ST-9: whether this replica has finished a state transfer, and is fetching the later batches from f + 1 peers."""
    has_sources = core.transfer is None and len(core.log_sources) >= core.quorums.weak
    return has_sources and core.timers.stuck_rounds < CATCH_UP_ROUNDS_MAX


def state_is_needed(core: Core) -> bool:
    """ST-0: whether this replica needs a state transfer. It does in three cases:

    - f + 1 others agree on a checkpoint digest that differs from this replica's.
    - f + 1 others have forgotten the next batch, as it lies below their history.
    - f + 1 others are past the next batch, and several STATUS rounds have brought no progress. A restart forgets the
      history.

    Only the first applies while peers keep the batches for this replica (ST-9).
    """
    if core.diverged_at is not None:
        return True
    if is_catching_up(core):
        return False
    horizon = core.last_executed + core.log.window
    if core.timers.stuck_rounds >= STUCK_ROUNDS_MAX:
        horizon = core.last_executed
    ahead = {peer for peer, (_, low_watermark) in core.peer_marks.items() if low_watermark > horizon}
    # A replica that took a checkpoint has executed up to it, and its low watermark is less than a window below.
    ahead |= {peer for peer, number in core.checkpoints.vouchers.highest.items() if number - core.log.window > horizon}
    return len(ahead) >= core.quorums.weak
