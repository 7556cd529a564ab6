"""`TableService`: a service of a few lines, and what the base class refuses to let it do."""

from __future__ import annotations

from typing import Any

import pytest

import quorate
from quorate import Context, TableService
from quorate.objects.engine.service import ObjectsService
from quorate.services.conformance import assert_conforms
from quorate.services.loading import load_service

CONTEXT = Context(bytes(32), 1_700_000_000_000_000, bytes(32), 7)


class Bank(TableService):
    """The whole service: `deposit NAME AMOUNT` and `balance NAME`."""

    def execute(self, operation: bytes, context: Context) -> bytes:
        match operation.split():
            case [b"deposit", name, amount] if amount.isdigit() and len(amount) < 10:
                self.table.put(name, (self.table.get(name) or 0) + int(amount))
                return b"%d" % self.table.get(name)
            case [b"balance", name]:
                return b"%d" % (self.table.get(name) or 0)
        return b"error: the operations are `deposit NAME AMOUNT` and `balance NAME`"

    def only_reads(self, operation: bytes) -> bool:
        return operation.startswith(b"balance ")


class WithAnInit(Bank):
    """Many classes have an `__init__` that does not call the base class's."""

    def __init__(self) -> None:
        self.fee = 1


class Slippery(Bank):
    """Its `only_reads` is wrong: `deposit` changes something."""

    def only_reads(self, operation: bytes) -> bool:
        return True


class Timed(Bank):
    """An answer that depends on the time."""

    def execute(self, operation: bytes, context: Context) -> bytes:
        try:
            return b"%d" % context.time
        except Exception:  # noqa: BLE001 - a service that catches all must not answer a query by that
            return b"error"

    def only_reads(self, operation: bytes) -> bool:
        return True


def test_a_service_of_two_methods_conforms() -> None:
    name = f"{__name__}:{Bank.__name__}"
    assert_conforms(name, [b"deposit a 10", b"deposit b 5", b"balance a", b"balance c"] * 10)


def test_it_is_loaded_as_any_other() -> None:
    service = load_service(f"{__name__}:{WithAnInit.__name__}")

    assert service.execute(b"deposit a 3", CONTEXT) == b"3"


def test_what_only_reads_is_a_query() -> None:
    bank = Bank()
    bank.execute(b"deposit a 3", CONTEXT)

    assert bank.query(b"balance a", CONTEXT) == b"3"
    assert bank.query(b"deposit a 3", CONTEXT) is None


def test_a_query_cannot_change_the_table() -> None:
    """Outside the order a change would be at this replica alone."""
    bank = Slippery()
    bank.execute(b"deposit a 3", CONTEXT)

    with pytest.raises(
        RuntimeError, match="`only_reads` says that this operation changes nothing, but it changes b'a'"
    ):
        bank.query(b"deposit a 3", CONTEXT)
    assert bank.execute(b"deposit a 1", CONTEXT) == b"4"


def test_an_answer_that_depends_on_the_time_is_ordered() -> None:
    assert Timed().query(b"now", CONTEXT) is None
    assert Timed().execute(b"now", CONTEXT) == b"1700000000000000"


def test_much_is_hashed_in_slices_and_the_digest_is_the_same() -> None:
    slow, fast = Bank(), Bank()
    for number in range(5000):
        slow.table.put(b"%d" % number, number)
        fast.table.put(b"%d" % number, number)

    digest, calls = slow.checkpoint(1), 0
    while digest is None:
        slow.table.put(b"later", calls)
        digest, calls = slow.digest(1), calls + 1
    assert calls > 3
    assert digest == fast.table.checkpoint(1)


def test_a_checkpoint_of_a_thousand_keys_has_its_digest_at_once() -> None:
    bank = Bank()
    for number in range(1000):
        bank.table.put(b"%d" % number, number)
    assert len(bank.checkpoint(1)) == 32


def test_classes_hash_the_checkpoint_of_a_lone_writer_in_many_slices() -> None:
    """Hashing these at once would delay a reply by several milliseconds."""
    at_replica, alone, changes = ObjectsService({}), ObjectsService({}), {}
    at_replica.record_changes(changes)
    for number in range(400):
        at_replica.table.put(b"%d" % number, number)
        alone.table.put(b"%d" % number, number)

    digest, recorded = at_replica.checkpoint(1), [len(changes)]
    while digest is None:
        digest = at_replica.digest(1)
        recorded.append(len(changes))
    assert recorded[0] == 0
    assert len(recorded) > 10
    assert digest == alone.table.checkpoint(1)


def test_a_method_that_is_missing_is_named() -> None:
    class Empty(TableService):
        pass

    with pytest.raises(NotImplementedError, match="Empty has no method `execute"):
        Empty().execute(b"", CONTEXT)


@pytest.mark.parametrize("name", ["TableService", "Table", "PermissionDenied", "Service", "Context"])
def test_all_that_a_service_needs_is_public(name: str) -> None:
    part: Any = getattr(quorate, name)
    assert part.__name__ == name
    assert name in quorate.__all__
