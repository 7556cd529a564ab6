"""Each way to lie, by itself: it does something, and f replicas that do it break nothing."""

from __future__ import annotations

from functools import cache
from random import Random

import pytest
from msgspec.structs import replace

from quorate.core.effects import Move
from quorate.errors import ConfigurationError
from quorate.lab.adversary.registry import (
    CLIENT_STRATEGIES,
    PROCESSES,
    RECOVERY_STRATEGIES,
    REPLICA_STRATEGIES,
    STRATEGIES,
    make_traitor,
)
from quorate.lab.adversary.traitor import Conspiracy, Tools
from quorate.lab.sim.plan import ClientPlan, Plan, TraitorPlan
from quorate.lab.sim.random_plans import draw_plan
from quorate.lab.sim.world import World
from support.samples import long_except

OTHER_STRATEGIES = sorted({*REPLICA_STRATEGIES} - {*RECOVERY_STRATEGIES})


def lying_in(strategy: str, seed: int) -> Plan:
    """A world of many view changes in which replica 0 or 1 lies in one way."""
    plan = draw_plan(seed, "churn")
    return replace(plan, traitors=(TraitorPlan(plan.traitors[0].replica, (strategy,)),))


def taken_over(plan: Plan, strategies: tuple[str, ...]) -> Plan:
    """The same takeovers, with these lies; beside them the first primary lies so too: it does while others recover."""
    takeovers = (replace(takeover, strategies=strategies) for takeover in plan.takeovers if takeover.replica)
    return replace(plan, takeovers=tuple(takeovers), traitors=(TraitorPlan(0, strategies),))


@cache
def without_traitors(seed: int) -> str:
    """The fingerprint of such a world in which nobody lies. It is the same one for each strategy."""
    return World(replace(draw_plan(seed, "churn"), traitors=())).run().fingerprint


@cache
def with_honest_takeovers(seed: int) -> str:
    """The same for worlds of takeovers."""
    return World(taken_over(draw_plan(seed, "takeovers", 7), ())).run().fingerprint


@pytest.mark.parametrize("strategy", long_except(RECOVERY_STRATEGIES, ["withhold-nulls"]))
def test_who_lies_so_while_replicas_recover_breaks_nothing_and_is_no_honest_replica(strategy: str) -> None:
    for seed in range(12):
        lying = World(taken_over(draw_plan(seed, "takeovers", 7), (strategy,))).run()
        assert lying.verdicts == ()
        if lying.fingerprint != with_honest_takeovers(seed):
            return
    pytest.fail(f"{strategy} did nothing in twelve worlds")


@pytest.mark.parametrize("strategy", long_except(OTHER_STRATEGIES, OTHER_STRATEGIES[::5]))
def test_one_traitor_breaks_nothing_and_is_no_honest_replica(strategy: str) -> None:
    for seed in range(12):
        lying = World(lying_in(strategy, seed)).run()
        assert lying.verdicts == ()
        if lying.fingerprint != without_traitors(seed):
            return
    pytest.fail(f"{strategy} did nothing in twelve worlds")


@pytest.mark.parametrize("strategy", long_except(CLIENT_STRATEGIES, sorted(CLIENT_STRATEGIES)[::4]))
@pytest.mark.parametrize("authentication", long_except(["mac", "signature"], ["mac"]))
def test_a_lying_client_breaks_nothing(strategy: str, authentication: str) -> None:
    plan = draw_plan(3, "crashes")
    lying = replace(
        plan,
        settings=replace(plan.settings, request_authentication=authentication),
        clients=(*plan.clients, ClientPlan(requests=10, strategies=(strategy,))),
        network=replace(plan.network, distances=()),
    )
    assert World(lying).run().verdicts == ()


@pytest.mark.parametrize("strategy", REPLICA_STRATEGIES)
def test_a_traitor_follows_a_change_of_members(strategy: str) -> None:
    world = World(draw_plan(3, "crashes"))
    world.begin()
    node, rules = world.replicas[1], world.replicas[1].behaviour
    move = Move(rules.core.configuration)
    rules.move(move.configuration)
    tools = Tools(1, node.authenticator, move.configuration, Random(1), Conspiracy())
    assert make_traitor([strategy], tools, lambda: rules).settle(10**7, 10**7)[-1] == move


def test_every_strategy_names_its_row_of_the_catalogue() -> None:
    rows = [strategy.row for strategy in (*STRATEGIES.values(), *CLIENT_STRATEGIES.values())]
    assert all(row[0] in "PBC" and row[1:].isdecimal() for row in rows)
    assert set(REPLICA_STRATEGIES) == {*STRATEGIES, *PROCESSES}


def test_an_unknown_strategy_is_an_error_that_names_the_others() -> None:
    with pytest.raises(ConfigurationError, match="there is no strategy 'lie'; there are bad-batches"):
        make_traitor(["lie"], None, lambda: None)  # type: ignore[arg-type, return-value]
