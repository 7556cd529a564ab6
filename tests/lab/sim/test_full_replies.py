"""EXEC-3 in simulated worlds: what a full reply leaves out was not executed, and both cores agree on that."""

import pytest

from quorate import native
from quorate.lab.sim.explore import Campaign, run_seed
from quorate.lab.sim.workload import ClientNode
from quorate.services.counter import CounterService


class Wordy(CounterService):
    """Two results fill a reply of the profile `defects`."""

    def sample_operation(self, random):
        return b"add %d" % random.randrange(1, 1000)

    def execute(self, operation, context):
        return super().execute(operation, context).ljust(600)


@pytest.mark.parametrize("seed", [7, 9])
def test_no_result_is_lost(monkeypatch, seed):
    lacking, drop = [], ClientNode._drop_postponed

    def count(node):
        lacking.append(len(node._known.ordered) - len(node._known.results))
        assert None not in node._known.results.values()
        drop(node)

    monkeypatch.setattr(ClientNode, "_drop_postponed", count)
    rules = "compared" if native.is_used else "python"
    report = run_seed(seed, Campaign("defects", 4, defaults=False, service=f"{__name__}:Wordy", rules=rules))
    assert report.verdict is None, report.verdict
    assert any(lacking)
