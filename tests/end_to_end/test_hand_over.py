"""A real primary that gets SIGTERM."""

import os
import signal

import pytest

pytestmark = pytest.mark.processes


@pytest.mark.long
def test_vc_9_the_next_view_begins_although_no_request_waits(start_cluster, helpers):
    """No timer runs in an idle cluster, so only the hand-over can have ended the view."""
    cluster = start_cluster().wait_until_up()
    assert cluster.redis().incr("visits") == 1
    view = cluster.status()["replicas"][0]["view"]
    pid = cluster.pids()[view % 4]
    os.kill(pid, signal.SIGTERM)
    helpers.eventually(lambda: not helpers.is_alive(pid), "the end of the primary")

    def others():
        return [(row["view"], row["status"]) for row in cluster.status()["replicas"] if row["reachable"]]

    helpers.eventually(lambda: others() == [(view + 1, "normal")] * 3, "the next view")
    assert cluster.redis().incr("visits") == 2
