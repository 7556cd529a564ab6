"""A request lingers for callers that come back, and soon stops doing so for those that keep their own pace."""

from quorate.client.gathering import LINGER_CALLERS_MIN, LINGER_MAX, Linger


def test_it_waits_until_most_callers_are_back():
    linger = Linger()
    linger.begin(50, 2000, now=10_000)

    assert [linger.held_until(waiting, 10_500) for waiting in (17, 44, 45, 1)] == [12_000, 12_000, 0, 0]


def test_the_wait_is_limited_and_few_callers_never_wait():
    many, few = Linger(), Linger()
    many.begin(50, 1_000_000, now=10_000)
    few.begin(LINGER_CALLERS_MIN - 1, 2000, now=10_000)

    assert many.held_until(1, 10_000) == 10_000 + LINGER_MAX
    assert many.held_until(1, 10_000 + LINGER_MAX) == few.held_until(1, 10_000) == 0


def test_callers_that_do_not_come_back_seldom_wait_and_those_that_do_are_gathered_again():
    linger = Linger()

    def requests_that_wait(coming_back):
        waited = 0
        for now in range(10_000, 10_000_001, 10_000):
            linger.begin(50, 2000, now)
            waited += linger.held_until(10, now) > 0
            assert linger.held_until(coming_back, now + 2000) == 0
        return waited

    assert requests_that_wait(20) < 25
    assert requests_that_wait(50) > 930
