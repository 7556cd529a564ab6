"""A client of another version never takes a default for a field that has been renamed, and nor do the replicas."""

import sys
from dataclasses import make_dataclass

import pydantic
import pytest

import quorate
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


@pytest.mark.parametrize("is_typed", [False, True])
@pytest.mark.parametrize("library", RECORDS)
def test_in_a_battery(replica_of, library, is_typed):
    def values_of(field):
        exec("import typing\n" + RECORDS[library].format(field=field), names := {"__name__": "shop"})  # noqa: S102
        values = replica.open(quorate.Dict[str, names["Payment"]] if is_typed else quorate.Dict, "d")
        values["known to the client"] = names["Payment"]()
        return values, names["Payment"]

    replica = replica_of(quorate.Dict)
    values, old = values_of("euros")
    values["k"] = old(euros=5)
    with pytest.raises(TypeError, match="Payment"):
        values_of("cents")[0]["k"]
    assert values_of("euros")[0]["k"].euros == 5


def test_in_json_that_a_battery_holds(replica_of):
    replica = replica_of(quorate.Dict)
    replica.open(quorate.Dict, "d")["k"] = {"euros": 5}
    renamed, both = (make_dataclass("Payment", [(one, int, 0) for one in each]) for each in (["c"], ["c", "euros"]))
    with pytest.raises(TypeError, match="Payment"):
        replica.open(quorate.Dict[str, renamed], "d")["k"]
    assert replica.open(quorate.Dict[str, both], "d")["k"] == both(0, 5)
    with_extras = pydantic.create_model("Payment", __config__={"extra": "allow"}, note=(str, ""))
    assert replica.open(quorate.Dict[str, with_extras], "d")["k"].euros == 5


@pytest.mark.parametrize("library", RECORDS)
def test_in_a_battery_whose_replicas_know_the_class(bank_of, library):
    def switch(field):
        body = f"def peek(self): return quorate.open_object(quorate.Dict, 'd')['k'].{field}"
        bank.switch(body, HEAD.format(record=RECORDS[library].format(field=field)))
        bank.restart()
        bank.names(quorate.Dict)  # a call makes the service import the new version
        payment = sys.modules[bank.path.stem].Payment
        return payment, bank.open(quorate.Dict[str, payment], "d"), bank.open(quorate.Queue[payment], "q")

    bank = bank_of("pass")
    old, values, queue = switch("euros")
    values["k"] = old(euros=5)
    queue.put(old(euros=5))
    _, renamed, renamed_queue = switch("cents")
    for read in (bank["a"].peek, renamed.items, lambda: renamed_queue.take(0)):
        with pytest.raises(TypeError, match="Payment"):
            read()
    assert values["k"] == queue.take(30).item == old(euros=5)
    switch("euros")
    assert bank["a"].peek() == 5


def test_a_version_of_format_6_reads_the_default_from_a_battery(bank_of):
    bank, body = bank_of("pass"), "def run(self, code): return eval(code, globals() | {'d': d()})"
    head = HEAD.format(record=RECORDS["dataclasses"] + "\nd = lambda: quorate.open_object(quorate.Dict, 'd')")
    bank.state_format = 6
    bank.switch(body, head.format(field="euros"))
    bank.names(quorate.Dict)  # a call makes the service import the new version
    bank["a"].run("d.set('k', Payment(5))")
    bank.switch(body, head.format(field="cents"))
    for bank.state_format in (6, 7):
        assert bank["a"].run("d['k'].cents") == 0
