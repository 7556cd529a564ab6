"""An idempotency key outlasts a weekend on which the cluster was down."""

import pytest

import quorate
from support.clocks import clocks_ahead

pytestmark = pytest.mark.processes


def test_a_retry_after_three_days_is_not_executed_again(start_cluster, tmp_path):
    def add_twice():
        cluster = start_cluster("--service", "objects", with_redis=False, directory=tmp_path / "shop").wait_until_up()
        with quorate.connect_sync(tmp_path / "shop/client", wait_seconds=60) as client:
            counter = client.open(quorate.Counter, "paid")
            counter.add(0)  # moves the agreed time
            with quorate.once("invoice-7"):
                by_default = counter.add()
            with quorate.once("invoice-8", keep=86_400):
                for_a_day = counter.add()
        cluster.destroy()
        return by_default, for_a_day

    assert add_twice() == (1, 2)
    with clocks_ahead(72):
        assert add_twice() == (1, 3)
