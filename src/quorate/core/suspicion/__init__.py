"""Detects a faulty primary (OSDI'99 4.4; facts 1.7).

The normal case tells `watch` what happens. Nothing here changes what is ordered or executed. `timers.expired` says
whether the view has to be left, and why.

- `timers`: pending requests are not executed in time (TIMER-1 to TIMER-4, TIMER-8 to TIMER-10).
- `slow_primary`: the primary proposes in time, but later than it could (TIMER-5).
- `unequal_primary`: the primary equivocates (TIMER-6).
"""
