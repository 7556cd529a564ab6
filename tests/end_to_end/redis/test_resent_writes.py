"""redis-py resends a command by itself when the cluster pauses for longer than its timeout."""

import os
import signal
import threading

import pytest
import redis

from quorate.host.system import IS_LINUX

pytestmark = pytest.mark.processes


def test_a_write_counts_once_under_the_defaults_of_redis_py(start_cluster):
    cluster = start_cluster("--replicas", "1").wait_until_up()
    with cluster.redis() as patient, redis.Redis("127.0.0.1", cluster.redis_port) as client:
        assert patient.set("visits", 0)
        for _ in range(20):  # enough for the native path
            client.get("visits")
        os.kill(replica := cluster.pids()[0], signal.SIGSTOP)
        try:
            with pytest.raises(redis.ResponseError, match="This copy was not executed"):
                client.incr("visits")
        finally:
            os.kill(replica, signal.SIGCONT)
        assert patient.incr("visits", 10) in (10, 11)
        assert patient.incr("visits") == 12


@pytest.mark.skipif(not IS_LINUX, reason="only Linux tells when data arrived")
def test_a_write_counts_once_if_the_whole_machine_pauses(start_cluster):
    cluster = start_cluster("--replicas", "1").wait_until_up()

    def signal_all(number):
        for pid in cluster.all_pids():
            os.kill(pid, number)

    with cluster.redis() as patient, redis.Redis("127.0.0.1", cluster.redis_port) as client:
        assert patient.set("visits", 0)
        for _ in range(20):  # enough for the native path
            client.get("visits")
        signal_all(signal.SIGSTOP)
        (resuming := threading.Timer(8, signal_all, [signal.SIGCONT])).start()
        try:
            with pytest.raises(redis.ResponseError, match="This copy was not executed"):
                client.incr("visits")
        finally:
            resuming.join()
        assert patient.incr("visits", 10) in (10, 11)
        assert patient.incr("visits") == 12
