"""A measurement fails if the view changes."""

import logging
from itertools import count

import pytest
from benchmarks.measurement import MeasurementFailed
from benchmarks.started import in_one_view
from benchmarks.systems.quorate import view_change_reason
from benchmarks.systems.system import Running

from quorate.runtime.telemetry import Telemetry, TextFormatter


def test_the_failure_has_the_reason_from_the_replicas_log(tmp_path, caplog):
    caplog.set_level(logging.INFO)
    Telemetry(2, int, dict).say(logging.INFO, "view-change", {"view": 1, "reason": "the primary proposes late"})
    log = tmp_path / "replica-2.log"
    log.write_text(TextFormatter().format(caplog.records[-1]))
    running = Running({}, view=count().__next__, view_change_reason=lambda: view_change_reason([log]))
    with pytest.raises(MeasurementFailed, match=r"1 \(replica 2: the primary proposes late\)"), in_one_view(running):
        pass
