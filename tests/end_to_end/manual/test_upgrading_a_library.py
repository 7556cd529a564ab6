"""The manual's procedure for upgrading a library works on a busy cluster, and a wrong release is named everywhere."""

import json
import re
import signal
import subprocess
import sys
import threading
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

import quorate
from quorate.config import new_settings
from quorate.errors import RequestFailed
from quorate.folders.creation import create_cluster
from quorate.local.addresses import LOOPBACK, free_ports
from quorate.persistence.conditions import CONDITIONS_FILE
from support.clusters import eventually, run_quorate
from support.deadlines import scaled
from support.samples import long_except

pytestmark = [pytest.mark.processes, pytest.mark.slow]

MANUAL = (Path(__file__).parents[3] / "docs/operations/cluster.md").read_text()
STEPS = re.findall(r"^\d\. (.*)", MANUAL.partition("## Changing the service's code")[2], flags=re.MULTILINE)
TILL = """
import quorate, tariff

@quorate.replicated
class Till:
    fees: int = 0

    def charge(self) -> int:
        self.fees += tariff.FEE
        return tariff.FEE

    def cycle(self) -> None:
        self.charge()
        quorate.call_later(0.05, self.cycle)
"""


def library(fee):
    """Return the PYTHONPATH under which `tariff` has the release *fee*.0, and requires `rates`."""
    site = Path(f"../{fee}/site-packages").resolve()
    for name, more in (("tariff", "Requires-Dist: Rates>=1\nRequires-Dist: pytest; extra == 'test'\n"), ("rates", "")):
        release = f"{fee}.0" if more else "1.0"
        (info := site / f"{name}-{release}.dist-info").mkdir(parents=True, exist_ok=True)
        (info / "METADATA").write_text(f"Name: {name}\nVersion: {release}\n{more}")
        (info / "top_level.txt").write_text(name)
    (site / "tariff.py").write_text(f"FEE = {fee}\n")
    return str(site)


def run(command, codes=(0,)):
    done = run_quorate(*command.split(), seconds=120)
    assert done.returncode in codes, done.stdout + done.stderr
    return done.stdout + done.stderr


def call(method):
    return json.loads(run(f"objects call c Till main {method} --timeout {scaled(30)}") or "null")


class Site:
    def __init__(self, helpers, monkeypatch):
        self.helpers, self.monkeypatch, self.replicas = helpers, monkeypatch, []

    def create(self, count, source=TILL, **settings):
        Path("till.py").write_text(source)
        self.install(1)
        addresses = [(LOOPBACK, port) for port in free_ports(count)]
        create_cluster(Path("c"), addresses, "till", new_settings(**settings))

    def install(self, fee):
        self.monkeypatch.setenv("PYTHONPATH", library(fee))

    def start(self, *fees):
        """Start a replica with each of these releases."""
        self.replicas = []
        for number, fee in enumerate(fees):
            self.install(fee)
            with Path(f"{number}.log").open("wb") as log:
                command = [sys.executable, "-m", "quorate", "replica", f"c/replica-{number}"]
                self.replicas.append(subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log))
        self.helpers.background += self.replicas

    def wait_until_healthy(self):
        eventually(lambda: self.helpers.status(Path("c"))["healthy"], "a healthy cluster", 60)

    def stop(self, number=signal.SIGTERM):
        """Signal all replicas, and return the last line of each log."""
        for replica in self.replicas:
            replica.send_signal(number)
        for replica in self.replicas:
            replica.wait(scaled(60))
        return [Path(f"{one}.log").read_text().splitlines()[-1] for one in range(len(self.replicas))]


@pytest.fixture
def site(helpers, tmp_path, monkeypatch):
    (tmp_path / "site").mkdir()
    monkeypatch.chdir(tmp_path / "site")
    return Site(helpers, monkeypatch)


@contextmanager
def busy_client():
    has_answer, is_over = threading.Event(), threading.Event()

    def work():
        with quorate.connect_sync("c/client", wait_seconds=scaled(60)) as cluster:
            while not is_over.is_set():
                with suppress(RequestFailed):
                    cluster.open(quorate.Counter, "busy", timeout=1).add()
                    has_answer.set()

    (thread := threading.Thread(target=work)).start()
    try:
        assert has_answer.wait(scaled(60))
        yield
    finally:
        is_over.set()
        thread.join()


@pytest.mark.parametrize("stops", long_except([2, 20], [2]))
def test_a_library_is_upgraded_as_printed_while_a_timer_and_a_client_run(site, stops):
    stop, check, install = STEPS
    assert (stop.split()[:3], install.split()[:1]) == (["Stop", "all", "replicas"], ["Install"])
    stop_signal, clean = signal.Signals[re.search(r"SIG\w+", stop)[0]], re.search("`(.*)`", check)[1]
    site.create(4)
    site.start(*[fee := 1] * 4)
    call("cycle")
    while stops or fee == 1:
        site.wait_until_healthy()
        with busy_client():
            lines = site.stop(stop_signal)
        print(*lines, sep="\n")
        assert all(line.endswith(clean) or re.search(r" batches_to_replay=\d+ why=", line) for line in lines)
        fee, stops = fee + all(line.endswith(clean) for line in lines), max(0, stops - 1)
        site.start(*[fee] * 4)
        assert call("charge") == fee
    site.wait_until_healthy()


def test_status_and_doctor_name_a_difference_that_stops_nothing(site):
    site.create(2)
    site.start(1, 2)
    site.wait_until_healthy()
    said = "the releases of tariff differ: 1.0 at replica 0; 2.0 at replica 1"
    assert said in run(f"status c --timeout {scaled(30)}", codes=(0, 1))
    assert f"soon: {said}" in run(f"doctor c --timeout {scaled(30)}", codes=(1, 3))
    assert site.helpers.status(Path("c"))["replicas"][1]["libraries"] == {"tariff": "2.0", "rates": "1.0"}


def test_the_replay_check_restore_and_history_name_the_release_that_is_needed(site):
    site.create(1, TILL.replace(", tariff", ""), history_bytes=1 << 24, checkpoint_interval=16)
    site.start(1)
    run(f"backup c backups --incremental --timeout {scaled(30)}")
    Path("till.py").write_text(TILL)
    run(f"upgrade c till --timeout {scaled(30)}")
    assert site.helpers.status(Path("c"))["replicas"][0]["last_executed"] % 16 == 0
    (conditions,) = Path("c/replica-0").rglob(CONDITIONS_FILE)
    eventually(lambda: b"tariff" in conditions.read_bytes(), "the record of the new version's library")
    call("charge")
    last = json.loads(run("backup c backups --incremental --json"))["sequence_number"]
    call("charge")
    site.stop(signal.SIGKILL)

    site.start(2)
    eventually(lambda: "the library tariff (was 1.0, is 2.0)" in run("status c", codes=(0, 1)), "the replay check")
    assert "could not be executed" in site.stop()[0]
    needed = "tariff 1.0 (here: 2.0)"
    assert f"the replicas ran {needed}" in run("restore backups whole --keys c")
    assert f"ran; the replicas ran {needed}" in run(f"restore backups moment --keys c --before {last}", codes=(1,))
    assert f"ran; the replicas ran {needed}" in run("history backups --keys c --yes", codes=(1,))
    run("backup c/replica-0 folder.backup")
    assert f"the replicas ran {needed}" in run("restore folder.backup copy --keys c", codes=(2,))


def test_a_replay_under_another_release_needs_a_yes_even_if_it_reaches_the_signed_state(site):
    source = TILL.replace("-> int", "-> None").replace("return tariff.FEE", "")
    site.create(1, f"{source}\n    def wipe(self) -> None:\n        self.fees = 0\n", history_bytes=1 << 24)
    site.start(1)
    back_up = f"backup c backups --incremental --json --timeout {scaled(30)}"
    run(back_up)
    call("charge")
    call("wipe")
    run(back_up)
    wipe = json.loads(run_quorate("history", "backups", "--keys", "c", "--grep", "wipe", "--json", seconds=120).stdout)
    assert "other_libraries" not in wipe
    site.stop()

    site.start(2)
    said = "the replicas ran tariff 1.0 (here: 2.0)"
    for command in (
        f"restore backups past --before {wipe['position'].partition('.')[0]}",
        "history backups --grep wipe",
    ):
        refusal = run(f"{command} --keys c", codes=(1,))
        assert f"as {said}" in refusal
        assert refusal.rstrip().endswith("--yes")
        done = run_quorate(*command.split(), "--keys", "c", "--yes", "--json", seconds=120)
        assert (done.returncode, json.loads(done.stdout)["other_libraries"]) == (0, said)

    call("charge")
    last = json.loads(run(back_up))["sequence_number"]
    site.install(1)
    refusal = run(f"restore backups across --keys c --before {last}", codes=(1,))
    assert "changed tariff from 1.0 to 2.0" in refusal
    assert "use the versions" not in refusal


def test_a_starting_replica_names_an_earlier_version_that_no_longer_loads(site):
    site.create(1)
    site.start(1)
    call("charge")
    migration = '\n    @quorate.migration("cents")\n    def upgrade(self, old: dict) -> None:\n'
    migration += '        self.fees = 100 * old["fees"]\n'
    for source in (f"{TILL}{migration}\nassert tariff.FEE == 1\n", TILL):
        Path("till.py").write_text(source)
        run(f"upgrade c till --yes --timeout {scaled(30)}")
    site.stop()

    site.start(2)
    said = "It ran tariff 1.0 (here: 2.0) before"
    eventually(lambda: said in run("status c", codes=(0, 1)), "the problem", 60)
    assert re.search(f"now: .*{re.escape(said)}", run(f"doctor c --timeout {scaled(30)}", codes=(1,)))
    site.stop()
    site.start(1)
    site.wait_until_healthy()
    assert call("charge") == 1
