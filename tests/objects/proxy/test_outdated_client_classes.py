"""A client never takes a value for another one because its own classes are older."""

from dataclasses import make_dataclass
from typing import Any

import pytest

import quorate
from support.objects.migrations import HEAD, with_libraries
from support.objects.replica import Replica

IMPORTS = "import dataclasses, enum, msgspec, typing\n"
KINDS = {
    "@dataclasses.dataclass\nclass {}:\n    cents: int": "{}(cents=5)",
    "class {}(pydantic.BaseModel):\n    cents: int": "{}(cents=5)",
    "class {}(typing.NamedTuple):\n    cents: int": "{}(cents=5)",
    "class {}(enum.Enum):\n    DUE = 1": "{}.DUE",
}


def defined(source, module):
    exec(with_libraries(IMPORTS + source), names := {"__name__": module})  # noqa: S102
    return names


@pytest.mark.parametrize("wrapped", ["{}", "{} | None", "list[{}]"])
@pytest.mark.parametrize("kind", KINDS)
def test_an_item_keeps_the_name_of_its_class(kind, wrapped):
    replica, worker = Replica(quorate.Queue), defined(kind.format("Charge"), "worker")
    producer = defined(f"{kind.format('Charge')}\n{kind.format('Refund')}", "producer")
    item = f"[{KINDS[kind]}]" if "list" in wrapped else KINDS[kind]
    for name in ("Charge", "Refund"):
        replica.open(quorate.Queue, "q").put(eval(item.format(name), producer))  # noqa: S307
    queue = replica.open(quorate.Queue[eval(wrapped.format("Charge"), worker)], "q")  # noqa: S307
    assert queue.take(30).item == eval(item.format("Charge"), worker)  # noqa: S307
    with pytest.raises(TypeError, match="Refund"):
        queue.take(30)


@pytest.mark.parametrize("base", ["Enum", "IntEnum", "StrEnum", "Flag", "IntFlag"])
@pytest.mark.parametrize("result", ["Status.FAILED", "{Status.FAILED: 1}", "[(Status.FAILED,)]"])
def test_a_member_that_the_client_lacks_is_an_error(bank_of, base, result):
    bank, status = bank_of("def get(self, known): pass"), f"class Status(enum.{base}):\n"
    failed, paid = "    FAILED = enum.auto()\n", "    PAID = enum.auto()\n"
    bank.switch(f"def get(self, known): return known or {result}", IMPORTS + status + failed + paid + HEAD)
    account, earlier = bank["a"], defined(status + paid, bank.path.stem)["Status"]
    assert account.get(earlier.PAID) is earlier.PAID
    with pytest.raises(TypeError, match=r"`Status\.FAILED` does not fit"):
        account.get(None)


@pytest.mark.parametrize(
    "line",
    [
        "@dataclasses.dataclass(slots=True)\nclass Line:",
        "@attrs.define\nclass Line:",
        "class Line(msgspec.Struct):",
        "class Line(typing.NamedTuple):",
    ],
)
def test_a_record_that_the_clients_class_cannot_hold_is_an_error(bank_of, line):
    bank, line = bank_of("def get(self, known): pass"), line + "\n    cents: int\n"
    bank.switch("def get(self, known): return [known]", with_libraries(IMPORTS + line + "    note: str = ''\n" + HEAD))
    with pytest.raises(TypeError, match="`Line` does not fit"):
        bank["a"].get(defined(line, bank.path.stem)["Line"](5))


@pytest.mark.parametrize("cls", [quorate.Queue, quorate.Queue[Any], quorate.Queue[list[Any]]])
def test_so_is_such_an_item_under_any(cls):
    replica = Replica(quorate.Queue)
    earlier, later = (make_dataclass("Job", fields, slots=True) for fields in (["n"], ["n", "note"]))
    queue = replica.open(cls, "q")
    queue.put([later(1, "")])
    queue.put([earlier(1)])
    with pytest.raises(TypeError, match="`Job` does not fit"):
        queue.take(30)


KEY = "@dataclasses.dataclass(frozen=True)\nclass Key:\n    a: int\n"


@pytest.mark.parametrize(
    ("declared", "result"),
    [
        ("Key", "Later(1)"),
        ("list[Key | None]", "[Later(1)]"),
        ("set[Key]", "{Key(1), Key(1, 2)}"),
        ("dict[Key | typing.Any, int]", "{Key(1): 1, Key(1, 2): 2}"),
    ],
)
def test_no_dictionary_is_returned_in_place_of_a_record(declared, result):
    keys = f"import quorate\n@quorate.replicated\nclass Keys:\n    def get(self) -> {declared}: return {result}"
    later = defined(KEY + "    b: int = 0\nclass Later(Key): ...\n" + keys, "keys")["Keys"]
    with pytest.raises(TypeError, match=r"`(Key|Later)` does not fit"):
        Replica(later).open(defined(KEY + keys, "keys")["Keys"], "k").get()


def test_a_field_that_the_clients_model_lacks_is_one_of_its_extras():
    model = "class Note(pydantic.BaseModel, extra='allow'):\n    n: int = 0\n"
    notes = "import quorate\n@quorate.replicated\nclass Notes:\n    def see(self, note: Note): return note, repr(note)"
    earlier, later = (defined(model + field + notes, "notes") for field in ("", "    text: str = ''\n"))
    opened = Replica(later["Notes"]).open(earlier["Notes"], "n")
    note, _ = opened.see(earlier["Note"](text="old"))
    assert note.model_dump() == {"n": 0, "text": "old"}
    note.text = "new"
    assert opened.see(note) == (note, "Note(n=0, text='new')")
