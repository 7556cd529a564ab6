"""Four replicas with TLS at four sites, set up as the manual says, and watched by a real Prometheus.

`make sites-check` runs it, as root. The settings are the defaults. Only the alerts wait less than usual."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import pytest

from end_to_end.sites import DELAYS_MS, HOSTS, OWN_HOST, Sites
from support.needs import unavailable

DEPLOY = Path(__file__).parents[3] / "deploy"
QUORATE = (sys.executable, "-m", "quorate")
PROGRAMS = ("ip", "prometheus", "promtool", "vde_switch", "wirefilter")
COUNT = """
import os, select, sys, redis
gateway = redis.Redis("127.0.0.1", retry=None, socket_timeout=60)
while not select.select([sys.stdin], [], [], 0.01)[0]:
    os.write(1, b"%d " % gateway.incr("count"))
"""
"""Counts until its standard input closes. Any error ends it."""
pytestmark = [pytest.mark.processes, pytest.mark.long, pytest.mark.timeout(900)]


class Operator:
    """Works in the namespace with the bridge, where the gateway and Prometheus run too."""

    def __init__(self, sites: Sites, place: Path, helpers: Any) -> None:
        self.sites, self.place, self.eventually = sites, place, helpers.eventually
        self.replicas: dict[int, subprocess.Popen[bytes]] = {}

    def set_up(self) -> None:
        self.quorate("init", "shop", "--tls", *(f"--host={host}" for host in HOSTS))
        for name in ("client", *(f"replica-{number}" for number in range(4))):
            shutil.copytree(self.place / "shop" / name, self.place / name)
        self.sites.mount_small_disk(self.place / "replica-1" / "storage")
        for number in range(4):
            self.start_replica(number)
        self.sites.start("hub", *QUORATE, "gateway", "redis", "client", "--metrics", f"{OWN_HOST}:9710", "--wait", "90")
        rules = (DEPLOY / "prometheus/alerts.yml").read_text()
        (self.place / "alerts.yml").write_text(re.sub(r"for: \w+", "for: 3s", rules))
        targets = json.dumps([f"{host}:9710" for host in (*HOSTS, OWN_HOST)])
        settings = (DEPLOY / "prometheus/prometheus.yml").read_text().replace("15s", "2s")
        (self.place / "prometheus.yml").write_text(re.sub(r"targets: .*", f"targets: {targets}", settings))
        self.sites.start(
            "hub", "prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=series", "--log.level=error"
        )
        self.eventually(lambda: len(self.query("count_over_time(up[1m]) > 3 and up == 1") or ()) == 5, "scrapes", 120)

    def start_replica(self, number: int) -> None:
        words = ("replica", f"replica-{number}", "--metrics", f"{HOSTS[number]}:9710")
        self.replicas[number] = self.sites.start(number, *QUORATE, *words)

    def quorate(self, *words: str) -> str:
        done = self.sites.run(*QUORATE, *words)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def query(self, expression: str) -> list[dict[str, str]] | None:
        """The labels of each series; None: Prometheus does not answer."""
        done = self.sites.run("promtool", "query", "instant", "--format", "json", "http://127.0.0.1:9090", expression)
        return None if done.returncode else [series["metric"] for series in json.loads(done.stdout)]

    def alerts(self) -> set[tuple[str, str]]:
        """What fires, and for which host. What depends on the machine that tests is left out."""
        firing = self.query('ALERTS{alertstate="firing",alertname!~"Quorate(DiskSlow|DiskFillsUp|ViewsChange)"}') or []
        return {(each["alertname"], each.get("instance", "").partition(":")[0]) for each in firing}

    def doctor(self) -> str:
        """What has to be done now."""
        checks = json.loads(self.sites.run(*QUORATE, "doctor", "client", "--json").stdout)["checks"]
        return "\n".join(each["text"] for check in checks for each in check["findings"] if each["urgency"] == "now")

    def expect(self, finding: str, *alerts: tuple[str, str]) -> None:
        """Wait for exactly these alerts. The doctor has to say something like *finding*."""
        with suppress(AssertionError):
            self.eventually(lambda: self.alerts() == set(alerts), "the alerts", 60)
        firing, said = self.alerts(), self.doctor()
        print(f"alerts: {sorted(firing)}\ndoctor: {said}")
        assert firing == set(alerts), said
        assert re.search(finding, said)

    def await_health(self) -> None:
        self.eventually(lambda: not self.alerts() and not self.doctor(), "nothing to do", 150)


@pytest.fixture
def operator(tmp_path_factory: pytest.TempPathFactory, helpers: Any) -> Iterator[Operator]:
    if os.geteuid() != 0 or not all(map(shutil.which, PROGRAMS)):
        unavailable(f"this needs root, and {', '.join(PROGRAMS)}", "run `make sites-check` as root")
    place = tmp_path_factory.mktemp("sites")  # a short path, for the sockets in it
    with ExitStack() as stack:
        yield Operator(Sites(place, stack, helpers.eventually), place, helpers)


def look_at_the_dashboard(operator: Operator) -> None:
    for panel in json.loads((DEPLOY / "grafana/dashboard.json").read_text())["panels"]:
        for target in panel.get("targets", ()):
            query = target["expr"].replace('="$cluster"', '!=""').replace("$__rate_interval", "1m")
            operator.eventually(lambda query=query: operator.query(query), query)
    assert len(operator.query(f"quorate_link_round_trip_seconds > {2 * min(DELAYS_MS) / 1000}") or ()) == 12


def kill_a_replica(operator: Operator) -> None:
    operator.replicas[3].kill()
    operator.expect("replica 3 is unreachable", ("QuorateDown", HOSTS[3]), ("QuorateNoneMayFail", ""))
    operator.start_replica(3)


def cut_a_link(operator: Operator) -> None:
    operator.sites.ip(2, f"route add blackhole {HOSTS[3]}")
    operator.expect("the link between replicas 2 and 3 is down", *(("QuorateLinkDown", host) for host in HOSTS[2:]))
    operator.sites.ip(2, f"route delete blackhole {HOSTS[3]}")


def fill_a_disk(operator: Operator) -> None:
    def is_refused() -> object:  # the journal has some room of its own
        operator.quorate("invoke", "client", "mset", *("key", "x" * 100_000) * 4)
        return operator.query("quorate_storage_trouble == 1")

    filler = operator.place / "replica-1" / "storage" / "filler"
    with pytest.raises(OSError, match="No space left"):
        filler.write_bytes(bytes(shutil.disk_usage(filler.parent).total))
    operator.eventually(is_refused, "a write that the disk refuses", 180)
    own = (("QuorateDiskRefuses", HOSTS[1]), ("QuorateReplicaNotWorking", HOSTS[1]))
    operator.expect("replica 1.*No space left", *own, ("QuorateNoneMayFail", ""))
    assert operator.query('ALERTS{alertname="QuorateDiskFillsUp",replica="1"}')
    filler.unlink()


def restart_all_under_load(operator: Operator) -> None:
    def manage_services() -> bool:
        for number, process in list(operator.replicas.items()):
            if (wish := operator.place / f"restart-{number}").exists():
                wish.unlink()
                process.terminate()
                assert process.wait(60) == 0
                operator.start_replica(number)
        return rolling.poll() is not None

    counts, before = operator.place / "counts", set(operator.replicas.values())
    with counts.open("ab") as file:
        callers = [operator.sites.start("hub", sys.executable, "-c", COUNT, stdout=file) for _ in range(4)]
    operator.eventually(counts.read_text, "the first answer", 60)
    rolling = operator.sites.start("hub", *QUORATE, "rolling", "client", "--", "touch", "restart-{n}")
    operator.eventually(manage_services, "the end of the rolling restart", 300)
    assert rolling.returncode == 0
    assert before.isdisjoint(operator.replicas.values())
    for caller in callers:
        caller.communicate(timeout=60)
        assert caller.returncode == 0
    total = int(operator.quorate("invoke", "client", "get", "count"))
    assert sorted(map(int, counts.read_text().split())) == list(range(1, total + 1))
    print(f"rolling restart: {total} increments, each once")


def test_each_fault_is_named_and_a_rolling_restart_loses_nothing(operator: Operator) -> None:
    operator.set_up()
    operator.await_health()
    look_at_the_dashboard(operator)
    for step in (kill_a_replica, cut_a_link, fill_a_disk, restart_all_under_load):
        step(operator)
        operator.await_health()
