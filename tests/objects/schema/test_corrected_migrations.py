"""A migration is corrected after another one has followed it."""

import pytest

OBJECT = """x: {hint} = {hint}()
@quorate.migration("{name}")
def upgrade(self, old): x = old["x"]; self.x = {code}"""
ENTRY = """x: quorate.Log[{hint}] = quorate.Log()
@staticmethod
@quorate.migration("{name}")
def upgrade_x(old): x = old; return {code}"""
each_target = pytest.mark.parametrize("form", [OBJECT, ENTRY], ids=["object", "entry"])


def version(form, hint, name, code):
    return form.format(hint=hint, name=name, code=code)


def with_a_faulty_migration(bank_of, form, hint):
    """The migration `parse` raises for the object `comma`. It was followed by `cents`, which only `early` has had."""
    bank = bank_of(form.split("\n")[0].format(hint="str"))
    for name, text in {"early": "5", "asleep": "5", "comma": "1,000"}.items():
        bank[name].do(f"self.x = {text if form is OBJECT else [text]!r}")
    bank.switch(version(form, "int", "parse", "int(x)"))
    bank.switch(version(form, hint, "cents", f"{hint}(100 * x)"))
    bank["early"].do("self.x = self.x" if form is OBJECT else "self.x[0] = self.x[0]")
    return bank


def values(bank, form):
    return [
        bank[name].show("int(self.x)" if form is OBJECT else "int(self.x[0])") for name in ("early", "asleep", "comma")
    ]


@each_target
def test_the_later_migration_runs_after_the_correction(bank_of, form):
    bank = with_a_faulty_migration(bank_of, form, "int")
    bank.switch(version(form, "int", "parse", "int(x.replace(',', ''))"))
    assert values(bank, form) == ["500", "500", "100000"]


@each_target
@pytest.mark.parametrize("hint", ["int", "Decimal", "float"], ids=["former fields", "present fields", "new fields"])
def test_with_other_fields_it_is_refused_and_the_remedy_works(bank_of, form, hint):
    bank = with_a_faulty_migration(bank_of, form, "Decimal")
    with pytest.raises(ValueError, match="To go back, use the files" if hint == "int" else "go back to version"):
        bank.switch(version(form, hint, "parse", f"{hint}(x.replace(',', ''))"))
    bank.switch(version(form, "int", "parse", "int(x)"))
    bank.switch(version(form, "int", "parse", "int(x.replace(',', ''))"))
    bank.switch(version(form, "Decimal", "cents", "Decimal(100 * x)"))
    assert values(bank, form) == ["500", "500", "100000"]


def test_it_may_not_set_a_field_that_the_later_migration_would_drop(bank_of):
    bank = with_a_faulty_migration(bank_of, OBJECT, "int")
    with pytest.raises(ValueError, match="go back to version"):
        bank.switch("text: str = ''\n" + version(OBJECT, "int", "parse", "0; self.text = x"))


@each_target
def test_a_migration_that_is_given_a_name_does_not_run_again(bank_of, form):
    bank = bank_of(form.split("\n")[0].format(hint="int"))
    bank["a"].do("self.x = 5" if form is OBJECT else "self.x = [5]")
    named = version(form, "int", "cents", "100 * x")
    bank.switch(named.replace('@quorate.migration("cents")\n', ""))
    with pytest.raises(ValueError, match="would run again") as refusal:
        bank.switch(named)
    bank.switch(named.replace('@quorate.migration("cents")', str(refusal.value).split("`")[1]))
    assert bank["a"].show("self.x") == ("500" if form is OBJECT else "[500]")
