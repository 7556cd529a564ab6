"""Compares the processor time of an operation with the work that it is charged."""

from __future__ import annotations

import gc
import time
from functools import cache

from quorate.redis.engine.limits import Limits
from support.redis.subjects import Subject, command

BUDGET = 10_000_000
SLOWER_MAX = 12
"""No unit of work may take so many times as long as one of a script that sets keys."""


def with_budget(subject, budget=BUDGET):
    """A service with the same state and a smaller budget."""
    subject.service._limits = Limits(work=budget)
    subject.service.execute = lambda operation, context: subject.service.go_on(operation, context, None)
    return subject


def measure(subject, commands, budget=BUDGET):
    """The processor time of an operation, the work that it was charged, and its reply."""
    gc.disable()
    try:
        start = time.process_time()
        reply = subject.run(commands)
        seconds = time.process_time() - start
    finally:
        gc.enable()
    charged = budget - min(subject.service._keyspace.work.left, 0 if b"operation_work_ms" in reply else budget)
    return seconds, budget if b"needs more work" in reply else charged, reply


@cache
def seconds_of_a_unit():
    subject = with_budget(Subject(state_format=3))  # its prices are frozen, so the threshold does not move
    script = command("EVAL", "for i = 1, 1e9 do redis.call('set', i, i) end", 0)
    return sorted(measure(subject, script)[0] for _ in range(5))[2] / BUDGET


def too_slow(subject, commands, budget=BUDGET, slower_max=SLOWER_MAX):
    """How many times slower than it should be the operation is, if that is too much three times."""
    for attempt in range(3):
        if attempt:
            seconds_of_a_unit.cache_clear()  # the machine may have become slower since
        seconds, charged, _ = measure(subject, commands, budget)
        subject.service.revert()
        slower = seconds / seconds_of_a_unit() / (charged + BUDGET // 10)
        if slower < slower_max:
            return None
    return round(slower)


def functions_of_lua():
    """The names of all functions that scripts can call."""
    listing = """local names = {}
        for name, value in pairs(_G) do names[#names + 1] = type(value) == 'function' and name or nil end
        for name in string.gmatch('string table math coroutine redis cjson cmsgpack struct bit', '%a+') do
            for field, value in pairs(_G[name]) do
                names[#names + 1] = type(value) == 'function' and name .. '.' .. field or nil
            end
        end
        return table.concat(names, ' ')"""
    names = Subject().ask("EVAL", listing, 0).split(b"\r\n")[1].decode().split()
    assert len(names) > 110
    return names
