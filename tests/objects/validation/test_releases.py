"""Replicas use only tested releases of pydantic, and no reply depends on which one."""

import json
import os
import re
import subprocess
import sys
import tomllib
from collections import deque
from decimal import Decimal
from fractions import Fraction
from pathlib import Path
from typing import Annotated
from uuid import UUID

import pydantic
import pytest
from pydantic_core import PydanticCustomError

import quorate
from objects.validation import wrong_arguments
from quorate.errors import ConfigurationError
from quorate.objects.validation.releases import FIRST_UNTESTED, LOWEST
from quorate.objects.values.validation_errors import OWN_CUSTOM_ERRORS
from quorate.testing import LocalCluster
from support.objects.replica import Replica, call_json

TESTS = Path(__file__).parents[2]


def test_the_extra_declares_the_tested_releases():
    extras = tomllib.loads((TESTS.parent / "pyproject.toml").read_text())["project"]["optional-dependencies"]
    assert extras["pydantic"] == ["pydantic>={}.{},<{}.{}".format(*LOWEST, *FIRST_UNTESTED)]


@pytest.mark.parametrize("release", ["1.10.22", "2.10.6", "2.15.0a1", "3.0.0"])
def test_another_release_is_refused_only_if_an_annotation_involves_pydantic(bank_of, monkeypatch, release):
    monkeypatch.setattr(pydantic, "VERSION", release)
    head = "import pydantic, quorate\n@quorate.replicated\nclass Account:\n"
    bank = bank_of("def pay(self, amount: int) -> int: return amount", head)
    assert bank["a"].pay(5) == 5

    @quorate.replicated
    class Shop:
        stock: pydantic.PositiveInt = 1

    with pytest.raises(ConfigurationError, match=rf"Shop.stock needs pydantic 2.11 to 2.14, but {release} is"):
        LocalCluster().open(Shop, "a")


def test_the_errors_that_pydantic_words_itself_are_known():
    sources = (path.read_text() for path in Path(pydantic.__file__).parent.rglob("*.py"))
    kinds = {kind for text in sources for kind in re.findall(r"PydanticCustomError\(\s*'(\w+)'", text)}
    assert kinds
    assert {kind for kind in kinds if not kind.startswith(OWN_CUSTOM_ERRORS)} == set()


def known(code):
    if code != "de":
        raise PydanticCustomError("unknown_code", "there is no {code}", {"code": code})
    return code


class Order(pydantic.BaseModel):
    ids: dict[str, pydantic.PositiveInt | UUID] = {}
    code: Annotated[str, pydantic.AfterValidator(known)] = "de"
    even: Annotated[int, pydantic.AfterValidator(wrong_arguments.odd)] = 1


@quorate.replicated
class Shop:
    def place(self, order: Order) -> None:
        pass

    def parse(self, ids: list[str]) -> None:
        pydantic.TypeAdapter(list[pydantic.PositiveInt | UUID]).validate_python(ids)


def test_a_refusal_holds_its_type_place_and_limits_and_what_a_validator_raised():
    replica = Replica(Shop)
    errors = call_json(replica, Shop, "place", order={"ids": {"a": 0}, "code": "xx", "even": 2})["errors"]
    errors[1]["context"]["error"] = errors[1]["context"]["error"].splitlines()[0]
    assert [(one["place"], one["type"], one["context"]) for one in errors] == [
        ("order.code", "unknown_code", {"code": "xx"}),
        ("order.even", "assertion_error", {"error": "it is even"}),
        ("order.ids.a", "greater_than", {"gt": 0}),
        ("order.ids.a", "invalid", {}),
    ]
    assert errors[0]["message"] == "there is no xx"
    with pytest.raises(pydantic.ValidationError, match="error for value") as raised:
        replica.open(Shop, "a").parse(["x"])
    assert [(one["loc"], one["type"]) for one in raised.value.errors()] == [(("*",), "invalid")]


class Route(pydantic.BaseModel):
    start: wrong_arguments.Point | None = pydantic.Field(None, alias="from")
    stops: deque[pydantic.PositiveInt] = deque()
    share: Fraction = Fraction(1)
    price: Decimal = pydantic.Field(Decimal(1), multiple_of=Decimal("0.1"))


@quorate.replicated
class Planner:
    def plan(self, route: Route) -> None:
        pass

    def parse(self, route: dict) -> None:
        Route.model_validate(route)


@pytest.mark.parametrize(
    ("method", "route", "place", "kind"),
    [
        ("plan", {"from": "1,2"}, "route.from", "invalid"),
        ("plan", {"from": [0]}, "route.from", "invalid"),
        ("parse", {"from": [0]}, "Route.from", "invalid"),
        ("plan", {"stops": 5}, "route.stops", "invalid"),
        ("plan", {"share": "1/0"}, "route", "invalid"),
        ("plan", {"price": [0, [1], 0]}, "route.price", None),
        ("plan", {"share": True}, "route.share", None),
        ("plan", {"price": "1e30"}, "route", "invalid"),
        ("plan", {"price": "1.05"}, "route.price", "multiple_of"),
    ],
)
def test_a_refusal_names_no_place_on_which_releases_disagree(method, route, place, kind):
    errors = call_json(Replica(Planner), Planner, method, route=route)["errors"]
    assert [(one["place"], one.get("type")) for one in errors] == [(place, kind)]


@pytest.mark.full
@pytest.mark.slow
def test_two_releases_give_equal_replies_to_all_that_both_refuse():
    """In the run with the lowest versions, the other Python has the newest pydantic."""
    python = os.environ.get("OTHER_PYTHONS", sys.executable).split()[0]
    command = python, "-m", wrong_arguments.__name__
    other = json.loads(subprocess.run(command, cwd=TESTS, capture_output=True, check=True).stdout)
    own = wrong_arguments.outcomes()
    refused = [case for case in own if own[case][0] and other[case][0]]
    assert len(refused) > 3000
    assert [(case, own[case][1], other[case][1]) for case in refused if own[case] != other[case]] == []
