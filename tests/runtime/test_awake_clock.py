"""The time that the others had: what is left out, and that it has a bound."""

from __future__ import annotations

from quorate.runtime.awake_clock import GRANTED_MAX, LONG_TURN, AwakeClock


class Hands:
    """A machine's clocks that a test moves."""

    time = 0

    def now(self) -> int:
        return self.time

    def wall(self) -> int:
        return self.time


def test_short_turns_count() -> None:
    hands = Hands()
    clock = AwakeClock(hands)
    for _ in range(100):
        clock.woke(None)
        hands.time += LONG_TURN - 1
        assert clock.worked() == 0
    assert clock.now() == hands.time


def test_no_turn_takes_more_than_its_bound_out_of_the_time() -> None:
    """An endless command must not keep a dead primary for ever."""
    hands = Hands()
    clock = AwakeClock(hands)
    clock.woke(None)
    hands.time += 10 * GRANTED_MAX
    assert clock.worked() == GRANTED_MAX
    assert clock.now() == 9 * GRANTED_MAX


def test_who_always_works_still_counts_most_of_the_time_in_the_long_run() -> None:
    """A traitor that keeps all at work slows the clock, and does not stop it."""
    hands = Hands()
    clock = AwakeClock(hands)
    for _ in range(3600):
        clock.woke(None)
        hands.time += 1_000_000
        clock.worked()
    assert clock.now() > hands.time // 2


def test_it_never_goes_back() -> None:
    """Also where a deadline had passed long before the last turn."""
    hands = Hands()
    clock = AwakeClock(hands)
    seen = []
    for deadline in (None, 0, 100, 0, 5_000_000, 1):
        hands.time += 2_000_000
        clock.woke(deadline)
        seen.append(clock.now())
    assert seen == sorted(seen)


def test_it_does_not_go_back_behind_what_was_read_in_a_turn_that_is_left_out() -> None:
    hands = Hands()
    clock = AwakeClock(hands)
    clock.woke(None)
    hands.time += 30_000
    told = clock.now()
    assert clock.worked() == 30_000
    hands.time += 100
    clock.woke(None)
    assert clock.now() == told + 100


def test_a_standstill_does_not_take_it_behind_what_the_native_core_was_told() -> None:
    """That core began a turn a little late, and Python's part of it had to wait for the disk."""
    hands = Hands()
    clock = AwakeClock(hands)
    clock.told(400_000)
    hands.time = 5_000_000
    clock.woke(100_000)
    assert clock.now() == 400_000
