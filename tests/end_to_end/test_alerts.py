"""Four replicas with TLS, each in a network namespace, watched by a real Prometheus with the shipped rules.

It needs root, `ip`, and `prometheus` with `promtool`. Only the rules' waiting times are shortened."""

from __future__ import annotations

import json
import os
import re
import resource
import secrets
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import pytest

DEPLOY = Path(__file__).parents[2] / "deploy"
QUORATE = (sys.executable, "-m", "quorate")
HOSTS = [f"10.99.0.{number + 1}" for number in range(4)]
OWN_HOST = "10.99.0.9"
"""Of the namespace with the bridge, where the gateway, Prometheus and the commands run."""
pytestmark = [pytest.mark.processes, pytest.mark.long]


class Sites:
    """The namespaces and their processes. Nothing of it touches the machine's own network."""

    def __init__(self, place: Path, stack: ExitStack) -> None:
        self._place, self._stack = place, stack
        self._prefix = f"quorate-{secrets.token_hex(3)}"
        for name in ("hub", *range(4)):
            if subprocess.run(["ip", "netns", "add", f"{self._prefix}-{name}"], check=False).returncode:
                pytest.skip("network namespaces cannot be made here")
            stack.callback(subprocess.run, ["ip", "netns", "delete", f"{self._prefix}-{name}"], check=True)
            self.ip(name, "link set lo up")
        self.ip("hub", "link add switch up type bridge")
        self.ip("hub", f"address add {OWN_HOST}/24 dev switch")
        for number, host in enumerate(HOSTS):
            self.ip("hub", f"link add port{number} type veth peer name eth0 netns {self._prefix}-{number}")
            self.ip("hub", f"link set port{number} master switch up")
            self.ip(number, f"address add {host}/24 dev eth0")
            self.ip(number, "link set eth0 up")

    def ip(self, site: object, words: str) -> None:
        subprocess.run(["ip", "-netns", f"{self._prefix}-{site}", *words.split()], check=True)

    def start(self, site: object, *words: str) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(["ip", "netns", "exec", f"{self._prefix}-{site}", *words], cwd=self._place)
        self._stack.callback(process.wait)
        self._stack.callback(process.kill)
        return process

    def start_replica(self, number: int) -> subprocess.Popen[bytes]:
        options = ("--metrics", f"{HOSTS[number]}:9710", "--log-level", "info")
        return self.start(number, *QUORATE, "replica", f"shop/replica-{number}", *options)

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        command = ["ip", "netns", "exec", f"{self._prefix}-hub", *words]
        return subprocess.run(command, cwd=self._place, capture_output=True, text=True, timeout=120, check=False)

    def query(self, expression: str) -> list[dict[str, str]] | None:
        """The labels of each series; None: Prometheus does not answer."""
        done = self.run("promtool", "query", "instant", "--format", "json", "http://127.0.0.1:9090", expression)
        return None if done.returncode else [series["metric"] for series in json.loads(done.stdout)]

    def alerts(self) -> set[tuple[str, str]]:
        """What fires, and for which host. The disk of the machine that tests is left out."""
        firing = self.query('ALERTS{alertstate="firing",alertname!~"QuorateDisk(Slow|FillsUp)"}') or []
        return {(each["alertname"], each.get("instance", "").partition(":")[0]) for each in firing}

    def doctor(self) -> str:
        """What has to be done now."""
        checks = json.loads(self.run(*QUORATE, "doctor", "shop", "--json").stdout)["checks"]
        return "\n".join(each["text"] for check in checks for each in check["findings"] if each["urgency"] == "now")


@pytest.fixture
def sites(tmp_path: Path) -> Iterator[Sites]:
    if os.geteuid() != 0 or not all(map(shutil.which, ("ip", "prometheus", "promtool"))):
        pytest.skip("this needs root, ip, prometheus and promtool")
    rules = (DEPLOY / "prometheus/alerts.yml").read_text()
    (tmp_path / "alerts.yml").write_text(re.sub(r"for: \w+", "for: 3s", rules))
    targets = json.dumps([f"{host}:9710" for host in (*HOSTS, OWN_HOST)])
    settings = (DEPLOY / "prometheus/prometheus.yml").read_text().replace("15s", "1s")
    (tmp_path / "prometheus.yml").write_text(re.sub(r"targets: .*", f"targets: {targets}", settings))
    with ExitStack() as stack:
        yield Sites(tmp_path, stack)


def test_each_fault_raises_its_alert_and_the_doctor_names_it(sites: Sites, helpers: Any, tmp_path: Path) -> None:
    def until(*alerts: tuple[str, str]) -> None:
        with suppress(AssertionError):
            helpers.eventually(lambda: sites.alerts() == set(alerts), "the alerts", 60)
        assert sites.alerts() == set(alerts), sites.doctor()

    def mended() -> None:
        helpers.eventually(lambda: not sites.doctor(), "nothing to do", 90)
        until()

    assert sites.run(*QUORATE, "init", "shop", "--tls", *(f"--host={host}" for host in HOSTS)).returncode == 0
    for file in tmp_path.glob("shop/*/cluster.toml"):  # a busy machine must not add a view change to the faults
        text = re.sub(r"(?m)^slow_primary_factor = .*", "slow_primary_factor = 0", file.read_text())
        file.write_text(re.sub(r"(?m)^view_change_timeout_ms = .*", "view_change_timeout_ms = 20000", text))
    replicas = [sites.start_replica(number) for number in range(4)]
    sites.start("hub", *QUORATE, "gateway", "redis", "shop", "--metrics", f"{OWN_HOST}:9710", "--wait", "90")
    sites.start(
        "hub", "prometheus", *("--config.file=prometheus.yml", "--storage.tsdb.path=series", "--log.level=error")
    )
    helpers.eventually(lambda: len(sites.query("count_over_time(up[1m]) > 3 and up == 1") or ()) == 5, "scrapes", 90)
    mended()
    for panel in json.loads((DEPLOY / "grafana/dashboard.json").read_text())["panels"]:
        for target in panel.get("targets", ()):
            query = target["expr"].replace('="$cluster"', '!=""').replace("$__rate_interval", "1m")
            helpers.eventually(lambda query=query: sites.query(query), query)

    replicas[3].kill()
    until(("QuorateDown", HOSTS[3]), ("QuorateNoneMayFail", ""))
    assert "replica 3 is unreachable" in sites.doctor()
    replicas[3] = sites.start_replica(3)
    mended()

    sites.ip(2, f"route add blackhole {HOSTS[3]}")
    until(("QuorateLinkDown", HOSTS[2]), ("QuorateLinkDown", HOSTS[3]))
    assert "the link between replicas 2 and 3 is down" in sites.doctor()
    sites.ip(2, f"route delete blackhole {HOSTS[3]}")
    mended()

    limits = resource.prlimit(replicas[1].pid, resource.RLIMIT_FSIZE)
    resource.prlimit(replicas[1].pid, resource.RLIMIT_FSIZE, (1024, limits[1]))
    assert sites.run(*QUORATE, "invoke", "shop", "set", "a", "b").returncode == 0
    until(("QuorateDiskRefuses", HOSTS[1]), ("QuorateReplicaNotWorking", HOSTS[1]), ("QuorateNoneMayFail", ""))
    assert re.search("replica 1: .* cannot be written", sites.doctor())
    resource.prlimit(replicas[1].pid, resource.RLIMIT_FSIZE, limits)
    mended()
