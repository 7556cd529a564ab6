"""The remedy for a call that does not return never drops an acknowledged batch."""

import pytest

from quorate.folders.folder import load_replica
from quorate.monitor import folders
from quorate.runtime.disk.durability import make_place, storage_of
from quorate.runtime.disk.results_file import ResultsFile
from quorate.runtime.divergence.slow_call import SlowCall
from support.backups import make_cluster


@pytest.mark.parametrize(("finished", "may_skip"), [((), True), ((1,), True), ((0,), False), ((1, 2, 3), False)])
def test_only_a_batch_without_results_is_to_be_skipped(tmp_path, monkeypatch, finished, may_skip):
    cluster = make_cluster(tmp_path / "shop")
    for replica in finished:
        make_place(place := storage_of(load_replica(cluster.replica(replica))))
        ResultsFile(place, 256, ()).replay.note(22, bytes(32), ())
    monkeypatch.setattr(folders, "_holder", lambda path: 1234)
    monkeypatch.setattr(folders, "read_slow_call", lambda *_: SlowCall("`Bank.fill`", 22))
    (remedy,) = folders.stuck_calls(cluster.path, cluster.configuration, [0])
    assert ("quorate skip" in remedy, "kill -9 1234" in remedy) == (may_skip, True)
