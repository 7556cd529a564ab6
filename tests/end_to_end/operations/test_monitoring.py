"""Metrics, probes, `quorate doctor` and monitors' keys, with real processes."""

from __future__ import annotations

import asyncio
import json
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

import quorate
from quorate.cli.main import cli
from quorate.messages.protocol import BackupAnswer
from quorate.redis.engine.operation import Pipeline, encode_command, encode_operation
from support.scraping import get, scrape, value

pytestmark = pytest.mark.processes

ROOT = Path(__file__).parents[3]
NAME = re.compile(r"(?<![\w:])quorate_\w+")


def ports_of(cluster: Any) -> list[int]:
    """Those that `quorate up` printed: the replicas', then the gateway's."""
    return [int(port) for port in re.findall(r"http://127\.0\.0\.1:(\d+)", cluster.line("^/metrics").string)]


def doctor(directory: Path, *options: str) -> dict[str, Any]:
    """The document of `quorate doctor`, with its checks by name."""
    result = CliRunner().invoke(cli, ["doctor", str(directory), "--json", *options], catch_exceptions=False)
    document = json.loads(result.stdout)
    assert document["exit_code"] == result.exit_code
    return {check["name"]: check for check in document["checks"]} | document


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
    tables = (ROOT / "docs/reference/metrics.md").read_text().partition("## Metrics")[2].partition("\n## ")[0]
    listed = {name for row in re.findall(r"^\| (`.*?) \|", tables, re.MULTILINE) for name in re.findall(r"`(\w+)", row)}
    families = {re.sub("^quorate_|_(bucket|count|sum)$", "", name) for name in scraped}
    assert listed | {"turns_total", "native_turns_total"} == families | {"turns_total", "native_turns_total"}


def test_a_scrape_and_the_doctor_show_work_and_failures(start_cluster: Any, helpers: Any) -> None:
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

    found = doctor(cluster.directory, "--timeout", "20")
    assert {check["name"] for check in found["checks"] if check["answer"] == "no"} <= {"disks"}  # they may be busy
    assert (found["progress"]["answer"], found["states"]["answer"]) == ("yes", "yes")
    assert [(link["up"], link["round_trip_seconds"] is None) for link in found["links"]] == [(True, False)] * 12

    cluster.kill_replica(3)
    helpers.eventually(lambda: value(replicas[1], "quorate_link_up", peer="3") == 0, "the link is down")
    assert (value(replicas[1], "quorate_link_up", peer="2"), value(replicas[1], "quorate_working")) == (1, 1)

    cluster.kill_replica(2)
    left = [*replicas[:2], gateway]
    helpers.eventually(lambda: all(get(port, "/readyz")[0] == 503 for port in left), "nobody is ready")
    assert [get(port, "/livez")[0] for port in left] == [200] * 3
    assert cluster.end() == 0


@pytest.mark.long
@pytest.mark.parametrize("service", ["redis", "files"])
def test_certificates_that_end_or_are_refused_show(start_cluster: Any, helpers: Any, service: str) -> None:
    cluster = start_cluster("--tls", "--service", service, "--replicas", "1", with_metrics=True).wait_until_up()
    replica, gateway = ports_of(cluster)
    ends = "quorate_certificate_expiry_timestamp_seconds"
    assert value(gateway, ends, certificate="cluster") == pytest.approx(value(replica, ends), abs=3600)

    for port, path in ((gateway, "client"), (replica, "replica-0")):
        file = cluster.directory / path / "tls.pem"
        whole = file.read_bytes()
        assert value(port, "quorate_certificate_refused") == 0
        file.write_text("damaged")
        helpers.eventually(lambda port=port: value(port, "quorate_certificate_refused") == 1, "it is refused")
        if port == replica:
            [finding] = doctor(cluster.directory, "--timeout", "20")["certificates"]["findings"]
            assert "replica 0 would not start again" in finding["text"]
        file.write_bytes(whole)
        helpers.eventually(lambda port=port: value(port, "quorate_certificate_refused") == 0, "it is taken")


@pytest.mark.long
def test_the_nfs_gateway_has_metrics(start_cluster: Any, helpers: Any) -> None:
    cluster = start_cluster("--service", "files", "--replicas", "1", with_metrics=True).wait_until_up()
    _, gateway = ports_of(cluster)
    assert value(gateway, "quorate_gateway_commands_total", protocol="nfs") == 0
    assert get(gateway, "/readyz")[0] == 200


@pytest.mark.long
def test_the_doctor_checks_a_backup_and_names_a_replica_that_is_down(
    start_cluster: Any, helpers: Any, tmp_path: Path
) -> None:
    cluster, backup = start_cluster(with_redis=False).wait_until_up(), tmp_path / "shop.backup"
    assert helpers.quorate("backup", str(cluster.directory), str(backup)).returncode == 0
    found = doctor(cluster.directory, "--backup", str(backup))
    assert (found["restore"]["answer"], found["states"]["answer"]) == ("yes", "yes")
    backup.write_bytes(backup.read_bytes()[:-9])
    assert doctor(cluster.directory, "--backup", str(backup))["restore"]["answer"] == "no"

    cluster.kill_replica(0)
    found = doctor(cluster.directory, "--bundle", str(tmp_path / "bundle.json"))
    assert (found["exit_code"], found["faults_left"], found["progress"]["answer"]) == (1, 0, "yes")
    assert "replica-0 does not run; its votes are intact" in found["replicas"]["findings"][1]["text"]
    assert json.loads((tmp_path / "bundle.json").read_text())["status"]["replicas"][0]["reachable"] is False


async def refused_to(monitor: Path, replica_files: list[Path]) -> None:
    read, write = (encode_operation(Pipeline(0, 2, encode_command(words))) for words in ([b"DBSIZE"], [b"FLUSHALL"]))
    async with quorate.connect(monitor, wait_seconds=20) as client:
        asked = [client.query(read, 3), client.invoke(write, 3), asyncio.wait_for(client.access.rows(), 3)]
        asked += [asyncio.wait_for(client.ask_one(0, read), 3), asyncio.wait_for(client.until_changed(read, b""), 3)]
        for outcome in await asyncio.gather(*asked, return_exceptions=True):
            assert outcome is None or isinstance(outcome, quorate.RequestFailed | TimeoutError), outcome
        assert (await client.fetch_backup(0, 1, 0, (), 20)).answer == BackupAnswer.NO_ADMINISTRATOR
        assert (await client.inspect(0, 20))["view"] == 0
        for file in replica_files:
            file.write_text("")
        await asyncio.sleep(1.1)
        with pytest.raises(quorate.RequestTimeout):
            await client.inspect(0, 1)


@pytest.mark.long
@pytest.mark.parametrize("options", [(), ("--tls",)], ids=["tcp", "tls"])
def test_a_monitor_sees_the_status_and_no_data(
    start_cluster: Any, helpers: Any, tmp_path: Path, options: tuple[str, ...]
) -> None:
    cluster, monitor = start_cluster(*options).wait_until_up(), tmp_path / "nagios"
    with cluster.redis() as client:
        client.set("secret", "value")
        added = helpers.quorate("client", "add", str(cluster.directory), "nagios", "--out", str(monitor), "--monitor")
        assert added.returncode == 0, added.stderr
        helpers.eventually(lambda: helpers.status(monitor)["healthy"], "the monitor is let in")
        assert doctor(monitor)["progress"]["answer"] == "unknown"

        asyncio.run(refused_to(monitor, [cluster.directory / f"replica-{n}" / "monitors" for n in range(4)]))

        assert client.get("secret") == b"value"
    assert helpers.status(monitor)["is_refused"]
