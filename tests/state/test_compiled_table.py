"""The compiled table beside the one in Python: whatever is done to both, all that they tell is equal to the byte."""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Any

import msgspec
import pytest

from quorate.contract.headroom import NO_LIMIT, new_headroom
from quorate.messages.rows import RowChanges
from quorate.messages.tree import Path
from quorate.redis.engine.sorted_set import SortedSet
from quorate.redis.engine.values import Entry, EntryCodec, MemberSet
from quorate.state import HASHED_A_CALL, ImmutableCodec, PlainCodec, Shape, Table
from quorate.state.table import Table as PythonTable
from support.needs import needs_native

pytestmark = needs_native

SEEDS = range(6)
STEPS = 120
KEYS = [b"%d" % number for number in range(40)] + [b"", b"long" * 100, bytes(70_000)]
PLAIN: list[Any] = [
    *(b"", b"value", bytes(300), bytes(66_000), "", "straße", "x" * 31, "x" * 32, "x" * 256, "x" * 65_536),
    *(0, 127, 128, 255, 256, 65_535, 65_536, 2**32 - 1, 2**32, 2**63, 2**64 - 1),
    *(-1, -32, -33, -128, -129, -32_768, -32_769, -(2**31), -(2**31) - 1, -(2**63)),
    *(True, False, 1.5, (), (1, (b"two", "three"))),
]


def plain(random: Random) -> Any:
    return random.choice(PLAIN)


def entry(random: Random) -> Entry:
    values = [b"", b"text", bytes(300), {b"field": b"value"}, MemberSet([b"b", b"a"]), SortedSet([(b"a", 1.5)])]
    value = random.choice(values)
    return Entry(
        value if isinstance(value, bytes) else value.copy(), random.randrange(1 << 40), random.choice([0, 1 << 41])
    )


def change_entry(entry: Entry) -> None:
    """As commands do."""
    entry.version += 1
    entry.deadline += 5
    if isinstance(entry.value, dict):
        entry.value[b"more"] = b"%d" % entry.version


class Pair:
    """The two tables, and what is done to both."""

    def __init__(self, codec: Any, make: Callable[[Random], Any], shape: Shape, random: Random) -> None:
        self.make, self.shape, self.random = make, shape, random
        self.tables: list[Table[Any]] = [kind(codec, shape, (3,)) for kind in (Table, PythonTable)]
        self.noted: list[dict[Path, bytes]] = [{}, {}]
        for table, noted in zip(self.tables, self.noted, strict=True):
            table.record_changes(noted)
        self.codec = codec
        self.held: list[int] = []

    def step(self) -> None:
        """Something that a service may do."""
        random, key = self.random, self.random.choice(KEYS)
        match random.choice(["put"] * 9 + ["modify"] * 4 + ["delete"] * 4 + ["rest"] * 5 + ["freeze"] * 2 + ["clear"]):
            case "put":
                seed = random.random()
                self.same(lambda table: table.put(key, self.make(Random(seed))))
            case "modify":
                self.same(lambda table: self.modify(table, key))
            case "delete":
                self.same(lambda table: table.delete(key))
            case "clear":
                self.same(lambda table: table.clear())
            case "freeze":
                self.held.append(self.held[-1] + 1 if self.held else 1)
                self.same(lambda table: table.freeze(self.held[-1]))
            case _:
                random.choice([self.revert, self.hash, self.release, self.install, self.look])()

    def modify(self, table: Table[Any], key: bytes) -> None:
        value = table.modify(key)
        if isinstance(value, Entry):
            change_entry(value)

    def revert(self) -> None:
        for table in self.tables:
            table.revert()

    def hash(self) -> None:
        """Each at its own pace."""
        for table in self.tables:
            table.hash_some(self.random.randrange(1, 20))

    def release(self) -> None:
        keep = [number for number in self.held if self.random.random() < 0.5]
        self.same(lambda table: table.release(keep))
        self.held = [number for number in self.held if number in keep or number == self.held[-1]]

    def install(self) -> None:
        """Some leaves of another table, and an empty subtree."""
        other = PythonTable[Any](self.codec, self.shape, (3,))
        for key in self.random.sample(KEYS, 10):
            other.put(key, self.make(self.random))
        other.checkpoint(1)
        paths = [self.shape.path_of(leaf) for leaf in range(self.shape.leaves)]
        leaves = {path: other.fetch(1, path) or b"" for path in self.random.sample(paths, len(paths) // 2)}
        leaves[(0,)] = b""
        leaves = {path: data for path, data in leaves.items() if path[0] or path == (0,)}
        self.held = [(self.held[-1] if self.held else 0) + 1]
        self.same(lambda table: table.install(self.held[-1], leaves))

    def look(self) -> None:
        """What a service may see."""
        cursor, count, place = self.random.randrange(self.shape.leaves + 2), self.random.randrange(9), 2**64 - 5
        wanted = set(self.random.sample(KEYS, 15))
        self.same(lambda table: (len(table), list(table), table.select(wanted.__contains__)))
        self.same(lambda table: (table.scan(cursor, count), table.sample(place, count)))
        if isinstance(self.codec, EntryCodec):
            path = self.shape.path_of(cursor % self.shape.leaves)[:count]
            self.same(lambda table: (table.keys_to_index(()), table.keys_to_index(path)))
        self.same(lambda table: [(key in table, self.shown(table.get(key))) for key in KEYS[:9]])

    def shown(self, value: Any) -> tuple[type, bytes]:
        return type(value), msgspec.msgpack.encode(value, enc_hook=self.codec.simplify)

    def compare(self) -> None:
        """All nodes of all checkpoints."""
        if self.held and self.random.random() < 0.5:
            self.same(lambda table: table.digest(self.held[-1]))
            assert self.noted[0] == self.noted[1]
        for number in self.held[:-1] if self.random.random() < 0.5 else self.held:
            leaf = self.shape.path_of(self.random.randrange(self.shape.leaves))
            for length in range(self.shape.levels + 1):
                nodes = [table.fetch(number, leaf[:length]) for table in self.tables]
                assert nodes[0] == nodes[1]

    def same(self, do: Callable[[Table[Any]], object]) -> None:
        """Do it to both, with the same result."""
        compiled, python = map(do, self.tables)
        assert compiled == python


@pytest.mark.parametrize(
    ("codec", "make"),
    [(PlainCodec(), plain), (ImmutableCodec(), plain), (EntryCodec(), entry)],
    ids=["plain", "immutable", "redis"],
)
@pytest.mark.parametrize("seed", SEEDS)
def test_both_tables_are_equal(codec: Any, make: Callable[[Random], Any], seed: int) -> None:
    random = Random(seed)
    pair = Pair(codec, make, random.choice([Shape(1, 1), Shape(2, 2), Shape(1, 4), Shape(5, 1)]), random)
    for _ in range(STEPS):
        pair.step()
        pair.compare()


def test_a_leaf_may_be_large() -> None:
    """A table with two leaves finds, changes, removes and brings back any of many keys, also those with long values."""
    random, noted = Random(1), [dict[Path, bytes](), dict[Path, bytes]()]
    tables: list[Table[bytes]] = [kind(PlainCodec(), Shape(1, 1)) for kind in (Table, PythonTable)]
    for table, changes in zip(tables, noted, strict=True):
        table.record_changes(changes)
    for sequence_number in range(1, 6):
        for _ in range(800):
            key, size = b"%d" % random.randrange(1000), random.choice([5, 100, 130, 1000, 1020, 5000])
            for table in tables:
                if size == 5:
                    table.delete(key)
                else:
                    table.put(key, bytes(size))
        if sequence_number == 3:
            assert set(tables[0].revert()) == set(tables[1].revert())
        assert tables[0].checkpoint(sequence_number) == tables[1].checkpoint(sequence_number)
        assert noted[0] == noted[1]
    for sequence_number in range(1, 6):
        assert tables[0].fetch(sequence_number, (1,)) == tables[1].fetch(sequence_number, (1,))


def test_the_compiled_table_takes_what_a_subclass_gives_and_refuses_what_the_codec_refuses() -> None:
    for table in (Table[Any](ImmutableCodec(), Shape(1, 1)), PythonTable[Any](ImmutableCodec(), Shape(1, 1))):
        with pytest.raises(TypeError, match="keys are bytes, not str"):
            table.put("text", 1)  # type: ignore[arg-type]
        with pytest.raises(ValueError, match="an integer of 65 bits"):
            table.put(b"key", 2**64)
        assert table.get("text") is None  # type: ignore[arg-type]
        assert "text" not in table  # type: ignore[operator]


def test_long_values_are_more_work_to_hash() -> None:
    """One call hashes as much as takes a moment, however few keys that is."""
    table: Table[bytes] = Table(PlainCodec())
    for number in range(32):
        table.put(b"%d" % number, bytes(100_000))
    table.freeze(1)

    assert not table.hash_some(HASHED_A_CALL)


def test_both_count_the_size_of_the_contents_however_they_were_written() -> None:
    random = Random(0)
    tables, headrooms = [Table(ImmutableCodec()), PythonTable(ImmutableCodec())], [new_headroom(), new_headroom()]
    for table, headroom in zip(tables, headrooms, strict=True):
        table.count_growth(headroom)
    for _ in range(1000):
        key, value = random.choice(KEYS), plain(random)
        method, *arguments = random.choices([("put", key, value), ("delete", key), ("clear",)], [30, 10, 1])[0]
        for table, headroom in zip(tables, headrooms, strict=True):
            getattr(table, method)(*arguments)
            assert NO_LIMIT - headroom[0] == sum(len(each + msgspec.msgpack.encode(table.get(each))) for each in table)


@pytest.mark.parametrize("seed", range(3))
def test_both_record_the_same_rows(seed: int) -> None:
    """The leaves have all lengths, which also compares the hashing of several at a time with hashlib."""
    random, seen = Random(seed), set()
    tables = [kind(PlainCodec(), Shape(3, 2)) for kind in (Table, PythonTable)]
    native, python = records = RowChanges(), RowChanges()
    for table, record in zip(tables, records, strict=True):
        table.record_changes(record)
    for number in range(30):
        for _ in range(random.randrange(200)):
            key = b"%d" % random.randrange(600)
            value = random.choice([None, [number], random.randbytes(random.randrange(130)), random.randbytes(1100)])
            for table in tables:
                table.delete(key) if value is None else table.put(key, value)
        assert tables[0].checkpoint(number) == tables[1].checkpoint(number)
        assert native == python
        seen.update(map(type, native.values()))
        if number % 3:
            native.clear()
            python.clear()
    assert seen == {bytes, tuple}
