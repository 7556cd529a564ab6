"""The benchmark of Lua's prices covers every function, and its typical scripts fit the default budget."""

import re

import pytest
from benchmarks.lua_cases import LOOPS, OVERCHARGED, SCRIPTS
from benchmarks.lua_prices import Runner, measure

from quorate.messages.access import STATE_FORMAT
from quorate.redis.engine.limits import Limits
from support.redis.measuring import functions_of_lua


def test_every_library_function_has_a_case():
    called = {name for case in LOOPS + OVERCHARGED for name in re.findall(r"([\w.]+)\(", case.name)}
    assert set(functions_of_lua()) - called == set()


def test_every_case_runs_and_has_the_same_reply_in_format_3():
    old, new = Runner(3), Runner(STATE_FORMAT)
    for case in LOOPS + OVERCHARGED + SCRIPTS:
        reply = new.run(case, 1).reply
        assert not reply.startswith(b"-"), case.name
        assert reply == old.run(case, 1).reply, case.name


def test_each_case_gets_a_rate():
    assert set(measure(SCRIPTS[:2], STATE_FORMAT, 1_000_000, 1)) == {case.name for case in SCRIPTS[:2]}


@pytest.mark.parametrize("count", [200, pytest.param(30_000, marks=pytest.mark.long)])
@pytest.mark.parametrize("case", SCRIPTS, ids=lambda case: case.name)
def test_the_default_budget_covers_30_000_elements(case, count):
    assert Runner(STATE_FORMAT).sample(case, count).work / count < Limits().work / 30_000


@pytest.mark.parametrize(
    "case", [case for case in SCRIPTS if "rpoplpush" not in case.script], ids=lambda case: case.name
)
def test_typical_scripts_cost_no_more_than_in_format_3(case):
    assert Runner(STATE_FORMAT).sample(case, 200).work <= Runner(3).sample(case, 200).work
