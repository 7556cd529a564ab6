"""Replicated objects: a Python class whose methods run at the replicas."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

import quorate
from objects.bank import Account, Careless, Entry, Overdrawn
from quorate.objects.wire.calls import encode
from quorate.services.conformance import assert_conforms


def test_methods_run_at_the_replica_and_its_state_stays(replica_of: Callable[..., Any]) -> None:
    """On Python 3.13 this also checks that native calls see the object's fields, not the class's defaults."""
    replica = replica_of(Account)
    alice = replica.open(Account, "alice")
    assert isinstance(alice, Account)
    assert [alice.deposit(5), alice.deposit(amount=7, note="gift"), alice.withdraw(2)] == [5, 12, 10]
    assert replica.open(Account, "alice").total() == 10
    assert replica.open(Account, "bob").total() == 0
    entries = alice.statement()
    assert [(type(entry), entry.amount, entry.tags) for entry in entries] == [
        (Entry, 5, {"in", "plain"}),
        (Entry, 7, {"in", "gift"}),
    ]
    assert entries[0].at.year == 2027


def test_the_same_class_works_without_a_cluster() -> None:
    account = Account(balance=3)
    with quorate.pretend(time=datetime(2030, 1, 1, tzinfo=UTC)):
        assert account.deposit(5) == 8
    with quorate.pretend(time=datetime(2030, 1, 3, tzinfo=UTC)):
        assert account.is_old()
    assert Account().entries == []
    with pytest.raises(RuntimeError, match=r"quorate.now\(\) works inside a replicated method only"):
        account.deposit(1)
    with pytest.raises(TypeError, match=r"Account has no field 'blance'"):
        Account(blance=3)


def test_exceptions_reach_the_caller_and_nothing_is_changed(replica_of: Callable[..., Any]) -> None:
    alice = replica_of(Account).open(Account, "alice")
    alice.deposit(5)
    with pytest.raises(ValueError, match="an amount is positive") as caught:
        alice.deposit(-100)
    assert caught.value.args == ("an amount is positive", -100)
    assert caught.value.__notes__ == ["Account.deposit raised it at the replicas. Nothing was changed."]
    with pytest.raises(Overdrawn) as overdrawn:
        alice.withdraw(9)
    assert overdrawn.value.args == (4,)
    assert alice.total() == 5


def test_an_exception_that_this_program_does_not_have(replica_of: Callable[..., Any]) -> None:
    alice = replica_of(Account).open(Account, "alice")
    with pytest.raises(quorate.MethodFailed, match=r"^Account.strange raised StrangeError: odd, {'not': 'plain'}\n"):
        alice.strange()


def test_calls_together_are_one_operation(replica_of: Callable[..., Any]) -> None:
    replica = replica_of(Account)
    alice, bob = replica.open(Account, "alice"), replica.open(Account, "bob")
    alice.deposit(5)
    assert replica.together(quorate.call(alice.withdraw, 3), quorate.call(bob.deposit, 3)) == [2, 3]
    with pytest.raises(Overdrawn):
        replica.together(quorate.call(bob.deposit, 3), quorate.call(alice.withdraw, 3))
    assert (alice.total(), bob.total()) == (2, 3)
    assert replica.together(quorate.call(alice.deposit, 1), quorate.call(alice.deposit, 1)) == [3, 4]


def test_async_methods_and_aio(replica_of: Callable[..., Any]) -> None:
    alice = replica_of(Account).open(Account, "alice")
    assert asyncio.run(alice.twice(4)) == [4, 8]
    assert asyncio.run(quorate.aio(alice.deposit)(2)) == 10  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="take a method of an object that `cluster"):
        quorate.call(Account().deposit, 5)


def test_what_only_reads_is_not_ordered_unless_it_needs_the_time(replica_of: Callable[..., Any]) -> None:
    replica = replica_of(Account)
    alice = replica.open(Account, "alice")
    alice.deposit(5)
    replica.asked.clear()
    assert alice.total() == 5
    assert not alice.is_old()
    assert replica.asked == ["read", "ordered"]
    replica.time += 2 * 86_400_000_000
    assert alice.is_old()


def test_random_numbers_differ_from_call_to_call(replica_of: Callable[..., Any]) -> None:
    alice = replica_of(Account).open(Account, "alice")
    assert len({alice.lottery() for _ in range(5)}) == 5
    assert alice.owner() == (b"c" * 32).hex()


def test_sets_are_written_alike_by_every_process() -> None:
    code = "from quorate.objects.wire.calls import encode; "
    code += "print(encode([{'a', 'b', 'c', 1, b'x'}, {1: {'p', 'q'}}]).hex())"
    seen = {
        subprocess.run(
            [sys.executable, "-c", code], env={"PYTHONHASHSEED": seed}, capture_output=True, text=True, check=True
        ).stdout
        for seed in ("1", "2", "3", "4")
    }
    assert len(seen) == 1
    assert encode({"b": 1, "a": 2}) != encode({"a": 2, "b": 1}), "a dictionary keeps its order"


@pytest.mark.parametrize(
    ("method", "message"),
    [
        ("undeclared", "Careless has no field 'cuont': declare it in the class, `cuont: int = 0`"),
        ("itself", "Careless.itself returned a Careless, which cannot travel: return plain data"),
        ("wrong_type", "a field of Careless cannot be stored: Expected `int`, got `str` - at `Careless.count`"),
        ("lies", "Careless.lies changes the object: take `@quorate.reads` away from it"),
    ],
)
def test_a_mistake_in_a_method_is_named_with_its_remedy(
    replica_of: Callable[..., Any], method: str, message: str
) -> None:
    careless = replica_of(Careless).open(Careless, "c")
    with pytest.raises((TypeError, AttributeError, OverflowError), match=message):
        getattr(careless, method)()


def test_mistakes_of_callers_are_named_before_anything_is_sent(replica_of: Callable[..., Any]) -> None:
    replica = replica_of(Account, Careless)
    alice, careless = replica.open(Account, "alice"), replica.open(Careless, "c")
    with pytest.raises(TypeError, match=r"Careless.takes: a function cannot travel; pass plain data"):
        careless.takes(lambda: 0)
    with pytest.raises(TypeError, match=r"Account.deposit: Expected `int`, got `str` - at `amount`"):
        alice.deposit("5")
    with pytest.raises(TypeError, match=r"Account.deposit: Missing required argument 'amount'"):
        alice.deposit()
    with pytest.raises(AttributeError, match=r"Account.balance lives at the replicas: write a method that returns it"):
        _ = alice.balance
    with pytest.raises(AttributeError, match=r"Account.balance lives at the replicas: write a method that changes it"):
        alice.balance = 5
    with pytest.raises(TypeError, match="the name of an object is text"):
        replica.open(Account, 5)
    with pytest.raises(TypeError, match=r"datetime is no replicated class: write `@quorate.replicated` above it"):
        replica.open(datetime, "now")
    with pytest.raises(RuntimeError, match="waits for something else than a method of its own object"):
        asyncio.run(careless.waits())
    assert repr(alice) == "<Account 'alice' in a cluster>"
    assert replica.asked == ["ordered"]


def test_mistakes_in_a_class_are_named_when_it_is_declared() -> None:
    with pytest.raises(TypeError, match=r"Bare.count needs a default, .* `count: int = 0`"):

        @quorate.replicated
        class Bare:
            count: int

    with pytest.raises(TypeError, match="Old has an __init__; declare its fields in the class instead"):

        @quorate.replicated
        class Old:
            def __init__(self) -> None:
                self.count = 0


def test_a_client_with_prefixes_reaches_its_own_objects_only(replica_of: Callable[..., Any]) -> None:
    replica = replica_of(Account)
    replica.prefixes = (b"Account/a",)
    assert replica.open(Account, "alice").deposit(5) == 5
    with pytest.raises(PermissionError, match=r"this client may not use Account 'bob'"):
        replica.open(Account, "bob").deposit(5)


def test_bytes_that_are_no_calls_get_an_answer(replica_of: Callable[..., Any]) -> None:
    replica = replica_of(Account)
    for operation in (
        b"",
        b"\xc1",
        encode([1]),
        encode([["Nobody", "x", "y", []]]),
        encode([["Account", "x", "_init", []]]),
    ):
        assert replica.service.only_reads(operation)
        assert replica.ask(operation, False)


def test_a_field_that_is_added_has_its_default(replica_of: Callable[..., Any]) -> None:
    replica = replica_of(Account)
    replica.service.table.put(b"Account/old", encode({"balance": 7}))
    assert replica.open(Account, "old").deposit(1) == 8


def calls_of(*calls: tuple[str, str, list[Any]]) -> list[bytes]:
    return [encode([["Account", name, method, arguments]]) for name, method, arguments in calls]


def test_the_service_conforms() -> None:
    operations = calls_of(
        ("a", "deposit", [5, ""]),
        ("b", "deposit", [-5, ""]),
        ("a", "label", [["x", "y", "z"]]),
        ("a", "label", [["p", "q"]]),
        ("b", "lottery", []),
        ("a", "statement", []),
        ("a", "twice", [3]),
        ("a", "total", []),
    )
    assert_conforms("objects.bank", operations * 3)


def test_the_agreed_time_is_a_datetime() -> None:
    moment = datetime(2030, 1, 1, 12, 30, 15, 123456, tzinfo=UTC)
    with quorate.pretend(time=moment):
        assert quorate.now() == moment
    with pytest.raises(ValueError, match="the time needs a time zone"), quorate.pretend(time=datetime(2030, 1, 1)):
        pass
    assert timedelta(0) == moment - moment
