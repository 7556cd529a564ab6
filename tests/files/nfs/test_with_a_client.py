"""Real processes, and an NFS client that others wrote. `make nfs-guest` does more, with Linux' own."""

import errno
import json
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import count
from random import Random
from threading import Event

import nfs_rs
import pytest

from quorate.config import new_settings
from quorate.folders.creation import create_cluster
from quorate.local.addresses import LOOPBACK, free_ports
from support.clusters import Helpers, RunningCluster, eventually, run_quorate
from support.deadlines import scaled
from support.members import done

pytestmark = pytest.mark.processes

SECONDS = scaled(20)


def mount(url):
    return nfs_rs.Client.connect(
        url, versions=["3"], noresvport=True, uid=1000, gid=1000, operation_timeout=4 * SECONDS
    )


class Cluster:
    """Replicas that sync their disks, and a gateway."""

    def __init__(self, folder, replicas):
        self.port, *ports = free_ports(1 + replicas)
        addresses, settings = [(LOOPBACK, port) for port in ports], new_settings(checkpoint_interval=8)
        self.folder, self.processes = create_cluster(folder, addresses, "quorate.files", settings), []
        self.gateway = ["gateway", "nfs", str(self.folder.client()), "--wait", str(SECONDS)]

    def start(self):
        """Returns the first URL."""
        gateway = [*self.gateway, "--listen", f"{LOOPBACK}:{self.port}", "--any-port", "--json", "--single-mount"]
        for words in (*(["replica", folder] for folder in self.folder.replicas()), gateway):
            self.processes.append(subprocess.Popen([sys.executable, "-m", "quorate", *words], stdout=subprocess.PIPE))
        return self.next_url()

    def next_url(self):
        lines = []
        while lines[-1:] != [b"}\n"]:
            lines.append(self.processes[-1].stdout.readline())
            assert lines[-1], "the gateway has ended"
        self.announced = json.loads(b"".join(lines))
        return self.announced["url"]

    def kill_primary(self):
        self.processes[Helpers.status(self.folder.path)["view"] % len(self.folder.replicas())].kill()

    def kill(self):
        for process in self.processes:
            process.kill()
        while self.processes:
            self.processes.pop().communicate()


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


def contents_of(name):
    random = Random(name)
    return random.randbytes(random.choice((10, 5000, 150_000)))


def write(client, name, data):
    with client.open(name, "wb") as file:
        assert file.write(data) == len(data)


def read(client, name):
    with client.open(name, "rb") as file:
        return file.read()


def test_a_client_uses_files_directories_and_links(tmp_path, stack):
    cluster = Cluster(tmp_path / "cluster", replicas=1)
    stack.callback(cluster.kill)
    url, data = cluster.start(), Random(1).randbytes(1_500_000)

    with mount(url) as client:
        client.mkdir("notes", 0o750)
        write(client, "notes/draft", data)
        client.rename("notes/draft", "notes/grüße")
        client.link("notes/grüße", "twin")
        client.symlink("notes/grüße", "pointer")
        client.truncate("twin", 1_400_000)
        client.chmod("twin", 0o640)
        client.utime("twin", ns=(5, 1_700_000_000_000_000_007))
        with pytest.raises(PermissionError):
            client.chown("twin", 0, 0)
        with pytest.raises(OSError, match=r"(?i)not ?empty"):
            client.rmdir("notes")
    with pytest.raises((PermissionError, nfs_rs.NfsMountError)):
        mount(url)
    with mount(cluster.next_url()) as client:
        file, space = client.stat("twin"), client.fs_stat()
        assert (file.nlink, file.uid, file.mode, file.mtime) == (2, 1000, 0o640, 1_700_000_000_000_000_007)
        assert read(client, client.readlink("pointer")) == data[:1_400_000]
        assert sorted(client.listdir()) == ["notes", "pointer", "twin"]
        assert space.total_bytes - space.free_bytes >= file.used >= file.size

    absent = run_quorate(*cluster.gateway, "--listen", f"{LOOPBACK}:{free_ports(1)[0]}", "--volume", "absent")
    assert (absent.returncode, "there is no such volume" in absent.stderr) == (2, True)
    cluster.processes[-1].terminate()
    assert cluster.processes[-1].wait(SECONDS) == 0


def test_a_read_only_key_makes_a_read_only_export(tmp_path, stack):
    cluster, reader = Cluster(tmp_path / "cluster", replicas=1), tmp_path / "reader"
    stack.callback(cluster.kill)
    with mount(cluster.start()) as client:
        write(client, "file", b"old")
        assert client.access("file", os.W_OK)
    assert ",ro " not in cluster.announced["mount"]
    done("client", "prepare", reader)  # such a folder does not know its permissions
    added = done("client", "add", cluster.folder.path, "reader", "--key", reader / "client.toml", "--read-only")
    done("join", reader, cluster.folder.client() / "cluster.toml", *added.split()[-2:])
    cluster.kill()
    cluster.gateway[2] = str(reader)

    with mount(cluster.start()) as client:
        assert read(client, "file") == b"old"
        assert not client.access("file", os.W_OK)
        with pytest.raises(OSError) as refusal:
            client.mkdir("folder")
    assert refusal.value.errno == errno.EROFS
    cluster.next_url()
    assert ",ro " in cluster.announced["mount"]


@pytest.mark.quick
def test_every_acknowledged_write_is_whole_after_the_primary_and_then_everything_is_killed(tmp_path, stack):
    cluster, acknowledged, is_over = Cluster(tmp_path / "cluster", replicas=4), [], Event()
    pool = stack.enter_context(ThreadPoolExecutor())
    stack.callback(cluster.kill)
    client = mount(cluster.start())
    write(client, "open", b"it stays open")
    kept_open = client.open("open", "rb")

    def write_files():
        for name in map(str, count()):
            write(client, name, contents_of(name))
            acknowledged.append(name)
            if is_over.wait(0.05):  # so that the state stays small while the test does something else
                return

    def wait_for_more():
        enough = len(acknowledged) + 8
        eventually(lambda: len(acknowledged) >= enough or writer.done(), "more files", 4 * SECONDS)
        assert not writer.done(), writer.exception()

    writer = pool.submit(write_files)
    stack.callback(is_over.set)
    wait_for_more()
    cluster.kill_primary()
    wait_for_more()
    cluster.kill()
    is_over.set()
    url = cluster.start()
    writer.exception()  # this client may give up on a call that was under way

    with client, kept_open, mount(url) as fresh:
        assert kept_open.read() == b"it stays open"
        assert [name for name in acknowledged if read(fresh, name) != contents_of(name)] == []


def test_up_gives_no_mount_with_local_locks_and_admits_only_root(tmp_path, stack):
    [port] = free_ports(1)
    cluster = RunningCluster(tmp_path / "cluster", "--service", "files", "--replicas", "1", redis_port=port)
    stack.callback(cluster.destroy)
    cluster.wait_until_up()

    assert f"the gateway is up: NFS protocol at {LOOPBACK}:{port}" in cluster.output
    assert f"quorate mount {cluster.directory}/client FOLDER" in cluster.output
    assert "--single-mount" in cluster.output
    assert "mount -t nfs" not in cluster.output
    url, name = cluster.line(rf"^  sudo nfs-ls '(nfs://{LOOPBACK}(/\w+).*)'").groups()
    with pytest.raises(nfs_rs.NfsError):
        mount(url)
    eventually(lambda: "--any-port" in cluster.output, "the reason for the refusal", SECONDS)
    if os.geteuid() == 0:
        with nfs_rs.Client.connect(url, versions=["3"], operation_timeout=SECONDS) as client:
            assert client.listdir() == []
        cluster.line(rf"^  sudo nfs-ls (?!.*{name})")
