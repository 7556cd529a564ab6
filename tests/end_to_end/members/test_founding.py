"""docs/operations/founding.md as it is printed. For root each member is a system user that cannot read the others."""

import json
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from quorate.local.addresses import free_ports
from support.clusters import eventually
from support.members import TALLY, with_yes

pytestmark = pytest.mark.processes

PAGE = (Path(__file__).parents[3] / "docs" / "operations" / "founding.md").read_text()
NAMES = ("oslo", "riga", "bern", "lima")
FIRST_USER = 61_001


def may_switch_users():
    """Others also have to reach this Python and its packages."""
    if os.geteuid() != 0:
        return False
    try:
        command = [sys.executable, "-c", "import quorate"]
        return not subprocess.run(command, user=FIRST_USER, cwd="/", capture_output=True, check=False).returncode
    except OSError:
        return False


class Members:
    def __init__(self, home):
        self.home, self.fingerprint, self.replicas = home, "", {}
        self.are_apart = may_switch_users()
        *ports, self.new_port = free_ports(len(NAMES) + 1)
        self.ports = dict(zip(NAMES, ports, strict=True))
        home.chmod(0o755)
        (home / "public").mkdir()
        (home / "public").chmod(0o1777)
        (home / "quorate").write_text(f'#!/bin/sh\nexec {shlex.quote(sys.executable)} -m quorate "$@"\n')
        (home / "quorate").chmod(0o755)
        for number, name in enumerate(NAMES, FIRST_USER):
            (home / name).mkdir(0o700)
            if self.are_apart:
                os.chown(home / name, number, number)

    def start(self, name, line, output=subprocess.PIPE):
        user = FIRST_USER + NAMES.index(name)
        variables = {
            "NAME": name,
            "ADDRESS": f"127.0.0.1:{self.ports[name]}",
            "NEW_ADDRESS": f"127.0.0.1:{self.new_port}",
            "FINGERPRINT": self.fingerprint,
            "PATH": f"{self.home}:{os.environ['PATH']}",
        }
        return subprocess.Popen(
            ["/bin/sh", "-c", with_yes(line)],
            cwd=self.home / name,
            env=os.environ | variables,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            text=True,
            umask=0o022,
            **({"user": user, "group": user, "extra_groups": []} if self.are_apart else {}),
        )

    def run(self, name, line, code=0):
        return self.finish(self.start(name, line), code)

    def finish(self, process, code=0):
        said, _ = process.communicate(timeout=120)
        assert process.returncode == code, f"{process.args[-1]}\n{said}"
        return said

    def follow(self, section, before=lambda line: None, options=""):
        """Run the lines of a section, each by those whom its comment names."""
        block = PAGE.partition(f"\n## {section}\n")[2].partition("```console\n")[2].partition("```")[0]
        block, said = block.replace("quorate found", f"quorate found {options}".strip()), ""
        for line, who in re.findall(r"^\$ (.*?) +# (.*)$", block, re.M):
            before(line)
            names = NAMES if who == "each" else who.split(", ")
            if line.endswith("&"):
                for name in names:
                    with (self.home / f"{name}.log").open("a") as log:
                        self.replicas[name, line.split()[2]] = self.start(name, f"exec {line[:-1]}", log)
                continue
            if " approve " in line:
                said = "".join(self.run(name, line) for name in names)
            else:
                said = "".join(map(self.finish, [self.start(name, line) for name in names]))
            if "quorate found" in line or ("quorate join" in line and "$FINGERPRINT" not in line):
                self.fingerprint = re.search(r"fingerprint +([0-9a-f]{64})", said)[1]
        return said

    def kill(self):
        for process in self.replicas.values():
            process.kill()
            process.wait()


@pytest.fixture
def members():
    with TemporaryDirectory(prefix="quorate-") as home:
        members = Members(Path(home))
        yield members
        members.kill()


def found_and_replace(members, absent=None, options=""):
    members.follow("Founding", options=options)
    if members.are_apart:
        assert "Permission denied" in members.run("oslo", "cat ../riga/replica/private.key", code=1)
    assert members.follow("Clients").strip() == "1"
    if absent is not None:
        members.replicas[absent, "replica"].kill()
    audit = members.follow("Approvals")
    assert re.search(r"lima, oslo, riga +change-members +configuration 1: bern, lima-2, oslo, riga", audit), audit
    assert members.replicas["lima", "replica"].wait(30) == 4
    assert members.run("riga", "quorate invoke shop -- INCR orders").strip() == "2"


@pytest.mark.timeout(300)
def test_four_users_found_a_cluster_and_replace_a_member_by_three_approvals(members):
    found_and_replace(members)
    assert "NOPERM" in members.run("riga", "quorate invoke shop -- FLUSHALL || true")
    expel_lima(members)


@pytest.mark.timeout(300)
def test_the_commands_of_doctor_end_the_power_of_a_lone_founder(members):
    def findings():
        said = members.run("oslo", "quorate doctor admin --json 2>/dev/null || true")
        [check] = [check for check in json.loads(said)["checks"] if check["name"] == "approvals"]
        assert check["answer"] != "unknown"
        return check["findings"]

    members.follow("Founding", options="--approvals 1 --set multi_party=false")
    members.run("oslo", "until quorate status admin >/dev/null; do sleep 1; done")  # a change needs all links
    [finding] = findings()
    assert finding["urgency"] == "now"

    for command in re.findall("`(.*?)`", finding["text"]):
        members.run("oslo", command.replace("DIR", "admin") + " --timeout 60")

    assert findings() == []
    assert "NOPERM" in members.run("lima", "quorate invoke admin --timeout 60 -- FLUSHALL || true")
    members.run("lima", "quorate client revoke admin oslo --timeout 60", code=5)


@pytest.mark.timeout(300)
def test_by_default_no_founder_erases_the_data_or_revokes_another(members):
    members.follow("Founding")
    assert "NOPERM" in members.run("lima", "quorate invoke admin --timeout 60 -- FLUSHALL || true")
    members.run("lima", "quorate client revoke admin oslo --timeout 60", code=5)


def expel_lima(members):
    members.run("lima", "quorate client add admin lima-app --out app")
    members.run("lima", "quorate invoke app -- INCR orders")
    said = []

    def look(line):
        if "approve admin 2" in line:
            said.append(members.run("riga", "quorate proposal list admin"))
            members.run("lima", "quorate client add admin lima-auditor --auditor --out auditor")

    clients = members.follow("A member leaves", look)

    assert "revoke all keys of lima, at present: lima, lima-app" in said[0]
    assert re.findall(r"(\S+) +\w+ +nothing: revoked", clients) == ["lima", "lima-app", "lima-auditor"]
    assert re.search("revoke-owner +lima: lima lima-app lima-auditor", members.run("bern", "quorate audit admin"))
    assert members.replicas["lima", "new"].wait(30) == 4
    members.run("lima", "quorate invoke app --timeout 2 -- INCR orders", code=1)
    assert members.run("riga", "quorate invoke shop -- INCR orders").strip() == "4"


@pytest.mark.long
@pytest.mark.timeout(600)
def test_a_founded_cluster_turns_tls_on_and_then_replaces_a_member(members):
    members.follow("Founding")
    assert members.run("oslo", "quorate invoke admin --timeout 60 -- INCR orders").strip() == "1"
    members.kill()
    members.follow("Turning TLS on later")
    members.run("bern", "cmp replica/tls.pem spare/tls.pem")
    assert members.run("oslo", "quorate invoke admin --timeout 60 -- INCR orders").strip() == "2"
    members.run("lima", "cp replica/cluster.toml ../public")
    assert members.follow("Clients").strip() == "3"
    members.follow("Approvals")
    assert re.search("transport +.?tls", members.run("riga", "quorate settings shop"))


@pytest.mark.long
@pytest.mark.timeout(600)
@pytest.mark.parametrize("absent", [None, "oslo"], ids=["all-took-part", "one-missed-the-changes"])
def test_the_way_out_keeps_all_data_and_needs_more_than_f_members(members, absent):
    found_and_replace(members, absent, "--tls")
    members.run("oslo", "quorate init replica --renew-certificates")
    assert members.run("riga", "quorate invoke shop -- INCR orders").strip() == "3"
    for name, code in (("bern", 5), ("lima", 5), ("riga", 0)):
        members.run(name, "quorate settings admin clock_skew_ms=7000", code)
    members.run("riga", "quorate backup admin early.backup && cp admin/cluster.toml early.toml")
    members.run("riga", "install -m 644 early.backup early.toml ../public")
    members.kill()

    def with_one_signature(line):
        if line.startswith("quorate client prepare"):
            for name in ("oslo", "riga"):
                assert "may be missing" not in members.run(name, "quorate verify own.backup --keys replica")
        if line.startswith("cp ../public/signed-once.toml"):
            for refused in ("restore own.backup replica --cluster", "join shop"):
                said = members.run("riga", f"quorate {refused} ../public/signed-once.toml", code=2)
                assert "endorsed by 1 of the old replicas, and needs 2" in said
            assert "has endorsed a successor" in members.run("oslo", "quorate replica replica", code=2)

    members.follow("Joint disaster recovery", with_one_signature)
    assert members.run("riga", "quorate invoke shop -- INCR orders").strip() == "4"
    assert re.search("clock_skew_ms +7000", members.run("riga", "quorate settings shop"))
    assert "restored already" in members.run("riga", "quorate restore own.backup replica --cluster next.toml", code=2)
    clients = json.loads(members.run("oslo", "quorate client list admin-2 --json"))
    assert {one["name"] for one in clients if not one["revoked_at"]} == {"oslo-2", "riga-2", "shop"}
    members.run("oslo", "quorate settings admin-2 clock_skew_ms=6000", code=5)
    members.run("riga", "quorate settings admin-2 clock_skew_ms=6000")
    eventually(lambda: "6000" in (members.home / "bern" / "fresh" / "cluster.toml").read_text(), "the new setting")
    members.run("oslo", "quorate backup admin-2 later.backup && quorate verify later.backup --keys replica")
    go_back_to_the_early_backup(members)
    assert members.run("riga", "quorate invoke shop -- INCR orders").strip() == "4"


@pytest.mark.timeout(600)
def test_a_cluster_that_has_lost_its_disks_recovers_from_its_increments(members):
    def write_and_collect(*names):
        members.run("oslo", "quorate invoke admin --timeout 60 -- INCR orders")
        for name in names:
            members.run(name, "quorate backup admin backups --incremental")

    members.follow("Founding")
    members.run("bern", "until quorate status admin >/dev/null; do sleep 1; done")  # a change needs all links
    for name, code in (("bern", 5), ("lima", 5), ("riga", 0)):
        members.run(name, "quorate settings admin history_bytes=100000000 checkpoint_interval=16 --timeout 60", code)
    write_and_collect("oslo", "riga")
    write_and_collect("oslo")
    write_and_collect("riga")  # so its only increment has the end of oslo's folder in the middle
    members.kill()
    for name in NAMES:
        members.run(name, "rm -r replica/storage")

    admins = "--admin ../public/oslo --admin ../public/riga --approvals 2"
    members.run("oslo", f"quorate found oslo riga bern lima {admins} --backup backups --keys replica --out next.toml")
    endorse = "quorate endorse replica next.toml --backup backups"
    assert "--accept-loss" in members.run("oslo", endorse, code=2)
    members.run("oslo", f"{endorse} --accept-loss && cp next.toml ../public/once.toml")
    members.run("oslo", "cp -r backups ../public && chmod -R a+rX ../public/backups")
    assert "with this folder" in members.run("riga", f"cp ../public/once.toml next.toml && {endorse} --accept-loss", 2)
    members.run("riga", f"{endorse.replace('backups', '../public/backups')} --accept-loss && cp next.toml ../public")
    for name in NAMES:
        folder = "backups" if name == "riga" else "../public/backups"
        members.run(name, f"quorate restore {folder} replica --cluster ../public/next.toml")
        members.replicas[name, "replica"] = members.start(name, "exec quorate replica replica", subprocess.DEVNULL)
    members.run("oslo", "quorate join admin ../public/next.toml")
    assert members.run("oslo", "quorate invoke admin --timeout 60 -- INCR orders").strip() == "3"
    members.run("oslo", "quorate backup admin backups --incremental", code=8)
    members.run("oslo", "quorate backup admin backups --incremental && quorate verify backups --keys admin")


@pytest.mark.timeout(600)
def test_after_a_migration_all_restore_a_backup_and_one_rebuilds_its_dead_disk(members):
    def install(source):
        for name in NAMES:
            members.run(name, f"printf %s {shlex.quote(source)} > tally.py && rm -rf __pycache__")

    def increment(name):
        return int(members.run("oslo", f"quorate objects call admin Tally {name} increment --timeout 100"))

    def wait_until_healthy():
        members.run("oslo", "until quorate status admin >/dev/null; do sleep 1; done")

    def approve(command):
        wait_until_healthy()  # a change needs all links
        for name, code in (("bern", 5), ("lima", 5), ("riga", 0)):
            members.run(name, f"quorate {command} --timeout 60", code)

    install(TALLY)
    members.run("lima", "cp tally.py ../public")  # where `found` runs
    members.follow("Founding", options="--service tally --tls --set checkpoint_interval=16")
    assert (increment("a"), increment("untouched")) == (1, 1)
    install(TALLY.replace("count", "total") + "\n    def upgrade(self, old): self.total = 100 * old['count']\n")
    for name in NAMES:
        members.run(name, "quorate stage tally")
    approve("upgrade admin tally --yes")
    assert increment("a") == 101
    members.run("oslo", "quorate backup admin old.backup && install -m 644 old.backup ../public")
    assert increment("a") == 102

    members.kill()
    members.run("oslo", "rm -r replica && cp -a spare replica && cp admin/cluster.toml replica")
    members.follow("Restoring a backup")
    assert increment("a") == 102
    approve("settings admin clock_skew_ms=7000")

    members.replicas["bern", "replica"].kill()
    members.replicas["bern", "replica"].wait()
    members.run("bern", "rm -r replica tally.versions")
    members.follow("A disk died")
    wait_until_healthy()
    members.replicas["lima", "replica"].kill()  # now a quorum needs bern, and the call needs the first version
    assert increment("untouched") == 101


def go_back_to_the_early_backup(members):
    """It is of the cluster before the first way out, whose members were others."""
    members.kill()
    members.run("oslo", "install -m 644 replica/cluster.toml ../public/present.toml")
    members.run("lima", "quorate member prepare last --name lima-4 --address $ADDRESS --cluster ../public/present.toml")
    members.run("lima", "cp last/member.toml ../public/lima-4.toml")
    early = "--backup ../public/early.backup --keys ../public/early.toml"
    new = "oslo riga ../public/bern.toml ../public/lima-4.toml --admin ../public/oslo-2.toml"
    members.run("oslo", f"quorate found oslo riga bern lima-2 --admin ../public/oslo-2.toml {early} --out stale.toml")
    assert "bern, lima-2 has left" in members.run("oslo", f"quorate endorse replica stale.toml {early}", code=2)
    founded = json.loads(members.run("oslo", f"quorate found {new} {early} --out back.toml --json"))
    back = f"--cluster ../public/back.toml --fingerprint {founded['fingerprint']}"
    assert "would be lost" in members.run("oslo", f"quorate endorse replica back.toml {early}", code=2)
    early += " --accept-loss"
    members.run("oslo", f"quorate endorse replica back.toml {early}")
    members.run("oslo", "cp back.toml ../public/back-once.toml")
    members.run("riga", f"cp ../public/back-once.toml back.toml && quorate endorse replica back.toml {early}")
    members.run("riga", "cp back.toml ../public && quorate join shop back.toml")
    for name, folder in (("oslo", "replica"), ("riga", "replica"), ("bern", "fresh"), ("lima", "last")):
        members.run(name, f"quorate restore ../public/early.backup {folder} {back}")
        members.replicas[name, folder] = members.start(name, f"exec quorate replica {folder}", subprocess.DEVNULL)
