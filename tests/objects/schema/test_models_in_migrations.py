"""Pydantic turns a dictionary into the first class that accepts it. A value from `old` has to keep its own."""

from contextlib import nullcontext

import pytest

from quorate.messages.access import STATE_FORMAT
from quorate.objects.schema.migrations import CATALOGUE, read_catalogue
from support.objects.migrations import HEAD

CLASSES = """
import decimal, enum, pydantic, typing
from pydantic import BaseModel, Field, model_validator

class Credit(BaseModel):
    n: int
class Debit(BaseModel):
    n: int
class Refund(Credit):
    reason: str = ""
class Aliased(BaseModel):
    n: int = Field(0, alias="N")
class Doubled(BaseModel):
    n: typing.Annotated[int, pydantic.AfterValidator(lambda n: 2 * n)]
    _seen: int = 0
@pydantic.dataclasses.dataclass(frozen=True)
class Left:
    n: int
@pydantic.dataclasses.dataclass(frozen=True)
class Right:
    n: int
class Point(typing.NamedTuple):
    x: int; y: int
class State(enum.Enum):
    OPEN = 1; SHUT = 2

Leg = Credit | Debit | Aliased | Doubled | Left | Right | Point | State
class Tx(BaseModel, validate_assignment=True):
    legs: dict[str, list[Leg]] = {}
    fee: int = 0
@pydantic.dataclasses.dataclass
class Plain:
    legs: dict[str, list[Leg]]
    fee: int
def assigned(tx, legs):
    tx.legs = legs
    return tx
"""
RENUMBERED = CLASSES.replace("OPEN = 1; SHUT = 2", "NEW = 1; OPEN = 2; SHUT = 3").replace("x: int; y", "y: int; x")
LEGS = "[Credit(n=1), Debit(n=2), Refund(n=3, reason='r'), Aliased(N=4), Doubled(n=5), Right(6), "
LEGS += "Point(x=7, y=8), State.OPEN]"
FIELDS = "txs: quorate.Log[Tx | Plain] = quorate.Log()\nlast: Tx | Plain | None = None\n"


@pytest.fixture
def migrated(bank_of):
    def migrated(made, head, legs=LEGS, state_format=STATE_FORMAT):
        bank = bank_of("pass")
        bank.state_format = state_format
        bank.switch(FIELDS, CLASSES + HEAD)
        tx = f"Tx(legs={{'a': {legs}}})"
        bank["a"].do(f"self.txs.append({tx}); self.last = {tx}")
        migrations = f"@staticmethod\ndef upgrade_txs(old): return {made}\n"
        migrations += "def upgrade(self, old): self.last = self.upgrade_txs(old['last'])"
        bank.switch(FIELDS + migrations, head + HEAD)
        bank.state_format = STATE_FORMAT
        return bank["a"]

    return migrated


@pytest.mark.parametrize(
    "made",
    [
        "Tx(legs=old['legs'], fee=1)",
        "Tx(**old)",
        "Tx.model_validate(old)",
        "Tx(legs={key: (leg for leg in legs) for key, legs in old['legs'].items()})",
        "Plain(old['legs'], fee=1)",
        "assigned(Tx(), old['legs'])",
    ],
)
def test_values_from_old_keep_their_classes(migrated, made):
    account = migrated(made, RENUMBERED, state_format=6)  # which lets a migration get a renumbered enum
    assert account.show("self.txs[0].legs['a']") == account.show("self.last.legs['a']") == account.show(LEGS)


@pytest.mark.parametrize(
    ("debit", "expected"),
    [
        ("n: decimal.Decimal", "Debit(n=Decimal('2'))"),
        (
            "cents: int = 0\n    @model_validator(mode='before')\n    def _(cls, x): return {'cents': 100 * x['n']}",
            "Debit(cents=200)",
        ),
    ],
)
def test_a_model_that_has_changed_validates_its_own_values(migrated, debit, expected):
    head = CLASSES.replace("Debit(BaseModel):\n    n: int", f"Debit(BaseModel):\n    {debit}")
    assert migrated("Tx(**old)", head, "[Debit(n=2)]").show("self.last.legs['a'][0]") == expected


def test_a_value_follows_its_renamed_class_and_is_not_guessed(migrated):
    head = CLASSES.replace("Debit", "Charge")
    assert migrated("Tx(**old)", head, "[Debit(n=2)]").show("self.last.legs['a']") == "[Charge(n=2)]"


@pytest.mark.parametrize(
    "head",
    [CLASSES.replace("Debit", "Charge").replace("Credit", "Payment"), CLASSES.replace("OPEN = 1", "NEW = 1")],
    ids=["two renamed", "a lost member"],
)
def test_a_value_without_a_class_is_refused(migrated, head):
    with pytest.raises(Exception, match="convert it yourself"):
        migrated("Tx(**old)", head, "[Debit(n=2), State.OPEN]").show("self.last")


@pytest.mark.parametrize("gained", ["note: str = ''", "note: str = Field(default_factory=str)"])
def test_a_validator_changes_no_value_a_second_time(migrated, gained):
    head = CLASSES.replace("_seen: int = 0", f"_seen: int = 0; {gained}")
    with pytest.raises(Exception, match=r"would change `Doubled.n` again"):
        migrated("Tx(**old)", head, "[Doubled(n=5)]").show("self.last")


@pytest.mark.parametrize("made", ["Aliased.model_validate(leg)", "Aliased(**leg)", "Aliased.model_validate(dict(leg))"])
def test_a_field_with_an_alias_keeps_its_value(migrated, made):
    account = migrated(f"Tx(legs={{'a': [{made} for leg in old['legs']['a']]}})", CLASSES, "[Aliased(N=4)]")
    assert account.show("self.last.legs['a'][0].n") == "4"


@pytest.mark.parametrize("n", [0, 5])
def test_a_model_that_validates_its_own_value_keeps_all_of_it_or_is_refused(migrated, n):
    legs = f"[(lambda leg: setattr(leg, '_seen', 7) or leg)(Doubled(n={n}))]"
    account = migrated("Tx(legs={'a': [Doubled.model_validate(old['legs']['a'][0])]})", CLASSES, legs)
    with pytest.raises(TypeError, match="again") if n else nullcontext():
        assert account.show("self.last.legs['a'][0]._seen") == "7"


@pytest.mark.parametrize(
    "generic",
    [
        "class Ids(pydantic.RootModel[tuple[int, bytes]]): ...",
        "Ids = pydantic.RootModel[tuple[int, bytes, bytes]]",
        "T = typing.TypeVar('T')\nclass Page(BaseModel, typing.Generic[T]): ...\nclass Ids(Page[int]): ...",
    ],
)
def test_a_version_has_the_same_classes_whichever_was_loaded_before(bank_of, generic):
    """A replica that restarts loads the newest version first, and one that keeps running loads it last."""
    bank, homes = bank_of("pass"), []
    for remark in ("", "# again\n"):
        bank.switch("pass", f"{remark}{CLASSES}{generic}\n{HEAD}")
        homes.append(read_catalogue(bank.service.table.get(CATALOGUE)).homes)
    assert homes[0] == homes[1]
    assert not any(name.startswith("RootModel") for name in homes[0])


def test_a_model_in_two_places_stays_one(migrated):
    assert migrated("Tx(**old)", CLASSES, "[Debit(n=2)] * 2").show("operator.is_(*self.last.legs['a'])") == "True"
