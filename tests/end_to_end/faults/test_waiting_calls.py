"""Calls that sleep or block, with real replicas."""

import pytest

import quorate
from quorate import native
from support.clusters import eventually
from support.deadlines import scaled

pytestmark = [pytest.mark.processes, pytest.mark.slow, pytest.mark.real_starts]

SERVICE = """import contextlib, os, threading, time
from quorate.services.counter import CounterService

class Desk(CounterService):
    def execute(self, operation, context):
        if operation == b"nap":
            time.sleep(0.2)
        if operation == b"sleep":
            time.sleep(3600)
        if operation == b"lock":
            threading.Event().wait()
        if operation == b"pipe":
            os.read(os.pipe()[0], 1)
        while operation == b"retry":
            with contextlib.suppress(BaseException):
                time.sleep(3600)
        return super().execute(operation, context)

    def methods_of(self, operation):
        return [operation.decode()]
"""


@pytest.fixture(autouse=True)
def desk(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "desk.py").write_text(SERVICE)


@pytest.mark.timeout(scaled(300))
@pytest.mark.cluster_settings(call_cpu_ms=100, checkpoint_interval=16)
@pytest.mark.parametrize(("replicas", "waits"), [("1", (b"sleep", b"lock", b"pipe")), ("4", (b"retry",))])
def test_a_call_that_waits_for_ever_fails_alone(start_cluster, replicas, waits):
    if b"retry" in waits and not native.is_used:
        pytest.skip("only the native extension ends a call that ignores its interrupt")
    cluster = start_cluster("--service", "desk:Desk", "--replicas", replicas).wait_until_up()
    with quorate.connect_sync(cluster.directory, wait_seconds=scaled(60)) as client:
        for total, wait in enumerate(waits, 1):
            with pytest.raises(quorate.CallAborted):
                client.invoke(wait, timeout=scaled(120))
            assert client.invoke(b"add 1", timeout=scaled(120)) == b"%d" % total


@pytest.mark.cluster_settings(call_cpu_ms=1000)
def test_a_limit_of_work_brings_a_checkpoint(start_cluster):
    cluster = start_cluster("--service", "desk:Desk", "--replicas", "1").wait_until_up()
    with quorate.connect_sync(cluster.directory, wait_seconds=scaled(60)) as client:
        for _ in range(6):
            client.invoke(b"nap", timeout=scaled(60))
    eventually(lambda: cluster.status()["replicas"][0]["stable_checkpoint"], "a checkpoint")
