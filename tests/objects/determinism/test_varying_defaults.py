"""A default that asks for the time, for random numbers or for the caller is made once, as in plain Python."""

import sys

import pytest

from support.objects.migrations import EUROS, HEAD

FIELDS = {
    "now": "x: object = field(default_factory=quorate.now)",
    "random": "x: int = field(default_factory=lambda: quorate.random().getrandbits(60))",
    "caller": "x: str = field(default_factory=quorate.caller)",
    "caught": """@staticmethod
def _time():
    try: return quorate.now()
    except RuntimeError: return None
x: object = field(default_factory=_time)""",
    "Log": "x: quorate.Log[object] = field(default_factory=lambda: [quorate.now()])",
}
OTHER = 'quorate.open_object(Account, "other")'
each_field = pytest.mark.parametrize("declared", FIELDS.values(), ids=FIELDS)


@each_field
@pytest.mark.parametrize("first", ["self.x", f"{OTHER}.x"])
def test_a_field_that_is_gained_keeps_the_value_that_a_read_has_shown(bank_of, declared, first):
    bank = bank_of(EUROS)
    bank["a"].do(f"self.euros = {OTHER}.euros = 5")
    bank.switch(f"{EUROS}\n{declared}")
    shown = bank["a"].show(f"self.euros, {first}")
    bank.restart()
    bank["a"].do("self.owner = 'alice'")
    assert bank["a"].show(f"self.euros, {first}") == shown
    assert bank.asked[-1] == "read"


@each_field
def test_a_read_of_an_object_that_does_not_exist_gets_all_other_fields(bank_of, declared):
    bank = bank_of(f"{EUROS}\n{declared}")
    assert bank["a"].show(f"self.euros + {OTHER}.euros") == "0"
    for code in ("self.x", f"{OTHER}.x", "self"):
        with pytest.raises(TypeError, match="does not exist yet, and `x`"):
            bank["a"].show(code)
    assert bank.names(sys.modules[bank.path.stem].Account) == []
    bank["a"].do("")
    assert bank["a"].show("self.x") == bank["a"].show("self.x")


@each_field
def test_an_object_that_a_changing_method_has_looked_at_is_created(bank_of, declared):
    bank = bank_of(f"{EUROS}\n{declared}")
    bank["a"].do(f"self.owner = repr([*{OTHER}.x] if {'Log' in declared} else {OTHER}.x)")
    assert bank["other"].show(f"repr([*self.x] if {'Log' in declared} else self.x)") == bank["a"].show("self.owner")


@pytest.mark.parametrize("function", ["now", "random", "caller"])
def test_the_migration_of_an_entry_is_refused_if_it_asks(bank_of, function):
    bank = bank_of("x: quorate.Log[int] = quorate.Log()")
    migration = f"@staticmethod\ndef upgrade_x(old): return str(quorate.{function}())"
    with pytest.raises(ValueError, match=f"upgrade_x cannot use `quorate.{function}"):
        bank.switch(f"x: quorate.Log[str] = quorate.Log()\n{migration}")


def test_a_record_that_gains_such_a_field_is_refused_by_its_name(bank_of):
    bank = bank_of("x: list[Entry] = []")
    bank["a"].do("self.x = [Entry('a')]")
    gained = "text: str\n    at: object = field(default_factory=quorate.now)"
    bank.switch("x: list[Entry] = []", HEAD.replace("text: str", gained))
    with pytest.raises(TypeError, match="it lacks `at`, which has no constant default"):
        bank["a"].show("self.x")
