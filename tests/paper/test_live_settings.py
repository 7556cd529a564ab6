"""Every setting that a live change accepts works over long links, and can be changed back."""

from bisect import bisect_left
from functools import cache
from typing import get_args, get_type_hints

import pytest
from msgspec.structs import asdict, replace

from quorate import native
from quorate.client.changes import DesiredChange, check_proposed, next_step
from quorate.config import NEVER_LIVE, Settings
from quorate.errors import ConfigurationError
from quorate.lab.sim.plan import MemberChange
from support.core.group import configuration_of
from support.core.scene import Scene
from support.samples import long_except

FIRST = configuration_of(4)
KEYS = [member.public_key for member in FIRST.replicas]
USUAL = Settings(checkpoint_interval=2)
LIVE = {name: hint for name, hint in get_type_hints(Settings).items() if name not in NEVER_LIVE}
ENDS = ("lowest", "lowest above 0", "highest")


def is_accepted(present, **wanted):
    try:
        next_step(FIRST, present, DesiredChange(settings=wanted), KEYS)
    except ConfigurationError:
        return False
    return True


def end_of_range(present, name, end):
    """Found by asking, so that a new setting or a wider range is covered by itself."""
    value = getattr(present, name)
    if type(value) is not int:
        return (max if end == "highest" else min)(get_args(LIVE[name]) or (False, True))
    if end == "lowest" and is_accepted(present, **{name: 0}):
        return 0
    inside = value or next(1 << bit for bit in range(41) if is_accepted(present, **{name: 1 << bit}))
    inwards = range(1 << 42, inside - 1, -1) if end == "highest" else range(1, inside + 1)
    return inwards[bisect_left(inwards, True, key=lambda one: is_accepted(present, **{name: one}))]


class Far(Scene):
    delay = 150_000

    def _arrivals(self, sender, receiver, frame):
        return [arrival + self.delay for arrival in super()._arrivals(sender, receiver, frame)]

    def _heal(self):
        """It would end the run."""

    def see_answers_with(self, settings):
        end = self.now + 120_000_000
        while self.latest.settings != settings:
            assert self.now < end
            # Over long links it takes half an hour to fill the largest window, so only its end is walked on them.
            core = self.core(0)
            self.delay = 0 if (core.log.border or 0) > core.last_executed + 50 else Far.delay
            self.said.clear()
            self.wait(0.1)
        goal = self.clients[0].completed + 5
        self.until(lambda: self.clients[0].completed >= goal, 60)


@cache  # many ends are equal
def walk(wanted):
    rules = "compiled" if native.is_used else "python"
    change = MemberChange(0, settings=asdict(wanted))
    scene = Far(change, requests=10**6, rules=rules, events_max=10**7, **asdict(USUAL))
    scene.see_answers_with(wanted)
    scene.change(MemberChange(0, settings=asdict(USUAL)))
    scene.see_answers_with(USUAL)


CASES = [f"{name}: {end}" for name in LIVE for end in ENDS]
IN_CI = ["key_refresh_ms: lowest above 0", "sessions_per_client: lowest", "view_change_timeout_ms: lowest"]


@pytest.mark.slow
@pytest.mark.parametrize("case", long_except(CASES, IN_CI))
def test_each_end_of_each_range_works_and_can_be_changed_back(case):
    name, end = case.split(": ")
    walk(replace(USUAL, **{name: end_of_range(USUAL, name, end)}))


@pytest.mark.parametrize("end", long_except(ENDS, ["highest"]))
def test_all_settings_work_at_the_same_end_together(end):
    settings = USUAL
    for name in 2 * [name for name in LIVE if name != "checkpoint_interval"]:  # twice, as ranges depend on each other
        settings = replace(settings, **{name: end_of_range(settings, name, end)})
    walk(settings)


@pytest.mark.parametrize(
    "wanted",
    [
        {"key_refresh_ms": 100, "status_interval_ms": 10},
        {"recovery_interval_ms": 60},
        {"clock_skew_ms": 60_000},
        {"recovery_pause_ms": 61_000},
    ],
    ids=str,
)
def test_a_period_that_becomes_too_short_is_refused_by_proposers_and_approvers(wanted):
    present = Settings(recovery_interval_ms=60_000)
    assert not is_accepted(present, **wanted)
    step = next_step(FIRST, present, DesiredChange(number_min=1), KEYS)
    with pytest.raises(ConfigurationError, match="choose 0, or at least"):
        check_proposed(FIRST, present, replace(step, settings=step.settings | wanted), KEYS)


def test_a_period_that_was_too_short_before_blocks_no_other_change():
    assert is_accepted(Settings(recovery_interval_ms=24_000, key_refresh_ms=1000), batches_in_flight=2)
