"""The blocking client in whole programs: under gevent, after a fork, at exit, and without what only Linux has."""

import asyncio
import os
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from urllib.request import urlopen

import pytest

import quorate
from quorate.client import awaits
from quorate.config import new_settings
from quorate.folders.creation import create_cluster
from quorate.local.addresses import LOOPBACK, free_ports
from quorate.services.registry import SHORT_NAMES
from support.clusters import RunningCluster
from support.without_linux import hide_linux_from_children

pytestmark = pytest.mark.processes

START = """
import asyncio, os, sys, quorate
from quorate import Counter
cluster = quorate.connect_sync(sys.argv[1])
hits = cluster.open(Counter, str(os.getpid()))
"""


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    """A client's folder. A quorum has replicas with a numeric address, and replicas whose name has to be looked up."""
    directory = tmp_path_factory.mktemp("clients") / "data"
    addresses = list(zip([LOOPBACK, "localhost"] * 2, free_ports(4), strict=True))
    create_cluster(directory, addresses, SHORT_NAMES["objects"], new_settings())
    cluster = RunningCluster(directory, "--service", "objects")
    try:
        yield cluster.wait_until_up().directory / "client"
    finally:
        cluster.destroy()


def run(program, folder):
    """What a program prints. It has to end by itself, and without a complaint."""
    command = [sys.executable, "-W", "ignore::DeprecationWarning", "-c", program, str(folder)]
    completed = subprocess.run(command, capture_output=True, text=True, timeout=100, check=False)
    assert (completed.returncode, completed.stderr) == (0, ""), completed.stderr
    return completed.stdout.split()


PATCH = "from gevent import monkey; monkey.patch_all()\n"
GREENLETS = """
import gc, gevent
watch = cluster.watch(quorate.call(hits.value))
assert next(watch) == 0
waiting = gevent.spawn(lambda: next(total for total in watch if total == 50))
gevent.sleep(0.01)
assert asyncio._get_running_loop() is None  # else Django refuses to use its database
with quorate.connect_sync(sys.argv[1]) as second:
    adding = [gevent.spawn(second.open(Counter, str(os.getpid())).add) for _ in range(50)]
    assert sorted(one.get() for one in adding) == list(range(1, 51))
    assert [second.inspect(replica, 30)["replica_id"] for replica in range(4)] == [0, 1, 2, 3]
# Two threads that create their hubs at the same time can deadlock in gevent's locks.
assert [one for one in gc.get_objects() if type(one) is gevent.hub.Hub] == [gevent.get_hub()]
print(waiting.get())

def wait_briefly():
    with quorate.timeout(0.01):
        try:
            next(watch)
        except TimeoutError:
            return "late"

print(gevent.spawn(wait_briefly).get())
with gevent.Timeout(0.01, False):
    next(watch)

waiting = gevent.spawn(next, watch)
gevent.sleep(0.01)
child = os.fork()
if child:
    hits.add()
assert waiting.get() == 51  # in both processes
if child:
    print(os.waitpid(child, 0)[1])
else:
    os._exit(0)
"""


@pytest.mark.parametrize("start", [PATCH + START, START + PATCH], ids=["patched first", "patched later"])
def test_other_greenlets_go_on_while_one_waits(folder, start):
    assert run(start + GREENLETS, folder) == ["50", "late", "0"]


APPLICATION = """
import os, quorate
cluster = quorate.connect_sync(os.environ["FOLDER"])
hits = cluster.open(quorate.Counter, os.environ["NAME"])

def application(request, respond):
    respond("200 OK", [])
    hits.add()
    return [b"%d" % next(total for total in cluster.watch(quorate.call(hits.value)) if total == 8)]
"""


@pytest.mark.parametrize("options", [(), ("--preload",)], ids=str)
def test_one_gevent_worker_of_gunicorn_serves_requests_that_wait_for_each_other(folder, tmp_path, options):
    (tmp_path / "web.py").write_text(APPLICATION)
    environment = os.environ | {"FOLDER": str(folder), "NAME": tmp_path.name, "HOME": str(tmp_path)}
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"http://127.0.0.1:{listener.getsockname()[1]}"
        command = [sys.executable, "-m", "gunicorn", "-k", "gevent", "-b", f"fd://{listener.fileno()}", *options, "web"]
        server = subprocess.Popen(command, cwd=tmp_path, env=environment, pass_fds=[listener.fileno()])

    def get(_):
        with urlopen(address, timeout=60) as response:
            return response.read()

    try:
        with ThreadPoolExecutor(8) as pool:
            assert list(pool.map(get, range(8))) == [b"8"] * 8
    finally:
        server.terminate()
        assert server.wait(60) == 0


FIRST_CALLS = {
    "with_receipt": "cluster.with_receipt(quorate.call(cluster.open(Counter, 'signed').add))",
    "ask": "assert hits.value() == 0",
    "ask_later": "assert asyncio.run(quorate.aio(hits.value)()) == 0",
    "close": "cluster.close()",
    "delete": "assert not cluster.delete(hits)",
    "inspect": "assert cluster.inspect(1, 60)['replica_id'] == 1",
    "invoke": "assert cluster.invoke(b'no call')",
    "names": "cluster.names(Counter)",
    "next_answer": "assert asyncio.run(cluster.next_answer(b'no call', None))",
    "open": "assert cluster.open(Counter, 'forked', timeout=60).add()",
    "query": "assert cluster.query(b'no call')",
    "tail": "assert next(cluster.tail(pages.get, 'first')) == ([1], 'c')",
    "together": "assert cluster.together(quorate.call(hits.value)) == [0]",
    "watch": "assert next(cluster.watch(hits)).total == 0",
}
FORKS = """
(pages := cluster.open(quorate.Dict, "pages")).set("first", ([1], "c"))
other = cluster.open(Counter, f"other {{os.getpid()}}")
watch = cluster.watch(quorate.call(other.value))
next(watch)
try:
    with quorate.timeout(0.01):
        next(watch)
except TimeoutError:
    pass
for call in {calls!r}:
    if not (child := os.fork()):
        exec(call)
        sys.exit()
    assert os.waitpid(child, 0)[1] == 0, call
print(next(watch))
"""


def test_any_call_may_be_the_first_after_a_fork(folder):
    assert set(FIRST_CALLS) == {name for name in vars(quorate.Client) if not name.startswith("_")}
    calls = [*FIRST_CALLS.values(), "del watch", "other.add(); assert next(watch) == 1"]
    assert run(START + FORKS.format(calls=calls), folder) == ["1"]


LOOSE_ENDS = """
import threading
half_used, waiting = cluster.watch(hits), cluster.watch(cluster.open(Counter, "quiet"), timeout=60)
next(half_used), next(waiting)
try:
    with quorate.timeout(0.01):
        next(waiting)
except TimeoutError:
    pass

def count():
    with cluster:
        yield from cluster.watch(hits)

class Late:
    def __del__(self, hits=hits, failed=quorate.RequestFailed, write=os.write):
        try:
            hits.add()
        except failed:
            write(1, b" refused ")

def work(busy):
    while True:
        busy.add()

sys.last_value = [count(), Late(), half_used, waiting]  # dropped at exit, unlike what the threads below can reach
next(sys.last_value[0])
del half_used, waiting
for _ in range(4):
    threading.Thread(target=work, args=[cluster.open(Counter, "busy")], daemon=True).start()
hits.add()
"""


def test_a_program_ends_whatever_it_left_open(folder):
    at_exit = "import atexit; atexit.register(lambda: print(hits.add(), flush=True))"
    assert run(at_exit + START + LOOSE_ENDS, folder) == ["2", "refused"]


def test_the_client_needs_nothing_that_only_linux_has(folder, tmp_path, monkeypatch):
    hide_linux_from_children(tmp_path, monkeypatch)
    uses = "print(hits.add(), next(cluster.watch(hits)).total)\ncluster.close()"
    assert run("from quorate import *\n" + START + uses, folder) == ["1", "1"]


@pytest.mark.long
def test_each_of_5000_watches_hears_its_change(folder, monkeypatch):
    monkeypatch.setattr(awaits, "AWAIT_SECONDS", 600.0)  # so that nothing is found out by asking again

    async def scenario():
        async with quorate.connect(folder) as client:
            counters = [client.open(quorate.Counter, f"many {number}", timeout=None) for number in range(5000)]
            watches = [client.watch(quorate.call(counter.value)) for counter in counters]
            assert set(await asyncio.gather(*map(anext, watches))) == {0}
            changes = asyncio.gather(*map(anext, watches))
            await asyncio.gather(*(quorate.aio(counter.add)() for counter in counters))
            assert set(await changes) == {1}

    asyncio.run(asyncio.wait_for(scenario(), 300))


ENTERED_AGAIN = """
import signal
thread, submit = cluster._thread, cluster._thread.submit
def interrupted(*operation):
    thread.submit = submit
    signal.raise_signal(signal.SIGTERM)
    return submit(*operation)
thread.submit = interrupted
signal.signal(signal.SIGTERM, lambda *_: print(hits.add()))
print(hits.add())

class Session:
    def __del__(self):
        try:
            hits.add()
        except quorate.RequestFailed as error:
            print("refused" if "own thread" in str(error) else error)
async def collect(_):
    Session()
cluster._call(collect)
print(hits.value())
"""


def test_a_signal_handler_or_a_finalizer_that_calls_blocks_nothing(folder):
    assert run(START + ENTERED_AGAIN, folder) == ["1", "2", "refused", "2"]
