"""`quorate reset-time` after the clocks of all replicas were ahead."""

import time

import pytest

from support.clocks import clocks_ahead

pytestmark = pytest.mark.processes
HOUR = 3600


def test_the_time_is_set_back_and_stays_so_after_a_restart(start_cluster, helpers):
    with clocks_ahead(hours=8):
        cluster = start_cluster().wait_until_up()
    directory = str(cluster.directory)
    assert cluster.redis().set("session", "alice", ex=HOUR)
    assert "0 of their clocks" in helpers.quorate("reset-time", directory).stderr
    cluster.end()

    cluster = start_cluster(directory=cluster.directory).wait_until_up()
    doctor = helpers.quorate("doctor", directory)
    assert doctor.returncode == 1
    assert "quorate reset-time" in doctor.stdout
    refused = helpers.quorate("reset-time", directory)
    assert (refused.returncode, "seconds early" in refused.stderr) == (1, True)
    assert "was set back" in helpers.quorate("reset-time", directory, "--yes").stdout
    assert cluster.redis().set("login", "bob", exat=int(time.time()) + HOUR)
    cluster.end()

    store = start_cluster(directory=cluster.directory).wait_until_up().redis()
    assert all(0 < store.ttl(key) <= HOUR for key in ("session", "login"))
    assert "nothing to do" in helpers.quorate("reset-time", directory).stdout
