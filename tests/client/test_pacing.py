"""A client's times follow its answers, and few of its requests go to all replicas."""

from __future__ import annotations

from quorate.client.pacing import EAGER_SAMPLES, ONE_IN, USUAL_LASTS, FixedPacing, Pacing
from support.core.group import configuration_of

CONFIGURATION = configuration_of(4)
MILLISECOND = 1000


class Caller:
    """Makes one request after the other."""

    def __init__(self, pacing: FixedPacing) -> None:
        self.pacing = pacing
        self.now = 0

    def samples(self, requests: int, milliseconds: int, view: int = 0) -> int:
        """How many of so many requests go to all, if each takes so long."""
        count = 0
        for _ in range(requests):
            count += self.pacing.samples(view, self.now)
            began, self.now = self.now, self.now + milliseconds * MILLISECOND
            self.pacing.answered(began, 100, self.now)
        return count


def test_link_8_results_get_their_time_and_a_liar_stretches_it_only_so_far() -> None:
    for took, size, allowed in ((6, 15, 11.9), (600, 15, 15), (600, 1, 4)):
        caller = Caller(Pacing(CONFIGURATION))
        assert caller.pacing.results_time(0, of_any_size=True) == CONFIGURATION.settings.reply_bytes_max
        caller.samples(4, 40)
        assert caller.pacing.results_time(0) == 0
        caller.pacing.answered(0, 100, took * 1_000_000, size * 1_000_000)
        assert round(caller.pacing.results_time(took * 1_000_000) / 1e6, 1) == allowed
        assert caller.pacing.results_time((took + 61) * 1_000_000) == 0


def test_link_6_a_request_is_sent_again_later_where_answers_take_long() -> None:
    caller = Caller(Pacing(CONFIGURATION))
    caller.samples(4, 1)
    assert caller.pacing.interval(2 << 20) == 250 * MILLISECOND
    caller.samples(4, 200)
    assert caller.pacing.interval() == 850 * MILLISECOND
    assert caller.pacing.interval(64 << 10) == 1150 * MILLISECOND
    caller.samples(4, 1_000_000)
    assert caller.pacing.interval(1 << 40) == 5250 * MILLISECOND


def test_clients_that_wait_long_do_not_send_a_larger_share_to_all() -> None:
    assert Caller(FixedPacing(CONFIGURATION)).samples(1600, 60) == 800
    caller = Caller(Pacing(CONFIGURATION))
    caller.samples(100, 60)
    assert caller.samples(1600, 60) == 1600 // ONE_IN


def test_samples_are_frequent_again_when_answers_get_slow_and_in_a_new_view() -> None:
    caller = Caller(Pacing(CONFIGURATION))
    caller.samples(200, 60)
    assert caller.samples(4 + EAGER_SAMPLES, 200) >= EAGER_SAMPLES
    assert caller.samples(2 * ONE_IN, 200) <= 3
    assert caller.samples(EAGER_SAMPLES, 200, view=1) == EAGER_SAMPLES


def test_a_quick_client_sends_ten_samples_a_second() -> None:
    assert Caller(Pacing(CONFIGURATION)).samples(10_000, 1) == 100


def test_answers_that_are_slow_and_quick_in_turn_do_not_keep_samples_frequent() -> None:
    caller = Caller(Pacing(CONFIGURATION))
    samples = sum(caller.samples(20, milliseconds) for milliseconds in (40, 200) * 100)
    assert samples < 4000 // 4


def test_after_each_stall_all_requests_are_samples_for_twice_as_long() -> None:
    caller = Caller(Pacing(CONFIGURATION))
    caller.samples(USUAL_LASTS, 1)
    for _ in range(20):
        caller.samples(1, 100)
        assert caller.samples(200, 1) == 200
        assert caller.samples(100, 1) <= 2
