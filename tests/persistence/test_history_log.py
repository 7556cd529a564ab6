"""A replica's history on disk."""

from msgspec import msgpack

from quorate.config import Settings
from quorate.core.reserve import Space
from quorate.folders.folder import load_replica
from quorate.messages.history import PART_BYTES, Interval
from quorate.persistence.history import HistoryLog
from quorate.runtime.disk import space_watch
from support.backups import make_cluster


def append(log, numbers, size=1000, limit=1 << 30):
    for after in numbers:
        log.append(Interval(after, bytes(32), after + 1, bytes(32), {}), [bytes([after]) * size], limit)


def held(log):
    return [after for after in range(50) if log.read(after, 1) == msgpack.encode([bytes([after]) * 1000])]


def test_the_oldest_segments_are_removed(tmp_path):
    append(log := HistoryLog(tmp_path), range(40), limit=16_000)
    assert sum(path.stat().st_size for path in tmp_path.iterdir()) == log.size <= 16_000
    assert held(log) == held(HistoryLog(tmp_path)) == list(range(26, 40))


def test_a_restart_writes_a_torn_interval_again(tmp_path):
    append(HistoryLog(tmp_path), range(4))
    (path,) = tmp_path.iterdir()
    path.write_bytes(path.read_bytes()[:-1])
    log = HistoryLog(tmp_path)
    assert held(log) == [0, 1, 2]
    append(log, (2, 3, 4, 9))
    assert held(log) == [0, 1, 2, 3, 4, 9]


def test_a_large_interval_is_read_in_parts(tmp_path):
    append(log := HistoryLog(tmp_path), range(2), size=PART_BYTES - 6)
    assert [len(log.read(0, part)) for part in (1, 2, 3)] == [PART_BYTES, 0, 0]


def test_history_gives_way_before_the_disk_alarm(tmp_path, monkeypatch):
    folder = load_replica(make_cluster(tmp_path / "shop", Settings(history_bytes=16_000)).replica(0))
    append(log := HistoryLog(tmp_path / "history"), range(10), limit=16_000)
    for room, kept in ((20_000, 10), (10_000, 4), (100, 0)):
        monkeypatch.setattr(space_watch, "measure", lambda *_, room=room: Space(room - log.size, 5000))
        assert space_watch.measure_with_history(folder, 0, log).room == room
        assert len(held(log)) == kept
