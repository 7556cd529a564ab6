"""Mounts as fstab, systemd and scripts start them."""

import fcntl
import json
import os
import re
import signal
import socket
import subprocess
import sys
import tomllib
from contextlib import closing, suppress
from pathlib import Path
from string import Template

import pytest

from quorate.files.fuse import device
from quorate.host import system
from support.clusters import eventually, is_alive
from support.files.rig import SECONDS, Rig, need_fuse, unmount
from support.members import done
from support.needs import need_program, need_root

pytestmark = [pytest.mark.processes, pytest.mark.real_starts]

ROOT = Path(__file__).parents[3]
QUORATE = [sys.executable, "-m", "quorate"]
MOUNT_ALL = """
mount -n --bind sbin /sbin
trap 'umount -nq photos || true' EXIT
mount -n -T fstab -a
mount -n -T fstab -a
findmnt -rno SOURCE,FSTYPE "$PWD/photos"
cat photos/2026/note
echo written > photos/from-fstab
umount -n photos
ls photos
mount -n -T fstab -o volume=missing "$PWD/photos" || echo $?
"""


@pytest.fixture(scope="module")
def rig(tmp_path_factory):
    home = tmp_path_factory.mktemp("boot")
    need_fuse(home / "probe")
    with closing(Rig(home, replicas=1)) as rig:
        rig.start_replicas()
        done("volume", "add", rig.client, "photos", "--size=1G", f"--timeout={SECONDS}")
        whole = rig.mount("whole", "--volume=photos")
        (whole / "2026").mkdir()
        (whole / "2026/note").write_text("hello\n")
        yield rig


def test_mount_all_mounts_the_line_of_the_manual_and_umount_ends_it(rig, tmp_path):
    """A private mount namespace gives it its own /sbin."""
    need_root()
    [line] = re.findall(r"^/\S+ +/\S+ +quorate .*\n", (ROOT / "docs/guide/mount.md").read_text(), re.MULTILINE)
    line = line.replace("/etc/quorate/client", str(rig.client)).replace(" /mnt", f" {tmp_path}")
    (tmp_path / "fstab").write_text(line.replace("nofail", f"nofail,log_file={tmp_path}/log"))
    entry = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["scripts"]["mount.quorate"]
    (helper := tmp_path / "sbin/mount.quorate").parent.mkdir()
    helper.write_text(f"#!{sys.executable}\nimport pkgutil\npkgutil.resolve_name({entry!r})()\n")
    helper.chmod(0o755)

    command = [need_program("unshare", "util-linux"), "--mount", "--propagation=slave", "sh", "-ec", MOUNT_ALL]
    ended, inherited = socket.socketpair()  # the daemon has one end for as long as it lives
    with ended:
        with inherited:
            kept = [inherited.fileno()]
            shell = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, pass_fds=kept, check=False)
        ended.settimeout(SECONDS)
        assert ended.recv(1) == b""

    assert shell.stdout.splitlines() == [f"{rig.client} fuse.quorate", "hello", "32"], shell.stderr
    assert "no volume 'missing'" in shell.stderr
    assert (rig.home / "whole/from-fstab").read_text() == "written\n"


def test_the_unit_notifies_once_the_folder_is_mounted(rig, tmp_path):
    need_root()
    [line] = re.findall(r"ExecStart=\S+ (.*)", (ROOT / "deploy/systemd/quorate-mount@.service").read_text())
    folder = tmp_path / "photos"
    words = Template(line.replace("%i", "photos")).substitute(CLIENT=rig.client, FOLDER=folder, OPTIONS="").split()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind("")
        manager.settimeout(SECONDS)
        environment = os.environ | {"NOTIFY_SOCKET": f"@{manager.getsockname()[1:].decode()}"}
        process = rig.mounts[folder] = subprocess.Popen([*QUORATE, *words], env=environment)
        assert manager.recv(100) == b"READY=1"
    assert (folder / "2026/note").exists()
    process.terminate()
    assert (process.wait(SECONDS), device.is_mounted(folder)) == (0, False)


def test_a_read_only_subdirectory_in_the_background(rig, tmp_path, monkeypatch):
    monkeypatch.chdir(rig.home)
    folder, whole = tmp_path / "part", rig.home / "whole"
    (whole / "a/b").mkdir(parents=True)
    (whole / "a/b/file").write_text("old")
    options = ["--volume=photos", "--subdir=a/b/", "--read-only", "--noexec", "--background", "--log-file=log"]
    pid = json.loads(done("mount", "cluster/client", folder, *options, "--json"))["pid"]
    try:
        assert (os.getsid(pid), os.readlink(f"/proc/{pid}/fd/2")) == (pid, str(rig.home / "log"))
        assert os.statvfs(folder).f_flag & os.ST_NOEXEC
        assert os.listdir(folder) == ["file"]
        with pytest.raises(OSError, match="Read-only"):
            (folder / "new").touch()
        with (folder / "file").open() as reader, (whole / "a/b/file").open("ab", buffering=0) as writer:
            writer.write(b" and new")
            fcntl.flock(reader, fcntl.LOCK_SH)
            assert reader.read() == "old and new"
            with pytest.raises(BlockingIOError):
                fcntl.flock(writer, fcntl.LOCK_EX | fcntl.LOCK_NB)
        (whole / "a/b").rename(whole / "moved")
        assert os.listdir(folder) == ["file"]
    finally:
        unmount(folder, is_lazy=True)
    eventually(lambda: not is_alive(pid), "the daemon ends")


@pytest.mark.parametrize(("path", "reason"), [("missing", "No such file"), ("2026/note", "Not a directory")])
def test_a_failed_start_in_the_background_is_reported(rig, tmp_path, path, reason):
    assert reason in done("mount", rig.client, tmp_path, "--volume=photos", "--subdir", path, "--background", code=2)


def test_a_signal_before_the_mount_ends_the_daemon_too(rig, tmp_path):
    command = [*QUORATE, "mount", Rig(tmp_path, replicas=1).client, tmp_path / "never", "--background"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True, process_group=0) as process:
        try:
            assert any("waiting-for-cluster" in line for line in process.stderr)
            process.terminate()
            assert "before it was ready" in process.communicate(timeout=SECONDS)[1]
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
    assert process.returncode == 1


def test_the_mount_of_a_removed_volume_is_stale_and_can_be_unmounted(rig):
    done("volume", "add", rig.client, "doomed", "--size=1G")
    folder = rig.mount("doomed", "--volume=doomed")
    (folder / "file").write_text("cached")
    assert (folder / "file").read_text() == "cached"
    done("volume", "remove", rig.client, "doomed", "--yes", f"--timeout={SECONDS}")
    with pytest.raises(OSError, match="Stale"):
        (folder / "file").read_text()
    unmount(folder, is_lazy=True)
    assert rig.mounts[folder].wait(SECONDS) == 0


def test_fusermount_gets_any_source_and_noexec(rig, tmp_path):
    need_program("fusermount3", "fuse3")
    os.close(device.mount_through_helper(tmp_path, device.Options("/a b,ro\\c", is_noexec=True)))
    found = system.mount_at(tmp_path)
    device.unmount_if_dead(tmp_path)
    assert (found.source, "noexec" in found.options) == ("/a b,ro\\c", True)
