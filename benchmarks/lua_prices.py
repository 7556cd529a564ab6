"""Compares what Lua code is charged with its CPU time: `python -m benchmarks.lua_prices`.

It runs the Redis service in this process. A sample is the process time of a case, less that of the same script with no
elements, divided by the difference in charged work. The speed of a shared CPU varies, so samples are short, and each is
scaled by a reference loop that runs before and after it.
"""

from __future__ import annotations

import argparse
import json
import re
import time
from statistics import mean, median
from typing import Final, NamedTuple

from benchmarks.lua_cases import LOOPS, OVERCHARGED, SCRIPTS, Case
from quorate.core.ports import Context
from quorate.messages.access import STATE_FORMAT
from quorate.redis.engine import RedisService
from quorate.redis.engine.limits import Limits
from quorate.redis.engine.work import A_MILLISECOND
from quorate.redis.tools import redis_operation

_PROBE: Final = A_MILLISECOND // 2
_RESOLUTION: Final = 0.01
"""Nanoseconds per unit. A lower rate is lost in the noise, and may even be negative."""
_REFERENCE: Final = Case("reference", "for i = 1, n do math.floor(i / 7) end")
_REFERENCE_COUNT: Final = 2000


class Run(NamedTuple):
    """One execution of a script."""

    nanoseconds: int
    work: int
    reply: bytes


class Runner:
    """A Redis service with the default budget."""

    def __init__(self, state_format: int) -> None:
        self._service = RedisService()
        self._context = Context(b"c" * 32, 1_700_000_000_000_000, bytes(32), 1, state_format=state_format)

    def run(self, case: Case, count: int) -> Run:
        """Run a case for *count* elements, in an otherwise empty database."""
        self._execute("FLUSHALL")
        if case.data:
            self._evaluate(case.data, count)
        return self._evaluate(case.script, count)

    def sample(self, case: Case, count: int) -> Run:
        """What *count* elements add to a run. Raises ValueError if the script fails."""
        # A new Lua state, so that this case does not pay for freeing the garbage of the others.
        self._service._interpreter.sandbox(self._context.state_format)._state = None
        self.run(case, 0)
        empty, full = self.run(case, 0), self.run(case, count)
        if full.reply.startswith(b"-"):
            raise ValueError(f"{case.name}: {full.reply[1:].decode().strip()}")
        return Run(full.nanoseconds - empty.nanoseconds, full.work - empty.work, full.reply)

    def count_for(self, case: Case, work: int) -> int:
        """How many elements are charged about this much work."""
        count = 1
        while (charged := self.sample(case, count).work) < _PROBE:
            count *= 10
        return max(count * work // charged, 1)

    def _evaluate(self, script: str, count: int) -> Run:
        return self._execute("EVAL", f"local n = tonumber(ARGV[1]) {script}", "0", str(count))

    def _execute(self, *words: str) -> Run:
        operation = redis_operation([word.encode() for word in words])
        start = time.process_time_ns()
        reply = self._service.execute(operation, self._context)
        return Run(time.process_time_ns() - start, Limits().work - self._service._keyspace.work.left, reply)


def measure(cases: list[Case], state_format: int, work: int, rounds: int) -> dict[str, float]:
    """The median nanoseconds per unit of each case, at the machine's median speed, in ascending order."""
    runner, reference = Runner(state_format), Runner(state_format)
    counts = {case: runner.count_for(case, work) for case in cases}
    reference.run(_REFERENCE, 0)
    paces = [reference.run(_REFERENCE, _REFERENCE_COUNT).nanoseconds]
    samples: dict[str, list[float]] = {case.name: [] for case in cases}
    for case in cases * rounds:
        sample = runner.sample(case, counts[case])
        paces.append(reference.run(_REFERENCE, _REFERENCE_COUNT).nanoseconds)
        samples[case.name].append(sample.nanoseconds / sample.work / mean(paces[-2:]))
    rates = {name: max(median(relative) * median(paces), _RESOLUTION) for name, relative in samples.items()}
    return dict(sorted(rates.items(), key=lambda item: item[1]))


def main() -> None:
    """Measure, and print a table."""
    parser = argparse.ArgumentParser(
        description="CPU time per unit of work that Lua code is charged.",
        epilog="example: python -m benchmarks.lua_prices --only cjson --work-ms 100",
    )
    parser.add_argument("--state-format", type=int, choices=range(3, STATE_FORMAT + 1), default=STATE_FORMAT)
    parser.add_argument("--only", metavar="REGEX", default="", help="measure only the cases whose names match")
    parser.add_argument("--overcharged", action="store_true", help="measure the cases that pay more on purpose instead")
    parser.add_argument("--work-ms", type=int, default=5, help="the charged work of a sample (default: 5)")
    parser.add_argument("--rounds", type=int, default=5, help="samples of each case (default: 5)")
    parser.add_argument("--json", action="store_true", help="print JSON")
    options = parser.parse_args()
    if min(options.work_ms, options.rounds) < 1:
        parser.error("--work-ms and --rounds must be at least 1")
    chosen = OVERCHARGED if options.overcharged else LOOPS + SCRIPTS
    try:
        cases = [case for case in chosen if re.search(options.only, case.name)]
        rates = measure(cases, options.state_format, options.work_ms * A_MILLISECOND, options.rounds)
    except (re.error, ValueError) as error:
        parser.error(str(error))
    if not rates:
        parser.error("--only matches no case; they are in benchmarks/lua_cases.py")
    spread = max(rates.values()) / min(rates.values())
    if options.json:
        print(json.dumps({"nanoseconds_per_unit": rates, "spread": spread}))
    else:
        print("ns/unit  case", *(f"{rate:7.2f}  {name}" for name, rate in rates.items()), sep="\n")
        print(f"{len(rates)} cases, median {median(rates.values()):.2f} ns per unit, spread {spread:.1f}")


if __name__ == "__main__":
    main()
