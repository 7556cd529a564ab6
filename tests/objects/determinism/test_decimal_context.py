"""What a version sets in the context of `decimal` holds for it alone, whichever versions the process has imported."""

import sys
from contextvars import copy_context
from decimal import DivisionByZero, getcontext, localcontext

import pytest

from quorate.core.ports import Context
from quorate.services.loading import load_service
from support.objects.migrations import HEAD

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
def bank(bank_of, tmp_path):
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


CHANGES = [
    "getcontext().prec = 3",
    "getcontext().rounding = ROUND_DOWN",
    "getcontext().Emax = 5",
    "getcontext().capitals = 0",
    "getcontext().traps[Inexact] = True",
    "setcontext(Context(prec=3))",
    "DefaultContext.prec = 3",
    "getcontext().prec = 3; 1 / 0",
]
CONTEXTS = "getcontext(), DefaultContext"


@pytest.mark.parametrize("fields", [BODY, "n: float = 0"], ids=["called directly", "called by Python"])
@pytest.mark.parametrize("line", CHANGES)
def test_a_method_that_changes_the_context_is_refused(bank, fields, line):
    bank.switch(fields, head(""))
    before = bank["a"].show(CONTEXTS)
    with pytest.raises(TypeError, match=r"use `with decimal.localcontext\(\)`"):
        bank["a"].do(f"self.n = 1; {line}")
    assert (bank["a"].show(CONTEXTS), bank["a"].show("self.n")) == (before, "0")
    bank["a"].do("with localcontext(prec=3): self.n = int(Decimal(2000) / 3)")
    assert (bank["a"].show(CONTEXTS), bank["a"].show("self.n")) == (before, "667")


def test_a_call_does_not_see_the_flags_of_an_earlier_one(bank):
    bank.switch(BODY, head(""))
    two_thirds(bank)
    assert bank["a"].show("getcontext().flags[Inexact]") == "False"


def test_a_timer_or_a_migration_leaves_the_context_as_it_was(bank):
    bank.switch(BODY, head(""))
    bank["a"].do("quorate.call_later(0, self.do, 'getcontext().prec = 3')")
    bank.service.tick(Context(b"", bank.time + 10, b"", 1))
    assert two_thirds(bank) == USUAL
    bank.switch(BODY + "\ndef upgrade(self, old): getcontext().prec = 3", head("getcontext().prec = 5"))
    bank.switch(BODY, head("# later"))
    for _ in range(2):
        with pytest.raises(TypeError, match="localcontext"):
            bank["a"].do("pass")
    assert bank["b"].show("Decimal(2) / 3") == USUAL
