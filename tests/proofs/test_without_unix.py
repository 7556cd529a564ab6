"""Verifying a receipt needs nothing that Windows lacks. This does not show how Windows itself behaves."""

import subprocess
import sys

from msgspec.structs import replace

from quorate.folders.cluster_file import render_configuration
from quorate.services.registry import BUILT_IN
from support.core.group import configuration_of
from support.proofs import receipt_of

AUDITOR = """
import asyncio, ctypes, os, signal, socket, sys, time, uuid, zoneinfo  # these know that they are on Linux
sys.modules.update(dict.fromkeys("fcntl resource termios pwd grp tty pty syslog uvloop quorate_native".split()))
for module, names in {
    os: "uname fork register_at_fork getuid geteuid fchmod fwalk sysconf O_CLOEXEC O_DIRECTORY O_NOFOLLOW O_NONBLOCK",
    signal: "SIGHUP SIGKILL SIGALRM SIGUSR1 SIGSTOP setitimer",
    socket: "AF_UNIX",
    time: "tzset clock_gettime",
}.items():
    for name in names.split():
        delattr(module, name)

import quorate
from quorate.cli.main import cli, main
for service in sys.argv[1:]:
    assert quorate.verify_receipt(service + ".json", keys=service + ".toml", allow_failed=True).sequence_number == 7
    cli(["receipt", "verify", service + ".json", "--keys", service + ".toml", "--allow-failed"], standalone_mode=False)
sys.argv[1:] = ["status"]
main()
"""


def test_receipts_are_verified_and_other_commands_name_wsl(tmp_path):
    services = [*BUILT_IN, "bank"]
    for service in services:
        configuration = replace(configuration_of(4), service=service)
        (tmp_path / f"{service}.toml").write_text(render_configuration(configuration))
        (tmp_path / f"{service}.json").write_bytes(receipt_of(configuration))
    command = [sys.executable, "-c", AUDITOR, *services]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.stdout.count(".json is valid") == len(services), done.stderr
    assert "use WSL" in done.stderr
