"""Processes whose names, addresses or peers are missing. Each test has its own network, whose only resolver is a hosts
file."""

import json
import os
import subprocess
import sys
from contextlib import ExitStack

import pytest

from quorate.config import new_settings
from quorate.folders.creation import create_cluster
from support.clusters import eventually
from support.deadlines import scaled
from support.needs import AS_ROOT, need_program, unavailable

pytestmark = pytest.mark.processes

QUORATE = (sys.executable, "-m", "quorate")
SET_UP = "ip link set lo up; for f in hosts nsswitch.conf; do mount --bind $f /etc/$f; done; echo ready; exec cat"
INCREMENT = "import redis; print(redis.Redis('127.0.0.1', socket_timeout=60).incr('n'))"


class Network:
    def __init__(self, folder, stack):
        self.folder, self.hosts, self._stack = folder, folder / "hosts", stack
        self.hosts.touch()
        (folder / "nsswitch.conf").write_text("hosts: files\n")
        command = ["unshare", "--map-root-user", "--mount", "--net", "sh", "-ec", SET_UP]
        holder = stack.enter_context(
            subprocess.Popen(command, cwd=folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        )
        if not holder.stdout.readline():
            unavailable("namespaces are not allowed", AS_ROOT)
        self._enter = f"nsenter --target {holder.pid} --user --preserve-credentials --mount --net --wd".split()

    def create(self, replicas, service="redis"):
        addresses = [(f"node{n}.test", 7100) for n in range(replicas)]
        create_cluster(self.folder / "c", addresses, service, new_settings(view_change_timeout_ms=3000))

    def run(self, *command):
        done = subprocess.run([*self._enter, *command], capture_output=True, text=True, timeout=scaled(60), check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def start(self, name, line):
        with (self.folder / f"{name}.log").open("w") as log:
            process = subprocess.Popen([*self._enter, *QUORATE, *line.split()], stdout=log, stderr=log)
        self._stack.enter_context(process)
        self._stack.callback(process.kill)
        return process

    def expect(self, name, text):
        eventually(lambda: text in (self.folder / f"{name}.log").read_text(), f"{text!r} from {name}")


@pytest.fixture
def network(tmp_path):
    need_program("ip", "iproute2")
    with ExitStack() as stack:
        yield Network(tmp_path, stack)


def test_reconfigurations_need_no_name_server(network):
    network.create(4)
    network.hosts.write_text("".join(f"127.0.0.1{n} node{n}.test\n" for n in range(4)))
    replicas = [network.start(n, f"replica c/replica-{n}") for n in range(4)]
    network.start("gateway", "gateway redis c/client")
    for n in range(4):
        network.expect(n, "link-opened")
    network.expect("gateway", "Redis protocol")
    network.hosts.write_text("")
    network.run("cp", "-a", "c/client", "admin")
    network.run("sed", "-i", r"s/node\(.\)\.test/127.0.0.1\1/", "admin/cluster.toml")

    network.run(*QUORATE, "settings", "admin", "view_change_timeout_ms=4000")
    assert network.run(sys.executable, "-c", INCREMENT) == "1\n"
    network.run(*QUORATE, "member", "remove", "admin", "replica-0", "--yes")
    assert replicas[0].wait(scaled(20)) == 4
    assert network.run(sys.executable, "-c", INCREMENT) == "2\n"


@pytest.mark.parametrize(("service", "protocol"), [("redis", "redis"), ("quorate.files", "nfs")])
def test_processes_wait_for_their_name_their_address_and_their_cluster(network, service, protocol):
    network.create(1, service)
    network.hosts.write_text("10.0.0.2 gateway.test\n")
    network.start("replica", "replica c/replica-0 --metrics 10.0.0.2:9710")
    network.run("sh", "-c", "umask 077; echo secret > c/client/redis.password")
    options = "--allow-plaintext" if protocol == "redis" else ""
    network.start("gateway", f"gateway {protocol} c/client --listen gateway.test:7000 {options}")
    for name in ("replica", "gateway"):
        network.expect(name, "does not have the address 10.0.0.2")

    network.run("ip", "address", "add", "10.0.0.2/32", "dev", "lo")
    network.expect("replica", "waiting-for-address host=node0.test")
    network.expect("gateway", "waiting-for-cluster")

    network.hosts.write_text("127.0.0.1 node0.test\n")
    network.expect("gateway", "protocol at")
    assert json.loads(network.run(*QUORATE, "status", "c", "--json"))["healthy"]


def test_up_serves_other_addresses_only_with_a_password_and_the_flag(network):
    network.create(1)
    network.hosts.write_text("127.0.0.1 node0.test\n")
    network.run("ip", "address", "add", "10.0.0.2/32", "dev", "lo")
    up = "up c --no-metrics --redis 0.0.0.0:6379"
    assert network.start("open", f"{up} --allow-plaintext").wait(scaled(20)) == 2
    network.run("sh", "-c", (network.folder / "open.log").read_text().partition("run: ")[2])
    assert network.start("clear", up).wait(scaled(20)) == 2
    network.expect("clear", "--allow-plaintext")

    network.start("up", f"{up} --allow-plaintext")
    network.expect("up", "the gateway is up")
    password = (network.folder / "c/client/redis.password").read_text().strip()
    program = f"""
import socket
with socket.create_connection(("10.0.0.2", 6379)) as connection:
    connection.sendall(b"FLUSHALL\\nAUTH {password}\\nINCR n\\nQUIT\\n")
    print(*(line.split()[0] for line in connection.makefile()))
"""
    assert network.run(sys.executable, "-c", program) == "-NOAUTH +OK :1 +OK\n"


def test_a_replica_votes_before_it_has_the_address_for_its_metrics(network):
    network.create(1)
    network.hosts.write_text("127.0.0.1 node0.test\n")
    network.start("replica", "replica c/replica-0 --metrics 10.0.0.2:9710")
    network.expect("replica", "started")
    assert network.run(*QUORATE, "invoke", "c", "--timeout", "60", "--", "INCR", "n") == "1\n"

    network.run("ip", "address", "add", "10.0.0.2/32", "dev", "lo")
    eventually(lambda: "10.0.0.2:9710" in network.run("ss", "--listening", "--tcp", "--numeric"), "the metrics")


@pytest.mark.parametrize(
    ("line", "missing"),
    [
        ("replica c/replica-0", "address"),
        ("replica c/replica-1", "peers"),
        ("gateway nfs c/client --listen gateway.test:7000", "address"),
        ("mount c/client files", "cluster"),
    ],
)
def test_a_signal_or_an_explicit_limit_ends_the_wait(network, line, missing):
    if line.startswith("mount") and not os.access("/dev/fuse", os.W_OK):
        unavailable("/dev/fuse cannot be opened", AS_ROOT)
    network.create(4, "quorate.files")
    network.hosts.write_text("127.0.0.1 node1.test\n")

    process = network.start("unlimited", line)
    network.expect("unlimited", f"waiting-for-{missing}")
    process.terminate()
    assert process.wait(scaled(20)) == 0
    if not line.startswith("replica"):
        assert network.start("limited", f"{line} --wait 0.1").wait(scaled(20)) == 1
        network.expect(
            "limited", "cannot be listened on" if missing == "address" else "could be reached within 0.1 seconds"
        )


@pytest.mark.long
def test_a_replica_that_is_moved_to_another_machine_exits(network):
    network.create(4)
    for n in range(4):  # on loopback, all would listen on every interface once a peer is elsewhere
        network.run("ip", "address", "add", f"10.0.1.1{n}/32", "dev", "lo")
    network.hosts.write_text("".join(f"10.0.1.1{n} node{n}.test\n" for n in range(4)))
    replicas = [network.start(n, f"replica c/replica-{n}") for n in range(4)]
    for n in range(4):
        network.expect(n, "link-opened")
    network.run(*QUORATE, "member", "move", "c/client", "1", "10.0.0.2:7100", "--timeout", "3", "--yes")
    assert replicas[1].wait(scaled(20)) == 2
