"""On long and narrow links nothing travels twice and no view is lost, and slow primaries are still left (LINK-*).

Each world also runs with fixed times, to show that it has the trouble that measuring removes."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from itertools import permutations
from random import Random

import pytest
from msgspec.structs import replace

from quorate import native
from quorate.config import Settings
from quorate.core.effects import Effect, Send
from quorate.core.pings import is_ping_or_pong
from quorate.lab.adversary.drawer import Delaying
from quorate.lab.adversary.registry import STRATEGIES
from quorate.lab.sim.plan import ClientPlan, Crash, LinePlan, NetworkPlan, Plan, TraitorPlan
from quorate.lab.sim.random_plans import draw_plan
from quorate.lab.sim.world import World
from quorate.lab.sites import SHAPES, Line, Path, draw_lines, line_of
from quorate.messages.protocol import FetchBatches, PrePrepare
from support.samples import long_except

SECOND = 1_000_000
CLIENT = 4
ALL_PATHS = list(permutations(range(5), 2))
RULES = "compared" if native.is_used else "python"
IDLE = ClientPlan(requests=0)
BUSY = ClientPlan(requests=1_000_000, think=100_000, verb="write")


class FixedWorld(World):
    """Nobody measures anything, as before the links were measured."""

    def connect(self, replica: int) -> None:
        for client in self.clients:
            client.measures = False


class Counting:
    """A world that counts the bytes that are sent on each path."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.sent: Counter[Path] = Counter()
        world.when_sent = lambda sender, receiver, frame, _: self.sent.update({(sender, receiver): len(frame)})
        world.begin()
        self.wait(2 * SECOND)

    def wait(self, time: int) -> None:
        self.world.advance(self.world.now + time)
        assert self.world.judge.verdicts == []

    def write(self, key: int, size: int) -> None:
        client = self.world.clients[0]
        client.ask((b"write k%d " % key + b"x" * size,))
        while client.attempt is not None:
            self.wait(10_000)


def plan_of(lines: dict[Path, Line], client: ClientPlan, seconds: int = 1000, **settings: int) -> Plan:
    network = NetworkPlan(in_order=True, lines=tuple(LinePlan(*path, *line) for path, line in lines.items()))
    chosen = replace(Settings(request_authentication="mac"), **settings)
    return Plan(1, "by hand", 4, chosen, network, (client,), safety=seconds * SECOND)


def views_lost(world: World, seconds: int) -> int:
    world.begin()
    world.advance(seconds * SECOND)
    assert world.judge.verdicts == []
    return max(report.view for node in world.replicas if node.is_correct and (report := node.report()) is not None)


def copies_of_a_request(world: World, size: int) -> float:
    counting = Counting(world)
    counting.write(0, 1)
    counting.write(0, size)
    counting.wait(20 * SECOND)
    return counting.sent.total() / size


@pytest.mark.parametrize("beside", [0, 1, None], ids=["beside the primary", "beside a backup", "far from all"])
def test_a_large_request_travels_once_to_each_replica(beside: int | None) -> None:
    plan = plan_of({path: line_of(20, 20) for path in ALL_PATHS if set(path) != {beside, CLIENT}}, IDLE)
    world = World(plan)
    assert copies_of_a_request(world, 1_900_000) < 4.1
    assert world.judge.highest_view == 0
    assert copies_of_a_request(FixedWorld(plan), 1_900_000) > 8


def test_a_large_proposal_is_not_repeated_while_it_is_on_its_way() -> None:
    lines = {path: line_of(20, 20) for path in ALL_PATHS} | {(0, 3): line_of(20, 12)}
    plan = plan_of(lines, IDLE, separate_requests=False)
    assert copies_of_a_request(World(plan), 1_000_000) < 9  # a sample goes to all, and the backups pass it on
    assert copies_of_a_request(FixedWorld(plan), 1_000_000) > 16


def catch_up(kind: type[World], line: Line, checkpoint_interval: int, keys: int = 119) -> tuple[float, float]:
    """Replica 3 misses 100 KB for each key. The bytes that it is sent and the time, against the least for three such
    lines. With the session's opening there is one more batch than keys."""
    lines = {path: line for path in ALL_PATHS if 3 in path and CLIENT not in path}
    plan = plan_of(lines, IDLE, checkpoint_interval=checkpoint_interval)
    counting = Counting(kind(replace(plan, faults=(Crash(SECOND, 20 * SECOND, 3),))))
    world, needed = counting.world, keys * 100_000
    for key in range(keys):
        counting.write(key, 100_000)
    counting.wait(20 * SECOND - world.now)
    counting.sent.clear()
    while world.replicas[3].behaviour.last_executed < world.judge.last_executed and world.now < 50 * SECOND:
        counting.wait(100_000)
    seconds = world.now / SECOND - 20
    return sum(counting.sent[peer, 3] for peer in range(3)) / needed, seconds * 3 * line.bytes_a_second / needed


@pytest.mark.long
@pytest.mark.parametrize(("delay", "time_max"), [(40, 1.5), (0, 1.75)], ids=["long", "short"])
def test_state_travels_once_and_over_all_links(delay: int, time_max: float) -> None:
    copies, time = catch_up(World, line_of(delay, 5), checkpoint_interval=4)
    assert copies < 1.3
    assert time < time_max


@pytest.mark.long
def test_with_fixed_times_state_travels_many_times() -> None:
    assert catch_up(FixedWorld, line_of(40, 5), checkpoint_interval=4)[0] > 3


def test_a_small_state_travels_once() -> None:
    assert catch_up(World, line_of(40, 5), checkpoint_interval=4, keys=31)[0] < 1.3


def test_batches_that_were_missed_travel_about_once() -> None:
    assert catch_up(World, line_of(40, 20), checkpoint_interval=128, keys=30)[0] < 1.3


FAR_BRANCH = {path: line_of(75 if {3, CLIENT} & set(path) else 10) for path in ALL_PATHS if set(path) != {3, CLIENT}}
FAR_PRIMARY = {path: line_of(150 if 0 in path else 10) for path in ALL_PATHS}


@pytest.mark.parametrize("lines", [FAR_BRANCH, FAR_PRIMARY], ids=["far backup and client", "far primary"])
def test_distance_costs_no_view(lines: dict[Path, Line]) -> None:
    assert views_lost(World(plan_of(lines, BUSY)), 15) == 0
    assert views_lost(FixedWorld(plan_of(lines, BUSY)), 15) > 0


@pytest.mark.long
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("shape", SHAPES)
def test_ten_minutes_without_a_fault_cost_no_view(shape: str, seed: int) -> None:
    assert views_lost(World(plan_of(draw_lines(Random(seed), shape, 4, 5), BUSY)), 600) == 0


class SeemsFar(Delaying):
    """A primary that holds its proposals back, and its PONGs just as long."""

    row = "P8"
    delay = 0

    def says(self, effect: Effect, now: int) -> Sequence[Effect]:
        message = getattr(effect, "message", None)
        is_pong = isinstance(effect, Send) and isinstance(message, FetchBatches) and is_ping_or_pong(message)
        if is_pong or isinstance(message, PrePrepare):
            self.hold(effect, now + self.delay)
            return ()
        return (effect,)


@pytest.mark.parametrize(("milliseconds", "delay"), [(0, 40_000), (3, 200_000), (10, 700_000)])
def test_a_primary_that_feigns_distance_is_left(milliseconds: int, delay: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(SeemsFar, "delay", delay)
    monkeypatch.setitem(STRATEGIES, "seems-far", SeemsFar)
    plan = plan_of(dict.fromkeys(ALL_PATHS, line_of(milliseconds)), BUSY)
    assert views_lost(World(replace(plan, traitors=(TraitorPlan(0, ("seems-far",)),))), 20) == 1


def test_a_dead_primary_is_left_on_long_links() -> None:
    plan = plan_of(dict.fromkeys(ALL_PATHS, line_of(150)), BUSY)
    assert views_lost(World(replace(plan, faults=(Crash(3 * SECOND, 999 * SECOND, 0),))), 9) == 1


@pytest.mark.parametrize("seed", long_except(range(40), range(2)))
@pytest.mark.parametrize("profile", ["sites", "troubled-sites"])
def test_both_cores_do_the_same_across_sites(profile: str, seed: int) -> None:
    assert World(replace(draw_plan(seed, profile), rules=RULES)).run().verdicts == ()
