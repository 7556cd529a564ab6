"""Metrics and probes of real processes, and the alert rules and the dashboard that rest on them."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest

from monitor.scraping import get, scrape, value

pytestmark = pytest.mark.processes

ROOT = Path(__file__).parents[2]
NAME = re.compile(r"(?<![\w:])quorate_\w+")


def ports_of(cluster: Any) -> list[int]:
    """Those that `quorate up` printed: the replicas', then the gateway's."""
    return [int(port) for port in re.findall(r"http://127\.0\.0\.1:(\d+)", cluster.line("^/metrics").string)]


def names_in_use() -> dict[str, set[str]]:
    """The metrics that each shipped file names."""
    dashboard = json.loads((ROOT / "deploy/grafana/dashboard.json").read_text())
    queries = [target["expr"] for panel in dashboard["panels"] for target in panel.get("targets", ())]
    return {
        "dashboard": set(NAME.findall(" ".join(queries))),
        "alerts": set(NAME.findall((ROOT / "deploy/prometheus/alerts.yml").read_text())),
    }


def check_names(ports: list[int]) -> None:
    """Whatever is used or documented is scraped, and whatever is scraped is documented."""
    scraped = {sample.name for port in ports for sample in scrape(port) if sample.name.startswith("quorate_")}
    for file, names in names_in_use().items():
        assert len(names) > 10
        assert names - scraped == set(), file
    tables = (ROOT / "docs/operations/monitoring.md").read_text().partition("## Metrics")[2].partition("\n## ")[0]
    listed = {name for row in re.findall(r"^\| (`.*?) \|", tables, re.MULTILINE) for name in re.findall(r"`(\w+)", row)}
    families = {re.sub("^quorate_|_(bucket|count|sum)$", "", name) for name in scraped}
    assert listed | {"turns_total", "native_turns_total"} == families | {"turns_total", "native_turns_total"}


def test_a_scrape_shows_work_and_failures(start_cluster: Any, helpers: Any) -> None:
    cluster = start_cluster("--tls", with_metrics=True).wait_until_up()
    *replicas, gateway = ports = ports_of(cluster)
    helpers.eventually(lambda: all(get(port, "/readyz") == (200, "ok\n") for port in ports), "all are ready")
    with cluster.redis() as client:
        for number in range(20):
            client.set("secret-key", number)

    helpers.eventually(lambda: value(gateway, "quorate_gateway_commands_total") >= 20, "the commands are counted")
    helpers.eventually(lambda: value(replicas[1], "quorate_sequence_number", replica="1") >= 20, "and the batches")
    helpers.eventually(lambda: value(replicas[1], "quorate_disk_sync_seconds"), "the disk is measured")
    check_names(ports)
    for port in (replicas[0], gateway):
        text = get(port, "/metrics")[1]
        assert "secret-key" not in text
        assert "127.0.0.1" not in text
        if shutil.which("promtool"):
            subprocess.run(["promtool", "check", "metrics"], input=text, text=True, check=True, timeout=60)

    cluster.kill_replica(3)
    helpers.eventually(lambda: value(replicas[1], "quorate_link_up", peer="3") == 0, "the link is down")
    assert (value(replicas[1], "quorate_link_up", peer="2"), value(replicas[1], "quorate_working")) == (1, 1)

    cluster.kill_replica(2)
    left = [*replicas[:2], gateway]
    helpers.eventually(lambda: all(get(port, "/readyz")[0] == 503 for port in left), "nobody is ready")
    assert [get(port, "/livez")[0] for port in left] == [200] * 3
    assert cluster.end() == 0


@pytest.mark.long
def test_the_nfs_gateway_has_metrics(start_cluster: Any, helpers: Any) -> None:
    cluster = start_cluster("--service", "files", "--replicas", "1", with_metrics=True).wait_until_up()
    _, gateway = ports_of(cluster)
    assert value(gateway, "quorate_gateway_commands_total", protocol="nfs") == 0
    assert get(gateway, "/readyz")[0] == 200
