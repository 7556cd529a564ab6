"""A running cluster changes to another version of its replicated classes."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import Any

import msgspec
import pytest

from quorate.core.ports import Context
from quorate.errors import NotReady
from quorate.lab.sim.disk import leaves_of
from quorate.objects.code.archive import folder_of, version_of
from quorate.objects.code.versions import stage, staged
from quorate.objects.declaration.builtin_methods import OF_SERVICE, SWITCH, VERSION
from quorate.objects.wire.calls import Call, decode_answer, encode, encode_all
from quorate.runtime.health.inspection import _versions_of
from quorate.services.loading import load_service

FIRST = """
import quorate

@quorate.replicated
class Account:
    balance: int = 0

    def deposit(self, amount: int) -> int:
        self.balance += amount
        return self.balance
"""
SECOND = FIRST.replace("+= amount", "+= 2 * amount").replace("balance: int = 0", "balance: int = 0\n    bonus: int = 7")
RENAMED = """
import quorate

@quorate.replicated
class Account:
    cents: int = 0

    def upgrade(self, old: dict) -> None:
        self.cents = 100 * old["balance"]

    def deposit(self, amount: int) -> int:
        self.cents += 100 * amount
        return self.cents

    @quorate.reads
    def total(self) -> int:
        return self.cents
"""
CHANGED_TYPE = FIRST.replace("balance: int = 0", 'balance: str = ""').replace("+= amount", '+= "x"')


class Machine:
    """One replica's service and the folder that it is started in."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch, name: str) -> None:
        self.path = folder / f"{name}.py"
        self.path.write_text(FIRST)
        monkeypatch.chdir(folder)
        monkeypatch.syspath_prepend(folder)
        self.first = stage(self.path)
        self.name = name
        self.service: Any = load_service(name)
        self.number = 0

    def ask(self, method: str, *arguments: Any, **rights: Any) -> Any:
        """The result of a call, of the account "alice" unless it concerns the service; or the exception."""
        info, name = ("", "") if method in OF_SERVICE else ("Account", "alice")
        self.number += 1
        context = Context(b"c" * 32, self.number, b"s" * 32, self.number, **rights)
        call = Call(info, name, method, msgspec.Raw(encode(list(arguments))))
        answer = decode_answer(self.service.execute(encode_all([call], ()), context))
        return decode_one(answer)

    def switch(self, source: str) -> Any:
        self.path.write_text(source)
        return self.ask(SWITCH, stage(self.path), is_administrator=True)


def decode_one(answer: Any) -> Any:
    values = getattr(answer, "values", None)
    return f"{answer.kind}: {answer.arguments[0]}" if values is None else msgspec.msgpack.decode(values[0])


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> Machine:
    return Machine(tmp_path, monkeypatch, f"bank_{abs(hash(request.node.name))}")


def test_objects_keep_their_data_when_the_version_changes(machine: Machine) -> None:
    assert machine.ask("deposit", 5) == 5
    machine.path.write_text(SECOND)
    assert machine.ask("deposit", 5) == 10, "a changed file alone changes nothing"
    assert machine.switch(SECOND) is None
    assert machine.ask(VERSION) == version_of(SECOND.encode())
    assert machine.ask("deposit", 5) == 20
    assert machine.switch(FIRST) is None
    assert machine.ask("deposit", 5) == 25


def test_a_replica_that_starts_again_uses_the_version_that_its_state_needs(machine: Machine) -> None:
    machine.ask("deposit", 5)
    machine.switch(SECOND)
    machine.service.checkpoint(1)
    while machine.service.digest(1) is None:
        pass
    machine.path.write_text(FIRST)
    later = load_service(machine.name)
    later.table.install(1, leaves_of(machine.service, 1, machine.service.digest(1)))
    machine.service = later
    assert machine.ask("deposit", 5) == 15


def test_a_replica_without_the_version_waits_for_it(machine: Machine) -> None:
    machine.ask("deposit", 5)
    version = version_of(SECOND.encode())
    with pytest.raises(NotReady, match=f"version {version} of .* is not here: .*`quorate stage {machine.name}`"):
        machine.ask(SWITCH, version, is_administrator=True)
    assert machine.ask("deposit", 5) == 10
    assert machine.switch(SECOND) is None
    assert machine.ask("deposit", 5) == 20


def test_a_version_that_exits_when_it_is_imported_is_not_used(machine: Machine) -> None:
    machine.path.write_text("raise SystemExit('no licence')\n")
    with pytest.raises(NotReady, match="cannot be used: no licence"):
        machine.ask(SWITCH, stage(machine.path), is_administrator=True)


def test_a_version_that_cannot_be_used_is_not_used(machine: Machine) -> None:
    machine.path.write_text("import nothing_of_this_name\n")
    with pytest.raises(NotReady, match="cannot be used: No module named 'nothing_of_this_name'"):
        machine.ask(SWITCH, stage(machine.path), is_administrator=True)
    assert machine.ask("deposit", 5) == 5


def test_only_administrators_change_it(machine: Machine) -> None:
    machine.path.write_text(SECOND)
    refusal = machine.ask(SWITCH, stage(machine.path))
    assert refusal == "PermissionError: only an administrator may put another version of the classes into force"


@pytest.mark.parametrize(("permitted", "version"), [("", ""), ("", "ab"), ("ab", ""), ("ab", "cd")])
def test_a_version_without_approvals_is_refused(machine: Machine, permitted: str, version: str) -> None:
    refusal = machine.ask(SWITCH, version, is_administrator=True, permitted_version=permitted)
    assert refusal.startswith("PermissionError: too few administrators have approved")


@pytest.mark.parametrize(("state_format", "balance"), [(4, 5), (5, 0)])
def test_only_another_version_resumes_suspended_timers(machine: Machine, state_format: int, balance: int) -> None:
    ask = partial(machine.ask, is_administrator=True, state_format=state_format)
    source = FIRST + "\n    def later(self) -> None:\n        quorate.call_later(1, self.deposit, 5)\n"
    first, second = (stage(machine.path, text.encode()) for text in (source, source + "# corrected\n"))
    ticks = (Context(b"", at * 10**9, b"", at, state_format=state_format) for at in (1, 2, 3))
    ask(SWITCH, first)
    ask("later")
    machine.service.skip_tick(next(ticks))
    for version, expected in ((first, balance), (second, 5)):
        assert ask(SWITCH, version, permitted_version=version) is None
        machine.service.tick(next(ticks))
        assert ask("deposit", 0) == expected
        assert machine.service.suspended_timers() == ([] if expected else ["Account.deposit"])


def test_only_another_version_lifts_the_penalties_of_clients(machine: Machine) -> None:
    lifted: list[bool] = []
    ask = partial(machine.ask, is_administrator=True, state_format=6)
    first, second = (stage(machine.path, text.encode()) for text in (FIRST, SECOND))
    ask("deposit", 0)
    machine.service.authority.lift_penalties = partial(lifted.append, True)
    for version, expected in ((first, []), (second, [True])):
        assert (ask(SWITCH, version), lifted) == (None, expected)


def test_a_class_may_say_what_becomes_of_its_old_fields(machine: Machine) -> None:
    machine.ask("deposit", 5)
    machine.switch(RENAMED)
    assert [machine.ask("total"), machine.ask("total")] == [500, 500]
    assert [machine.ask("deposit", 1), machine.ask("total")] == [600, 600]
    assert "Account has no method upgrade" in machine.ask("upgrade", {"balance": 9})


def test_without_that_a_field_of_another_type_is_refused_with_the_remedy(machine: Machine) -> None:
    machine.ask("deposit", 5)
    machine.switch(CHANGED_TYPE)
    refusal = machine.ask("deposit", 1)
    assert "`Account.balance`" in refusal
    assert "give the class a method `def upgrade(self, old: dict)`" in refusal


def test_versions_are_kept_beside_the_module(machine: Machine) -> None:
    machine.path.write_text(SECOND)
    second = stage(machine.path)
    assert folder_of(machine.path) == machine.path.with_suffix(".versions")
    assert staged(machine.path) == sorted([machine.first, second])
    (folder_of(machine.path) / f"{machine.first}.py").write_text("# somebody edited it")
    machine.path.write_text(RENAMED)
    with pytest.raises(NotReady):
        load_version(machine)


def load_version(machine: Machine) -> None:
    """The version that was edited is none."""
    machine.service.versions._known.clear()
    machine.service.versions.class_infos(machine.first)


def test_a_version_that_was_not_staged_is_not_offered_and_is_kept_once_it_is_used(machine: Machine) -> None:
    """`quorate upgrade` goes by what replicas offer. This file is untried here, and the next edit loses it."""
    machine.path.write_text(SECOND)
    assert _versions_of(machine.service) == [machine.first]
    machine.service.versions.class_infos(second := version_of(SECOND.encode()))
    assert _versions_of(machine.service) == sorted([machine.first, second])
