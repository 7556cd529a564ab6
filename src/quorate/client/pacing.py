"""A client's retransmission timeouts, and its choice of requests to multicast. Pure.

LINK-6  A client measures how long its answers take (`core.estimates`). It sends a request again after a quarter of a
        timeout, plus the time for two such round trips and for the request's bytes.
LINK-8  While a link is carrying a large frame, that may be the request or its results, so the client does not ask
        again. A liar can feign that. So a request that only the primary has waits only if the client has had large
        results within a minute, and no longer than those would take. One that went to all, because it is large or was
        repeated, waits no longer than the largest possible results would take.

A *sample* is a request that goes to all replicas at once. By these the backups see how fast the primary proposes
(TIMER-5). A sample costs more than another request. If there were one in each 100 ms, then clients that wait longer
would send a larger share of samples, and wait longer still. So samples are frequent only after a change or a stall.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from quorate.config import ClusterConfiguration
from quorate.core.estimates import BANDWIDTH_LASTS, NEAR, SAMPLE_BYTES, Estimator

SAMPLE_MICROSECONDS: Final = 100_000
"""Minimum interval between samples (requests multicast so that backups can time the primary)."""
EAGER_SAMPLES: Final = 32
"""Number of requests multicast at the minimum interval after a view change, or after latency doubles. Backups need 13
such samples to assess the primary's speed, and some more to agree on it.
"""
ONE_IN: Final = 16
"""In steady state, one request in this many is multicast so that backups can time the primary."""
STALL: Final = 30_000
"""An answer has stalled if it takes this many microseconds more than four times the shortest of the last ones."""
STALL_BACKOFF_FACTOR: Final = 2
"""After a stall, all requests are multicast for so many times its length. Other samples are spaced in time, so they
would miss a primary that serves a few requests at once and then pauses. Now stalls that the backups cannot see take at
most a third of the time."""
USUAL_LASTS: Final = 512
"""Number of requests after which the baseline latency may be lowered. Lowering it at once would let the latency
fluctuations of a busy machine trigger bursts of multicast requests all the time.
"""
MAKING_SHARE: Final = 16
"""Divisor of the expected transfer time of large results, giving the extra time allowed for computing them."""
_MICROSECONDS_A_BYTE: Final = 1
"""Maximum transfer time allowed per result byte. That is 8 Mbit/s, so two sessions can share a link of 20 Mbit/s."""
_MILLISECOND: Final = 1000
_RETRANSMISSIONS_PER_VIEW_CHANGE: Final = 4
"""Ratio of the view-change timeout to the retransmission timeout."""


def first_interval_of(configuration: ClusterConfiguration) -> int:
    """Return the base retransmission timeout in microseconds, excluding network time."""
    timeout = configuration.settings.view_change_timeout_ms * _MILLISECOND
    return max(1, timeout // _RETRANSMISSIONS_PER_VIEW_CHANGE)


class FixedPacing:
    """Fixed retransmission timeouts, as in the paper. Times are monotonic microseconds."""

    def __init__(self, configuration: ClusterConfiguration) -> None:
        self.follow(configuration)
        self._next_sample = 0
        self.links_opened = 0
        self.progress: Callable[[], Sequence[int]] = tuple
        """Returns a counter per replica, which changes while its link carries a large frame and is 0 otherwise."""

    def follow(self, configuration: ClusterConfiguration) -> None:
        """Use the settings of this configuration."""
        self._first_interval = first_interval_of(configuration)
        self._has_samples = configuration.settings.slow_primary_factor > 0
        self._reply_bytes_max = configuration.settings.reply_bytes_max

    def answered(self, began: int, size: int, now: int, results: int = 0) -> None:
        """Record a completed request. *size* and *results* are in bytes."""

    def results_time(self, now: int, *, of_any_size: bool = False) -> int:
        """Return how long a large incoming frame may postpone a retransmission."""
        return 0

    def interval(self, size: int = 0) -> int:
        """Return the retransmission timeout for a request of *size* bytes."""
        return self._first_interval

    def link_opened(self) -> None:
        """Count a new connection to a replica."""
        self.links_opened += 1

    def samples(self, view: int, now: int) -> bool:
        """Decide whether to multicast the next request, so that backups can time the primary."""
        if not self._has_samples or now < self._next_sample:
            return False
        self._next_sample = now + SAMPLE_MICROSECONDS
        return True


class Pacing(FixedPacing):
    """Adaptive retransmission timeouts, shared by all sessions of a client."""

    def __init__(self, configuration: ClusterConfiguration, progress: Callable[[], Sequence[int]] = tuple) -> None:
        super().__init__(configuration)
        self.progress = progress
        self._estimator = Estimator(configuration.settings.view_change_timeout_ms * _MILLISECOND)
        self._view = 0
        self._usual = 0
        """The baseline round-trip time. When latency doubles, requests are multicast more often for a while."""
        self._requests = 0
        self._eager = EAGER_SAMPLES
        self._unsampled = 0
        """Number of requests since the last one that was multicast to time the primary."""
        self._backoff_until = 0
        self._largest = self._largest_until = 0
        """Size of the largest recent results, and when that record expires."""

    @property
    def shortest_answer(self) -> int:
        """The shortest latency of the last requests."""
        return self._estimator.shortest

    def answered(self, began: int, size: int, now: int, results: int = 0) -> None:
        """Record a request's latency, including retransmissions: the caller waited that long."""
        if 0 < 4 * self._estimator.shortest < now - began - STALL:
            stall = min(now - began, _RETRANSMISSIONS_PER_VIEW_CHANGE * self._first_interval)
            self._backoff_until = max(self._backoff_until, now + STALL_BACKOFF_FACTOR * stall)
        self._estimator.note(now - began, size + results, now)
        if results >= SAMPLE_BYTES:
            self._largest = max(results, self._largest if now <= self._largest_until else 0)
            self._largest_until = now + BANDWIDTH_LASTS

    def results_time(self, now: int, *, of_any_size: bool = False) -> int:
        """Return how long a large incoming frame may postpone a retransmission (LINK-8)."""
        if of_any_size:  # low bandwidth on a low-latency link shows only after a large transfer
            return self._reply_bytes_max * _MICROSECONDS_A_BYTE
        size = self._largest if now <= self._largest_until else 0
        estimate = self._estimator.estimate
        longest = max(estimate.carrying_max, size * _MICROSECONDS_A_BYTE)
        return estimate._replace(carrying_max=longest).carrying(size) if size else 0

    def interval(self, size: int = 0) -> int:
        """Return the retransmission timeout for a request of *size* bytes (LINK-6)."""
        estimate = self._estimator.estimate
        return self._first_interval + estimate.round_trip + estimate.answering(size)

    def samples(self, view: int, now: int) -> bool:
        """Decide whether to multicast the next request, so that backups can time the primary."""
        if now < self._backoff_until and self._has_samples:
            return True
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
