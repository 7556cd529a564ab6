"""Handles service failures. A user's service may raise anywhere; the cluster then either continues, or halts and
reports why.

GUARD-1  If `execute`, `tick`, `next_deadline` or `only_reads` raises, it does so at all replicas alike. So that is
         part of the execution: the operation has no result, the tick is over, there is no deadline. Example: `tick`
         raises at its third key. What it did to the first two stays, everywhere.
GUARD-2  Too little memory, a full disk and a missing file of the service are local to one replica, whatever the
         operation. They must not change any result. The replica goes back to the state before the batch and tries
         again, after 1 s, 2 s, 4 s ... 60 s. An OSError that the service makes up itself, as for a quota, comes under
         GUARD-1.
GUARD-3  If the service cannot give the digest of a checkpoint, the checkpoint is not taken, and nothing is executed
         beyond the next one. All replicas with this service stop at the same number. Nothing is lost, and a mended
         service goes on from there.
GUARD-4  If the process died several times during a batch, the batch is not executed again. An operator may have it
         skipped. Then its operations have no results at any replica, as if the service had raised. If a single
         operation is skipped, its request ends there, and the other requests run.
GUARD-5  Python limits how deep calls are nested. Each batch may nest its calls equally deep, however deep the stack
         is already. Otherwise an operation could fail at one replica and succeed at another. See
         `quorate/contract/nesting.py`.
GUARD-6  If the service's `revert` fails, its state is lost. What differs from the others' newest checkpoint is
         fetched.
GUARD-7  If the service's `fetch` fails, this replica has nothing to give to others and nothing to compare. If
         `install` fails, the state is fetched again, after the pauses of GUARD-2.
GUARD-8  An interrupt or a MemoryError may come at any instruction, and leave a cache or a library half changed. So the
         service runs no more in that process. The turn's records are written, and a new process starts from them.
"""

from __future__ import annotations

import errno
from array import array
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol, TypeVar

from quorate.contract.error_origin import raising_module
from quorate.core.effects import Failure as Failure
from quorate.core.penalties import CONCURRENT_CALLS, Penalties
from quorate.core.ports import Context
from quorate.errors import InvariantViolation, NotReady
from quorate.messages.skips import (
    FIRST_TIMER,
    NOWHERE,
    TICK,
    Skip,
    Stance,
    StuckRecord,
    covers,
    is_share,
    label,
    share_of,
)
from quorate.messages.tree import Path

if TYPE_CHECKING:
    from quorate.core.context import Core

_Argument = TypeVar("_Argument")

FIRST_PAUSE: Final = 1_000_000
"""Initial retry delay after a service failure, in microseconds. It doubles each time."""
LAST_PAUSE: Final = 60_000_000
DEADLINE_MAX: Final = 1 << 62
"""Cap on service deadlines (146,000 years), so that the native core's 64-bit time arithmetic cannot overflow."""
FULL: Final = frozenset(
    {errno.ENOSPC, errno.EDQUOT, errno.EIO, errno.EROFS, errno.ENOMEM, errno.EMFILE, errno.ENFILE, errno.EAGAIN}
)
"""Error numbers that indicate a local problem: a full or broken disk, or a lack of memory or file descriptors. Other
errors, such as a missing file, are expected to be the same at all replicas."""


class LocalFailure(Exception):
    """A service failure that may be local to this replica (GUARD-2)."""


class CallInterrupted(LocalFailure):
    """The runtime has interrupted the service (GUARD-8)."""


class Attempts(Protocol):
    """A crash-surviving record of which batch is being executed (GUARD-4)."""

    position: memoryview
    """One integer: the position of the running operation, or NOWHERE. It stays set if that raises LocalFailure."""
    stuck: tuple[StuckRecord, ...]
    """The operations that this replica could not finish, oldest first (STUCK-1)."""
    stable: int
    """A stable checkpoint. No batch up to it is executed again."""

    def keep_stuck(self, records: tuple[StuckRecord, ...]) -> bool:
        """Replace `stuck` durably, and skip the dropped operations from now on. Return False if the disk fails."""

    def is_replay(self, sequence_number: int) -> bool:
        """Whether this replica may have finished a batch of this number before, in any process (STUCK-2)."""

    def forget_from(self, sequence_number: int) -> None:
        """Record that the finished batches from this number on were undone and replaced (STUCK-2)."""

    def begin(self, sequence_number: int, digest: bytes) -> None:
        """Record that a batch is starting."""

    def end(self, is_executed: bool) -> None:
        """Record that the batch ended without a crash, and whether it was executed."""

    def objection(self, sequence_number: int, digest: bytes) -> str | None:
        """Return the reason to refuse a batch that has a `waiting_record` or crashed the process too often."""

    def poison_digest(self, sequence_number: int) -> bytes | None:
        """Return this batch's digest if it has crashed the process too often."""

    def is_skipped(self, sequence_number: int, digest: bytes) -> Skip:
        """Whether this batch is skipped, or which of its operations are."""

    def is_backing_off(self, sequence_number: int) -> bool:
        """Whether tentative execution is disabled at this number because of a recent crash.

        Crashes are counted per batch, and each view may propose a different batch for the number.
        """


class NoAttempts:
    """An `Attempts` that records nothing, for the simulator, where services cannot crash the process."""

    def __init__(self) -> None:
        self.position = memoryview(array("q", [NOWHERE]))
        self.stuck: tuple[StuckRecord, ...] = ()
        self.stable = 0

    def keep_stuck(self, records: tuple[StuckRecord, ...]) -> bool:
        """Return False: nothing is recorded."""
        return False

    def is_replay(self, sequence_number: int) -> bool:
        """Return True: without records, any batch may have been finished before."""
        return True

    def forget_from(self, sequence_number: int) -> None:
        """Do nothing."""

    def begin(self, sequence_number: int, digest: bytes) -> None:
        """Do nothing."""

    def end(self, is_executed: bool) -> None:
        """Do nothing."""

    def objection(self, sequence_number: int, digest: bytes) -> str | None:
        """Return None: no batch is refused."""
        return None

    def poison_digest(self, sequence_number: int) -> bytes | None:
        """Return None: no crashes are recorded."""
        return None

    def is_skipped(self, sequence_number: int, digest: bytes) -> Skip:
        """Return False: no batch is skipped."""
        return False

    def is_backing_off(self, sequence_number: int) -> bool:
        """Return False: tentative execution is never disabled."""
        return False


class Skipping(NoAttempts):
    """Applies *skips*, by sequence number, in a restore or in the simulator."""

    def __init__(self, skips: Mapping[int, Skip]) -> None:
        super().__init__()
        self._skips = skips

    def is_skipped(self, sequence_number: int, digest: bytes) -> Skip:
        """Whether the batch with this number is skipped, or which of its operations are."""
        return self._skips.get(sequence_number, False)


class Interruption(NamedTuple):
    """An operation that the runtime has interrupted. Its batch is undone even if the service catches the exception."""

    sequence_number: int
    position: int
    cause: str
    is_stuck: bool
    """Whether it exceeded the limit. Otherwise the cause is a skip or a shutdown."""

    @property
    def needs_restart(self) -> bool:
        """Whether the service may have stopped at any instruction (GUARD-8). A share ends between two operations."""
        return not is_share(self.position)


class Poll:
    """The running vote on the operation that blocks this replica, which votes RUN at *deadline* (STUCK-3)."""

    def __init__(
        self,
        operation: tuple[int, bytes, int],
        deadline: int,
        round_number: int = 0,
        rounds: dict[int, int] | None = None,
    ) -> None:
        self.operation: Final = operation
        self.round: Final = round_number
        self.deadline: Final = deadline
        self.heard: Final[dict[Stance, dict[int, bytes]]] = {stance: {} for stance in Stance}
        """The signed frames, by stance and sender."""
        self.rounds: Final = rounds or {}
        """The highest round that each peer has named."""
        self.resend_at = 0


class Guard:
    """A replica's record of service failures."""

    def __init__(self, penalties: Penalties) -> None:
        self.attempts: Attempts = NoAttempts()
        self._penalties: Final = penalties
        self.is_skipping = False
        """Whether the batch that is being executed is skipped."""
        self.dropped: tuple[int, ...] = ()
        """The positions of the operations that are left out of the batch that is being executed."""
        self.rationed_after: int | None = None
        """The position of that batch's first drop. No share can be reported behind it (STUCK-2, STUCK-8)."""
        self.first_position = 0
        """The position of the first operation of the request that is being executed."""
        self.timer_client = b""
        """The key that has set the running timer. It is empty until a tick's first timer begins."""
        self.served: Final[set[bytes]] = set()
        """The rationed keys that have had their one call in the running tick, or in the running batch's requests."""
        self.dropped_at = 0
        """The last batch that was executed without one of its operations (STUCK-6)."""
        self.interruption: Interruption | None = None
        self.restart_cause: str | None = None
        """Why the service must run no more in this process (GUARD-8), or None."""
        self.restart_time = 0
        """How long it took to replace the previous process, in microseconds."""
        self.poll: Poll | None = None
        self.batch: Failure | None = None
        """The failure that blocks the next batch."""
        self.checkpoint: Failure | None = None
        """The failure that blocks freezing or hashing the newest checkpoint."""
        self.unfrozen: int | None = None
        """The checkpoint that the service still has to freeze. Nothing is executed until it does."""
        self.tick_rests_until = 0
        """Earliest time at which the primary orders another tick after one raised and left its deadline overdue."""

    def must_restart(self) -> bool:
        """Whether the service must run no more in this process (GUARD-8)."""
        return self.restart_cause is not None

    def ask_for_restart(self, cause: str) -> None:
        """Let the running query be the last call of the service in this process (GUARD-8)."""
        self.restart_cause = cause

    @property
    def position(self) -> int:
        """The position of the running operation or timer."""
        return self.attempts.position[0]

    def begin_timer(self, index: int, client: bytes) -> bool:
        """Give the tick's timer with this index a position of its own. Return False if that is dropped (GUARD-4)."""
        self.timer_client, self.attempts.position[0] = client, FIRST_TIMER + index
        return FIRST_TIMER + index not in self.dropped

    def postpones_timer(self, context: Context) -> bool:
        """STUCK-8: whether the timer that has begun must wait for the next tick."""
        is_interrupted = self.is_interrupted(context.sequence_number)
        return is_interrupted or self.take_allowance(self.timer_client, context.time, self.position) == 0

    def take_allowance(self, client: bytes, time: int, position: int) -> int | None:
        """STUCK-8: grant calls to a key's request or timer at *position*. Return their number, or None for all. A key
        that is suspended from concurrent calls gets one in a tick, and one in a batch's requests. That begins here if
        its share is dropped. Behind a drop, the same holds for every key."""
        if CONCURRENT_CALLS not in self._penalties.suspensions(client, time):
            if share_of(client) in self.dropped:
                self._penalties.note_drop(client, [CONCURRENT_CALLS], time, spares_first=False)
            elif self.rationed_after is None or position <= self.rationed_after:
                return None
        is_served = client in self.served
        self.served.add(client)
        return 0 if is_served else 1

    def is_interrupted(self, sequence_number: int) -> bool:
        """Whether the runtime wants this batch to end."""
        return self.interruption is not None and self.interruption.sequence_number == sequence_number


def raise_if_interrupted(core: Core, sequence_number: int) -> None:
    """Raise LocalFailure if the runtime wants this batch to end."""
    if core.guard.is_interrupted(sequence_number):
        assert core.guard.interruption is not None
        raise LocalFailure(core.guard.interruption.cause)


def waiting_record(attempts: Attempts, sequence_number: int, digest: bytes) -> StuckRecord | None:
    """STUCK-1: return the record that blocks this batch until the vote ends or an operator skips the operation."""
    for record in attempts.stuck:
        is_open = not record.is_final and record[:2] == (sequence_number, digest)
        if is_open and not covers(attempts.is_skipped(sequence_number, digest), record.position):
            return record
    return None


def complaint(core: Core) -> str | None:
    """Return the service failure that blocks execution, or soon will, or None if there is none."""
    batch, checkpoint = core.guard.batch, core.guard.checkpoint
    if batch is not None and batch.sequence_number > core.last_executed:
        return batch.reason
    if core.diverged_at is not None and checkpoint_has_to_rest(core):
        return None if checkpoint is None else checkpoint.reason
    hashing = core.checkpoints.hashing
    if checkpoint is not None and hashing is not None and checkpoint.sequence_number == hashing[0]:
        return checkpoint.reason
    return None


def stops_execution(core: Core) -> bool:
    """Whether a service failure blocks all execution here, so that a view change would not help."""
    _foresee(core)
    is_last = core.checkpoints.is_late or core.guard.unfrozen is not None
    batch = core.guard.batch
    is_stuck = batch is not None and waiting_record(core.guard.attempts, batch.sequence_number, batch.digest)
    if is_stuck and core.log.decided_digest(core.last_executed + 1) is None:
        batch = None  # the vote needs a decided batch, and that may need a view change
    return complaint(core) is not None and (
        is_last or (batch is not None and batch.sequence_number > core.last_executed)
    )


def _foresee(core: Core) -> None:
    """After a restart, flag a next batch known to crash the process, before it commits again (GUARD-4)."""
    number = core.last_executed + 1
    digest = core.guard.attempts.poison_digest(number)
    if digest is not None and may_execute(core, number, digest):
        core.guard.batch = None


def raise_local_failure(error: Exception) -> None:
    """GUARD-2: raise LocalFailure if the error may be local to this replica."""
    if isinstance(error, LocalFailure):
        raise error
    is_full = isinstance(error, OSError) and error.errno in FULL and _is_of_system(error)
    if is_full or isinstance(error, MemoryError | NotReady):
        raise LocalFailure(f"{type(error).__name__}: {error}".removesuffix(": ")) from error


def needs_restart(error: BaseException) -> bool:
    """GUARD-8: whether a failure of the service may have come at any instruction."""
    return isinstance(error, CallInterrupted | MemoryError) or isinstance(error.__cause__, MemoryError)


def _is_of_system(error: OSError) -> bool:
    """Whether *error*, or an OSError that caused it, came from the OS or Quorate rather than a `raise` in user code."""
    module, cause = raising_module(error), error.__context__
    if module is None or module.partition(".")[0] == "quorate":
        return True
    return isinstance(cause, OSError) and cause.errno in FULL and _is_of_system(cause)


def tick(core: Core, context: Context) -> None:
    """GUARD-1: run the service's tick. GUARD-4: a skipped batch runs `skip_tick` instead."""
    run = core.hooks.skip_tick if core.guard.is_skipping or TICK in core.guard.dropped else core.service.tick
    core.guard.timer_client, core.guard.attempts.position[0] = b"", TICK
    began = core.meter.now()
    try:
        if run is not None:
            run(context)
    except Exception as error:  # noqa: BLE001 - as in `requests.execute_operation`
        raise_local_failure(error)
        core.refuse("SERVICE", f"raised {type(error).__name__}", "tick")
        core.guard.tick_rests_until = core.now + FIRST_PAUSE
    finally:
        core.guard.served.clear()
        core.meter.interval_work += core.meter.now() - began
    core.guard.attempts.position[0] = NOWHERE
    raise_if_interrupted(core, context.sequence_number)


def next_deadline(core: Core) -> int | None:
    """GUARD-1: the agreed time at which the service wants its next tick; None: it wants none, or does not say."""
    try:
        deadline = core.service.next_deadline()
        return None if deadline is None else min(max(int(deadline), 0), DEADLINE_MAX)
    except Exception as error:  # noqa: BLE001 - as in `requests.execute_operation`
        core.refuse("SERVICE", f"raised {type(error).__name__}", "next_deadline")
        return None


def call_hook(
    core: Core, name: str, hook: Callable[[_Argument], object] | None, argument: _Argument, *, may_skip: bool = True
) -> object:
    """GUARD-1: call an optional service method and return its result. Return None if the method is missing or raises,
    or if the batch is being skipped."""
    try:
        return None if hook is None or (may_skip and core.guard.is_skipping) else hook(argument)
    except Exception as error:  # noqa: BLE001 - GUARD-1
        raise_local_failure(error)
        core.refuse("SERVICE", f"raised {type(error).__name__}", name)
        return None


def may_execute(core: Core, sequence_number: int, digest: bytes) -> bool:
    """Whether a batch may be executed now (GUARD-2, GUARD-4)."""
    guard, key = core.guard, (sequence_number, digest)
    is_known = guard.batch is not None and guard.batch[:2] == key
    if is_known and guard.batch is not None and core.now < guard.batch.retry_at:
        return False
    objection = guard.attempts.objection(*key)
    if objection is None:
        return True
    guard.batch = Failure(*key, objection, core.now + FIRST_PAUSE, FIRST_PAUSE)
    if not is_known:
        core.note("execution-stopped", sequence_number=sequence_number, digest=digest, why=objection)
    return False


def postpone_batch(core: Core, sequence_number: int, digest: bytes, error: Exception, position: int = NOWHERE) -> None:
    """GUARD-2: try the batch again later."""
    present = core.guard.batch
    is_known = present is not None and present[:2] == (sequence_number, digest)
    pause = min(2 * present.pause, LAST_PAUSE) if present is not None and is_known else FIRST_PAUSE
    name = label(sequence_number, position if core.settings.call_cpu_ms else NOWHERE)  # else a peer may be too old
    remedy = f"if it fails at all replicas, have it skipped with `quorate skip DIR {name}`"
    if isinstance(error.__cause__, NotReady):  # the batch is not at fault, and clients may know its results
        remedy = "mend that, and nothing is lost"
    reason = f"the service cannot execute batch {sequence_number} at this replica: {error}. It is tried again; {remedy}"
    core.guard.batch = Failure(sequence_number, digest, reason, core.now + pause, pause)
    core.refuse("SERVICE", "has trouble of its own", "execute")
    if not is_known:
        core.note("execution-stopped", sequence_number=sequence_number, digest=digest, why=reason)


def postpone_checkpoint(core: Core, sequence_number: int, error: Exception) -> None:
    """GUARD-3: schedule a retry of a checkpoint that the service failed to take or hash. An InvariantViolation is a
    defect in Quorate rather than in the service, and is re-raised."""
    if isinstance(error, InvariantViolation):
        raise error
    present = core.guard.checkpoint
    is_known = present is not None and present.sequence_number == sequence_number
    pause = min(2 * present.pause, LAST_PAUSE) if present is not None and is_known else FIRST_PAUSE
    reason = (
        f"the service cannot make the checkpoint {sequence_number}: {type(error).__name__}: {error}. "
        "Mend the service and restart the replicas, one after the other: nothing is lost"
    )
    core.guard.checkpoint = Failure(sequence_number, b"", reason, core.now + pause, pause)
    core.refuse("SERVICE", f"raised {type(error).__name__}", "checkpoint")
    if not is_known:
        core.note("checkpoint-failed", sequence_number=sequence_number, why=reason)


def fetch(core: Core, sequence_number: int, path: Path) -> bytes | None:
    """GUARD-7: a node of a held checkpoint; None if the service does not have it, or fails."""
    try:
        return core.service.fetch(sequence_number, path)
    except InvariantViolation:
        raise
    except Exception as error:  # noqa: BLE001 - whatever a service raises
        core.refuse("SERVICE", f"raised {type(error).__name__}", "fetch")
        return None


def checkpoint_has_to_rest(core: Core) -> bool:
    """Whether a failed checkpoint is still in its retry delay."""
    trouble = core.guard.checkpoint
    return trouble is not None and core.now < trouble.retry_at
