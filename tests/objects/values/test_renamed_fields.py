"""A client of another version never takes a default for a field that has been renamed, and nor do the replicas."""

import sys

import pytest

from quorate.objects.proxy.opened import watched_call

HEAD = """
import quorate, typing
{record}

@quorate.replicated
class Account:
"""
BODY = """{field}: int = 0
def pay(self, payment: {hint}) -> int:
    self.{field} += payment.{field}
    return self.{field}
def last(self) -> Payment: return Payment({field}=self.{field})
def decline(self): raise ValueError(self.last())
"""
RECORDS = {
    "dataclasses": "import dataclasses\n@dataclasses.dataclass\nclass Payment:\n    {field}: int = 0",
    "msgspec": "import msgspec\nclass Payment(msgspec.Struct):\n    {field}: int = 0",
    "attrs": "import attrs\n@attrs.define(slots=False)\nclass Payment:\n    {field}: int = 0",
    "pydantic": "import pydantic\nclass Payment(pydantic.BaseModel):\n    {field}: int = 0",
    "typing": "class Payment(typing.NamedTuple):\n    {field}: int = 0",
}


def client_from_before(bank_of, records, fields, hint="Payment"):
    """An account as a client of the first version sees it under the second one, and the module of that client."""
    bank, modules = bank_of("pass"), []
    for record, field in zip(records, fields, strict=True):
        bank.switch(BODY.format(field=field, hint=hint), HEAD.format(record=record.format(field=field)))
        bank.names(sys.modules[bank.path.stem].Account)  # a call makes the service import the new version
        modules.append(sys.modules[bank.path.stem])
    return bank.open(modules[0].Account, "a"), modules[0]


@pytest.mark.parametrize("hint", ["Payment", "typing.Any"])
@pytest.mark.parametrize("library", RECORDS)
def test_in_an_argument(bank_of, library, hint):
    account, old = client_from_before(bank_of, [RECORDS[library]] * 2, ["euros", "cents"], hint)
    with pytest.raises(TypeError, match="Payment"):
        account.pay(old.Payment(euros=5))


@pytest.mark.parametrize("library", RECORDS)
def test_in_a_result_and_in_an_exception(bank_of, library):
    account, _ = client_from_before(bank_of, [RECORDS[library]] * 2, ["euros", "cents"])
    with pytest.raises(ValueError) as declined:
        account.decline()
    with pytest.raises(AttributeError):
        _ = declined.value.args[0].euros
    with pytest.raises(TypeError, match="`Payment` does not fit"):
        account.last()


def test_in_a_watched_object(bank_of):
    account, _ = client_from_before(bank_of, [RECORDS["dataclasses"]] * 2, ["euros", "cents"])
    with pytest.raises(TypeError, match="has `cents` at the replicas, and no `euros`"):
        (call := watched_call(account)).cluster.together(call)


def test_an_attribute_that_the_class_sets_itself_is_no_former_field(bank_of):
    record = RECORDS["dataclasses"] + "\n    def __post_init__(self): self.double = 2 * self.euros"
    account, old = client_from_before(bank_of, [record, record + "\n    note: str = ''"], ["euros"] * 2)
    assert account.pay(old.Payment(5)) == 5
    assert account.last().euros == 5
