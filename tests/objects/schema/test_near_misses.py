"""What is meant as a migration runs, or the upgrade warns of it."""

import sys

import pytest

from support.objects.migrations import HEAD

FIELDS = "x: int = 0\nhistory: quorate.Log[int] = quorate.Log()\n"
MIGRATION = "def upgrade(self, old): self.x *= 100\n"
OTHER_PARAMETERS = (
    *("previous", "old_state", "_old", "data: dict", "fields: dict[str, int]", "data: 'dict'"),
    *("*, old", "*old", "**old"),
    *("old, rate=100", "old, *, rate=100", "old, version", "version, old"),
)
NEAR_MISSES = (
    *(f"def upgrade(self, {parameters}): self.x *= 100" for parameters in OTHER_PARAMETERS),
    *(
        f"def {name}(self, old): self.x *= 100"
        for name in ("upgarde", "migrate", "_upgrade", "__upgrade__", "to_cents")
    ),
    "def migrate(self, previous): self.x *= 100",
    "def upgrade(this, old): this.x *= 100",
    "@staticmethod\ndef upgrade(old): return {'x': 100 * old['x']}",
    "@classmethod\ndef upgrade(cls, old): return cls(x=100 * old['x'])",
    "@quorate.migration('cents')\ndef cents(self): self.x *= 100",
    "@staticmethod\ndef upgrade_history(one): return 100 * one",
    "@staticmethod\ndef upgrade_history(old, rate=100): return rate * old",
    "@staticmethod\ndef upgrade_histroy(old): return 100 * old",
    "@staticmethod\ndef migrate_history(entry): return 100 * entry",
    MIGRATION + "@staticmethod\ndef upgrade_histroy(old): return 100 * old",
    *(
        f"{name} = {made}"
        for name in ("upgrade", "upgrade_history", "upgrade_histroy")
        for made in (
            "functools.partialmethod(lambda self, old, rate: 0, rate=100)",
            "functools.partial(lambda rate, old: 0, 100)",
            "staticmethod(functools.partial(lambda rate, old: 0, 100))",
            "operator.methodcaller('upper')",
            "type('Scaler', (), {'__call__': lambda self, old: 0})()",
        )
    ),
    *(f"upgrade_history = {made}" for made in ("Decimal", "abs", "str.upper", "staticmethod(round)", "{1: 100}")),
    "upgrade = functools.partialmethod(lambda self, rate, old: 0, 100)",
    "upgrade = functools.singledispatchmethod(lambda self, old: 0)",
)
ORDINARY = (
    "def upgrade(self, plan: str): ...",
    "def upgrade_plan(self, plan: str): ...",
    "def migrate(self, region: str): ...",
    "def replace(self, old: int, new: int): ...",
    "def upgrade(self, old): ...",
    "upgrade = None",
    "upgrade: bool = False",
    "UPGRADE_PRICE = 3",
    "class UpgradeError(Exception): ...",
    "def upgrade(self, old): self.to_cents(old)\ndef to_cents(self, old): self.x *= 100",
    "def upgrade(self, old): getattr(self, f'_migrate_{1}')(old)\ndef _migrate_1(self, old): self.x *= 100",
    "def upgrade(self, old): old['x'] *= 100; self.x = old['x']",
    "@quorate.migration('cents')\ndef cents(self, old): self.x *= 100\nupgrade = cents",
)


@pytest.fixture
def bank(bank_of):
    bank = bank_of(FIELDS)
    bank["a"].do("self.x = 5")
    return bank


@pytest.mark.parametrize("function", NEAR_MISSES)
def test_it_is_reported(bank, function):
    bank.assert_suspect("looks like a migration", FIELDS + function)
    bank.switch(FIELDS + MIGRATION)
    assert bank["a"].show("self.x") == "500"


@pytest.mark.parametrize("function", ORDINARY)
def test_other_functions_are_accepted(bank, function):
    assert not bank.plan(FIELDS + function).warnings
    bank.switch(FIELDS + function)
    assert bank["a"].show("self.x") == ("500" if "100" in function else "5")


@pytest.mark.parametrize("parameters", ["self", "self, plan", "self, one, other"])
def test_a_new_method_upgrade_does_not_come_with_changed_fields(bank, parameters):
    bank.assert_suspect("looks like a migration", f"cents: int = 0\ndef upgrade({parameters}): ...")


def test_the_first_version_does_not_make_it_an_ordinary_method(bank_of):
    bank = bank_of(FIELDS + "def upgrade(self, old, rate=100): ...")
    bank["a"].do("self.x = 5")
    bank.assert_suspect("looks like a migration", FIELDS + "def upgrade(self, old, rate=100): self.x *= rate")


@pytest.mark.parametrize(
    "place",
    [
        "    def upgrade(self, old): self.text = old['name']",
        "    @classmethod\n    def upgrade(cls, old): return cls(old['name'])",
        "def upgrade(self, old): self.x *= 100",
        "@quorate.migration('cents')\ndef cents(account, fields): account.x *= 100",
    ],
)
def test_it_does_not_stand_in_a_dataclass_or_in_the_module(bank, place):
    bank.assert_suspect("looks like a migration", FIELDS, HEAD.replace("    text: str\n", f"    text: str\n{place}\n"))


def test_it_may_be_inherited(bank):
    head = HEAD.replace("@quorate.replicated\nclass Account:", "@quorate.replicated\nclass Account(Base):")
    bank.switch(
        FIELDS, head.replace("@quorate.replicated", f"@dataclass\nclass Base:\n    {MIGRATION}\n@quorate.replicated")
    )
    assert bank["a"].show("self.x") == "500"


@pytest.mark.parametrize("change", ["old['x'] *= 100", "old['y'] = old.pop('x')", "old.update(x=500)"])
def test_a_change_to_old_alone_is_reported(bank, change):
    bank.assert_suspect("changes only `old`", FIELDS + f"def upgrade(self, old): {change}")


def test_a_migration_that_asks_for_its_objects_name_is_refused_at_once(bank):
    with pytest.raises(ValueError, match="nor `name_of`"):
        bank.switch(FIELDS + "def upgrade(self, old): self.x = len(quorate.name_of(self))")


def test_the_annotations_of_a_private_function_are_not_evaluated(bank):
    unknown = "OnlyForTypeCheckers" if sys.version_info >= (3, 14) else "'OnlyForTypeCheckers'"
    bank.switch(FIELDS + f"def _help(self, one: {unknown}): ...")
    assert bank["a"].show("self.x") == "5"


def test_the_name_of_a_method_blocks_no_upgrade(bank):
    bank.switch(FIELDS + "def upgrade_plan(self, options: dict): return self.x")
    assert bank["a"].show("self.upgrade_plan({})") == "5"
