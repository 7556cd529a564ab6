"""Real processes with default settings, and somebody on all their paths."""

import subprocess
import sys
from contextlib import ExitStack

import pytest

import quorate
from quorate.folders.creation import create_cluster
from quorate.local.addresses import LOOPBACK, free_ports
from quorate.redis.tools import redis_operation
from support.net.interception import EDITS, intercepting

pytestmark = pytest.mark.processes
SECRET = b"card-4111-1111-1111-1111"
CLIENT = 4


def test_nothing_is_readable_and_no_edit_is_accepted(helpers, tmp_path, monkeypatch):
    shop = create_cluster(tmp_path / "shop", [(LOOPBACK, port) for port in free_ports(4)], "redis")
    between_replicas = [(one, other) for one in range(4) for other in range(one)]
    with ExitStack() as stack:
        path = stack.enter_context(intercepting(shop.configuration, [*shop.replicas(), shop.client()]))
        path.edits = dict(zip(between_replicas, EDITS, strict=True))
        path.offers_to_remove = {(CLIENT, 0), (0, CLIENT), (1, CLIENT)}
        for number, folder in enumerate(shop.replicas()):
            with monkeypatch.context() as patch:
                if number == 1:
                    patch.setenv("QUORATE_NATIVE", "0")
                log = stack.enter_context((tmp_path / f"{number}.log").open("w"))
                process = subprocess.Popen([sys.executable, "-m", "quorate", "replica", folder], stderr=log)
            stack.enter_context(process)
            stack.callback(process.kill)

        def invalid_records():
            return sum((tmp_path / f"{number}.log").read_text().count("invalid record") for number in range(4))

        def positions():
            return {replica["last_executed"] for replica in helpers.status(shop.client())["replicas"]}

        helpers.eventually(lambda: invalid_records() == len(EDITS), "the end of each edited link")
        with quorate.connect_sync(shop.client()) as client:
            for count in range(1, 21):
                assert client.invoke(redis_operation([b"RPUSH", b"cards", SECRET])) == b":%d\r\n" % count
            assert client.invoke(redis_operation([b"LRANGE", b"cards", b"0", b"-1"])).count(SECRET) == 20
        helpers.eventually(lambda: len(positions()) == 1, "the same progress at all replicas")
        backup = helpers.quorate("backup", str(shop.client()), str(tmp_path / "backup"))
        assert backup.returncode == 0, backup.stderr

    assert SECRET in (tmp_path / "backup").read_bytes()
    assert not path.offers_to_remove
    assert not any(map(path.has_seen, (SECRET, b"cards", b"RPUSH")))
