"""A stored value follows its class to a new name, and never becomes one of another class."""

import subprocess
import sys

import pytest

from quorate.batteries import Grant
from quorate.objects.values import codec
from support.objects.migrations import HEAD
from support.objects.unions import CLASSES, head
from support.samples import crossed

PLACES = {
    "field": ("x: list[{}] = []", "self.x.append({})"),
    "entry": ("x: quorate.Log[{}] = quorate.Log()", "self.x.append({})"),
    "nested": ("x: dict[int, list[{} | None]] = {{}}", "self.x[0] = [{}]"),
}


def with_a_debit(bank_of, kind, place):
    bank, (body, store) = bank_of("pass"), PLACES[place]
    bank.switch(body.format("Credit | Debit"), head(kind, "Credit", "Debit"))
    bank["a"].do(store.format(CLASSES[kind][1].replace("NAME", "Debit")))
    return bank, lambda declared, *names: bank.switch(body.format(declared), head(kind, *names))


@crossed(kind=CLASSES, place=PLACES)
def test_a_debit_never_becomes_a_credit(bank_of, kind, place):
    bank, switch = with_a_debit(bank_of, kind, place)
    for names in (("Credit", "Debit"), ("Credit",), ("Deposit",)):
        switch(names[0], *names)
        with pytest.raises(TypeError, match="stored by an older version"):
            bank["a"].do("self.x[0]")
    switch("Credit | Debit", "Credit", "Debit")
    assert "Debit" in bank["a"].show("self.x[0]")


@pytest.mark.parametrize("kind", CLASSES)
def test_two_classes_do_not_become_one(bank_of, kind):
    bank, switch = with_a_debit(bank_of, kind, "field")
    switch("Booking", "Booking")
    with pytest.raises(TypeError, match="stored by an older version"):
        bank["a"].do("pass")


@crossed(kind=CLASSES, place=PLACES)
def test_a_value_that_sleeps_follows_two_renamings(bank_of, kind, place):
    bank, switch = with_a_debit(bank_of, kind, place)
    for name in ("Charge", "Withdrawal"):
        switch(f"Credit | {name}", "Credit", name)
    bank.restart()
    assert "Withdrawal" in bank["a"].show("self.x[0]")


def test_an_upgrade_that_would_change_the_class_of_a_timers_argument_is_refused(bank_of):
    bank, body = bank_of("pass"), "def book(self, one: {}) -> None: ..."
    bank.switch(body.format("Credit | Debit"), head("dataclass", "Credit", "Debit"))
    bank["a"].do("quorate.call_later(5, self.book, Debit(30))")
    with pytest.raises(ValueError, match="a timer that is set could not call"):
        bank.switch(body.format("Credit"), head("dataclass", "Credit"))


def test_a_client_knows_the_results_of_the_batteries_without_having_used_them():
    read = "from quorate.objects.values import codec, scopes; import sys; written = sys.stdin.buffer.read()"
    program = f"{read}; print(codec.read(written, scopes.OpenScope()).token)"
    done = subprocess.run(
        [sys.executable, "-c", program], input=codec.write(Grant(7, None)), capture_output=True, check=True
    )
    assert done.stdout == b"7\n"


def test_an_imported_class_that_cannot_be_hashed_does_no_harm(bank_of):
    bank, odd = bank_of("pass"), "class Meta(type):\n    __eq__ = None\nclass Odd(metaclass=Meta): ...\n"
    bank.switch("n: int = 1", HEAD.replace("@quorate.replicated", f"{odd}@quorate.replicated"))
    assert bank["a"].show("self.n") == "1"
