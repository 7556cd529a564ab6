"""The load process's parts: the closed loop, the operations, etcd's bytes, redis-benchmark's words."""

from __future__ import annotations

import asyncio
import json
import time
from collections import deque
from types import SimpleNamespace

import pytest
from benchmarks.load.closed_loop import ClosedLoop, Done
from benchmarks.load.cometbft_client import Connection, Subscriber
from benchmarks.load.etcd_client import (
    LATER_HEADERS,
    RANGE,
    RANGE_HEADERS,
    TRANSACTION,
    UNDER_WAY,
    Client,
    first_headers,
    frame,
    get,
    message_of,
    operation_of_transaction,
    put,
)
from benchmarks.load.filling import Filling
from benchmarks.load.operations import (
    Operations,
    answer_to,
    key_of,
    maker,
    redis_maker,
)
from benchmarks.load.order import Order
from benchmarks.measurement import MeasurementFailed, Metric
from benchmarks.parts.gateway import parse

from quorate.core.ports import Context
from quorate.redis.engine import RedisService

CSV = (
    '"test","rps","avg_latency_ms","min_latency_ms","p50_latency_ms","p95_latency_ms","p99_latency_ms","max_latency_ms"'
    '\n"SET","20000.00","1.200","0.100","1.000","3.000","4.000","9.000"\n'
)


class Wire:
    """Answers operations in their order, when asked to."""

    def __init__(self) -> None:
        self.numbers: list[int] = []
        self.waiting: deque[Done] = deque()
        self.most_waiting = 0

    def submit(self, number: int, done: Done) -> None:
        """Note an operation."""
        self.numbers.append(number)
        self.waiting.append(done)
        self.most_waiting = max(self.most_waiting, len(self.waiting))

    def answer_all(self, *, are_right: bool = True) -> None:
        """Answer until no more operations come."""
        while self.waiting:
            self.waiting.popleft()(are_right)


def order(outstanding: int, seconds: float = 0.01) -> Order:
    """A short one."""
    return Order(outstanding=outstanding, seconds=seconds, warm_up=0.001)


def test_a_closed_loop_keeps_as_many_operations_outstanding_as_it_is_told():
    wire = Wire()
    finished: list[bool] = []
    closed_loop = ClosedLoop(order(7), wire.submit, lambda: finished.append(True))

    closed_loop.start()
    wire.answer_all()

    measured = closed_loop.result()
    assert wire.most_waiting == 7
    assert wire.numbers == list(range(len(wire.numbers)))
    assert finished == [True]
    assert measured[Metric.RATE] > 0


@pytest.mark.parametrize("outstanding", [1, 64])
def test_a_system_that_answers_only_after_the_planned_end_is_measured_all_the_same(outstanding):
    wire = Wire()
    closed_loop = ClosedLoop(order(outstanding, seconds=0.001), wire.submit)

    closed_loop.start()
    time.sleep(0.01)
    wire.answer_all()

    measured = closed_loop.result()
    assert measured[Metric.RATE] > 0


def test_wrong_answers_are_counted_and_not_measured():
    wire = Wire()
    closed_loop = ClosedLoop(order(3), wire.submit)

    closed_loop.start()
    wire.answer_all(are_right=False)

    with pytest.raises(MeasurementFailed, match=f"{len(wire.numbers)} wrong"):
        closed_loop.result()


def test_a_frame_of_http_2():
    assert frame(0x1, 0x5, 3, b"abc") == bytes.fromhex("000003 01 05 00000003") + b"abc"


def test_a_put_of_grpc():
    assert message_of(put(b"key", b"value")) == b"\0\0\0\0\x0c\x0a\x03key\x12\x05value"


def test_a_put_in_a_transaction():
    request = put(b"key", b"value")

    # TxnRequest.success (2) holds RequestOp, whose request_put (2) holds the PutRequest.
    assert operation_of_transaction(request) == b"\x12\x0e\x12\x0c" + request
    assert b"\x44\x14/etcdserverpb.KV/Txn" in first_headers(TRANSACTION)


def test_a_get_alone_and_in_a_transaction():
    assert get(b"key") == b"\x0a\x03key"
    # RequestOp.request_range is field 1.
    assert operation_of_transaction(get(b"key"), RANGE) == b"\x12\x07\x0a\x05" + get(b"key")
    assert b"\x83\x86\x04\x16/etcdserverpb.KV/Range" + LATER_HEADERS[3:] == RANGE_HEADERS


def test_later_header_blocks_name_the_fields_of_the_first_by_their_places():
    # The first block adds four fields to the dynamic table; the newest has place 62 (RFC 7541, section 2.3.3).
    assert first_headers().startswith(b"\x83\x86\x44\x14/etcdserverpb.KV/Put")
    assert [place & 0x7F for place in LATER_HEADERS[2:]] == [65, 64, 63, 62]


def test_puts_that_arrive_one_by_one_gather_while_etcd_is_busy():
    written, answers = [], []

    async def turns() -> list[int]:
        for _ in range(3):
            await asyncio.sleep(0)
        return [data.count(b"key-") for data in written[1:]]

    async def play() -> None:
        client = Client(64)
        client.connection_made(SimpleNamespace(write=written.append))
        for number in range(UNDER_WAY + 64 + 5):
            client.submit(number, answers.append)
            await turns()
        assert await turns() == [1] * UNDER_WAY + [64]
        for stream in (1, 3):
            client.data_received(frame(0x0, 0, stream, b"answer") + frame(0x1, 0x5, stream))
        assert await turns() == [1] * UNDER_WAY + [64, 5]

    asyncio.run(play())

    assert answers == [True, True]


def test_the_figures_of_redis_benchmark():
    assert parse(CSV) == {Metric.RATE: 20000, Metric.P50: 1, Metric.P99: 4}


@pytest.mark.parametrize("output", ["", "Could not connect to Redis", CSV.splitlines()[0]])
def test_an_output_without_figures_is_a_failure(output):
    with pytest.raises(MeasurementFailed, match="no figures"):
        parse(output)


def test_filling_sets_every_key_once():
    wire = Wire()
    finished: list[bool] = []
    filling = Filling(Order(outstanding=7, operations=Operations(keys=50)), wire.submit, lambda: finished.append(True))

    filling.start()
    wire.answer_all()

    assert wire.numbers == list(range(50))
    assert wire.most_waiting == 7
    assert finished == [True]
    assert filling.result()[Metric.RATE] > 0


def test_keys_that_could_not_be_set_end_the_measurement():
    wire = Wire()
    filling = Filling(Order(outstanding=2, operations=Operations(keys=3)), wire.submit, lambda: None)

    filling.start()
    wire.answer_all(are_right=False)

    with pytest.raises(MeasurementFailed, match="3 keys"):
        filling.result()


@pytest.mark.parametrize("value_bytes", [32, 4096])
def test_what_was_set_is_what_is_read(value_bytes):
    service = RedisService()
    context = Context(bytes(32), 1, bytes(32), 1)
    writes = Operations(keys=20, value_bytes=value_bytes)
    reads = Operations(keys=20, value_bytes=value_bytes, is_read=True)

    for operations in (writes, reads):
        make = redis_maker(operations)
        assert {service.execute(make(number), context) for number in range(20)} == {answer_to(operations)}


@pytest.mark.parametrize("keys", [1000, 3000])
def test_scattered_operations_visit_every_key_once(keys):
    made = list(map(maker(Operations(keys=keys, is_scattered=True), lambda key: b"<%b>" % key), range(keys)))
    assert made != sorted(made) == [b"<%b>" % key_of(number) for number in range(keys)]


def test_a_write_of_cometbft_counts_only_when_a_block_has_executed_it():
    block = {"block": {"data": {"txs": ["a", "b"]}}, "result_finalize_block": {"tx_results": [{}, {"code": 2}]}}
    accepted, event = (json.dumps({"result": one}).encode() for one in ({"code": 0}, {"data": {"value": block}}))
    written, answers = [], []

    async def play() -> None:
        reader = asyncio.StreamReader()
        subscriber = Subscriber(connection := Connection(reader, SimpleNamespace(write=written.append)))
        for transaction in "abc":
            subscriber.write(transaction, answers.append)
            reader.feed_data(b"\x81%c%b" % (len(accepted), accepted))
        # Two fragments with a ping between them, and then an error.
        reader.feed_data(b"\x01\x7e\0\x7e" + event[:126] + b"\x89\0" + b"\x80%c" % len(event[126:]) + event[126:])
        reader.feed_data(b'\x81\x10{"error":"full"}')
        await subscriber.listen(connection)

    with pytest.raises(MeasurementFailed, match="full"):
        asyncio.run(play())
    assert answers == [True, False]
    assert written[-1] == b"\x8a\x80\0\0\0\0"
