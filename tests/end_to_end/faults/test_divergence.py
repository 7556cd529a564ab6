"""Calls that diverge or hang are named, and `quorate repair` keeps the data. With real replicas."""

import json
import shutil
import sys
from subprocess import Popen

import pytest
from click.testing import CliRunner

import quorate
from quorate.cli.main import cli
from support.clusters import eventually, run_quorate
from support.deadlines import scaled

pytestmark = [pytest.mark.processes, pytest.mark.slow, pytest.mark.real_starts]

CLASSES = """import quorate, re
from email.utils import make_msgid

def new_id():
    return make_msgid(domain="example.org")

@quorate.replicated
class Event:
    receipts: quorate.Map[str, str] = quorate.Map()
    reminder: str = ""
    sold: int = 0

    def sell(self) -> int:
        self.sold += 1
        self.receipts["alice"] = self.receipts.get("alice", "")
        return self.sold

    def issue_receipt(self) -> None:
        self.receipts["alice"] = new_id()

    def plan(self, method: str, seconds: int = 0) -> None:
        quorate.call_later(seconds, getattr(self, method))

    def _remind(self) -> None:
        self.reminder = new_id()

    def _spin(self) -> None:
        while True:
            pass

    def match(self) -> None:
        re.match("(a+)+b", "a" * 99)
"""
PLAIN = """import quorate, uuid

class Stamps(quorate.{base}Service):
    def execute(self, operation, context):
        if operation.startswith(b"get "):
            return self.{rows}.get(operation[4:])
        self.{rows}.put(operation, uuid.uuid1().hex.encode() if operation == b"stamp" else b"kept")
        return b"ok"
"""
LIAR = """
import sys
from quorate.messages.batch_report import BatchReport, CallReport, Output
from quorate.runtime.divergence.recorder import Recorder

if any(word.endswith("replica-0") for word in sys.argv):
    Recorder.checksums = lambda self: {str(number): "lie" for number in range(300)}
    Recorder.report = lambda *_, **named: BatchReport([CallReport("framed", [Output("1", "framed")])] * 3)
"""
STOP_WHILE_LOADING = """
import os, signal

if "STOP_WHILE_LOADING" in os.environ:
    signal.raise_signal(signal.SIGTERM)
"""


@pytest.fixture(autouse=True)
def source(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (source := tmp_path / "receipts.py").write_text(CLASSES)
    return source


def ask(directory, *words, code=0, seconds=120):
    result = CliRunner().invoke(cli, [*words, "--dir", str(directory), "--timeout", str(seconds)])
    assert result.exit_code == code, result.output
    return result.output


def call(directory, *words, **options):
    return ask(directory, "objects", "call", "Event", "concert", *words, **options)


def repair(directory, *words, code=0):
    """In a process of its own, as it imports the service."""
    result = run_quorate("repair", str(directory), "--timeout", "0.1", *words)
    assert result.returncode == code, result.stdout + result.stderr
    return result.stdout + result.stderr


def test_a_call_and_a_timer_are_named_and_the_chosen_state_is_kept(start_cluster, source):
    cluster = start_cluster("--service", "receipts").wait_until_up()
    shop = cluster.directory
    ask(shop, "client", "add", "app", "--out", str(shop / "app"))
    call(shop, "sell")
    assert "no call" in ask(shop, "repair")
    call(shop, "issue_receipt")
    named = r"`Event.issue_receipt` on `concert` \(sequence number \d+\) stored different values in `receipts`"
    line = cluster.line(named)[0]
    call(shop, "plan", "_remind")
    cluster.line(r"the timer `Event._remind` on `concert` .* stored different values in `reminder`.*quorate repair")
    call(shop, "sell")
    cluster.line(r"`Event.sell` on `concert` .* may only have used")
    assert cluster.output.count("It is not deterministic") == 1
    call(shop, "plan", "_spin", "86400")
    assert line in ask(shop, "status", code=1)
    assert line in ask(shop, "doctor", "--bundle", "bundle.json", code=1)
    for_app = ask(shop / "app", "repair", code=1) + source.with_name("bundle.json").read_text()
    assert [word in for_app for word in ("issue_receipt", "concert", "example.org")] == [True, False, False]
    assert "repair DIR --from" in for_app
    assert "stop the cluster" in ask(shop, "repair", "--from", "2", code=2)
    cluster.end()

    source.write_text(CLASSES.replace("_spin", "_renamed"))
    assert "_spin" in repair(shop, "--from", "2", code=2)
    source.write_text(CLASSES.replace("sold", "tickets"))
    assert "may lose or misread" in repair(shop, "--from", "2", code=2)
    source.write_text(CLASSES.replace('make_msgid(domain="example.org")', "input()"))
    assert "input" in repair(shop, "--from", "2", code=2)
    assert not list(shop.glob("before-repair-*"))
    source.write_text(CLASSES.replace('make_msgid(domain="example.org")', '"corrected"'))
    outcome = json.loads(repair(shop, "--from", "2", "--json"))
    assert line in ask(shop / "before-repair-1", "repair", code=1, seconds=0.1)

    cluster = start_cluster(directory=shop).wait_until_up()
    assert "has changed" not in cluster.output
    shown = ask(shop, "objects", "show", "Event", "concert")
    for found in outcome["divergences"][:2]:
        assert found["values"]["2"][0].split("'")[-2] in shown
    shutil.copy(shop / "client" / "cluster.toml", shop / "app")
    assert call(shop / "app", "sell") == "3\n"
    call(shop, "issue_receipt")
    assert "corrected" in ask(shop, "objects", "show", "Event", "concert")
    assert "no call" in ask(shop, "repair")


@pytest.mark.parametrize(
    ("base", "is_killed"),
    [("Table", True), *(pytest.param(base, False, marks=pytest.mark.long) for base in ("Table", "Store"))],
)
def test_a_plain_service_is_repaired_beyond_a_checkpoint(start_cluster, source, base, is_killed):
    source.write_text(PLAIN.format(base=base, rows=base.lower()))
    cluster = start_cluster("--service", "receipts:Stamps").wait_until_up()
    shop, keys = cluster.directory, [b"key-%d" % number for number in range(140)]
    with quorate.connect_sync(shop) as client:
        for key in (b"stamp", *keys):
            client.invoke(key, timeout=scaled(30))
    cluster.line("the operation b'stamp' .* stored different values in b'stamp'")
    eventually(lambda: all(one["checkpoints"] for one in cluster.status()["replicas"]), "checkpoints")
    [found] = json.loads(ask(shop, "repair", "--json", code=1))["divergences"]
    if is_killed:
        cluster.kill_replica(1)
    cluster.end()
    said = repair(shop, "--from", "1")
    assert "executed again" in said or not is_killed

    start_cluster(directory=shop).wait_until_up()
    with quorate.connect_sync(shop) as client:
        stamp, *others = (client.invoke(b"get " + key, timeout=scaled(30)) for key in (b"stamp", *keys))
    assert (found["values"]["1"], set(others)) == ([f"b'stamp' = {stamp}"], {b"kept"})


def run(*words, code=0):
    result = run_quorate(*map(str, words))
    assert result.returncode == code, result.stdout + result.stderr
    return result.stdout + result.stderr


def diverge_and_correct(start_cluster, source, is_killed):
    cluster = start_cluster("--service", "receipts").wait_until_up()
    for method in ("sell", "issue_receipt", "sell"):
        call(cluster.directory, method)
    for replica in range(4 * is_killed):
        cluster.kill_replica(replica)
    cluster.destroy() if is_killed else cluster.end()
    source.write_text(CLASSES.replace('make_msgid(domain="example.org")', '"corrected"'))
    return cluster.directory


def test_a_backup_before_the_first_call_names_the_version_in_force(start_cluster, source):
    cluster = start_cluster("--service", "receipts", "--replicas", "1").wait_until_up()
    source.write_text(CLASSES.replace("+= 1", "+= 2"))
    made = json.loads(run("backup", cluster.directory, "first.backup", "--json"))
    assert made["class_version"] == cluster.status()["replicas"][0]["class_version"]
    assert made["class_version"] in made["class_sources"]


def test_a_repair_names_the_call_that_got_another_value(start_cluster, source):
    shop = diverge_and_correct(start_cluster, source, is_killed=True)
    warning = repair(shop, "--from", "0", code=7).partition("WARNING")[2]
    assert "for `Event.issue_receipt` on `concert`" in warning


@pytest.mark.parametrize("is_killed", [False, pytest.param(True, marks=pytest.mark.long)])
def test_members_who_keep_their_keys_repair_together(start_cluster, source, is_killed):
    shop = diverge_and_correct(start_cluster, source, is_killed)
    folders = [shop / f"replica-{at}" for at in range(4)]
    if is_killed:
        assert "issue_receipt" in run("backup", *folders, "0.backup", "--execute", code=7)
        shutil.copy("0.backup", "1.backup")
    else:
        assert "have diverged" in run("backup", *folders, "0.backup")
        run("backup", *reversed(folders), "1.backup")
    run("client", "prepare", "admin")
    found = "found", *(one.name for one in folders), "--admin", "admin", "--backup", "0.backup", "--keys", folders[0]
    assert "give --adopt" in run(*found, "--out", "next.toml", code=2)
    agreed = "--fingerprint", json.loads(run(*found, "--out", "next.toml", "--adopt", "--json"))["fingerprint"]
    for at in (0, 1):
        run("endorse", folders[at], "next.toml", "--backup", f"{at}.backup", *agreed)
    for folder in folders:
        run("restore", "0.backup", folder, "--cluster", "next.toml", *agreed)
    run("join", "admin", "next.toml", *agreed)
    shutil.rmtree(shop / "client")
    shutil.move("admin", shop / "client")

    start_cluster(directory=shop).wait_until_up()
    assert call(shop, "sell") == "3\n"
    assert "example.org" in ask(shop, "objects", "show", "Event", "concert")
    assert "was dropped" in ask(shop, "audit")


def test_a_call_that_differs_only_after_a_restart_is_named_and_keeps_its_value(start_cluster, source, monkeypatch):
    """With more replicas that takes a coarse clock, such as the seconds in a gzip header."""
    source.write_text(CLASSES + STOP_WHILE_LOADING)
    cluster = start_cluster("--service", "receipts", "--replicas", "1").wait_until_up()
    call(shop := cluster.directory, "issue_receipt")
    call(shop, "sell")
    stored = ask(shop, "objects", "show", "Event", "concert")
    cluster.end_without_checkpoint()
    cluster = start_cluster(directory=shop).wait_until_up()
    line = cluster.line(r"`Event.issue_receipt` on `concert` \(sequence number \d+\) had other results")[0]
    assert line in ask(shop, "repair", code=1)
    cluster.end()
    with monkeypatch.context() as patch:  # a stop before the replay must keep the saved state too
        patch.setenv("STOP_WHILE_LOADING", "1")
        assert run_quorate("replica", str(shop / "replica-0")).returncode == 0
    repair(shop, "--from", "0")
    start_cluster(directory=shop).wait_until_up()
    assert ask(shop, "objects", "show", "Event", "concert") == stored


def test_a_liar_stops_nothing_and_frames_nobody(start_cluster, source):
    source.write_text(PLAIN.format(base="Table", rows="table") + LIAR)
    cluster = start_cluster("--service", "receipts:Stamps").wait_until_up()
    ask(cluster.directory, "invoke", "key")
    assert "or a replica is faulty" in cluster.event("diverged")["text"]
    assert "kept" in ask(cluster.directory, "invoke", "get", "key")
    ask(cluster.directory, "invoke", "stamp")
    cluster.line("the operation b'stamp' .* in b'stamp'.* It is not deterministic")
    assert "framed" not in cluster.output + ask(cluster.directory, "status", code=1)


@pytest.mark.parametrize(
    ("words", "title"),
    [(["plan", "_spin"], "the timer `Event._spin`"), pytest.param(["match"], "`Event.match`", marks=pytest.mark.long)],
)
def test_a_call_that_never_returns_is_named_with_a_remedy_that_works(start_cluster, words, title):
    cluster = start_cluster("--service", "receipts", "--replicas", "1").wait_until_up()
    shop = cluster.directory
    call(shop, "sell")
    with Popen([sys.executable, "-m", "quorate", "objects", "call", str(shop), "Event", "concert", *words]) as caller:
        try:
            line = cluster.line(rf"{title} on `concert` \(sequence number (\d+)\) has not returned")
        finally:
            caller.kill()
    for command in ("status", "doctor"):
        assert line[0] in ask(shop, command, code=1, seconds=0.1)
    assert run_quorate("skip", str(shop), line[1]).returncode == 0
    cluster.end()
    start_cluster(directory=shop).wait_until_up()
    assert call(shop, "sell") == "2\n"
