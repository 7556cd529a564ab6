"""The blocking client. The cluster of fakes runs in a thread beside it."""

from __future__ import annotations

import asyncio
import random
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from threading import Event, Thread
from typing import Any, Final

import pytest

from quorate.client import client_thread
from quorate.client.aio import ClusterUnreachable
from quorate.client.sync import Client, connect_sync
from quorate.errors import ConfigurationError, OperationFailed, RequestFailed, RequestTimeout


@pytest.fixture
def running_cluster(fake_cluster: Any) -> Iterator[Any]:
    started, stop = Event(), asyncio.Event()
    found: list[Any] = []

    async def serve() -> None:
        async with fake_cluster() as cluster:
            found.extend([cluster, asyncio.get_running_loop()])
            started.set()
            await stop.wait()

    thread = Thread(target=lambda: asyncio.run(serve()))
    thread.start()
    assert started.wait(10)
    yield found[0]
    found[1].call_soon_threadsafe(stop.set)
    thread.join(10)
    assert not thread.is_alive()


@pytest.fixture
def client(running_cluster: Any) -> Iterator[Client]:
    with connect_sync(running_cluster.path) as client:
        yield client


def test_a_blocking_call_returns_the_result(client: Client) -> None:
    assert client.invoke(b"a") == b"done a"
    assert client.inspect(3) == {"id": 3}


def test_many_threads_share_a_client(client: Client) -> None:
    operations = [b"%d" % number for number in range(64)]
    with ThreadPoolExecutor(16) as pool:
        results = list(pool.map(client.invoke, operations))

    assert results == [b"done " + operation for operation in operations]


def test_callers_that_wake_nobody_block_nobody(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    """As after Ctrl-C, or in a signal handler that makes a call of its own."""
    monkeypatch.setattr(client_thread._Submitted, "result", client_thread.Job.result)
    test_many_threads_share_a_client(client)


def test_closing_wakes_callers_whose_results_have_arrived(client: Client, monkeypatch) -> None:
    arrived = Event()
    monkeypatch.setattr(client_thread._CallQueue, "wake_next", lambda _: arrived.set())
    monkeypatch.setattr(client_thread, "_WAKE_ALL_SECONDS", 3600)
    client._begin(lambda _: asyncio.Event().wait())  # a lone caller would be woken directly
    with ThreadPoolExecutor(1) as pool:
        call = pool.submit(client.invoke, b"a")
        assert arrived.wait(60)
        client.close()
        assert call.result() == b"done a"


def test_what_is_not_bytes_is_the_mistake_of_its_caller_alone(client: Client) -> None:
    operations: list[Any] = [b"%d" % number for number in range(32)]
    operations[16] = "16"
    with ThreadPoolExecutor(16) as pool:
        calls = [pool.submit(client.invoke, operation) for operation in operations]
    with pytest.raises(TypeError, match="an operation is bytes, not str: encode it"):
        calls.pop(16).result()
    assert [call.result() for call in calls] == [b"done %d" % number for number in range(32) if number != 16]


def test_failures_reach_the_caller(client: Client, running_cluster: Any) -> None:
    with pytest.raises(OperationFailed):
        client.invoke(b"fail")
    for replica in running_cluster.replicas:
        replica.twist = lambda reply: None
    with pytest.raises(RequestTimeout):
        client.invoke(b"a", timeout=0.05)


def test_closing_ends_the_calls_of_other_threads(running_cluster: Any) -> None:
    for replica in running_cluster.replicas:
        replica.twist = lambda reply: None
    client = connect_sync(running_cluster.path)
    with ThreadPoolExecutor(1) as pool:
        call = pool.submit(client.invoke, b"a", None)
        while not running_cluster.replicas[0].requests:
            pass
        client.close()
        with pytest.raises(RequestFailed, match="the client was closed"):
            call.result(10)
    client.close()
    with pytest.raises(RequestFailed, match="the client is closed"):
        client.invoke(b"b")


FORKING: Final = """
import gc, os, sys
from quorate.client.sync import connect_sync

def fork(work):
    child = os.fork()
    if child:
        return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    try:
        work()
    except Exception as error:
        print(repr(error), flush=True)
        os._exit(1)
    gc.collect()
    sys.exit(0)

def work(name):
    assert client.invoke(name, timeout=30) == b"done " + name
    with client:
        assert client.inspect(1) == {"id": 1}

client = connect_sync(sys.argv[1])
client._lock.acquire()  # as if another thread was about to call
codes = [fork(lambda: work(b"a"))]
client._lock.release()
codes.append(fork(lambda: work(b"b") if fork(lambda: work(b"c")) == 0 else sys.exit("the grandchild failed")))
codes.append(fork(client.close))
assert client.invoke(b"d", timeout=30) == b"done d"
client.close()
print(codes)
"""


def test_a_process_that_is_forked_connects_anew(running_cluster: Any) -> None:
    """A web server may connect before it forks its workers. Parent and children do not disturb each other."""
    command = [sys.executable, "-c", FORKING, str(running_cluster.path)]
    completed = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert (completed.returncode, completed.stdout) == (0, "[0, 0, 0]\n"), completed.stderr
    executed = [operation for operation in running_cluster.replicas[0].executed if operation]
    assert executed == [b"a", b"c", b"b", b"d"]


def test_a_cluster_that_is_down_is_an_error_of_connecting(fake_cluster: Any, run: Any, tmp_path: Any) -> None:
    async def scenario() -> None:
        async with fake_cluster() as cluster:
            await cluster.stop()
            with pytest.raises(ClusterUnreachable, match="start the replicas"):
                await asyncio.to_thread(connect_sync, cluster.path, wait_seconds=0.2)
        with pytest.raises(ConfigurationError):
            await asyncio.to_thread(connect_sync, tmp_path / "nowhere")

    run(scenario())


def test_reconnecting_leaves_the_programs_random_sequence_alone(cluster_folder):
    state = random.getstate()
    with pytest.raises(ClusterUnreachable):
        connect_sync(cluster_folder.path, wait_seconds=0.5)
    assert random.getstate() == state


def test_a_dropped_client_closes_with_a_warning(running_cluster: Any) -> None:
    client = connect_sync(running_cluster.path)
    assert client.invoke(b"a") == b"done a"
    thread = client._thread
    with pytest.warns(ResourceWarning, match="unclosed quorate.Client"):
        del client
    thread.ended.wait(60)
    assert thread.ended.is_done


CLOSING = """
import gc, os, sys
from quorate.client.sync import connect_sync

gc.disable()
for _ in range(3):
    with connect_sync(sys.argv[1], wait_seconds=60) as client:
        client.invoke(b"a")
    print(len(os.listdir("/dev/fd")))
"""


def test_a_closed_client_holds_no_descriptor(running_cluster: Any) -> None:
    command = [sys.executable, "-c", CLOSING, str(running_cluster.path)]
    first, *later = subprocess.run(command, capture_output=True, text=True, check=True).stdout.split()
    assert later == [first, first]
