"""What a version sets in the context of `decimal` holds for it alone, whichever versions the process has imported."""

import sys
from contextvars import copy_context
from decimal import DivisionByZero, getcontext, localcontext

import pytest

from objects.test_migrations import HEAD, bank_of  # noqa: F401 - a fixture
from quorate.services.loading import load_service

BODY = "n: int = 0"
USUAL = "Decimal('0.6666666666666666666666666667')"
SETTINGS = {
    "getcontext().prec = 4": "Decimal('0.6667')",
    "getcontext().rounding = ROUND_DOWN": "Decimal('0.6666666666666666666666666666')",
    "setcontext(Context(prec=3))": "Decimal('0.667')",
    "DefaultContext.prec = 6": "Decimal('0.666667')",
    "DefaultContext.prec = 7; setcontext(DefaultContext)": "Decimal('0.6666667')",
    "Decimal(1) / 3; DefaultContext.prec = 6": USUAL,
    "import money": "Decimal('0.66667')",
}


@pytest.fixture
def bank(bank_of, tmp_path):  # noqa: F811
    (tmp_path / "money.py").write_text("import decimal\ndecimal.getcontext().prec = 5\n")
    with localcontext():
        bank = bank_of(BODY)
        yield bank
        bank.write(BODY)
        load_service(bank.path.stem)  # its last version may have settings


def head(line):
    return f"from decimal import *\n{line}\n{HEAD}"


def two_thirds(bank):
    return bank["a"].show("Decimal(2) / 3")


@pytest.mark.parametrize("line", SETTINGS)
def test_an_edited_file_does_not_reach_the_version_in_force(bank, line):
    bank["a"].do("self.n = 1")
    bank.write(BODY, head(line))
    bank.restart()
    assert two_thirds(bank) == USUAL


@pytest.mark.parametrize("line", SETTINGS)
def test_a_setting_begins_and_ends_with_its_version(bank, line):
    copy_context().run(bank.switch, BODY, head(line))  # as a callback of the event loop
    assert [copy_context().run(two_thirds, bank) for _ in range(2)] == [SETTINGS[line]] * 2
    bank.restart()
    bank.restart()
    assert two_thirds(bank) == SETTINGS[line]
    bank.switch(BODY, head("setcontext(Context())"))
    assert two_thirds(bank) == USUAL


def test_traps_end_with_their_version(bank):
    bank.switch(BODY, head("getcontext().traps[DivisionByZero] = False"))
    assert bank["a"].show("Decimal(1) / 0") == "Decimal('Infinity')"
    bank.switch(BODY)
    assert (two_thirds(bank), getcontext().traps[DivisionByZero]) == (USUAL, True)


def test_a_migration_computes_as_its_version_does(bank):
    bank["a"].do("self.n = 2")
    migration = "\ndef upgrade(self, old): self.share = Decimal(old['n']) / 3"
    bank.switch("share: Decimal = Decimal(0)" + migration, head("getcontext().prec = 2"))
    bank.switch("share: Decimal = Decimal(0)")
    assert bank["a"].show("self.share, Decimal(2) / 3") == f"(Decimal('0.67'), {USUAL})"


def test_what_a_library_sets_stays_for_later_versions(bank, tmp_path_factory, monkeypatch):
    libraries = tmp_path_factory.mktemp("libraries")
    (libraries / "rounds_down.py").write_text("import decimal\ndecimal.getcontext().rounding = decimal.ROUND_DOWN\n")
    monkeypatch.syspath_prepend(libraries)
    bank.switch(BODY, head("import rounds_down\ngetcontext().prec = 2"))
    assert two_thirds(bank) == "Decimal('0.66')"
    bank.switch(BODY, head("import rounds_down"))
    assert two_thirds(bank) == SETTINGS["getcontext().rounding = ROUND_DOWN"]
    del sys.modules["rounds_down"]
