"""The grace period of leases comes through a kill of all replicas, a state transfer and a restore.

An outage is a restart with the clocks ahead. After a restart with the right clocks, the agreed time stands still, so a
grace period lasts for as long as the test needs it.
"""

import pytest

import quorate
from support.clocks import clocks_ahead
from support.clusters import is_alive

pytestmark = [pytest.mark.processes, pytest.mark.long, pytest.mark.timeout(600)]
HOUR = 3600


def obtains(cluster, name):
    """Try to get an hour's lease of each class, and return the set of outcomes."""
    with quorate.connect_sync(cluster.directory / "client", wait_seconds=60) as client, quorate.timeout(120):
        jobs, rival = client.open(quorate.Queue[str], name), str(client.open(quorate.Counter, "rivals").add())
        if not jobs.size():
            jobs.put("job")
        locks = [client.open(cls, name).acquire(HOUR) for cls in (quorate.Lock, quorate.Semaphore)]
        leads = client.open(quorate.Election, name).stand(rival, HOUR).name == rival
        return set(map(bool, [*locks, leads, jobs.take(HOUR)]))


def test_a_lease_gets_exactly_one_grace_period(start_cluster, helpers, tmp_path):
    cluster = start_cluster("--service", "objects", with_redis=False).wait_until_up()
    directory, backup = cluster.directory, tmp_path / "backup"

    def run(*arguments):
        done = helpers.quorate(*map(str, arguments))
        assert done.returncode == 0, done.stdout + done.stderr

    def kill_all():
        pids = cluster.all_pids()
        for pid in filter(is_alive, cluster.pids().values()):
            helpers.kill(pid)
        cluster.destroy()
        helpers.eventually(lambda: not any(map(is_alive, pids)), "the end of all replicas")

    def start(hours):
        with clocks_ahead(hours):
            return start_cluster(directory=directory, with_redis=False).wait_until_up()

    assert obtains(cluster, "first") == {True}
    kill_all()
    cluster = start(hours=2)
    assert obtains(cluster, "first") == {False}, "the grace period begins"

    kill_all()
    run("recover", directory / "replica-3", "--clean")
    cluster = start(hours=0)
    helpers.eventually(lambda: cluster.status()["faults_left"] == 1, "the state transfer", 60)
    cluster.kill_replica(2)  # so that each result needs the replica that has fetched the state
    assert obtains(cluster, "first") == {False}, "it goes on"
    assert obtains(cluster, "second") == {True}

    run("backup", directory, backup)
    kill_all()
    run("restore", backup, directory, "--replace")
    cluster = start(hours=4)
    assert obtains(cluster, "second") == {False}, "a restore counts as an outage"
    assert obtains(cluster, "first") == {True}, "there is no second grace period"
