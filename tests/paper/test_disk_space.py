"""SPACE-1 to SPACE-6: replicas agree that their disks are nearly full."""

import pytest
from msgspec.structs import replace

from quorate.config import Settings
from quorate.core import staging
from quorate.core.disk_table import NEW_CLUSTER_BATCHES, DiskReport, DiskTable
from quorate.core.replica import Replica
from quorate.core.reserve import Space, reserve_of
from quorate.core.tables import decode_snapshot, encode_snapshot
from quorate.messages.protocol import Outcome, Request, StatePieces
from quorate.services.store import StoreService
from quorate.services.table import TableService
from support.core.compiled import BOTH_RULES
from support.core.group import Group

RESERVE = 512 << 20
LOW, PLENTY = Space(-1, RESERVE), Space(1 << 40, RESERVE)
SETTINGS = Settings(checkpoint_interval=8)


class Notes(TableService):
    def execute(self, operation, context):
        if operation == b"fail":
            raise ValueError
        return b"full" if context.is_disk_full else b"ok"

    def only_reads(self, operation):
        return operation == b"get"

    def runs_on_full_disk(self, operation):
        return operation in (b"delete", b"fail")

    def fit_to_disks(self, capacity):
        self.table.put(b"capacity", capacity)


def measure(group, space, *replicas):
    for number in replicas:
        if group.replicas[number].must_note_space(space):
            group.replicas[number].note_space(space, group.now, group.wall)
            group.settle(number)
            group.run()


def alarms(group):
    return {replica.report().disk_alarm for replica in group.replicas}


@BOTH_RULES
@pytest.mark.parametrize("authentication", ["signature", "mac"])
@pytest.mark.parametrize(("count", "faults"), [(1, 0), (4, 1), (7, 2)])
def test_space_2_the_alarm_takes_f_plus_1_replicas(rules, count, faults, authentication):
    group = Group(count, Settings(checkpoint_interval=4, request_authentication=authentication), rules=rules)
    measure(group, LOW, *range(faults))
    assert alarms(group) == {False}
    measure(group, LOW, faults)
    assert alarms(group) == {True}
    measure(group, LOW, *range(2 * faults + 1))
    measure(group, PLENTY, *range(faults))
    measure(group, Space(1, RESERVE), faults)  # within the hysteresis
    assert alarms(group) == {True}
    assert group.replicas[faults].usable_room(Space(1, RESERVE), 1) == 1 - RESERVE // 16
    measure(group, PLENTY, faults)
    assert alarms(group) == {False}
    assert not any(replica.report().incidents for replica in group.replicas)


@BOTH_RULES
def test_space_2_full_memory_counts_like_a_full_disk(rules):
    group, full = Group(4, SETTINGS, rules=rules), PLENTY._replace(memory_room=-1)
    measure(group, full, 0)
    assert alarms(group) == {False}
    measure(group, LOW, 1)
    assert alarms(group) == {True}
    measure(group, PLENTY, 0)
    assert alarms(group) == {False}
    assert full.headroom == LOW.headroom


@pytest.mark.parametrize(("memory_room", "reports"), [(1 << 30, 0), (100 << 20, 1)])
def test_space_6_a_new_cluster_reports_only_a_small_memory_and_never_as_its_capacity(memory_room, reports):
    group = Group(4, SETTINGS)
    measure(group, PLENTY._replace(memory_room=memory_room, promised=32 << 30, grown=0), 0)
    row = group.replicas[1].core.tables.disks.row(group.replicas[0].core.auth.public_key)
    assert (row.number, row.report.capacity) == (reports, None)


def test_space_1_nothing_is_ordered_with_enough_space_or_before_format_4():
    group = Group()
    measure(group, PLENTY, 0, 1, 2, 3)
    for number in range(3):
        group.core(number).tables.state_format = 3
    measure(group, LOW, 0, 1, 2, 3)
    assert [replica.last_executed for replica in group.replicas] == [0] * 4


def test_space_1_a_lost_report_is_sent_again_and_a_primary_cannot_suppress_it():
    group = Group()
    group.reaches = lambda sender, receiver, message: not isinstance(message, Request)
    measure(group, LOW, 1, 2)
    group.reaches = lambda sender, receiver, message: receiver != 0 or not isinstance(message, Request)
    measure(group, LOW, 1, 2)
    assert alarms(group) == {False}
    group.advance(3000)
    assert alarms(group) == {True}


def test_space_1_replays_gaps_and_clients_do_not_count():
    group = Group(1)
    tables, key = group.core(0).tables, group.authenticators[0].public_key
    low = tables.disks.next_request(key, DiskReport(True))
    measure(group, LOW, 0)
    measure(group, PLENTY, 0)
    for request in (low, replace(low, timestamp=4)):
        tables.disks.execute(request, DiskReport(True), 3)
    group.submit(group.request(low.operations, 0, 1))
    assert alarms(group) == {False}


def test_space_2_the_alarm_survives_a_restart_and_counts_only_present_members():
    group = Group(4, SETTINGS)
    measure(group, LOW, 1, 2, 0)
    assert group.restart(3).report().disk_alarm
    snapshot = decode_snapshot(encode_snapshot(group.core(3).tables.snapshot()))
    assert snapshot.digest() != replace(snapshot, disks=b"").digest()
    keys = [one.public_key for one in group.authenticators]
    for members, alarm in (([b"a", *keys[:0:-1]], True), ([b"a", b"b", *keys[2:]], False)):
        table = DiskTable(members)
        table.restore(snapshot.disks)
        assert table.alarm is alarm


@BOTH_RULES
@pytest.mark.parametrize(
    ("operations", "outcome", "results"),
    [
        ((b"put", b"put", b"fail"), Outcome.DISK_FULL, (None, None)),
        ((b"get", b"delete", b"fail", b"put"), Outcome.EXECUTED, (b"full", b"full", None)),
    ],
)
def test_space_3_only_what_may_grow_is_refused(rules, operations, outcome, results):
    group = Group(rules=rules, service=Notes)
    session = group.open_session()

    def ask(operations, timestamp):
        group.replies.clear()
        group.submit(group.request(operations, session, timestamp))
        return {(reply.outcome, reply.results) for _, reply in group.replies}

    measure(group, LOW, 1, 2)
    assert ask(operations, 1) == {(outcome, results)}
    measure(group, PLENTY, 1)
    assert ask((b"put",), 2) == {(Outcome.EXECUTED, (b"ok",))}


@BOTH_RULES
def test_space_4_checkpoints_come_without_requests_while_space_is_short(rules):
    group = Group(4, SETTINGS, rules=rules)

    def stable_after(milliseconds, space=PLENTY):
        group.advance(milliseconds)
        measure(group, space, 0)
        return group.core(3).log.low_watermark

    measure(group, LOW, 1, 2)
    assert [stable_after(0), stable_after(1000), stable_after(9000)] == [8, 8, 16]
    group.open_session()
    assert [stable_after(0), stable_after(1000)] == [16, 24]
    measure(group, PLENTY, 1)
    scarce = Space(RESERVE // 2, RESERVE)
    assert [stable_after(10_000), stable_after(0, scarce), stable_after(10_000, scarce)] == [24, 32, 32]


@BOTH_RULES
def test_space_4_a_small_disk_shortens_the_interval(rules):
    group = Group(4, SETTINGS, rules=rules, service=Notes)
    session = group.open_session()
    measure(group, Space(1, reserve_of(40_000, SETTINGS)), 0)
    group.submit(group.request((bytes(1000),), session, 1))
    assert group.core(3).log.low_watermark == 8


def test_space_5_a_liar_cannot_choose_the_capacity():
    group = Group(service=Notes)
    for replica, room, agreed in ((3, 1, None), (0, 900, 900), (0, 5, 900), (1, 800, 800), (2, 850, 800)):
        measure(group, Space(room, RESERVE, promised=1000), replica)
        assert {service.table.get(b"capacity") for service in group.services} == {agreed}
    assert DiskTable([b"a"]).updated(b"a", DiskReport(True, 5), NEW_CLUSTER_BATCHES + 1) == DiskReport(True)


def test_space_5_an_upgraded_cluster_keeps_its_limits():
    """Older formats do not record whether an administrator has chosen them."""
    group = Group(service=Notes)
    for replica in range(4):
        group.core(replica).configuration = replace(group.configuration, state_format=3)
    measure(group, Space(900, RESERVE, promised=1000), *range(4))
    assert {service.table.get(b"capacity") for service in group.services} == {None}


MIB = 1 << 20


class Zeros(Notes):
    """Each operation adds a MiB. Checkpoints write too, which must not count."""

    def execute(self, operation, context):
        self.table.put(operation, bytes(MIB - len(operation) - 5))
        return b"ok"

    def checkpoint(self, sequence_number):
        self.table.put(b"checkpoint", bytes(sequence_number))
        return super().checkpoint(sequence_number)


def allow(group, headroom, *replicas):
    for number in replicas:
        grown = group.replicas[number].grown_on_disk()
        measure(group, Space(headroom, 4 * headroom, grown=grown), number)


def headrooms(group):
    return {service.disk_headroom[0] for service in group.services}


@BOTH_RULES
def test_space_6_the_alarm_begins_within_a_request_and_ends_after_a_checkpoint(rules):
    group = Group(4, SETTINGS, rules=rules, service=Zeros)
    session = group.open_session()
    allow(group, 2 * MIB, 1, 2)
    for timestamp, operations, reply in (
        (1, (b"a", b"a"), (Outcome.EXECUTED, (b"ok", b"ok"))),
        (2, (b"b", b"c", b"d"), (Outcome.EXECUTED, (b"ok", b"ok"))),
        (3, (b"d",), (Outcome.DISK_FULL, (None,))),
    ):
        group.replies.clear()
        group.submit(group.request(operations, session, timestamp))
        assert {(one.outcome, one.results) for _, one in group.replies} == {reply}
    allow(group, 2 * MIB, 1, 2)
    assert (alarms(group), headrooms(group)) == ({True}, {-MIB})
    allow(group, 2 * MIB, 0, 1, 2)
    assert (alarms(group), headrooms(group)) == ({False}, {2 * MIB})
    assert not any(replica.report().incidents for replica in group.replicas)


def test_space_6_a_liar_neither_lowers_nor_lifts_the_limit():
    group = Group(service=Zeros)
    allow(group, 8 * MIB, 0, 1, 2)
    for lie in (0, 1 << 62):
        allow(group, lie, 3)
        assert headrooms(group) == {8 * MIB}


def test_space_6_growth_forces_a_checkpoint_which_passes_the_headroom_on():
    group = Group(4, SETTINGS, service=Zeros)
    group.reaches = lambda sender, receiver, message: 3 not in (sender, receiver)
    session = group.open_session()
    for timestamp in range(1, 7):
        allow(group, 3 * MIB, 0, 1, 2)
        group.submit(group.request((b"%da" % timestamp, b"%db" % timestamp), session, timestamp), 0)
        group.advance(1000)
    group.reaches = lambda sender, receiver, message: True
    group.advance(3000)
    assert [group.core(number).tables.disks.grown for number in range(4)] == [12 * MIB] * 4
    assert headrooms(group) == {MIB}


def test_space_6_ample_disks_are_reported_once_the_cluster_is_in_use(monkeypatch):
    monkeypatch.setattr("quorate.core.disk_space.NEW_CLUSTER_GROWTH", MIB)
    group = Group(service=Zeros)
    allow(group, 1 << 40, *range(4))
    assert group.core(0).last_executed == 0
    group.submit(group.request((b"a",), group.open_session(), 1))
    for headroom in (1 << 40, (1 << 40) - (1 << 30)):
        allow(group, headroom, *range(4))
        assert headrooms(group) == {1 << 40}


def test_space_6_the_last_quarter_of_the_reserve_gives_no_headroom():
    assert [Space(-used * MIB, 16 * MIB).headroom for used in (0, 8, 12, 16)] == [3 * MIB, MIB, 0, 0]


class Clears(Zeros):
    def __init__(self):
        self.table.put(b"old", bytes(9 * MIB))

    def execute(self, operation, context):
        self.table.clear()
        return b"ok"


def test_space_6_the_state_may_shrink_below_its_size_at_the_first_report():
    group = Group(4, SETTINGS, service=Clears)
    session = group.open_session()
    allow(group, MIB, 1, 2)
    for timestamp in range(1, 6):
        group.submit(group.request((b"clear",), session, timestamp))
    allow(group, MIB, 1, 2)
    assert group.replicas[0].grown_on_disk() < -9 * MIB
    assert headrooms(group) == {MIB}


def test_space_6_a_retried_reconfiguration_keeps_the_count():
    group = Group(service=Zeros)
    allow(group, 8 * MIB, 0, 3)
    group.submit(group.request((b"a",), group.open_session(), 1))
    other_members = Group(7).configuration
    for _ in range(2):
        successor = Replica(0, other_members, group.services[0], group.authenticators[0], predecessor=group.replicas[0])
        assert successor.core.tables.disks.grown == MIB


class Blocks(StoreService):
    def execute(self, operation, context):
        self.store.write_block(0, operation)
        return b""


def test_st_8_the_old_state_is_given_up_only_for_a_later_certified_one(monkeypatch):
    monkeypatch.setattr("quorate.store.tree.PRUNE_AFTER_BYTES", 0)
    group = Group(4, Settings(checkpoint_interval=2), service=Blocks)
    group.reaches = lambda sender, receiver, message: receiver != 3
    session = group.open_session()
    for timestamp in range(1, 16):
        group.submit(group.request((b"%d" % timestamp,), session, timestamp), 0)
    group.reaches = lambda sender, receiver, message: not (isinstance(message, StatePieces) and message.paths)
    group.advance(1000)
    core, store = group.core(3), group.services[3].store
    for subject, name, value in ((core.transfer, "certificate", ()), (core, "last_executed", 16)):
        with monkeypatch.context() as patch:
            patch.setattr(subject, name, value)
            staging.make_room(core)
    measure(group, PLENTY, 3)
    assert store.tree.damage is None
    measure(group, LOW, 3)
    assert store.tree.damage is not None
    group.reaches = lambda sender, receiver, message: True
    group.advance(3000)
    assert (store.tree.damage, store.read_block(0)) == (None, b"15")
