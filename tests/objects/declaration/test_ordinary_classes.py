"""Dataclasses, fields without an annotation, and returned views of dictionaries."""

from abc import ABC
from dataclasses import dataclass
from pathlib import Path
from typing import ClassVar

import pytest

import quorate
from quorate.objects.determinism.static_analysis import examine
from support.objects.migrations import HEAD


@pytest.mark.parametrize("decorators", ["@quorate.replicated\n@dataclass", "@dataclass\n@quorate.replicated"])
def test_a_class_may_become_a_dataclass(bank_of, decorators):
    bank = bank_of("n: int = 0")
    bank["a"].do("self.n = 5")
    body = """n: int = field(default=0)
tags: list[str] = field(default_factory=list)
log: quorate.Log[int] = field(default_factory=quorate.Log)
def upgrade(self, old): self.tags.append('old')"""
    bank.switch(body, HEAD.replace("@quorate.replicated", decorators))
    bank["a"].do("self.log.append(1)")
    assert bank["a"].show("self.n, self.tags, self.log, Account(n=1) == Account(n=1)") == "(5, ['old'], [1], True)"
    assert bank["b"].show("self.tags") == "[]"


@quorate.replicated
@dataclass
class Tally:
    owner: object = None
    n = 0

    def add(self) -> int:
        self.n += 1
        return self.n

    def link(self) -> None:
        self.owner = quorate.open_object(Tally, "other")


def test_a_dataclass_keeps_its_constructor_and_is_not_stored_as_a_copy(quorate_cluster):
    assert Tally("alice").owner == "alice"
    with pytest.raises(TypeError, match="is a replicated object"):
        quorate_cluster.open(Tally, "a").link()


@pytest.mark.parametrize("option", ["frozen", "slots"])
def test_a_dataclass_whose_fields_cannot_be_set_is_refused(option):
    with pytest.raises(TypeError, match=f"`{option}=True`"):
        quorate.replicated(dataclass(**{option: True})(type("Fixed", (), {})))


def test_reading_the_source_finds_nothing_in_such_a_class():
    assert examine(Path(__file__).read_bytes()) == []


def test_a_client_gets_no_default_for_an_unannotated_field(quorate_cluster):
    @quorate.replicated
    class Gate(ABC):  # noqa: B024 - its metaclass adds an attribute without an annotation
        visits = 0
        LIMIT: ClassVar[int] = 5

        def enter(self) -> None:
            self.visits += 1

    (gate := quorate_cluster.open(Gate, "a")).enter()
    with pytest.raises(AttributeError, match=r"Gate\.visits lives at the replicas: write a method"):
        _ = gate.visits
    assert (gate.LIMIT, type(gate).visits, isinstance(gate, Gate), isinstance(1, Gate)) == (5, 0, True, False)


def test_an_unannotated_field_is_shown_and_watched(quorate_cluster):
    tally = quorate_cluster.open(Tally, "a")
    assert (Tally().add(), tally.add(), tally.add()) == (1, 1, 2)
    assert quorate_cluster.show(tally)["fields"]["n"] == next(quorate_cluster.watch(tally)).n == 2


@pytest.mark.parametrize(
    "later",
    [
        "n = 7",
        "n: int = 7",
        "n = 7\ndef upgrade(self, old): self.n = old.get('n', 7)",
        "n = 7\ndef upgrade(self, old): ...",
    ],
)
def test_an_unannotated_field_is_stored_once_it_is_assigned(bank_of, later):
    bank = bank_of("n = 0")
    for code in ("pass", "self.n += 1", "self.n += 1"):
        bank["assigned"].do(code)
        bank["deleted"].do(code)
    bank["deleted"].do("del self.n")
    bank.switch(later)
    assert (bank["assigned"].show("self.n"), bank["deleted"].show("self.n")) == ("2", "7")
    with pytest.raises(TypeError, match="changes the object"):
        bank["assigned"].show("setattr(self, 'n', 3)")


def test_a_field_that_becomes_a_constant_hides_its_stored_value(bank_of):
    bank = bank_of("rate: int = 1")
    bank["a"].do("pass")
    bank.switch("rate = 2")
    assert bank["a"].show("self.rate") == "2"


@pytest.mark.parametrize("field", ["", "prices: quorate.Map[str, int] = quorate.Map()"])
@pytest.mark.parametrize(("view", "items"), [("keys", ["a"]), ("values", [1]), ("items", [("a", 1)])])
def test_a_returned_view_arrives_as_a_list(bank_of, field, view, items):
    hint = f"__import__('typing').{view.title()}View"
    body = f"d = getattr(self, 'prices', {{}}); d['a'] = 1; return d.{view}()"
    bank = bank_of(f"{field}\ndef get(self) -> {hint}: {body}")
    assert bank["a"].get() == bank["a"].get() == items
    bank.state_format = 3
    with pytest.raises(TypeError, match="cannot travel"):
        bank["a"].get()


def test_format_3_has_no_unannotated_fields(bank_of):
    bank = bank_of("n = 0")
    bank.state_format = 3
    bank["a"].do("vars(self)['n'] = 1")
    with pytest.raises(AttributeError, match="has no field 'n'"):
        bank["a"].do("self.n += 1")
    assert bank["a"].show("self.n") == "0"
