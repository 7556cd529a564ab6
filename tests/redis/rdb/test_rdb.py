"""Redis' own format: what real servers write is read, and the other way round."""

from __future__ import annotations

import random
from collections.abc import Iterable
from io import BytesIO
from pathlib import Path

import pytest

from quorate.redis.rdb import (
    Hash,
    Key,
    MalformedData,
    SnapshotWriter,
    Source,
    UnknownForm,
    Unsupported,
    Value,
    dump,
    read_snapshot,
    restore,
)
from quorate.redis.rdb.checksum import checksum
from quorate.redis.rdb.packed import read_listpack, write_listpack
from support.redis.contents import EXPIRING, UNSUPPORTED, VALUES, comparable

FILES = ["redis-6.2.rdb", "redis-7.2.rdb"]


def file_with(items: Iterable[Key]) -> bytes:
    blocks: list[bytes] = []
    writer = SnapshotWriter(blocks.append)
    for item in items:
        writer.add(item)
    writer.end()
    return b"".join(blocks)


def read_file(name: str) -> bytes:
    return (Path(__file__).parent / name).read_bytes()


@pytest.mark.parametrize("name", FILES)
def test_the_files_of_real_servers_are_read(name: str) -> None:
    source = Source(more=BytesIO(read_file(name)).read)
    found = {item.name: item for item in read_snapshot(source) if isinstance(item, Key)}

    assert {key: comparable(item.value) for key, item in found.items()} == {
        key: comparable(value) for key, value in VALUES.items()
    }


@pytest.mark.parametrize("name", ["redis-8.8.rdb", "valkey-9.1.rdb"])
def test_of_newer_servers_each_key_is_read_or_named(name: str) -> None:
    skipped, reasons = [], UNSUPPORTED[name.partition("-")[0]]
    found = {item.name: item for item in read_snapshot(Source(read_file(name)), skipped.append)}

    assert all(comparable(found[key].value) == comparable(value) for key, value in VALUES.items())
    assert found[b"persisted"].value == Hash({b"a": b"1"})
    assert {key: found[key].value for key in EXPIRING} == EXPIRING
    assert [key.name for key in found.values() if key.deadline] == [b"expiring"]
    assert {each.name for each in skipped} == set(reasons)
    assert all(reasons[each.name] in each.reason for each in skipped)


def test_what_cannot_be_kept_is_refused_by_default():
    with pytest.raises(Unsupported, match=r"cannot keep the key '.+' of database 0: "):
        list(read_snapshot(Source(read_file("redis-8.8.rdb"))))


@pytest.mark.parametrize("slot", [b"\xf4|\x87\1\0", b"\xfa\tslot-info\x0b15495,1,0,0"], ids=("Redis", "Valkey"))
def test_the_file_of_a_cluster_node_lacks_the_keys_of_the_others(slot):
    data, skipped = b"REDIS0012" + slot + b"\0\1a\1b\xff" + bytes(8), []
    with pytest.raises(Unsupported, match="other nodes"):
        list(read_snapshot(Source(data)))
    assert (list(read_snapshot(Source(data), skipped.append)), len(skipped)) == ([Key(0, b"a", b"b")], 1)


def test_a_newer_file_is_read_as_far_as_it_is_known() -> None:
    items = read_snapshot(Source(b"REDIS0020\0\1a\1b\x63\3new?"))
    assert next(items) == Key(0, b"a", b"b")
    with pytest.raises(UnknownForm, match="the key 'new' of database 0: a value of the unknown form 99"):
        next(items)


@pytest.mark.parametrize("value", (VALUES | EXPIRING).values(), ids=list(map(repr, VALUES | EXPIRING)))
def test_what_is_written_is_read_again(value: Value) -> None:
    assert restore(dump(value)) == value


def test_a_file_that_is_written_is_read_again() -> None:
    items = [Key(number % 3, key, value, 5 * number or None) for number, (key, value) in enumerate(VALUES.items())]
    data = file_with(sorted(items, key=lambda item: item.database))

    assert sorted(read_snapshot(Source(data)), key=str) == sorted(items, key=str)


def test_damage_is_noticed() -> None:
    """Whatever byte changes, the result is MalformedData and no other exception."""
    choose = random.Random(7)
    data = file_with(Key(0, key, value) for key, value in VALUES.items() if not key.startswith(b"large"))
    for _ in range(300):
        damaged = bytearray(data)
        damaged[choose.randrange(len(data))] ^= choose.randrange(1, 256)
        with pytest.raises(MalformedData):
            list(read_snapshot(Source(bytes(damaged))))
    with pytest.raises(MalformedData, match="too early"):
        list(read_snapshot(Source(data[:-9])))


def test_a_payload_cannot_unpack_to_more_than_is_allowed() -> None:
    with pytest.raises(MalformedData, match="too large"):
        restore(dump(b"x" * 1000), longest=999)


def test_a_file_may_be_larger_than_any_value() -> None:
    """The limit counts for each key anew."""
    items = [Key(0, b"%d" % number, b"x" * 900) for number in range(5)]
    data = file_with(items)
    assert list(read_snapshot(Source(data, longest=1000))) == items


def test_the_checksum_is_that_of_redis() -> None:
    data = random.Random(1).randbytes(40_000)
    assert checksum(b"123456789") == 0xE9C6D914C4B8D9CA
    assert checksum(data) == checksum(data[999:], checksum(data[:999]))


@pytest.mark.parametrize("size", [8191, 8192, 8193, 16_383, 16_384, 300_001])
def test_the_checksum_of_long_input_is_the_bytewise_one(size: int) -> None:
    data, bytewise = random.Random(size).randbytes(size), 2**63 + 1
    for start in range(0, size, 1000):
        bytewise = checksum(data[start : start + 1000], bytewise)
    assert checksum(data, 2**63 + 1) == bytewise


def test_strings_of_all_length_encodings_are_read_across_blocks() -> None:
    choose, sizes = random.Random(1).choice, (0, 1, 63, 64, 16_383, 16_384)
    keys = [
        Key(number // 500, b"n" * choose(sizes[:4]), b"%c" % (number % 256) * choose(sizes), choose([None] * 5 + [7]))
        for number in range(1000)
    ]
    assert list(read_snapshot(Source(more=BytesIO(file_with(keys)).read))) == keys


@pytest.mark.parametrize("size", [0, 63, 64, 124, 125, 126, 4095, 4096, 16_377, 16_378, 16_379, 2_097_140, 2_097_150])
def test_strings_of_all_sizes_fit_into_listpacks(size: int) -> None:
    elements: list[bytes | int] = [b"x" * size, 5, -(2**63), b"end"]
    assert read_listpack(write_listpack(elements)) == elements


@pytest.mark.parametrize(
    ("fact", "rest", "reason"),
    [
        (b"\x0caof-preamble\xc0\1", b"*1\r\n$8\r\nFLUSHALL\r\n", "append-only file"),
        (b"\x08aof-base\xc0\1", b"", "append-only file"),
        (b"\x08aof-base\xc0\0", b"*", "data after the snapshot"),
    ],
)
def test_a_snapshot_that_is_only_part_of_the_data_is_refused(fact: bytes, rest: bytes, reason: str) -> None:
    snapshot = b"REDIS0009\xfa" + fact + b"\0\1a\1b\xff" + bytes(8)
    for source in Source(snapshot + rest), Source(snapshot, more=lambda _: rest):
        with pytest.raises(MalformedData, match=f"{reason}.*SAVE"):
            list(read_snapshot(source))
