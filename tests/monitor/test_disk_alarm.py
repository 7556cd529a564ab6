"""What `status` and `rolling` make of the disk alarm."""

import pytest

from quorate.monitor.disks import would_raise_alarm
from quorate.monitor.rolling import doubt
from support.answers import answers_of, disk, health_of


def test_the_alarm_is_believed_of_f_plus_1_and_stops_no_rolling_restart(cluster_folder):
    answers = answers_of(4)
    answers[0] |= {"disk_alarm": True, "disk": disk(room_bytes=-5 << 20, promised_bytes=0)}
    assert health_of(cluster_folder.configuration, answers).healthy
    answers[1]["disk_alarm"] = True
    report = health_of(cluster_folder.configuration, answers)
    assert (report.healthy, report.faults_left, doubt(report)) == (False, 1, None)
    assert report.notes == ["the disk of replica 0 lacks 5 MB of its reserve: make room"]


def test_free_pages_count_and_volumes_are_compared_with_the_room(cluster_folder):
    answers = answers_of(4)
    answers[2]["disk"] = disk(free_bytes=400 << 20, room_bytes=30 << 30, promised_bytes=32 << 30)
    [note] = health_of(cluster_folder.configuration, answers).notes
    assert note.startswith("full volumes would need up to 2,048 MB more disk space at replica 2")


def test_an_upgrade_foresees_the_alarm(cluster_folder):
    answers = answers_of(4)
    for replica, expected in enumerate((False, True)):
        answers[replica]["disk"] = disk(room_bytes=-1)
        assert would_raise_alarm(health_of(cluster_folder.configuration, answers).replicas) is expected


@pytest.mark.parametrize(("disk_room", "cause"), [(1 << 30, "the memory is"), (-9 << 20, "the disks are")])
def test_the_alarm_names_what_is_scarcer(cluster_folder, disk_room, cause):
    memory = {"limit_bytes": 500 << 20, "size_bytes": 400 << 20, "room_bytes": -1}
    full = {"disk_alarm": True, "memory": memory, "disk": disk(room_bytes=disk_room)}
    report = health_of(cluster_folder.configuration, [answer | full for answer in answers_of(4)])
    assert report.problems[0].startswith(f"{cause} nearly full")
    assert "replica 3 has room for 0 MB more in its memory of 500 MB: delete data, or add memory" in report.notes
    assert would_raise_alarm(report.replicas)
