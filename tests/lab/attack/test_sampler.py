"""What a watched replica tells stays little, however busy its cluster becomes."""

from __future__ import annotations

import json

from quorate.core.effects import Trace
from quorate.lab.attack.sampler import PATIENCE, TraceSampler


def numbers_told(sampler: TraceSampler, executed: range) -> list[int]:
    """The watcher asks for every number, these are executed, and it asks again."""
    after, _ = sampler.tell(0, 1, watcher=1)
    sampler.does(Trace("executed", {"sequence_number": number}) for number in executed)
    return [json.loads(line)["sequence_number"] for line in sampler.tell(after, 1, watcher=1)[1]]


def test_a_sudden_load_is_thinned_out_before_the_watcher_knows_of_it() -> None:
    sampler = TraceSampler()
    assert numbers_told(sampler, range(1, 1000)) == [1, 2, 3, 4, 8, 16, 64, 256]
    assert numbers_told(sampler, range(1000, 1003)) == [1000, 1001, 1002]


def test_a_replica_that_has_stood_still_goes_on_looking_until_it_could_have_been_asked(monkeypatch) -> None:
    sampler, times = TraceSampler(), [1]
    monkeypatch.setattr("quorate.lab.attack.sampler.now", lambda: times[-1])
    sampler.tell(0, 1, watcher=1)
    times.append(10 * PATIENCE)
    assert sampler.is_watched
    times.append(11 * PATIENCE)
    assert not sampler.is_watched


def test_a_watcher_misses_no_number_because_another_asks_for_fewer(monkeypatch) -> None:
    sampler, times = TraceSampler(), [1]
    monkeypatch.setattr("quorate.lab.attack.sampler.now", lambda: times[-1])

    def sampled_after_the_other_has_asked() -> list[int]:
        after, _ = sampler.tell(0, 2, watcher=2)
        sampler.does(Trace("executed", {"sequence_number": number}) for number in (1, 2, 3))
        return [json.loads(line)["sequence_number"] for line in sampler.tell(after, 2, watcher=2)[1]]

    sampler.tell(0, 1, watcher=1)
    assert sampled_after_the_other_has_asked() == [1, 2, 3]
    times.append(2 * PATIENCE)
    assert sampled_after_the_other_has_asked() == [2], "the first watcher has left"
