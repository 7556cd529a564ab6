"""A gateway without a password or token serves only its own user."""

import os
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import httpx
import pytest

from quorate.gateways.passwords import how_to_make, read_password
from quorate.local.addresses import LOOPBACK, free_ports
from support import scraping
from support.clusters import eventually
from support.deadlines import scaled
from support.members import done
from support.needs import need_root

pytestmark = pytest.mark.processes

CALLER = """
import os, socket, sys
user, port = map(int, sys.argv[1:])
os.setuid(user)
with socket.socket() as connection:
    connection.connect((b"127.0.0.1", port))
    connection.sendall(sys.stdin.buffer.read())
    while received := connection.recv(65536):
        sys.stdout.buffer.write(received)
"""
ROOT, OTHER = 0, 61_001


def send(user, port, text):
    """Send *text* from a process of *user*, and return all that is answered."""
    command = [sys.executable, "-c", CALLER, str(user), str(port)]
    return subprocess.check_output(command, input=text.encode(), timeout=scaled(60)).decode()


def codes(user, port, *commands):
    answer = send(user, port, "\r\n".join([*commands, "QUIT\r\n"]))
    return [line.split()[0] for line in answer.splitlines()[:-1]]


def follow_remedy(refusal):
    subprocess.run(refusal.partition("run: ")[2].splitlines()[0], shell=True, check=True)


@contextmanager
def acting_as(user):
    os.seteuid(user)
    try:
        yield
    finally:
        os.seteuid(ROOT)


def test_a_gateway_of_another_user_can_read_the_password_that_root_has_made():
    need_root()
    with TemporaryDirectory(dir="/tmp") as name:  # other users cannot enter pytest's folders
        folder = Path(name)
        (folder / "cluster.toml").touch()
        os.chown(folder, OTHER, -1)
        with acting_as(OTHER):
            remedy = how_to_make(folder)
        follow_remedy(remedy)
        with acting_as(OTHER):
            assert read_password(folder)


def test_redis(start_cluster, helpers, tmp_path):
    need_root()
    cluster = start_cluster("--replicas", "1").wait_until_up()
    port, client = cluster.redis_port, cluster.directory / "client"
    assert codes(ROOT, port, "INCR n", "ACL SETUSER any on nopass +@all ~*") == [":1", "+OK"]
    attempts = ["FLUSHALL", "AUTH x", "AUTH default x", "AUTH any x", "HELLO 3", "HELLO 3 AUTH default x", "MULTI"]
    attempts += ["*1\r\n$8\r\nFLUSHALL"] * 50  # enough for the native path
    assert codes(OTHER, port, *attempts) == ["-DENIED"] * len(attempts)
    assert codes(OTHER, port, "RESET", "FLUSHALL") == ["+RESET", "-DENIED"]
    assert send(ROOT, port, "PROXY TCP4 10.0.0.1 10.0.0.2 1 2\r\nFLUSHALL\r\n") == ""
    eventually(lambda: "not traced to the gateway's user" in cluster.output, "the log's entry")

    done("client", "add", client, "web", "--out", web := tmp_path / "web")
    (web / "redis.password").touch(0o600)
    (web / "redis.password").write_text("secret")
    named, metrics = free_ports(2)
    options = f"--client web={web} --listen {LOOPBACK}:{named} --metrics {LOOPBACK}:{metrics}"
    helpers.quorate_in_background("gateway", "redis", str(client), *options.split())
    eventually(lambda: is_ready(metrics), "the second gateway")
    said = codes(OTHER, named, "AUTH web secret", "INCR n", "AUTH default x", "RESET", "FLUSHALL")
    assert said == ["+OK", ":2", "-DENIED", "+RESET", "-DENIED"]

    follow_remedy(send(OTHER, port, "PING\r\nQUIT\r\n"))
    eventually(lambda: codes(ROOT, port, "PING") == ["-NOAUTH"], "the password")
    assert codes(OTHER, port, f"AUTH {(client / 'redis.password').read_text().strip()}", "INCR n") == ["+OK", ":3"]


def is_ready(metrics):
    try:
        return scraping.get(metrics, "/readyz")[0] == 200
    except OSError:
        return False


def test_http(start_cluster):
    need_root()
    (port,) = free_ports(1)
    options = "--replicas", "1", "--service", "objects", "--http", f"{LOOPBACK}:{port}"
    cluster = start_cluster(*options, with_redis=False).wait_until_up()
    add = "POST /quorate.Counter/n/add HTTP/1.0\r\nHost: localhost\r\n{}\r\n".format
    assert send(ROOT, port, add("")).endswith('{"result": 1}')
    assert send(OTHER, port, add("")).startswith("HTTP/1.1 403 ")
    for header in ("Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Proto", "X-Real-IP"):
        refused = httpx.post(f"http://{LOOPBACK}:{port}/quorate.Counter/n/add", headers={header: "x"}, trust_env=False)
        assert refused.status_code == 403

    follow_remedy(refused.json()["detail"])
    eventually(lambda: send(OTHER, port, add("")).startswith("HTTP/1.1 401 "), "the token")
    assert send(ROOT, port, add("")).startswith("HTTP/1.1 401 ")
    token = (cluster.directory / "client/http.token").read_text().strip()
    assert send(OTHER, port, add(f"Authorization: Bearer {token}\r\nVia: x\r\n")).endswith('{"result": 2}')
