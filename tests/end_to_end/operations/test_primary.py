"""`quorate primary` on a running cluster."""

import json
import time

import pytest

from quorate.runtime.health.monitor import IDLE_INTERVAL, LOOK_SECONDS

pytestmark = pytest.mark.processes


def test_vc_10_the_primary_moves_unless_a_replica_on_the_way_is_down(start_cluster, helpers):
    cluster = start_cluster().wait_until_up()
    shop, view = str(cluster.directory), cluster.status()["view"]
    assert cluster.redis().incr("visits") == 1

    moved = helpers.quorate("primary", shop, str((view + 3) % 4), "--json")

    assert json.loads(moved.stdout) == {"primary": (view + 3) % 4, "view": view + 3}
    cluster.kill_replica((view + 1) % 4)
    refused = helpers.quorate("primary", shop, str((view + 2) % 4))
    assert refused.returncode == 1
    assert f"replica {(view + 1) % 4}, which would have to lead" in refused.stderr
    assert cluster.status()["view"] == view + 3
    assert helpers.quorate("primary", shop, str(view % 4)).returncode == 0
    assert helpers.quorate("primary", shop, "4").returncode == 2
    assert cluster.redis().incr("visits") == 2


def test_moves_of_the_primary_are_no_sign_of_trouble(start_cluster, helpers):
    cluster = start_cluster().wait_until_up()
    shop, view = str(cluster.directory), cluster.status()["view"]
    for goal in view + 3, view + 6, view + 9:
        assert helpers.quorate("primary", shop, str(goal % 4)).returncode == 0
    time.sleep(IDLE_INTERVAL / 1e6 + 2 * LOOK_SECONDS)  # until the health checks have run

    assert helpers.quorate("status", shop).returncode == 0


@pytest.mark.long
@pytest.mark.cluster_settings(multi_party=True)
def test_vc_10_one_organisation_cannot_move_it(start_cluster, helpers, tmp_path):
    cluster = start_cluster().wait_until_up()
    shop, other, view = str(cluster.directory), str(tmp_path / "other"), cluster.status()["view"]
    assert helpers.quorate("client", "add", shop, "b", "--admin", "--owner", "b", "--out", other).returncode == 0
    assert helpers.quorate("proposal", "require", shop, "2").returncode == 0
    move = "primary", shop, str((view + 2) % 4)

    assert helpers.quorate(*move).returncode == 5
    assert cluster.status()["view"] == view
    [proposal] = json.loads(helpers.quorate("proposal", "list", other, "--json").stdout)["proposals"]
    assert helpers.quorate("proposal", "approve", other, str(proposal["number"]), "--yes").returncode == 0
    assert helpers.quorate(*move).returncode == 0
    assert cluster.status()["view"] == view + 2
    assert helpers.quorate("primary", shop, str(view % 4)).returncode == 5
