"""What is counted and compared of an operation follows from what it has changed, however it got there."""

import pytest

import quorate
from quorate.core.ports import Context
from quorate.core.replay import Replay, ring_bytes
from quorate.objects.engine.execution import BYTE_WORK, ROW_WORK
from quorate.runtime.divergence.recorder import attach_call_log
from quorate.runtime.divergence.reports import checksums_of
from support.objects.replica import Replica


def write(rows, operation):
    for word in operation.split():
        key, is_put, value = word.partition(b"=")
        if key.isdigit() and isinstance(rows, quorate.Store):
            rows.write_block(int(key), value)
        elif is_put:
            rows.put(key, value)
        else:
            rows.delete(key)
    return b"ok"


class OnStore(quorate.StoreService):
    def execute(self, operation, context):
        return write(self.store, operation)


class OnTable(quorate.TableService):
    def execute(self, operation, context):
        return write(self.table, operation)


class Process:
    """Executes one batch on the same checkpoint, with the notes that an earlier process has left in *ring*."""

    def __init__(self, kind, operation, state_format=5, ring=None):
        service, context = kind(), Context(bytes(32), 1, bytes(32), 1, state_format=state_format)
        service.execute(b"a=old b=old c=old 1=old", context)
        service.checkpoint(0)
        self.ring = bytearray(ring or ring_bytes(4))
        replay = Replay(memoryview(self.ring), stored=service.stored_checksums if kind is OnStore else None)
        replay.calls = attach_call_log(service, "own:Service", 4)
        replay.begin(1, state_format)
        service.execute(operation, context)
        self.objection = replay.note(1, bytes(32), [])
        self.checksum = checksums_of(replay, [1])["1"]
        self.counts = [service.disk_headroom[0]]
        if kind is OnStore:
            self.counts += service.request_budget[0], replay.calls.records(1)


CHANGES = b"a=new b 2=new"
DETOURS = [b"2=new b a=new", *(more + b" " + CHANGES for more in (b"c=old 1=old", b"a=x b=x", b"d=x d e", b"1 1=old"))]


@pytest.mark.parametrize("kind", [OnStore, OnTable])
@pytest.mark.parametrize("detour", DETOURS)
def test_disk_7_writes_that_a_cache_saves_leave_no_trace(kind, detour):
    warm = Process(kind, CHANGES)
    cold = Process(kind, detour, ring=warm.ring)
    assert (cold.objection, cold.checksum, cold.counts) == (None, warm.checksum, warm.counts)


@pytest.mark.parametrize("other", [b"a=other", b"b=", b"c", b"d=", b"1", b"2=other", b"2 3=new"])
def test_disk_7_other_changes_are_noticed(other):
    assert "other results" in Process(OnStore, CHANGES + b" " + other, ring=Process(OnStore, CHANGES).ring).objection
    assert Process(OnTable, CHANGES + b" " + other).checksum != Process(OnTable, CHANGES).checksum


@pytest.mark.parametrize("state_format", [3, 4])
@pytest.mark.parametrize(("kind", "of_release_0_4"), [(OnStore, "fef5b366d9f1"), (OnTable, "7212728057bd")])
def test_earlier_formats_keep_their_checksums(kind, of_release_0_4, state_format):
    assert Process(kind, b" ".join(DETOURS), state_format).checksum == of_release_0_4


@quorate.replicated
class Simple:
    count: int = 0

    def add(self, amount: int, size: int = 0) -> bytes:
        self.count += amount
        return bytes(size)

    @quorate.reads
    def get(self) -> int:
        return self.count


@quorate.replicated
class Flagged(Simple):
    unused: bool = False


@pytest.mark.parametrize("state_format", [4, 5])
@pytest.mark.parametrize("cls", [Simple, Flagged])
def test_limits_apply_to_all_classes_from_format_5_on(cls, state_format):
    replica, is_exempt = Replica(cls), (cls, state_format) == (Simple, 4)
    service, counter = replica.service, replica.open(cls, "a")
    replica.state_format, service.reply_bytes_max = state_format, 100
    counter.add(1)
    counter.add(1, size=101)
    assert counter.get() == (2 if is_exempt else 1)
    loading = ROW_WORK + BYTE_WORK * len(service.table.get(f"{cls.__name__}/a".encode()))
    for amount in (0, 1):
        service.request_budget[0] = 0
        counter.add(amount)
        storing = ROW_WORK if amount or state_format == 4 else 0
        assert -service.request_budget[0] == (0 if is_exempt else loading + storing)
