"""The remedy for a call that does not return never drops an acknowledged batch."""

import os
from functools import partial

import pytest

from quorate.folders.folder import load_replica
from quorate.monitor import folders
from quorate.runtime.disk.durability import make_place, storage_of
from quorate.runtime.disk.results_file import ResultsFile
from quorate.runtime.divergence.slow_call import WAIT_FOR_INSTALL, SlowCall, write_slow_call
from quorate.runtime.logged_service import LoggedService, SlowCalls
from quorate.runtime.telemetry import Telemetry
from quorate.services.counter import CounterService
from support.backups import make_cluster


@pytest.mark.parametrize(("finished", "may_skip"), [((), True), ((1,), True), ((0,), False), ((1, 2, 3), False)])
def test_only_a_batch_without_results_is_to_be_skipped(tmp_path, monkeypatch, finished, may_skip):
    cluster = make_cluster(tmp_path / "shop")
    for replica in finished:
        make_place(place := storage_of(load_replica(cluster.replica(replica))))
        ResultsFile(place, 256, ()).replay.note(22, bytes(32), ())
    monkeypatch.setattr(folders, "holder_of", lambda path: 1234)
    monkeypatch.setattr(folders, "read_slow_call", lambda *_: SlowCall("`Bank.fill`", 22))
    (remedy,) = folders.stuck_calls(cluster.path, cluster.configuration, [0])
    assert ("quorate skip" in remedy, "kill -9 1234" in remedy) == (may_skip, True)


def test_a_replica_that_installs_a_large_state_is_not_to_be_killed(tmp_path, monkeypatch, caplog):
    class Large(CounterService):
        def install(self, sequence_number, leaves):
            for second in range(7):
                watchdog.look(second)

    cluster, telemetry = make_cluster(tmp_path / "shop"), Telemetry(0, lambda: 0, dict)
    service = LoggedService(Large(), telemetry)
    watchdog = SlowCalls(service, telemetry, partial(write_slow_call, cluster.replica(0)))
    service.install(128, {})
    monkeypatch.setattr(folders, "holder_of", lambda path: os.getpid())

    (remedy,) = folders.stuck_calls(cluster.path, cluster.configuration, [0])
    assert remedy.endswith(WAIT_FOR_INSTALL)
    assert [record.fields["remedy"] for record in caplog.records] == [WAIT_FOR_INSTALL]
