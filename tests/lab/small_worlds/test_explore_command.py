"""`quorate explore`, as a user calls it."""

from __future__ import annotations

import json
import re

import pytest
from click.testing import CliRunner, Result

from quorate.cli.main import cli

ONE_CLAIM = """\
A weaker rule: one claim that something is decided is enough, in place of f + 1.
one request, views 0 to 1, traitor 2: A RULE IS BROKEN
  (figures)
  agreement: decided null at 1; decided a at 1
  the shortest way there, run again on fresh replicas:
    1. replica 0 gets DECIDED(1:null) of replica 2, the traitor; decided null at 1; executed null at 1
    2. replica 1 gets DECIDED(1:a) of replica 2, the traitor; decided a at 1
Why the rule is not weaker: Of f + 1 replicas one is correct. A single one may be the liar.
"""
CLASSIC = """\
one request, views 0 to 1, traitors 0 and 3: A RULE IS BROKEN
  (figures)
  prepared uniqueness: prepared null in view 0 at 1; prepared a in view 0 at 1
  the shortest way there, run again on fresh replicas:
    1. replica 1 gets PRE-PREPARE(view 0, 1:null) of replica 0, the traitor; sends PREPARE(view 0, 1:null)
    2. replica 1 gets PREPARE(view 0, 1:null) of replica 3, the traitor; prepared null in view 0 at 1; \
sends COMMIT(view 0, 1:null)
    3. replica 2 gets PRE-PREPARE(view 0, 1:a) of replica 0, the traitor; sends PREPARE(view 0, 1:a)
    4. replica 2 gets PREPARE(view 0, 1:a) of replica 3, the traitor; prepared a in view 0 at 1; \
sends COMMIT(view 0, 1:a)
"""
"""A primary proposes two things, and a backup votes for both."""


def explore(*arguments: str) -> Result:
    return CliRunner().invoke(cli, ["explore", *arguments])


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (["--weaken", "one-decided"], ONE_CLAIM),
        (["--traitors", "0,3", "--powers", "PRE-PREPARE,PREPARE,COMMIT"], CLASSIC),
    ],
)
def test_the_shortest_way_to_a_broken_rule_is_told(arguments: list[str], expected: str) -> None:
    result = explore(*arguments)
    assert re.sub(r"  [\d,]+ states, .*", "  (figures)", result.output) == expected
    assert result.exit_code == 1


def test_json_says_what_was_weakened() -> None:
    (world,) = json.loads(explore("--weaken", "one-decided", "--powers", "decided", "--json").output)
    assert (world["weakened"], world["powers"]) == ("one-decided", ["DECIDED"])
    assert world["broken"] == {"rule": "agreement", "text": "decided null at 1; decided a at 1"}


def test_what_is_weakened_is_whole_again_afterwards() -> None:
    explore("--weaken", "one-decided")
    assert explore("--traitors", "2", "--powers", "DECIDED", "--views", "1", "--depth", "2").exit_code == 0


@pytest.mark.parametrize(
    ("arguments", "hint"),
    [
        (["--powers", "PREPAR"], "choose of PRE-PREPARE, PREPARE, COMMIT, DECIDED, VIEW-CHANGE, NEW-VIEW, BATCHES"),
        (["--weaken", "everything"], "'f+1-commits'"),
        (["--traitors", "one"], "for example 0 or 0,3"),
    ],
)
def test_bad_input_is_explained(arguments: list[str], hint: str) -> None:
    result = explore(*arguments)
    assert result.exit_code == 2
    assert hint in result.output
