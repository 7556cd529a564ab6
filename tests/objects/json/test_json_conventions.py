"""What state format 6 adds to JSON calls: plain schemas, queries, the conventions of models, and structured errors."""

from dataclasses import dataclass
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from hashlib import sha256
from typing import Annotated, Any, Literal, NamedTuple

import msgspec
import pydantic
import pytest
from typing_extensions import TypedDict  # pydantic needs it before Python 3.12

import quorate
from quorate.objects.engine.json_calls import NO_CLASSES, READ_ONLY, describe_error, encode_call
from quorate.objects.engine.words import WORDS, parse_word
from quorate.objects.values import codec
from quorate.objects.wire.calls import Returned, decode_answer
from support.objects.replica import Replica

Kind = Enum("Kind", {"WHEEL": "wheel"})


class Spot(NamedTuple):
    day: date
    row: int = 0


@dataclass
class Debit:
    amount: Decimal


@dataclass
class Credit:
    amount: Annotated[int, msgspec.Meta(gt=0, description="In cents")] = 1


class File(pydantic.BaseModel):
    """An upload,
    with two lines."""

    size_bytes: int = pydantic.Field(le=4096, alias="sizeBytes", description="Unpacked")
    kind: Kind = Kind.WHEEL
    tags: list[Annotated[str, pydantic.Field(pattern="^[a-z]+$")]] = pydantic.Field([], max_length=3)
    seen: pydantic.AwareDatetime | None = pydantic.Field(None, validation_alias=pydantic.AliasChoices("at", "when"))
    token: str = pydantic.Field("internal", exclude=True)

    @pydantic.computed_field(alias="isEmpty")
    @property
    def is_empty(self) -> bool:
        return not self.size_bytes


@pydantic.dataclasses.dataclass(config=pydantic.ConfigDict(strict=True))
class Limit:
    max_amount: int = pydantic.Field(100, alias="maxAmount", ge=0)


class Invoice(pydantic.BaseModel):
    gross: int = pydantic.Field(alias="amount")
    amount: int = pydantic.Field(alias="net")


class Item(pydantic.BaseModel):
    unit_price: int = pydantic.Field(0, alias="unitPrice")

    def __init__(self, **data):
        super().__init__(**data)


class Cart(pydantic.BaseModel):
    items: list[Item]
    is_free: bool = pydantic.Field(False, alias="isFree")

    @pydantic.model_validator(mode="before")
    @classmethod
    def _add_postage(cls, data):
        if data.get("isFree"):
            raise ValueError("nothing is free")
        return data | {"items": data["items"] or [{"unitPrice": 5}]}


@dataclass
class Card:
    holder: str
    pin: Annotated[str, pydantic.Field(exclude=True)] = ""
    code: str = pydantic.Field("", exclude=True)


class Notes(TypedDict):
    public: str
    private: Annotated[str, pydantic.Field(exclude=True)]


class Wallet(pydantic.BaseModel):
    card: Card
    notes: Notes | None = None


class Short(Exception):
    def __init__(self, missing, file):
        self.missing, self.file, self._private = missing, file, 1


@quorate.replicated
class Registry:
    def echo(self, file: File) -> File:
        return file

    def untyped(self, file: File):
        return {"files": [file]}

    def refuse(self, file: File) -> None:
        raise Short(missing=Decimal("1.10"), file=file)

    def book(self, entry: Debit | Credit, counts: dict[Literal["a"], int], spots: dict[int, Spot]) -> Credit:
        return Credit()

    def counts(self) -> dict[Literal["a"], int]:
        return {}

    def values(self, number: int = 0, at: datetime | None = None, data: bytes = b"") -> list[Any]:
        return [number, at, data]

    @quorate.reads
    def find(
        self,
        after: str | None,
        numbers: list[int],
        text: str = "",
        tags: set[str] | None = None,
        spot: Spot | None = None,
        entry: Debit | None = None,
        key=None,
    ) -> dict[str, Any]:
        return {name: value for name, value in locals().items() if value and name != "self"}


@quorate.replicated
class Till:
    def limit(self, limit: Limit) -> int:
        return limit.max_amount

    def invoice(self, invoice: Invoice) -> list[int]:
        return [invoice.gross, invoice.amount]

    def cart(self, cart: Cart) -> list[int]:
        return [item.unit_price for item in cart.items]

    def either(self) -> Invoice | Notes:
        return {"public": "a", "private": "hidden"}

    def wallet(self) -> Wallet:
        return Wallet(card=Card("ann", "hidden", "hidden"), notes={"public": "a", "private": "hidden"})


@pytest.fixture
def replica():
    return Replica(Registry)


def ask(replica, method, arguments):
    """The raw answer, on which the general and the native path must agree."""
    names = "stored", f"new {replica.number}"
    replica.open(Registry, "stored").values()
    (answer,) = {replica.ask(encode_call("Registry", name, method, arguments), False) for name in names}
    return answer


def call(replica, method, **arguments):
    told = decode_answer(ask(replica, method if method == "*schemas" else f"{method}.json", arguments))
    return codec.read(told.values[0], NO_CLASSES) if isinstance(told, Returned) else describe_error(told)


def call_till(method, **arguments):
    told = decode_answer(Replica(Till).ask(encode_call("Till", "a", f"{method}.json", arguments), False))
    return codec.read(told.values[0], NO_CLASSES) if isinstance(told, Returned) else describe_error(told)


def words_of(query):
    return [
        (name, one, list(map(parse_word, one)) if type(one) is list else parse_word(one)) for name, one in query.items()
    ]


def test_a_models_own_json_is_accepted(replica):
    own = File(sizeBytes=1).model_dump(mode="json", by_alias=True) | {"when": "2030-01-31T12:00:00Z"}
    del own["seen"]
    expected = {"size_bytes": 1, "kind": "WHEEL", "tags": [], "seen": "2030-01-31T12:00:00Z"}
    assert call(replica, "echo", file=own) == call(replica, "echo", file=expected) == expected
    assert "given twice" in call(replica, "echo", file={"size_bytes": 1, "sizeBytes": 2})["message"]


@pytest.mark.parametrize("name", ["max_amount", "maxAmount"])
def test_a_pydantic_dataclass_takes_a_field_by_name_or_alias(name):
    assert call_till("limit", limit={name: 5}) == 5
    assert call_till("limit", limit={name: -5})["errors"][0]["type"] == "greater_than_equal"


@pytest.mark.parametrize("invoice", [{"gross": 119, "amount": 100}, {"amount": 119, "net": 100}])
def test_an_alias_may_be_the_name_of_another_field(invoice):
    assert call_till("invoice", invoice=invoice) == [119, 100]


@pytest.mark.parametrize(("price", "is_free"), [("unitPrice", "isFree"), ("unit_price", "is_free")])
def test_a_models_own_code_sees_its_aliases(price, is_free):
    assert call_till("cart", cart={"items": [{price: 7}]}) == [7]
    assert call_till("cart", cart={"items": []}) == [5]
    assert "nothing is free" in str(call_till("cart", cart={"items": [], is_free: True}))


def test_fields_are_excluded_from_the_records_inside_a_model():
    assert call_till("wallet") == Till.wallet(None).model_dump()
    assert call_till("either") == {"public": "a"}


@pytest.mark.parametrize("method", ["echo", "untyped", "refuse"])
@pytest.mark.parametrize(("activated_in", "is_sent"), [(5, True), (6, False)])
def test_an_excluded_field_is_sent_only_by_an_older_version(replica, method, activated_in, is_sent):
    replica.state_format = activated_in
    replica.open(Registry, "stored").values()
    replica.state_format = 6
    answer = ask(replica, f"{method}.json", {"file": {"size_bytes": 1, "token": "hidden"}})
    assert (b"size_bytes" in answer, b"hidden" in answer) == (True, is_sent)
    assert ("token" in call(replica, "*schemas")["components"]["FileOutput"]["properties"]) == is_sent
    assert replica.open(Registry, "stored").echo(File(sizeBytes=1, token="kept")).token == "kept"


def test_an_invalid_argument_has_each_place_and_cause(replica):
    error = call(replica, "echo", file={"size_bytes": 9999, "tags": ["a", "B"]})
    assert {one["place"]: (one["type"], one["context"]) for one in error["errors"]} == {
        "file.sizeBytes": ("less_than_equal", {"le": 4096}),
        "file.tags[1]": ("string_pattern_mismatch", {"pattern": "^[a-z]+$"}),
    }
    assert "less_than_equal, le: 4096 - at `file.sizeBytes`" in error["message"]
    error = call(replica, "echo", file={"size_bytes": 1, "tags": ["a", 2]})
    assert [(one["place"], one["type"]) for one in error["errors"]] == [("file.tags[1]", "invalid")]


def test_an_exception_carries_its_public_attributes(replica):
    error = call(replica, "refuse", file={"size_bytes": 1})
    file = {"size_bytes": 1, "kind": "WHEEL", "tags": [], "seen": None}
    assert error["attributes"] == {"missing": "1.10", "file": file}
    assert 'missing="1.10"' in error["message"]


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ({"number": Decimal("2.0")}, [2, None, ""]),
        ({"number": Decimal("2.5")}, "number"),
        ({"number": Decimal("1e999999999")}, "number"),
        ({"at": "2027-03-13T23:59:59.9999999Z"}, [0, "2027-03-13T23:59:59.999999Z", ""]),
        ({"data": {"base64": "YWI="}}, [0, None, "ab"]),
        ({"data": {"base64": "YWJj="}}, "data"),  # Python before 3.13 accepts these
        ({"data": {"base64": "YWJj===="}}, "data"),
    ],
)
def test_scalars_are_read_exactly_or_refused(replica, arguments, expected):
    found = call(replica, "values", **arguments)
    assert (found if type(found) is list else found["errors"][0]["place"]) == expected


def test_an_empty_dictionary_has_the_type_of_a_full_one(replica):
    assert call(replica, "counts") == {}


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ({}, {}),
        ({"text": '"tea"', "after": "null"}, {"text": '"tea"', "after": "null"}),
        ({"numbers": "1", "tags": "1"}, {"numbers": [1], "tags": ["1"]}),
        ({"numbers": ["1", "2"], "tags": ['"a"', "[]"]}, {"numbers": [1, 2], "tags": ['"a"', "[]"]}),
        ({"numbers": "[1, 2]", "tags": "null"}, {"numbers": [1, 2]}),
        ({"spot": ["2030-01-31", "2"]}, {"spot": ["2030-01-31", 2]}),
        ({"entry": '{"amount": 1.10}', "key": '"1"'}, {"entry": {"amount": "1.10"}, "key": "1"}),
        ({"text": ["a", "b"]}, "text"),
        ({"numbers": ["1", "x"]}, "numbers[1]"),
        ({"spot": ["2030-01-31", "2", "3"]}, "spot"),
    ],
)
def test_a_query_has_openapis_default_style(replica, query, expected):
    found = call(replica, "find", **{WORDS: words_of(query), READ_ONLY: True})
    assert (found["errors"][0]["place"] if "errors" in found else found) == expected


def test_each_type_has_one_spelling_with_the_limits_and_descriptions_of_models(replica):
    described = call(replica, "*schemas")
    components, methods = described["components"], {one["name"]: one for one in described["methods"]}
    text, integer = {"type": "string"}, {"type": "integer", "format": "int64"}
    assert components["Kind"] == text | {"enum": ["WHEEL"]}
    assert components["File"] == {
        "type": "object",
        "properties": {
            "size_bytes": integer | {"maximum": 4096, "description": "Unpacked"},
            "kind": {"$ref": "#/components/schemas/Kind"},
            "tags": {"type": "array", "items": text | {"pattern": "^[a-z]+$"}, "maxItems": 3},
            "seen": {"anyOf": [text | {"format": "date-time"}, {"type": "null"}]},
            "token": text,
        },
        "required": ["size_bytes"],
        "additionalProperties": False,
        "description": "An upload, with two lines.",
    }
    assert components["CreditOutput"] == {
        "type": "object",
        "properties": {"amount": integer | {"description": "In cents"}},
        "required": ["amount"],
    }
    assert components["TaggedCredit"]["required"] == ["$type"]
    assert components["TaggedCredit"]["properties"]["amount"]["exclusiveMinimum"] == 0
    assert components["Spot"]["description"] == "day, row"
    assert [methods["book"]["parameters"][name]["type"] for name in ("counts", "spots")] == ["object", "array"]
    query = methods["find"]["query"]
    assert query["after"] == {"required": False, "schema": text}
    assert query["numbers"] == {"required": False, "schema": {"type": "array", "items": integer}}
    assert query["entry"]["schema"]["contentMediaType"] == query["key"]["schema"]["contentMediaType"]


def test_format_5_gives_the_answers_of_release_0_5(replica):
    """Commit 9c50706 gave this digest."""
    replica.state_format = 5
    calls = [
        ("*schemas", {}),
        ("counts.json", {}),
        *(("echo.json", {"file": file}) for file in ({"size_bytes": 1}, {"sizeBytes": 1}, {"size_bytes": 9999})),
        ("refuse.json", {"file": {"size_bytes": 1}}),
        ("values.json", {"number": Decimal("2.0")}),
        ("values.json", {"at": "2027-03-13T23:59:59.9999999Z"}),
        ("find.json", {WORDS: words_of({"after": '"a"', "numbers": "[1]"}), READ_ONLY: True}),
        ("find.json", {WORDS: words_of({"after": "a", "numbers": ["1", "2"]}), READ_ONLY: True}),
    ]
    # The answers name the module of their classes, which had another name when the digest was recorded.
    today, recorded = map(msgspec.msgpack.encode, (__name__, "tests.objects.test_json_conventions"))
    digest = sha256(b"".join(ask(replica, *one) for one in calls).replace(today, recorded)).hexdigest()
    assert digest == "dc4084cde4113ee6c405325829bfe94000e08b6b5cc6b06f113103e524a2a36c"
