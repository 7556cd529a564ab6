"""The quorum rule of `quorate up`, as a table."""

from contextlib import nullcontext

import pytest

from quorate.admin.start_plan import EXITED, Obstacle, plan_start
from quorate.client.changes import DesiredChange, next_step, preview
from quorate.errors import ConfigurationError
from support.core.group import configuration_of

FOUND = {".": None, "p": Obstacle("its port is taken", "free it"), "x": EXITED}


def plan_for(found, is_reconfigured):
    """*found* has a letter of FOUND for each replica, or `-` for a missing folder."""
    configuration = configuration_of(len(found))
    keys = [member.public_key for member in configuration.replicas]
    if is_reconfigured:
        step = next_step(configuration, configuration.settings, DesiredChange(number_min=1), keys)
        configuration = preview(configuration, step)
    local = {key: FOUND[letter] for key, letter in zip(keys, found, strict=True) if letter != "-"}
    return plan_start(configuration, local | {"a former member": EXITED, "a newcomer": None})


@pytest.mark.parametrize(
    ("found", "is_reconfigured", "groups", "spare"),
    [
        (".", False, "R", 0),
        ("x", True, "B", -1),
        (".-", False, "RB", -1),
        (".-", True, "RE", 0),
        ("....", False, "RRRR", 1),
        ("p...", False, "BRRR", 0),
        ("p...", True, "BRRR", 0),
        (".x..", False, "RBRR", 0),
        ("...-", False, "RRRB", 0),
        ("..--", False, "RRBB", -1),
        ("..--", True, "RREE", 1),
        ("p..-", False, "BRRB", -1),
        ("p..-", True, "BRRE", 0),
        ("px..", True, "BBRR", -1),
        ("x---", True, "BEEE", 0),
        ("px.....", False, "BBRRRRR", 0),
        ("px-....", False, "BBBRRRR", -1),
    ],
)
def test_all_kinds_of_missing_replicas_count_together(found, is_reconfigured, groups, spare):
    plan = plan_for(found, is_reconfigured)
    expected = [[at for at, letter in enumerate(groups) if letter == group] for group in "REB"]
    assert [plan.runnable, plan.elsewhere, list(plan.blocked)] == expected
    assert plan.spare == spare
    with pytest.raises(ConfigurationError) if spare < 0 else nullcontext():
        plan.require_quorum()


def test_the_refusal_names_each_replica_and_each_remedy_once():
    with pytest.raises(ConfigurationError, match=r"replica-0: .*replica-1: .*replica-3: .*\): free it; put the"):
        plan_for("pp.-", False).require_quorum()
