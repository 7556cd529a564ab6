"""The runbooks of docs/operations, run as they are printed, on real processes."""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

import quorate
from quorate.config import new_settings
from quorate.folders.creation import create_cluster
from quorate.folders.folder import load_cluster
from quorate.local.addresses import free_ports, hold
from quorate.objects.code.archive import version_of
from quorate.redis.tools import redis_operation

pytestmark = pytest.mark.processes

PAGES = Path(__file__).parents[3] / "docs" / "operations"
SETTINGS = new_settings(transport="tls", checkpoint_interval=16, recovery_pause_ms=0)
EACH = "each replica's machine"
"""A command with this in its comment is given for replica 0, and meant for all."""


def commands_of(page: str, heading: str) -> list[str]:
    """The commands that are printed below a heading."""
    text = (PAGES / page).read_text().partition(f"# {heading}\n")[2].partition("\n#")[0]
    commands = re.findall(r"^\$ ((?:.*&&\n)*.*)$", text, flags=re.MULTILINE)
    assert commands, f"{page} has no commands below {heading!r}"
    return commands


class Operator:
    """A shell in one folder, which stands for all machines."""

    def __init__(self, place: Path, helpers: Any, replica_count: int = 4) -> None:
        self.place, self.helpers, self.replica_count = place, helpers, replica_count
        self.replicas: dict[str, subprocess.Popen[bytes]] = {}
        self._environment = {**os.environ, "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}

    def run(self, command: str, code: int = 0) -> str:
        """What a command prints. A replica goes on in the background."""
        if command.startswith("quorate replica "):
            self._start(command.split()[2], ["bash", "-c", f"exec {command}"], env=self._environment)
            return ""
        shell: dict[str, Any] = {"cwd": self.place, "env": self._environment, "stdin": subprocess.DEVNULL}
        done = subprocess.run(["bash", "-c", command], capture_output=True, text=True, check=False, **shell)
        assert done.returncode == code, f"{command}\n{done.stdout}{done.stderr}"
        return done.stdout + done.stderr

    def follow(self, page: str, heading: str) -> str:
        printed = ""
        for line in commands_of(page, heading):
            command = line.replace("quorate restore ", "quorate restore --yes ")  # the reader answers its question
            for number in range(self.replica_count if EACH in command else 1):
                printed += self.run(command.replace("replica-0", f"replica-{number}"))
        return printed

    def start(self, prefix: str, *numbers: int) -> None:
        """Start replicas, all by default. These commands are not the manual's, so they need no shell."""
        for folder in (f"{prefix}replica-{number}" for number in numbers or range(self.replica_count)):
            self._start(folder, [sys.executable, "-P", "-m", "quorate", "replica", folder])

    def _start(self, folder: str, command: list[str], **options: Any) -> None:
        with (self.place / "replicas.log").open("ab") as log:
            streams = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
            self.replicas[folder] = subprocess.Popen(command, cwd=self.place, **streams, **options)

    def kill(self, *folders: str) -> None:
        """As a power cut does; all replicas by default."""
        processes = [self.replicas.pop(folder) for folder in folders or list(self.replicas)]
        for process in processes:
            process.send_signal(signal.SIGKILL)
        for process in processes:
            process.wait()

    def wait_for(self, client: str, modes: list[str] | None = None) -> None:
        def have_them() -> bool:
            found = [row.get("status") for row in self.helpers.status(self.place / client)["replicas"]]
            if modes is None:
                return found == ["normal"] * self.replica_count
            # Without a quorum a replica is normal only until its timer rings.
            return ["normal" if mode == "view-change" else mode for mode in found] == modes

        self.helpers.eventually(have_them, f"replicas that are {modes or 'normal'}", 90)

    def redis(self, client: str, *commands: str) -> list[bytes]:
        with quorate.connect_sync(self.place / client, wait_seconds=30) as cluster:
            return [cluster.invoke(redis_operation(command.encode().split()), 60) for command in commands]


@pytest.fixture
def operator(tmp_path: Path, helpers: Any) -> Iterator[Operator]:
    operator = Operator(tmp_path, helpers)
    yield operator
    operator.kill()


IMPATIENT = """
import runpy
import quorate

connect_sync = quorate.connect_sync

def connect_and_wait(folder):
    cluster = connect_sync(folder)
    cluster.open(quorate.Counter, "opens a session").add()
    print("connected", flush=True)
    input()
    ask, timeouts = cluster.ask, iter([0.3])  # the first try need not wait for 30 seconds
    cluster.ask = lambda operation, only_reads: ask(operation, only_reads, next(timeouts, 30))
    return cluster

quorate.connect_sync = connect_and_wait
runpy.run_path("retry.py")
"""


def test_four_folders_and_a_retry_after_a_timeout(operator: Operator, tmp_path: Path) -> None:
    """Two replicas pause, so the first try of examples/retry.py times out. The deposit counts once."""
    shutil.copy(PAGES.parents[1] / "examples" / "retry.py", tmp_path)
    port = free_ports(1)[0]
    while not all(hold(port + number) for number in (1, 2, 3)):
        port = free_ports(1)[0]
    init, *starts = commands_of("cluster.md", "Four folders on one machine")
    for command in (f"{init} --port-base {port}", *starts):
        operator.run(command)
    operator.wait_for("retry-data/client")
    assert operator.run("python retry.py") == "5\n"

    paused = list(operator.replicas.values())[2:]
    pipes: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen([sys.executable, "-c", IMPATIENT], cwd=tmp_path, **pipes) as program:
        assert program.stdout.readline() == "connected\n"
        for replica in paused:
            replica.send_signal(signal.SIGSTOP)
        print(file=program.stdin, flush=True)
        assert program.stdout.readline() == "timed out, trying again\n"
        for replica in paused:
            replica.send_signal(signal.SIGCONT)
        assert program.stdout.read() == "10\n"

    operator.kill("retry-data/replica-3")
    assert operator.run("python retry.py") == "15\n"


def test_from_one_lost_disk_to_new_keys(operator: Operator, tmp_path: Path) -> None:
    """With TLS, an added and a revoked client, and each time with writes since the last checkpoint."""
    create_cluster(tmp_path / "shop", [("127.0.0.1", port) for port in free_ports(4)], "redis", SETTINGS)
    total = 0

    def count_on(times: int) -> None:
        nonlocal total
        assert operator.redis("app", *["INCR n"] * times) == [b":%d\r\n" % (total + n + 1) for n in range(times)]
        total += times

    operator.run("cp -a shop/replica-* .")
    operator.start("")
    operator.wait_for("shop")
    operator.run("quorate client add shop app --out app && quorate client add shop gone --out gone")
    count_on(20)
    assert "intact; signed by replicas" in operator.follow("backup.md", "Backup and restore")
    operator.run("mv shop.backup older.backup && quorate verify older.backup --keys shop --certified")

    operator.kill("replica-2")
    shutil.rmtree(tmp_path / "replica-2")
    operator.follow("trouble.md", "A disk died")
    operator.wait_for("shop")
    operator.kill("replica-2")
    operator.follow("trouble.md", "A replica was compromised")
    operator.wait_for("shop")

    operator.kill("replica-1")  # its folder will be whole, and behind
    operator.run("quorate client revoke shop gone")
    large = "x" * 100_000
    operator.redis("app", f"SET large {large}")
    count_on(5)
    operator.kill()
    for number in (0, 3):
        shutil.rmtree(tmp_path / f"replica-{number}" / "storage")
    operator.start("")
    operator.wait_for("shop", ["recovering", "normal", "normal", "recovering"])
    advice = operator.run("quorate status shop", code=1)
    assert advice.index("quorate backup rescued/replica-*") < advice.index("--renew")
    operator.kill()
    assert "WARNING: acknowledged operations may be missing" in operator.run(
        "quorate backup replica-[01] few.backup", code=9
    )

    printed = operator.follow("trouble.md", "Disaster recovery")
    assert "by the folders of replicas 1, 2: all that was acknowledged" in printed
    assert re.findall(r"WARNING: (\w+ \w+)", printed) == ["revoked keys"]
    operator.wait_for("app")
    assert operator.redis("app", "STRLEN large") == [b":%d\r\n" % len(large)]
    count_on(3)
    rows = json.loads(operator.run("quorate client list shop --json"))
    assert {row["name"]: bool(row["revoked_at"]) for row in rows} == {"client": False, "app": False, "gone": True}

    operator.kill()
    assert "no replica has run" in operator.run("quorate backup shop/replica-* unused.backup", code=2)
    operator.run("quorate backup replica-[23] shop.backup --replace")
    assert "not all of it is certified" in operator.run("quorate verify shop.backup --keys shop --certified", code=1)
    assert "authority.pem" not in operator.follow("backup.md", "Restoring a backup")
    operator.wait_for("app")
    certificate = (tmp_path / "app" / "tls.pem").read_text()
    operator.run("quorate init new-shop --renew-certificates")
    assert (tmp_path / "app" / "tls.pem").read_text() != certificate
    count_on(1)


BANK = """
import quorate

@quorate.replicated
class Account:
    balance: int = 0

    def deposit(self, amount: int) -> int:
        self.balance += amount
        return self.balance
"""
WITH_A_FEE = BANK.replace("+= amount", "+= amount - 1")
USE = """
import bank, quorate
with quorate.connect_sync("app", wait_seconds=30) as cluster:
    print(cluster.open(bank.Account, "a").deposit(100), cluster.open(quorate.Lock, "job").acquire(0).token)
"""


def test_classes_on_a_new_machine(operator: Operator, tmp_path: Path) -> None:
    """The source, the tokens and TLS come along, also without the old folders, and the settings may change."""
    operator.replica_count = 1
    settings = replace(SETTINGS, checkpoint_interval=128)
    create_cluster(tmp_path / "shop", [("127.0.0.1", free_ports(1)[0])], "bank", settings)
    (tmp_path / "bank.py").write_text(BANK)
    (tmp_path / "use.py").write_text(USE)

    def use(cluster: str) -> tuple[int, ...]:
        shutil.copy(tmp_path / cluster / "client" / "cluster.toml", tmp_path / "app")
        operator.start(f"{cluster}/")
        operator.wait_for("app")
        return tuple(map(int, operator.run("python -B use.py").split()))

    operator.run("cp -a shop/client app")
    assert use("shop") == (100, 1)
    operator.kill()
    (tmp_path / "bank.py").write_text(WITH_A_FEE)  # before the first checkpoint, and never put into force
    operator.follow("../reference/reconfiguration.md", "Changing a fixed setting")
    assert load_cluster(tmp_path / "shop").configuration.settings.checkpoint_interval == 1000
    balance, token = use("shop")
    assert (balance, token > 1) == (200, True)
    operator.kill()

    fingerprint = json.loads(operator.run("quorate backup shop/replica-0 shop.backup --json"))["fingerprint"]
    operator.run("rm -r shop bank.py bank.versions")
    printed = operator.run(f"quorate restore shop.backup new --fingerprint {fingerprint} --yes")
    assert (tmp_path / "bank.py").read_text() == BANK
    assert "take the new cluster.toml and authority.pem" in printed
    operator.run("cp new/client/authority.pem app/")
    balance, later = use("new")
    assert (balance, later > token) == (300, True)


def test_classes_whose_code_is_read_only(operator: Operator, tmp_path: Path) -> None:
    operator.replica_count = 1
    create_cluster(tmp_path / "shop", [("127.0.0.1", free_ports(1)[0])], "bank", SETTINGS)
    (tmp_path / "bank.py").write_text(BANK)
    (tmp_path / "use.py").write_text(USE)
    (tmp_path / "bank.versions").touch()  # now not even root can make that folder
    operator.run("cp -a shop/client app && mkdir desk")
    operator.start("shop/")
    operator.wait_for("app")
    operator.run("python -B use.py")
    (tmp_path / "bank.py").write_text(WITH_A_FEE)
    assert "--replica" in operator.run("quorate stage bank", code=2)
    assert "WARNING" not in operator.run("quorate backup shop live.backup")
    operator.run("quorate stage bank --replica shop/replica-0 && quorate upgrade shop bank")
    operator.kill()

    (tmp_path / "bank.py").write_text(BANK + "LATER = 1\n")
    assert "WARNING" not in operator.run("cd desk && quorate backup ../shop/replica-0 ../file")
    operator.run("quorate restore file new --keys shop && rm -r app && cp -a new/client app")
    operator.run("mv new/replica-0/versions desk")
    operator.start("new/")
    operator.wait_for("app")
    assert "new/replica-0/versions" in operator.run("quorate status app", code=1)
    operator.run("cp desk/versions/* new/replica-0/versions/")
    operator.helpers.eventually(lambda: operator.helpers.status(tmp_path / "app")["healthy"], "a ready replica")
    assert "199" in operator.run("python -B use.py")


SWITCH = """
import asyncio, quorate
from quorate.admin.versions import switch

async def upgrade_without_a_checkpoint():
    async with quorate.connect("shop", wait_seconds=60) as client:
        await switch(client, "bank", 60, lambda plan: False)

asyncio.run(upgrade_without_a_checkpoint())
"""


def test_a_version_that_only_the_batches_name(operator: Operator, tmp_path: Path) -> None:
    """It was staged on the replica's machine, and the backup is made on another one."""
    operator.replica_count = 1
    settings = replace(SETTINGS, checkpoint_interval=128)
    create_cluster(tmp_path / "shop", [("127.0.0.1", free_ports(1)[0])], "bank", settings)
    (tmp_path / "bank.py").write_text(BANK)
    (tmp_path / "use.py").write_text(USE)
    operator.run("cp -a shop/client app && mkdir desk && cp bank.py desk/")
    operator.start("shop/")
    operator.wait_for("app")
    (tmp_path / "bank.py").write_text(WITH_A_FEE)
    (tmp_path / "switch.py").write_text(SWITCH)
    operator.run("quorate stage bank && python -B switch.py && python -B use.py")
    operator.kill()

    operator.run("rm -r shop/replica-0/versions")  # as a folder of release 0.4.0
    lacks = f"file lacks version {version_of(WITH_A_FEE.encode())}"
    for command in ("backup ../shop/replica-0 file", "verify file --keys ../shop"):
        printed = operator.run(f"cd desk && quorate {command}", code=1)
        assert (lacks in printed, "complete" in printed) == (True, False)
    restore = "cd desk && quorate restore file --keys ../shop"
    refused = operator.run(f"{restore} new", code=2)
    assert ("bank.versions" in refused, "--skip" in refused) == (True, False)
    skip = f"--skip {re.findall(r'batch ([0-9]+)', refused)[0]}"
    assert "--adopt" in operator.run(f"{restore} new {skip}", code=2)
    printed = operator.run(f"{restore} changed {skip} --adopt", code=7)
    assert ("for an upgrade of the classes" in printed, "complete" in printed) == (True, False)

    operator.run("cp -a bank.versions desk/")
    printed = operator.run(f"{restore} new")
    assert ("WARNING" in printed, "complete" in printed) == (False, True)
    assert (tmp_path / f"desk/new/replica-0/versions/{version_of(WITH_A_FEE.encode())}.py").read_text() == WITH_A_FEE


@pytest.mark.parametrize(
    ("page", "heading"),
    [
        ("../reference/reconfiguration.md", "Changing a fixed setting"),
        ("trouble.md", "Disaster recovery"),
    ],
)
def test_a_runbook_that_is_pasted_again_restores_no_old_file(operator: Operator, tmp_path: Path, page, heading) -> None:
    operator.replica_count = 1
    create_cluster(tmp_path / "shop", [("127.0.0.1", free_ports(1)[0])], "redis", SETTINGS)
    lines = [line for line in commands_of(page, heading) if EACH not in line and "app/" not in line]
    pasted = "\n".join([*lines, "true"]).replace("cp -aL replica-*", "cp -aL shop/replica-*")
    for count in (1, 2, 3):
        operator.start("shop/")
        assert operator.redis("shop/client", "INCR n") == [b":%d\r\n" % count]
        operator.kill()
        operator.run(pasted)


def test_a_rescued_folder_outlasts_the_restore_if_its_storage_is_a_link(operator: Operator, tmp_path: Path) -> None:
    operator.replica_count = 1
    create_cluster(tmp_path / "shop", [("127.0.0.1", free_ports(1)[0])], "redis", SETTINGS)
    operator.run("mkdir disk && ln -s $PWD/disk shop/replica-0/storage")
    operator.start("shop/")
    operator.redis("shop/client", "INCR n")
    operator.kill()
    for line in commands_of("trouble.md", "Disaster recovery")[:3]:
        operator.run(line.replace(" replica-*", " shop/replica-*"))
    assert "all that was acknowledged" in operator.run("quorate backup rescued/replica-* again.backup")


@pytest.mark.parametrize("member", ["client", "replica-0"])
def test_up_erases_nothing_because_a_member_names_another_incarnation(
    operator: Operator, tmp_path: Path, member
) -> None:
    operator.replica_count = 1
    create_cluster(tmp_path / "shop", [("127.0.0.1", free_ports(1)[0])], "redis", SETTINGS)
    operator.run("cp -a shop old && quorate init shop --renew")
    operator.start("shop/")
    operator.redis("shop/client", "INCR n")
    operator.kill()
    operator.run(f"cp shop/{member}/cluster.toml right.toml && cp old/{member}/cluster.toml shop/{member}/")
    assert "different incarnations" in operator.run("timeout 60 quorate up --dir shop --no-gateway", code=2)
    operator.run(f"cp right.toml shop/{member}/cluster.toml")
    operator.start("shop/")
    assert operator.redis("shop/client", "INCR n") == [b":2\r\n"]


def test_status_says_who_has_kept_an_old_folder(operator: Operator, tmp_path: Path) -> None:
    create_cluster(tmp_path / "shop", [("127.0.0.1", port) for port in free_ports(4)], "counter", SETTINGS)
    operator.run("cp -a shop old && quorate init shop --renew")
    operator.start("shop/", 0, 1, 2)
    operator.start("old/", 3)
    operator.wait_for("shop", ["normal"] * 3 + ["unreachable"])
    operator.wait_for("old", ["unreachable"] * 3 + ["normal"])
    for folder, is_the_replicas in (("shop", True), ("old", False)):
        printed = operator.run(f"quorate status {folder}", code=1)
        assert ("runs from an old folder" in printed) == is_the_replicas
        assert ("cluster.toml is of another cluster" in printed) != is_the_replicas


STOCK = """
import quorate

class Stock(quorate.TableService):
    def __init__(self):
        for thing in (b"apples", b"pears"):
            self.table.put(thing, 5)

    def execute(self, operation, context):
        self.table.delete(operation)
        return b" ".join(self.table)

    def only_reads(self, operation):
        return False
"""


def test_a_row_of_the_constructor_stays_deleted(operator: Operator, tmp_path: Path) -> None:
    """Wherever a new service gets a whole state: in the conformance kit, at a restart, a backup and a restore."""
    operator.replica_count = 1
    (tmp_path / "stock.py").write_text(STOCK)
    kit = "from quorate.services.conformance import assert_conforms as check"
    operator.run(f"""python -c '{kit}; check("stock:Stock", [b"apples", b"plums"] * 20)'""")
    create_cluster(tmp_path / "shop", [("127.0.0.1", free_ports(1)[0])], "stock:Stock", SETTINGS)
    restore = "quorate backup shop/replica-0 file && quorate restore file shop --replace"
    for before, operation in (("true", b"apples"), ("true", b"plums"), (restore, b"plums")):
        operator.run(before)
        operator.start("shop/")
        with quorate.connect_sync(tmp_path / "shop" / "client", wait_seconds=30) as cluster:
            assert {cluster.invoke(operation, 30) for _ in range(40)} == {b"pears"}
        operator.kill()


ODDITIES = {
    "classes": "echo '# another version' >> bank.py",
    "clients": r"""printf '[[clients]]\nname = "odd"\npublic_key = "%064d"\n' 1 >> shop/replica-0/cluster.toml""",
    "format": "sed -i 's/^state_format = .*/state_format = 2/' shop/replica-0/cluster.toml",
}


@pytest.mark.parametrize("oddity", ODDITIES)
def test_the_first_folder_does_not_decide_how_the_history_began(operator: Operator, tmp_path: Path, oddity) -> None:
    settings = replace(SETTINGS, checkpoint_interval=128)
    create_cluster(tmp_path / "shop", [("127.0.0.1", port) for port in free_ports(4)], "bank", settings)
    (tmp_path / "bank.py").write_text(BANK)
    (tmp_path / "use.py").write_text(USE)
    operator.run(f"cp -a shop/client app && {ODDITIES[oddity]}")
    operator.start("shop/", 0)
    operator.wait_for("app", ["normal", *["unreachable"] * 3])
    (tmp_path / "bank.py").write_text(BANK)
    operator.start("shop/", 1, 2, 3)
    operator.run("python -B use.py")
    operator.kill()

    assert "shop/replica-0: it" in operator.run("quorate backup shop/replica-* file")
    found = json.loads(operator.run("quorate verify file --keys app --json"))
    assert (found["clients"], found["class_version"]) == (1, version_of(BANK.encode()))
