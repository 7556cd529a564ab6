"""A real primary that gets SIGTERM."""

import os
import signal

import pytest

from quorate.folders.folder import load_configuration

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


@pytest.mark.default_settings
def test_early_3_a_view_outlasts_a_clean_stop_and_not_a_kill(start_cluster, helpers):
    first = start_cluster().wait_until_up()
    assert load_configuration(first.directory / "client").settings.early_proposals
    assert first.redis().incr("visits") == 1
    view = first.status()["view"]
    first.end()
    again = start_cluster(directory=first.directory).wait_until_up()
    assert again.redis().incr("visits") == 2
    assert again.status()["view"] == view
    again.kill_replica(view % 4)
    helpers.quorate_in_background("replica", str(first.directory / f"replica-{view % 4}"))
    helpers.eventually(lambda: again.status()["view"] == view + 1, "the hand-over")  # no request waits
    assert again.redis().incr("visits") == 3
