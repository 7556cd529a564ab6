"""The groups and traitors of worlds with changes."""

from itertools import combinations, product

from msgspec.structs import replace

from quorate.core.quorum import quorums_of
from quorate.lab.sim.changes import within_bounds
from quorate.lab.sim.changing_world import world_of
from quorate.lab.sim.plan import ClientPlan, MemberChange, NetworkPlan, TraitorPlan
from quorate.lab.sim.random_plans import draw_plan
from support.plans import in_papers_form


def test_a_group_has_4_to_10_replicas_and_at_most_f_faulty_ones():
    for count, joining, leaving in product(range(4, 11), range(4), ((), (1,), (0, 5, 11))):
        for faulty in combinations(range(count), quorums_of(count).faults):
            joined, left = within_bounds(MemberChange(0, joining, leaving), count, faulty)
            assert 4 <= (after := count + joined - len(left)) <= 10
            assert len(set(faulty) - set(left)) <= quorums_of(after).faults


def test_the_traitors_rise_and_fall_with_f_and_lie_at_each_border():
    grow = MemberChange(0, 3, strategies=("wrong-replies",), signs_for="nobody", confidant=1)
    shrink = replace(grow, joining=0, leaving=(1, 2, 3))
    plan = replace(draw_plan(0, "members"), network=NetworkPlan(), faults=(), clients=(ClientPlan(),), safety=0)
    world = world_of(replace(plan, traitors=(TraitorPlan(0, ()),), changes=(grow, grow, shrink, shrink)))
    outcome = world.run()

    liars = {world._keys[address].public_key for address in world._liars}
    groups = [(len(one.replicas), len(liars.intersection(one.public_keys()))) for one in world.latest.memberships()]
    assert (outcome.verdicts, groups) == ((), [(7, 2), (10, 3), (7, 2), (5, 1), (4, 1)])
    assert all(
        outcome.happened[what] for what in ("chain of a traitor", "forged chain", "greeting of a traitor", "backup")
    )


def test_a_leaver_stays_correct_while_only_traitors_have_the_transition():
    assert world_of(in_papers_form(draw_plan(63000839, "members"))).run().verdicts == ()
