"""Whenever a cluster stops, any f + 1 of its folders bring back all that its clients were told."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import combinations
from pathlib import Path
from random import Random

import msgspec
import pytest

from quorate.auth.keyfile import render_key
from quorate.backup.gathering import digest_of, nodes_of
from quorate.backup.offline import back_up_folders
from quorate.backup.replay import State
from quorate.backup.restore import Choices, Restorer
from quorate.backup.verification import Summary, anchor_of, open_backup
from quorate.backup.witnesses import witnesses_needed
from quorate.config import Settings
from quorate.core.access import AccessTable
from quorate.core.guard import Skipping
from quorate.core.ports import Context
from quorate.core.quorum import quorums_of
from quorate.core.replay import Replay, ring_bytes
from quorate.core.tables import ReplicatedTables, encode_snapshot
from quorate.errors import BackupRefused, ConfigurationError
from quorate.folders.folder import load_replica, render_configuration
from quorate.messages.digests import checkpoint_digest
from quorate.messages.protocol import SEPARATE_BYTES, Commit, Outcome, Prepare, PrePrepare, Request
from quorate.messages.records import CheckpointRecord, DecidedRecord, RecoveryRecord, StableRecord
from quorate.messages.tree import NodeKind
from quorate.persistence.state import StateLog
from quorate.persistence.votes import FileJournal
from quorate.runtime.disk.attempts import Executing
from quorate.runtime.disk.durability import make_place, owner_of, storage_of
from quorate.runtime.disk.old_copy import OLD_COPY_FILE, mark_old_copy
from quorate.runtime.disk.results_file import RESULTS_FILE, ResultsFile, highest_noted
from quorate.runtime.disk.skipped import Batch, write_skipped
from quorate.runtime.divergence.recorder import DIVERGENCE_FILE, Saved
from quorate.runtime.lifetime import mark_started
from quorate.services.counter import CounterService
from support.core.group import Group, total_of

SETTINGS = Settings(durability="sync", checkpoint_interval=4, view_change_timeout_ms=200)
SEEDS = range(25)
ADDITIONS_MAX = 60
"""Each addition has a bit of its own, so a total says which of them were executed."""


def write_state(replica, counter, number):
    nodes = nodes_of(counter, number, digest := digest_of(counter, number))
    states = StateLog(storage_of(replica), owner_of(replica), room=4096)
    states.write(number, {node.path: node.data for node in nodes if node.kind is NodeKind.LEAF})
    states.close()
    return digest


def write_folders(group: Group, place: Path) -> list[Path]:
    """The folders that the replicas would leave if all died now."""
    folders = []
    for number, records in enumerate(group.records):
        folder = place / f"replica-{number}"
        folder.mkdir(parents=True)
        (folder / "cluster.toml").write_text(render_configuration(group.configuration))
        (folder / "replica.toml").write_text(f"replica_id = {number}\n")
        (folder / "private.key").write_text(render_key(bytes([number + 1]) * 32, None, b""))
        (folder / "private.key").chmod(0o600)
        replica = load_replica(folder)
        mark_started(folder, group.configuration.incarnation)
        make_place(storage_of(replica))
        journal = FileJournal(storage_of(replica), owner_of(replica), room=4096)
        journal.append(records)
        journal.close()
        for stable in [record.sequence_number for record in journal.records() if isinstance(record, StableRecord)]:
            counter = CounterService()
            if total := group.kept[number][stable]:
                counter.execute(b"add %d" % total, Context(b"", 0, b"", 0))
            write_state(replica, counter, stable)
        folders.append(folder)
    return folders


def restored_from(folders: Sequence[Path], choices: Choices | None = None, keys: int = 0) -> tuple[Summary, State]:
    file = folders[0].parent / "backup"
    with file.open("w+b") as out:
        back_up_folders(folders, out, lambda step: None, str)
    with open_backup(file) as reader:
        return Restorer(reader, anchor_of(reader, folders[keys], None), lambda position: None, str, choices).state()


def total_in(state: State) -> int:
    counter = CounterService()
    counter.install(0, state.leaves)
    return total_of(counter)


class Storm:
    """Clients that add, on a network that loses and reorders, while replicas restart."""

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.group = Group(self.random.choice((4, 4, 4, 5)), SETTINGS)
        self.sessions = [self.group.open_session(0, timestamp) for timestamp in (1, 2, 3)]
        self.pending: dict[int, tuple[int, bytes]] = {}
        self.additions = 0

    def told(self) -> dict[tuple[int, int], bytes]:
        """By session and timestamp the result that a client may believe: with a quorum of replies of one view, or f + 1
        that are not tentative."""
        quorums = quorums_of(len(self.group.replicas))
        senders: dict[tuple[int, int, bytes, int | None], set[int]] = {}
        for sender, reply in self.group.replies:
            if reply.session and reply.outcome == Outcome.EXECUTED:
                for view in (reply.view,) if reply.is_tentative else (reply.view, None):
                    senders.setdefault((reply.session, reply.timestamp, reply.results[0], view), set()).add(sender)
        return {
            (session, timestamp): result
            for (session, timestamp, result, view), who in senders.items()
            if len(who) >= (quorums.weak if view is None else quorums.quorum)
        }

    def blow(self) -> None:
        group, random = self.group, self.random
        for _ in range(random.randrange(1, 14)):
            self.change_the_weather()
            for _ in range(random.randrange(1, 5)):
                self.send()
                self.deliver(random.randrange(150))
            if random.random() < 0.5:
                group.advance(random.choice((50, 300)))
            if random.random() < 0.2:
                group.restart(random.randrange(len(group.replicas)))
        self.send()
        self.deliver(random.randrange(60))

    def change_the_weather(self) -> None:
        random, count = self.random, len(self.group.replicas)
        away = random.randrange(count + 1)
        lost = random.choice((None, None, Commit, Prepare, PrePrepare))
        deaf = set(random.sample(range(count), random.randrange(count)))
        self.group.reaches = lambda sender, receiver, message: (
            away not in (sender, receiver) and not (type(message) is lost and receiver in deaf)
        )

    def send(self) -> None:
        """Each session sends its request again, or its next one. Some are large, and travel apart from their batch."""
        told = self.told()
        for session in self.sessions:
            timestamp, frame = self.pending.get(session, (0, b""))
            if (not frame or (session, timestamp) in told) and self.additions < ADDITIONS_MAX:
                padding = (b"x" * SEPARATE_BYTES,) if self.random.random() < 0.3 else ()
                timestamp += 1
                frame = self.group.request((b"add %d" % (1 << self.additions), *padding), session, timestamp)
                self.pending[session] = (timestamp, frame)
                self.additions += 1
            self.group.wire.extend((-1, receiver, frame) for receiver in range(len(self.group.replicas)))

    def deliver(self, count: int) -> None:
        wire = self.group.wire
        for _ in range(count):
            if wire:
                wire.rotate(-self.random.randrange(min(len(wire), 4)))
                _, receiver, frame = wire.popleft()
                self.group.receive(receiver, frame)


def check(storm: Storm, folders: Sequence[Path]) -> Iterator[str]:
    """Compare what these folders bring back with what was told. Yields what was special about them."""
    summary, state = restored_from(folders)
    assert summary.may_be_missing is None
    total = total_in(state)
    tables = ReplicatedTables(AccessTable(()), 64)
    tables.restore(state.tables)
    assert 0 <= total < 1 << storm.additions
    for (session, timestamp), result in storm.told().items():
        assert int(result) & total == int(result), "all that a client saw is there"
        verdict = tables.judge(Request(storm.group.clients[0].client_id, session, timestamp, ()))
        assert not verdict.is_new
        assert verdict.outcome == Outcome.STALE or verdict.results[0] == result, "and it came in the same order"
    cores = [storm.group.core(int(folder.name[-1])) for folder in folders]
    special = {
        "no checkpoint": not summary.sequence_number,
        "different checkpoints": len({core.log.low_watermark for core in cores}) > 1,
        "view change": any(core.view for core in cores),
        "not committed": summary.last > max(core.last_executed for core in cores),
        "gap": summary.tail is not None and summary.tail.highest > summary.last,
    }
    yield from (name for name, holds in special.items() if holds)


def test_any_sufficient_folders_bring_back_what_was_told(tmp_path: Path) -> None:
    """The stable checkpoint is not enough: acknowledged writes and added clients may lie beyond it."""
    seen: Counter[str] = Counter()
    for seed in SEEDS:
        storm = Storm(seed)
        storm.blow()
        folders = write_folders(storm.group, tmp_path / str(seed))
        for some in (*combinations(folders, witnesses_needed(len(folders))), folders):
            try:
                seen.update(check(storm, some))
            except AssertionError as error:
                error.add_note(f"seed {seed}, {[folder.name for folder in some]}")
                raise
    assert seen.keys() == {"no checkpoint", "different checkpoints", "view change", "not committed", "gap"}


# ------------------------------------------------------------------------------------------------- single cases


def add(group: Group, session: int, timestamp: int, amount: int, *receivers: int) -> None:
    group.submit(group.request((b"add %d" % amount,), session, timestamp), *receivers)


@pytest.fixture
def without_replica_3(tmp_path: Path) -> tuple[Group, list[Path]]:
    """1 is added at all replicas. 2 is answered tentatively by the replicas 0 to 2, and never commits."""
    group = Group(4, SETTINGS)
    session = group.open_session()
    add(group, session, 1, 1)
    group.reaches = lambda sender, receiver, message: receiver != 3 and not isinstance(message, Commit)
    add(group, session, 2, 2)
    return group, write_folders(group, tmp_path)


def test_one_claim_is_enough_and_one_folder_is_not(without_replica_3: tuple[Group, list[Path]]) -> None:
    _, folders = without_replica_3
    summary, state = restored_from(folders[2:])
    assert (total_in(state), summary.may_be_missing, summary.is_certified) == (3, None, False)
    summary, state = restored_from(folders[3:])
    assert total_in(state) == 1
    assert "needs the intact folders of 2 replicas, and this backup has 1" in (summary.may_be_missing or "")


@pytest.mark.parametrize("trouble", ["gone", "rotten", "recovering"])
def test_a_folder_without_its_votes_does_not_count(without_replica_3: tuple[Group, list[Path]], trouble: str) -> None:
    _, folders = without_replica_3
    replica = load_replica(folders[2])
    journal = FileJournal(storage_of(replica), owner_of(replica))
    if trouble == "gone":
        journal.path.unlink()
    elif trouble == "rotten":
        journal.path.write_bytes(journal.path.read_bytes().replace(b"add 1", b"add 7"))
    else:
        journal.append([RecoveryRecord(False)])
        journal.close()
    assert restored_from(folders[2:])[0].may_be_missing is not None
    summary, state = restored_from(folders[1:])
    assert (total_in(state), summary.may_be_missing) == (3, None)


def test_a_folder_that_has_forgotten_what_it_signed_does_not_count(tmp_path: Path) -> None:
    """As an old copy has, or a replica on a new disk that was not told to recover."""
    group = Group(4, SETTINGS)
    group.stopped.add(3)
    session = group.open_session()
    old = list(group.records[1])
    for timestamp in range(1, 6):
        add(group, session, timestamp, 1)
    group.records[1] = old
    folders = write_folders(group, tmp_path)
    assert restored_from(folders[:2])[0].may_be_missing is not None
    assert restored_from([folders[0], folders[3]])[0].may_be_missing is None, "one that was away has forgotten nothing"


@pytest.mark.parametrize("has_caught_up", [False, True])
@pytest.mark.parametrize("old", [(0,), (0, 1), (0, 1, 2)])
def test_more_than_f_old_copies_are_never_complete(tmp_path: Path, old: tuple[int, ...], has_caught_up: bool) -> None:
    """With any third replica they are a quorum, which may have acknowledged other writes under the same numbers."""
    group = Group(4, SETTINGS)
    session = group.open_session()
    snapshots = {number: list(group.records[number]) for number in old}
    for timestamp in range(1, 6):
        add(group, session, timestamp, 1)
    for number in () if has_caught_up else old:
        group.records[number] = snapshots[number]
    folders = write_folders(group, tmp_path)
    for number in old if has_caught_up else ():
        mark_old_copy(storage_of(load_replica(folders[number])), 4)
    summary, state = restored_from(folders)
    assert (total_in(state), summary.may_be_missing is None) == (5, len(old) == 1)


@pytest.mark.parametrize("damage", [b"", b"0\n", b"\0\0", None])
def test_a_damaged_marker_does_not_clear_an_old_copy(tmp_path: Path, damage: bytes | None) -> None:
    folders = write_folders(Group(4, SETTINGS), tmp_path)
    marker = storage_of(load_replica(folders[0])) / OLD_COPY_FILE
    marker.mkdir() if damage is None else marker.write_bytes(damage)
    with pytest.raises(ConfigurationError, match="quorate recover"):
        restored_from(folders)


def test_an_old_copy_that_cannot_be_marked_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ConfigurationError, match="cannot be written"):
        mark_old_copy(tmp_path / "unmounted", 4)


def test_what_a_new_view_left_behind_does_not_come_back(tmp_path: Path) -> None:
    """4 and 8 prepared at replica 0 alone. The others went on without them, and answered 16 tentatively in the place
    of 4."""
    group = Group(4, SETTINGS)
    sessions = [group.open_session(0, timestamp) for timestamp in (1, 2, 3)]
    add(group, sessions[2], 1, 1)
    group.reaches = lambda sender, receiver, message: type(message) is PrePrepare or receiver == 0
    for session, amount in zip(sessions, (4, 8), strict=False):
        add(group, session, 1, amount, 0)
    assert len(group.core(0).log.prepared_claims) == 2
    group.stopped.add(0)
    for number in (1, 2, 3):
        group.restart(number)  # they forget the requests that wait
    group.reaches = lambda sender, receiver, message: (
        type(message) is not Commit and not (type(message) is Prepare and message.view == 0)
    )
    add(group, sessions[2], 2, 16)
    group.advance(1000)
    assert total_of(group.services[1]) == 17
    assert total_in(restored_from(write_folders(group, tmp_path)[:2])[1]) == 17


def test_a_skipped_batch_stays_skipped(without_replica_3: tuple[Group, list[Path]]) -> None:
    group, folders = without_replica_3
    assert total_in(restored_from(folders, Choices(skipped=(3,)))[1]) == 1
    with pytest.raises(ConfigurationError, match="no batch of that number"):
        restored_from(folders, Choices(skipped=(4,)))
    batch = Batch(2, group.core(0).log.slots[2].decided)
    for folder in folders:
        write_skipped(folder, group.configuration.incarnation, {batch: True})
    assert total_in(restored_from(folders)[1]) == 2


def test_a_repair_refuses_a_replica_that_is_too_far_behind(tmp_path: Path) -> None:
    group = Group(4, SETTINGS)
    session = group.open_session()
    group.reaches = lambda sender, receiver, message: 3 not in (sender, receiver)
    for timestamp in range(1, 10):
        add(group, session, timestamp, 1)
    folders = write_folders(group, tmp_path)
    with (tmp_path / "backup").open("w+b") as out:
        assert back_up_folders(folders, out, lambda step: None, str, chosen=2).folder == folders[2]
        with pytest.raises(BackupRefused, match="too few folders have all batches after its state at 0"):
            back_up_folders(folders, out, lambda step: None, str, chosen=3)


@pytest.mark.parametrize("chosen", [None, 0])
def test_the_state_of_an_outvoted_replica_is_taken_only_on_demand_and_names_the_call(tmp_path, chosen):
    group, rings = Group(4, SETTINGS), [bytearray(ring_bytes(SETTINGS.window)) for _ in range(4)]
    for number, ring in enumerate(rings):
        group.core(number).replay = Replay(memoryview(ring))
    group.services[0].execute(b"add 100", Context(b"", 0, b"", 0))
    add(group, group.open_session(), 1, 1)
    folders = write_folders(group, tmp_path)
    for folder, ring in zip(folders, rings, strict=True):
        (storage_of(load_replica(folder)) / RESULTS_FILE).write_bytes(ring)
    save_state(folders[0], group.services[0], group.core(0).tables.snapshot())
    with (tmp_path / "backup").open("w+b") as out:
        made = back_up_folders(folders, out, lambda step: None, str, chosen)
    expected = (0, []) if chosen is None else (2, [("the operation b'add 1' (5 bytes)",)])
    assert (made.target.sequence_number, [one.calls for one in made.different]) == expected


def save_state(folder, counter, tables):
    """What a replica leaves that is stopped after batch 2."""
    digest = write_state(replica := load_replica(folder), counter, 2)
    record = CheckpointRecord(2, checkpoint_digest(digest, tables.digest()), digest, encode_snapshot(tables))
    (storage_of(replica) / DIVERGENCE_FILE).write_bytes(msgspec.json.encode(Saved({}, {}, record)))


@pytest.mark.parametrize(("contradicting", "base"), [(1, 2), (2, 0)])
def test_a_repair_ignores_a_saved_state_whose_last_batch_was_replaced(tmp_path, contradicting, base):
    """Replica 0 stopped after a tentative `add 5`, in whose place `add 1` committed. One liar cannot claim that."""
    tentative, group, ring = Group(4, SETTINGS), Group(4, SETTINGS), bytearray(ring_bytes(SETTINGS.window))
    group.core(1).replay = Replay(memoryview(ring))
    add(tentative, tentative.open_session(), 1, 5)
    add(group, group.open_session(), 1, 1)
    folders = write_folders(group, tmp_path)
    for folder in folders[-contradicting:]:
        (storage_of(load_replica(folder)) / RESULTS_FILE).write_bytes(ring)

    counter = CounterService()
    counter.execute(b"add 5", Context(b"", 0, b"", 0))
    save_state(folders[0], counter, tentative.core(0).tables.snapshot())
    with (tmp_path / "backup").open("w+b") as out:
        assert back_up_folders(folders, out, lambda step: None, str, chosen=0).target.sequence_number == base


def test_other_results_than_were_told_are_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    group = Group(4, SETTINGS)
    ring = bytearray(ring_bytes(SETTINGS.window))
    group.core(0).replay = Replay(memoryview(ring))
    session = group.open_session()
    for timestamp in (1, 2):
        add(group, session, timestamp, 1)
    folders = write_folders(group, tmp_path)
    (storage_of(load_replica(folders[0])) / RESULTS_FILE).write_bytes(ring)
    assert total_in(restored_from(folders)[1]) == 2
    with pytest.raises(ConfigurationError, match=r"batches 2, 3 of the backup have other results.*without --skip"):
        restored_from(folders, Choices(skipped=(2,)))
    assert total_in(restored_from(folders, Choices(skipped=(2,), adopts=True))[1]) == 1

    execute = CounterService.execute
    monkeypatch.setattr(
        CounterService, "execute", lambda self, what, when: execute(self, what.replace(b"1", b"5"), when)
    )
    with pytest.raises(ConfigurationError, match="batches 2, 3 of the backup have other results"):
        restored_from(folders)
    assert total_in(restored_from(folders, Choices(adopts=True))[1]) == 10


def test_a_restore_leaves_out_a_dropped_operation_and_the_rest_of_its_request(tmp_path: Path) -> None:
    group = Group(4, SETTINGS)
    for replica in group.replicas:
        replica.core.guard.attempts = Skipping({2: (1,)})
    group.submit(group.request((b"add 1", b"add 10", b"add 100"), group.open_session(), 1))
    folders = write_folders(group, tmp_path)
    for folder in folders:
        write_skipped(folder, group.configuration.incarnation, {Batch(2, group.core(0).log.slots[2].decided): (1,)})

    assert group.replies[-1][1].results == (b"1", None)
    assert total_in(restored_from(folders)[1]) == 1


def folders_with_odd_replicas(place: Path, odd: set[int], fault: str) -> list[Path]:
    """1 and 2 were added in the batches 2 and 3. The *odd* replicas ran "other code", or "executed" the batch 2 that
    the others skipped, or "skipped" it although the others executed it."""
    group = Group(4, SETTINGS)
    rings = [bytearray(ring_bytes(SETTINGS.window)) for _ in group.replicas]
    skippers = {"executed": {0, 1, 2, 3} - odd, "skipped": odd}.get(fault, set())
    for number, ring in enumerate(rings):
        group.core(number).replay = Replay(memoryview(ring))
        group.core(number).guard.attempts = Skipping({2: number in skippers})
    for service in (group.services[number] for number in odd if fault == "other code"):
        service.execute = lambda what, when, execute=service.execute: execute(what + b"0", when)
    session = group.open_session()
    for amount in (1, 2):
        add(group, session, amount, amount)
    folders, incarnation = write_folders(group, place), group.configuration.incarnation
    for number, folder in enumerate(folders):
        (storage_of(load_replica(folder)) / RESULTS_FILE).write_bytes(rings[number])
        if number in skippers:
            write_skipped(folder, incarnation, {Batch(2, group.core(0).log.slots[2].decided): True})
        executing = Executing(folder, incarnation)
        executing.begin(3, bytes(32))
        executing.end(True)
    return folders


@pytest.mark.parametrize(("fault", "total"), [("other code", 3), ("executed", 2), ("skipped", 3)])
def test_one_faulty_replica_is_outvoted_by_two_folders_and_noticed_by_one(
    tmp_path: Path, fault: str, total: int
) -> None:
    folders = folders_with_odd_replicas(tmp_path, {3}, fault)
    assert total_in(restored_from(folders)[1]) == total_in(restored_from(folders[1:])[1]) == total
    with pytest.raises(ConfigurationError, match=r"the folders disagree on the results of batch 2.*more folders"):
        restored_from(folders[2:])


@pytest.mark.parametrize("fault", ["other code", "skipped"])
def test_two_folders_do_not_outvote_two(tmp_path: Path, fault: str) -> None:
    with pytest.raises(ConfigurationError, match="the folders disagree"):
        restored_from(folders_with_odd_replicas(tmp_path, {2, 3}, fault))


@pytest.mark.parametrize(
    "line", ["operation_work_ms = 1", "checkpoint_interval = 8", "reply_bytes_max = 70000", 'service = "redis"']
)
def test_the_settings_of_a_backup_are_those_of_most_folders(without_replica_3: tuple[Group, list[Path]], line) -> None:
    group, folders = without_replica_3
    file = folders[0] / "cluster.toml"
    file.write_text(re.sub(rf"(?m)^{line.split()[0]} = \S+", line, file.read_text()))
    summary, state = restored_from(folders, keys=1)
    assert (total_in(state), summary.configuration.settings) == (3, group.configuration.settings)


@pytest.mark.parametrize("missed", [1, 2, 3, 4, 5, 6])
@pytest.mark.parametrize("replicas", [4, 7])
def test_folders_that_missed_a_change_of_settings_have_no_say(tmp_path: Path, replicas: int, missed: int) -> None:
    """Settings change at a checkpoint, here the one at 4. Of f + 1 folders only the last is of a replica that ran."""
    group, faults = Group(replicas, SETTINGS), (replicas - 1) // 3
    session, off = group.open_session(), range(replicas - faults, replicas)
    for timestamp in range(1, 4 + missed):
        group.stopped.update(off if timestamp == 4 else ())
        add(group, session, timestamp, 1)
    folders = write_folders(group, tmp_path)
    for file in (folders[number] / "cluster.toml" for number in off):
        file.write_text(re.sub(r"(?m)^operation_work_ms = \S+", "operation_work_ms = 1", file.read_text()))
    summary, state = restored_from([*folders[-faults:], folders[0]], keys=-1)
    assert (total_in(state), summary.configuration.settings) == (3 + missed, group.configuration.settings)


def test_a_skip_that_one_of_two_folders_has_is_named_and_kept(tmp_path: Path) -> None:
    folders = folders_with_odd_replicas(tmp_path, {3}, "executed")[2:]
    with (tmp_path / "file").open("w+b") as out:
        (remark,) = back_up_folders(folders, out, lambda step: None, str).remarks
    assert remark.startswith("batch 2 was skipped by replica 2 and executed by replica 3: the backup skips it")
    assert total_in(restored_from(folders, Choices(adopts=True))[1]) == 2


def test_folders_that_contradict_each_other_are_refused(tmp_path: Path) -> None:
    group = Group(4, SETTINGS)
    group.open_session()
    group.records[1].append(DecidedRecord(1, b"x" * 32))
    folders = write_folders(group, tmp_path)
    with pytest.raises(BackupRefused, match="disagree on what was committed at sequence number 1"):
        restored_from(folders)
    with pytest.raises(ConfigurationError, match="are both of replica 0"):
        restored_from([folders[0], folders[0]])


@pytest.mark.parametrize("file", ["results", "executing"])
@pytest.mark.parametrize("lost", [0, 1, 2, 9])
def test_a_log_that_has_lost_its_end_does_not_count(tmp_path: Path, file: str, lost: int) -> None:
    """Zeros in place of its end look like room that was never used. One batch is what any crash may cost."""
    group = Group(4, Settings(durability="sync"))
    ring = bytearray(ring_bytes(group.configuration.settings.window))
    group.core(1).replay = Replay(memoryview(ring))
    session = group.open_session()
    group.stopped.add(3)
    logs = []
    for timestamp in range(1, 11):
        add(group, session, timestamp, 1)
        logs.append(list(group.records[1]))
    group.records[1] = logs[-1 - lost]
    folders = write_folders(group, tmp_path)
    if file == "results":
        (storage_of(load_replica(folders[1])) / RESULTS_FILE).write_bytes(ring)
    else:
        executing = Executing(folders[1], group.configuration.incarnation)
        executing.begin(11, bytes(32))
        executing.end(True)
    assert (restored_from(folders[1::2])[0].may_be_missing is not None) == (lost > 1)
    with (tmp_path / "file").open("w+b") as out:
        remarks = back_up_folders(folders[1::2], out, lambda step: None, str).remarks
    assert ["executed batch 11" in remark for remark in remarks] == [True] * bool(lost)
    summary, state = restored_from(folders[1:])
    assert (total_in(state), summary.may_be_missing) == (10, None)


def test_a_crash_within_a_chain_of_tentative_batches_leaves_a_witness(tmp_path: Path) -> None:
    """Replica 1 has executed three batches, and was killed before it wrote that they had prepared."""
    group = Group(4, Settings(durability="sync", batches_in_flight=3))
    session = group.open_session()
    group.reaches = lambda sender, receiver, message: isinstance(message, PrePrepare)
    for timestamp in range(1, 4):
        add(group, session, timestamp, 1)
    folders = write_folders(group, tmp_path)
    executing = Executing(folders[1], group.configuration.incarnation)
    executing.begin(4, bytes(32))
    executing.end(True)
    assert restored_from(folders[1::2])[0].may_be_missing is None


@pytest.mark.parametrize("size", [0, 1, 31, 33, 777, 100_001])
def test_damaged_notes_stop_nothing(without_replica_3: tuple[Group, list[Path]], size: int) -> None:
    """Neither a backup, nor a restore, nor the replica's start."""
    _, folders = without_replica_3
    place = storage_of(load_replica(folders[0]))
    (place / RESULTS_FILE).write_bytes(Random(size).randbytes(size))
    assert total_in(restored_from(folders)[1]) == 3
    assert highest_noted(place) == 0
    replay = ResultsFile(place, SETTINGS.window, ()).replay
    assert [replay.note(number, bytes(32), ()) for number in range(1, 100)] == [None] * 99


def test_an_exit_of_the_service_does_not_end_a_restore(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    group = Group(4, SETTINGS)
    session = group.open_session()
    for amount in (1, 2):
        add(group, session, amount, amount)
    folders = write_folders(group, tmp_path)
    execute = CounterService.execute

    def exit_at_one(self, operation, context):
        if operation == b"add 1":
            raise SystemExit
        return execute(self, operation, context)

    monkeypatch.setattr(CounterService, "execute", exit_at_one)
    assert total_in(restored_from(folders)[1]) == 2
