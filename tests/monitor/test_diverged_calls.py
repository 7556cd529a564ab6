"""What real services record, and what a client makes of it."""

from itertools import count
from pathlib import Path
from random import Random

import msgspec
import pytest

from quorate import StoreService, TableService
from quorate.contract import call_log
from quorate.core.ports import Context
from quorate.messages.access import STATE_FORMAT
from quorate.messages.batch_report import BatchReport, CallReport, Output
from quorate.monitor.answers import Answer
from quorate.monitor.divergence import BATCHES_MAX, Divergence, compare_answers, differing_batches, distinct, name_call
from quorate.objects.wire.calls import WITH_TYPES, Call, encode_plain
from quorate.runtime.divergence.recorder import CallLog, attach_call_log
from quorate.runtime.divergence.reports import Reporter, title_of
from quorate.runtime.logged_service import LoggedService
from quorate.runtime.telemetry import Telemetry

CLOCK = count(700_000)
SPLIT = Divergence(7, [[0], [1], [2], [3]], is_split=True)


def execute(rows, operation):
    now = b"%d" % next(CLOCK)
    rows.put(b"same", operation)
    match operation:
        case b"stamp":
            rows.put(b"secret", now)
        case b"long":
            rows.put(b"secret", bytes(20_000) + now)
        case b"append":
            rows.put(b"secret", b"earlier " * 100 + now)
        case b"key":
            rows.put(now, b"1")
        case b"scratch":
            rows.put(b"secret", now)
            rows.delete(b"secret")
    return now if operation == b"time" else b"ok"


class OnTable(TableService):
    def execute(self, operation, context):
        return execute(self.table, operation)


class OnStore(StoreService):
    def execute(self, operation, context):
        return execute(self.store, operation)


def reports_of(*operations, kind=OnTable, shows_data=True):
    reports = {}
    for replica in range(4):
        log = attach_call_log(service := kind(), "own:Service", 4096)
        watched = LoggedService(service, Telemetry(replica, lambda: 0, dict), None, log)
        log.begin(7, STATE_FORMAT)
        for operation in operations:
            watched.execute(operation, Context(bytes(32), 1, bytes(32), 7))
        reports[replica] = Reporter(getattr(service, "table", None), False, b"seed", shows_data).report(*log.records(7))
    return reports


@pytest.mark.parametrize("kind", [OnTable, OnStore])
@pytest.mark.parametrize(
    ("operation", "effect"),
    [
        (b"stamp", "stored different values in b'secret'"),
        (b"long", "stored different values in b'secret'"),
        (b"key", "wrote to different keys"),
        (b"time", "returned different results"),
    ],
)
def test_the_call_is_found_among_others(kind, operation, effect):
    found = name_call(SPLIT, reports_of(b"before", operation, b"after", kind=kind), 1)
    assert (repr(operation) in found.call, found.effect) == (True, effect)


def test_a_value_that_the_call_removes_again_is_no_divergence():
    assert name_call(SPLIT, reports_of(b"scratch"), 1) is None


def test_the_end_of_a_long_value_is_shown():
    assert len({value for [value] in name_call(SPLIT, reports_of(b"append"), 1).values.values()}) == 4


def test_a_replay_that_differs_is_named_unless_a_liar_could_claim_it():
    stopped, running = Answer(replay_differs_at=7), Answer()
    assert compare_answers([stopped, running, running, running]) == []
    assert compare_answers([stopped] * 4, after=7) == []
    [found] = compare_answers([stopped, running, stopped, running])
    assert name_call(found, reports_of(b"zip"), 1).describe() == (
        "the operation b'zip' (3 bytes) (sequence number 7) had other results after a restart: replicas 0 and 2"
    )


def test_only_the_first_call_that_differs_is_blamed():
    """Once the states differ, so does every call that reads the value or stores its object again."""
    found = distinct([None, SPLIT._replace(call="stamp"), SPLIT._replace(call="read"), SPLIT._replace(call="write")])
    assert ["not deterministic" in one.with_remedy(Path("shop")) for one in found] == [True, False, False]
    assert all("`quorate repair shop`" in one.with_remedy(Path("shop")) for one in found)


def test_a_full_log_blames_no_call_for_certain():
    assert name_call(SPLIT, reports_of(*[b"fine"] * 300, b"stamp"), 1).call.endswith("or a later call of the batch")


def test_other_keys_see_no_data():
    reports = reports_of(b"stamp", shows_data=False)
    assert not any(word in repr(reports) for word in ("stamp", "secret", "b'70", "ok"))
    assert name_call(SPLIT, reports, 1).effect == "stored different values in its keys"


def test_a_liar_neither_frames_nor_hides_a_call():
    lie = BatchReport([CallReport("framed", [Output("1", "framed"), Output("2", "b'same'")])] * 5)
    found = name_call(SPLIT, {**reports_of(b"innocent", b"stamp"), 0: lie}, 1)
    assert (found.call, found.effect) == ("the operation b'stamp' (5 bytes)", "stored different values in b'secret'")


def test_a_liar_neither_frames_a_replica_nor_hides_a_batch():
    numbers = [str(number) for number in range(1, 3 * BATCHES_MAX)]
    checksums = {replica: dict.fromkeys(numbers, "true" if replica else "lie") for replica in range(4)}
    assert differing_batches(checksums, 1) == [Divergence(1, [[1, 2, 3], [0]], is_split=False)]
    checksums[3]["40"] = "other"
    assert differing_batches(checksums, 1) == [Divergence(40, [[1, 2], [0], [3]], is_split=True)]


def test_a_truncated_call_is_named():
    operation = encode_plain([WITH_TYPES, Call("shop:Event", "gig", "hold", msgspec.Raw(encode_plain("x" * 999)))])
    assert title_of(operation[:220], has_classes=True) == "`Event.hold` on `gig`"


def test_the_native_log_records_what_python_does():
    random, logs = Random(1), [kind(4, 20_000, True) for kind in (CallLog, call_log.CallLog)]
    for _ in range(500):
        number, value = random.randrange(1, 9), random.randbytes(random.choice([0, 9, 16_384, 16_385]))
        writes = [("change", b"k", before, value) for before in (b"", b"old", value)]
        writes += [("add", kind, b"k", value) for kind in range(4)]
        method, *arguments = random.choice([("begin", number, random.choice([4, 5])), ("end",), *writes])
        for log in logs:
            getattr(log, method)(*arguments)
        assert len({(log.checksum(number), log.records(number)) for log in logs}) == 1
