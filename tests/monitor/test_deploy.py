"""The files in deploy/."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import click
import pytest
import yaml

from quorate.cli.main import cli
from quorate.folders.folder import load_client, load_replica
from quorate.gateways.passwords import read_password
from support.needs import need_root, unavailable

ROOT = Path(__file__).parents[2]
DEPLOY = ROOT / "deploy"


def tool(*command: object) -> str:
    """What a tool prints, which has to succeed."""
    if shutil.which(str(command[0])) is None:
        unavailable(f"{command[0]} is not installed", "run `make deploy-check`")
    done = subprocess.run(list(map(str, command)), capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


@pytest.mark.long
def test_the_alerts_pass_their_tests() -> None:
    tool("promtool", "check", "config", DEPLOY / "prometheus/prometheus.yml")
    tool("promtool", "test", "rules", DEPLOY / "prometheus/alerts_test.yml")


def test_every_alert_has_a_test_and_a_remedy() -> None:
    alerts = set(re.findall(r"- alert: (\w+)", (DEPLOY / "prometheus/alerts.yml").read_text()))
    tests = (DEPLOY / "prometheus/alerts_test.yml").read_text()
    assert set(re.findall(r"alertname: (\w+)\n +exp_alerts", tests)) == alerts
    assert set(re.findall(r"`(Quorate[A-Z]\w+)`", (ROOT / "docs/operations/monitoring.md").read_text())) == alerts


@pytest.mark.long
@pytest.mark.parametrize("name", sorted(unit.name for unit in (DEPLOY / "systemd").glob("*.service")))
def test_systemd_accepts_the_units_and_finds_them_confined(name: str, tmp_path: Path) -> None:
    unit = tmp_path / name.replace("@", "@0")
    text = (DEPLOY / "systemd" / name).read_text()
    unit.write_text(text.replace("/opt/quorate/bin/quorate", sys.executable))  # it checks that the program is there
    timers = [shutil.copy(timer, tmp_path) for timer in (DEPLOY / "systemd").glob(f"{unit.stem}.timer")]
    assert unit.stem not in tool("systemd-analyze", "verify", unit, *timers)
    if name not in ("quorate-mount@.service", "quorate-nfs@.service"):  # a sandbox would hide their mounts
        tool("systemd-analyze", "security", "--offline=true", "--threshold=25", unit)


@pytest.mark.long
def test_compose_accepts_its_file(tmp_path) -> None:
    file = DEPLOY / "container/compose.yaml"
    if tool("docker-compose", "version", "--short").startswith("1."):  # Debian 12's, which knows no project name
        file = Path(shutil.copy(file, tmp_path))
        file.write_text(file.read_text().replace("\nname: quorate\n", "\n"))
    tool("docker-compose", "--file", file, "--project-directory", DEPLOY / "container", "config", "--quiet")


@pytest.mark.long
@pytest.mark.parametrize("name", ["quorate.yaml", "backup.yaml"])
def test_the_manifests_fit_the_schemas_of_kubernetes(name: str) -> None:
    tool(ROOT / ".venv/generators/bin/kubernetes-validate", "--strict", DEPLOY / "kubernetes" / name)


def test_every_command_line_in_the_files_is_understood() -> None:
    services = yaml.safe_load((DEPLOY / "container/compose.yaml").read_text())["services"]
    *_, stateful_set = yaml.safe_load_all((DEPLOY / "kubernetes/quorate.yaml").read_text())
    lines = [services[name]["command"] for name in ("replica-3", "gateway")]
    lines.append(stateful_set["spec"]["template"]["spec"]["containers"][0]["args"])
    for unit in (DEPLOY / "systemd").glob("*.service"):
        [line] = re.findall(r"^ExecStart=\S+ (.*)", unit.read_text(), re.MULTILINE)
        lines.append(re.sub(r"\$\{\w+\}", "127.0.0.1:1", line.replace("${KEEP}", "7").replace("$OPTIONS", "")).split())
    for words in lines:
        command: Any = cli
        while isinstance(command, click.Group):
            command, words = command.get_command(click.Context(command), words[0]), words[1:]
        command.make_context("quorate", list(words))


@pytest.mark.long
def test_compose_gives_each_member_its_own_folder_once(tmp_path: Path) -> None:
    need_root()
    services = yaml.safe_load((DEPLOY / "container/compose.yaml").read_text())["services"]
    init = services["init"]
    for volume in init["volumes"]:
        (tmp_path / volume.partition(":/")[2]).mkdir(parents=True)
    script = re.sub(r" /(cluster|members)", rf" {tmp_path}/\1", init["command"][0].replace("$$", "$"))
    script = script.replace("quorate init", f"{sys.executable} -m quorate init")
    tool(*init["entrypoint"], script)
    assert [load_replica(tmp_path / f"members/replica-{n}").replica_id for n in range(4)] == [0, 1, 2, 3]
    gateway = tmp_path / "members" / services["gateway"]["volumes"][0].partition(":")[0]
    (key_pair, configuration), password = load_client(gateway), read_password(gateway)
    assert [one.is_administrator for one in configuration.grants() if one.public_key == key_pair.public_key] == [False]
    assert len(password) == 32

    (tmp_path / "members/replica-1/private.key").unlink()
    tool(*init["entrypoint"], script)
    assert not (tmp_path / "members/replica-1/private.key").exists()
    assert read_password(gateway) == password


def test_both_units_of_a_replica_differ_only_in_folder_and_port() -> None:
    plain, template = ((DEPLOY / f"systemd/quorate-replica{at}.service").read_text() for at in ("", "@"))
    assert plain.splitlines()[1:] == re.sub("[- ]%i", "", template).replace("%i", "0").splitlines()[1:]
