"""Checks that restoring a backup with the real executor reproduces the replicas' states."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from quorate.backup.differences import other_results
from quorate.backup.gathering import digest_of
from quorate.backup.replay import Executor, State, configuration_after, first_tables
from quorate.backup.supplement import Ordered, Tail
from quorate.backup.tail import of_kind
from quorate.backup.witnesses import Log
from quorate.core.ports import Service
from quorate.core.tables import decode_snapshot
from quorate.errors import QuorateError
from quorate.lab.sim.checkers import Judge
from quorate.lab.sim.disk import BitRotFound, Disk, leaves_of
from quorate.lab.sim.stored import is_whole_on
from quorate.messages.digests import checkpoint_digest
from quorate.messages.records import CheckpointRecord
from quorate.services.emptying import emptied
from quorate.services.store import tree_of


def check_restore(
    judge: Judge, log: Log, disk: Disk, notes: Sequence[bytes], new_service: Callable[[], Service]
) -> bool:
    """Restore the stable checkpoint of a copied *disk*, and execute the rest of the agreed history on it.

    This executes more batches than a backup would hold, to reach states whose digests can be compared with the
    replicas'. Returns False if the stored state is damaged, so that a backup would refuse it.
    """
    service = new_service()
    if (state := _stored_state(log, disk, service)) is None:
        return False
    numbers = range(log.stable + 1, judge.last_executed + 1)
    if missing := set(numbers) - judge.history.keys():
        judge.accuse("agreement", f"the state includes batch {min(missing)}, which no correct replica committed")
        return True
    batches = tuple(
        Ordered(judge.batches[judge.history[number]], judge.skipped.get(number, False)) for number in numbers
    )
    name, checkpoints = f"a restore from checkpoint {log.stable}", set()
    try:
        configuration = configuration_after(log.stable, log.configuration)
        executor = Executor(configuration, service, state, lambda _: new_service(), is_simulated=True)
        different = executor.execute(
            Tail(batches, (), 0, tuple(notes)), (), lambda _: checkpoints.add(executor.checkpoint)
        )
        end = executor.state()
    except QuorateError as error:
        judge.accuse("restore", f"{name} fails: {error}")
        return True
    if different:
        judge.accuse("restore", f"{name}: {other_results(different)}")
    elif wrong := [number for number, digest in checkpoints if judge.checkpoints.get(number, digest) != digest]:
        judge.accuse("restore", f"{name} has another state than the replicas at checkpoint {min(wrong)}")
    elif judge.final_digest not in (None, checkpoint_digest(end.service_digest, end.tables.digest())):
        judge.accuse("restore", f"{name} ends with another state than the replicas")
    return True


def _stored_state(log: Log, disk: Disk, service: Service) -> State | None:
    number, tree = log.stable, tree_of(service)
    if not number:
        digest = digest_of(service, 0)
        return State(0, first_tables(configuration_after(0, log.configuration)), digest, leaves_of(service, 0, digest))
    record = next(one for one in of_kind(CheckpointRecord, log.records) if one.sequence_number == number)
    state = State(number, decode_snapshot(record.tables), record.service_digest, {}, tree)
    if tree is not None:
        tree.open(disk.store, number, record.service_digest)
        return state if is_whole_on(disk.store, record.service_digest) else None
    try:
        state.leaves.update(disk.leaves(number))
    except BitRotFound:
        return None
    emptied(service).install(number, state.leaves)
    return state if digest_of(service, number + 1) == record.service_digest else None
