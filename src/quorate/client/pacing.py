"""When a client sends a request again, and which requests it sends to all replicas. Pure.

LINK-6  A client measures how long its answers take (`core.estimates`). It sends a request again after a quarter of a
        timeout, plus the time for two such round trips and for the request's bytes.
LINK-8  While a link is carrying a large frame, that may be the request or its results, so the client does not ask
        again. A liar can feign that. So a request that only the primary has waits only if the client has had large
        results within a minute, and no longer than those would take. One that went to all, because it is large or was
        repeated, waits no longer than the largest possible results would take.

A *sample* is a request that goes to all replicas at once. By these the backups see how fast the primary proposes
(TIMER-5). A sample costs more than another request. If there were one in each 100 ms, then clients that wait longer
would send a larger share of samples, and wait longer still. So samples are frequent only while there is news.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from quorate.config import ClusterConfiguration
from quorate.core.estimates import BANDWIDTH_LASTS, NEAR, SAMPLE_BYTES, Estimator

SAMPLE_MICROSECONDS: Final = 100_000
"""So much time lies between two samples at least."""
EAGER_SAMPLES: Final = 32
"""So many samples follow one another that closely in a new view, and when answers begin to take twice as long. Backups
need 13 to judge a primary, and some more to agree on that."""
ONE_IN: Final = 16
"""After these, one of so many requests is a sample."""
USUAL_LASTS: Final = 512
"""Quicker answers become the usual ones only once in so many requests. On a busy machine answers are slow and quick in
turn, which would be news all the time."""
FAR: Final = 30_000
"""If even the quickest of the last answers took so many microseconds, a client saves round trips rather than work."""
MAKING_SHARE: Final = 16
"""Replicas need time to make large results before any byte comes: the time for those bytes, divided by this."""
_MICROSECONDS_A_BYTE: Final = 1
"""The most time that results are given. That is 8 Mbit/s, so two sessions can share a link of 20 Mbit/s."""
_MILLISECOND: Final = 1000
_RETRANSMISSIONS_PER_VIEW_CHANGE: Final = 4
"""A request is sent again so many times sooner than a backup suspects the primary."""


def first_interval_of(configuration: ClusterConfiguration) -> int:
    """How long a client waits before it sends again, in microseconds, beyond the network's time."""
    timeout = configuration.settings.view_change_timeout_ms * _MILLISECOND
    return max(1, timeout // _RETRANSMISSIONS_PER_VIEW_CHANGE)


class FixedPacing:
    """Fixed times, as in the paper, for whoever measures nothing. Times are monotonic microseconds."""

    def __init__(self, configuration: ClusterConfiguration) -> None:
        self.follow(configuration)
        self._next_sample = 0
        self.links_opened = 0
        self.progress: Callable[[], Sequence[int]] = tuple
        """By replica, a number that changes while its link carries a large frame, and is 0 otherwise."""

    def follow(self, configuration: ClusterConfiguration) -> None:
        """Use the settings of this configuration."""
        self._first_interval = first_interval_of(configuration)
        self._has_samples = configuration.settings.slow_primary_factor > 0
        self._reply_bytes_max = configuration.settings.reply_bytes_max

    @property
    def is_far(self) -> bool:
        """Whether the replicas are known to be far away."""
        return False

    def answered(self, began: int, size: int, now: int, results: int = 0) -> None:
        """A request of so many bytes has its answer, with so many bytes of *results*."""

    def results_time(self, now: int, *, of_any_size: bool = False) -> int:
        """For how long a request may wait because a large frame is on its way."""
        return 0

    def interval(self, size: int = 0) -> int:
        """How long to wait for the answer to so many bytes."""
        return self._first_interval

    def link_opened(self) -> None:
        """There is a new link to a replica."""
        self.links_opened += 1

    def samples(self, view: int, now: int) -> bool:
        """Whether the request that is sent now is a sample."""
        if not self._has_samples or now < self._next_sample:
            return False
        self._next_sample = now + SAMPLE_MICROSECONDS
        return True


class Pacing(FixedPacing):
    """Times that follow the answers. All sessions of a client share one."""

    def __init__(self, configuration: ClusterConfiguration, progress: Callable[[], Sequence[int]] = tuple) -> None:
        super().__init__(configuration)
        self.progress = progress
        self._estimator = Estimator(configuration.settings.view_change_timeout_ms * _MILLISECOND)
        self._view = 0
        self._usual = 0
        """The round trip that answers have to double to be news."""
        self._requests = 0
        self._eager = EAGER_SAMPLES
        self._unsampled = 0
        """The requests since the last sample."""
        self._largest = self._largest_until = 0
        """The bytes of the largest results that have come lately, and until when such are expected."""

    @property
    def is_far(self) -> bool:
        """Whether the replicas are known to be far away."""
        return self._estimator.shortest >= FAR

    def answered(self, began: int, size: int, now: int, results: int = 0) -> None:
        """A request of so many bytes has its answer. Repetitions do not matter: the caller waited that long."""
        self._estimator.note(now - began, size + results, now)
        if results >= SAMPLE_BYTES:
            self._largest = max(results, self._largest if now <= self._largest_until else 0)
            self._largest_until = now + BANDWIDTH_LASTS

    def results_time(self, now: int, *, of_any_size: bool = False) -> int:
        """For how long a request may wait because a large frame is on its way (LINK-8)."""
        if of_any_size:  # a narrow link that is short looks like any other until it has carried something large
            return self._reply_bytes_max * _MICROSECONDS_A_BYTE
        size = self._largest if now <= self._largest_until else 0
        estimate = self._estimator.estimate
        longest = max(estimate.carrying_max, size * _MICROSECONDS_A_BYTE)
        return estimate._replace(carrying_max=longest).carrying(size) if size else 0

    def interval(self, size: int = 0) -> int:
        """How long to wait for the answer to so many bytes (LINK-6)."""
        estimate = self._estimator.estimate
        return self._first_interval + estimate.round_trip + estimate.answering(size)

    def samples(self, view: int, now: int) -> bool:
        """Whether the request that is sent now is a sample."""
        round_trip = self._estimator.shortest
        if view != self._view or round_trip > 2 * self._usual + NEAR:
            self._view, self._usual, self._eager = view, round_trip, EAGER_SAMPLES
        self._requests += 1
        if self._requests % USUAL_LASTS == 0:
            self._usual = min(self._usual, round_trip)
        self._unsampled += 1
        is_due = self._unsampled >= ONE_IN
        if not (is_due or self._eager) or not super().samples(view, now):
            return False
        if not is_due:
            self._eager -= 1
        self._unsampled = 0
        return True
