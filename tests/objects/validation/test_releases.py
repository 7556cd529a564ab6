"""Replicas use only tested releases of pydantic, and no reply depends on which one."""

import json
import os
import re
import subprocess
import sys
import tomllib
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
        ("order.ids.a", "uuid_type", {}),
    ]
    assert errors[0]["message"] == "there is no xx"
    with pytest.raises(pydantic.ValidationError, match="errors for value") as raised:
        replica.open(Shop, "a").parse(["x"])
    assert [(one["loc"], one["type"]) for one in raised.value.errors()] == [
        (("*",), "int_parsing"),
        (("*",), "uuid_parsing"),
    ]


@pytest.mark.full
@pytest.mark.slow
def test_two_releases_give_equal_replies_wherever_their_own_verdicts_are_equal():
    """In the run with the lowest versions, the other Python has the newest pydantic."""
    python = os.environ.get("OTHER_PYTHONS", sys.executable).split()[0]
    command = python, "-m", wrong_arguments.__name__
    other = json.loads(subprocess.run(command, cwd=TESTS, capture_output=True, check=True).stdout)
    own = wrong_arguments.outcomes()
    comparable = [case for case in own if own[case][0] == other[case][0]]
    assert sum(own[case][1] for case in comparable) > 3000
    assert [(case, own[case][2], other[case][2]) for case in comparable if own[case] != other[case]] == []
