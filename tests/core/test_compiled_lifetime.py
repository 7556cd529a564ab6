"""The garbage collector cannot look into the compiled rules, so no cycle through them may outlive their replica."""

import gc

import pytest

from quorate.core.context import Core
from quorate.lab.campaign.selection import Selection
from quorate.lab.sim.explore import run_seed
from quorate.lab.sim.profiles import PROFILES
from support.needs import needs_native
from support.samples import long_except


def count_cores():
    gc.collect()
    gc.collect()  # what the first one has finalized
    return sum(type(one) is Core for one in gc.get_objects())


@needs_native
@pytest.mark.parametrize("profile", long_except(list(PROFILES), ["lossy", "members", "defects"]))
def test_a_simulated_world_leaves_no_replica_behind(profile):
    selection = Selection(profile, (4,), (), "", (), "compiled")
    before = count_cores()
    run_seed(1, selection.world_of(1))
    assert count_cores() <= before
