"""What founders agree on: the code, and the organisations."""

import json
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from quorate.cli.main import cli
from quorate.errors import ConfigurationError
from quorate.folders.folder import load_replica
from quorate.local.addresses import free_ports
from quorate.objects.code.archive import Archive, version_of
from quorate.objects.code.sources import join
from quorate.runtime.disk.durability import find

SOURCE = b"import quorate, fees\n@quorate.replicated\nclass Tariff:\n    fee: int = fees.FEE\n"
FOUND = "found replica --admin a --admin b --approvals 2 --service tariff"


def run(line, code=0):
    result = CliRunner().invoke(cli, line.split())
    for name in ("tariff", "fees"):
        sys.modules.pop(name, None)
    assert result.exit_code == code, (result.output, result.exception)
    return json.loads(result.stdout) if "--json" in line else result.output


@pytest.fixture(autouse=True)
def founders(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("tariff.py").write_bytes(SOURCE)
    Path("fees.py").write_bytes(b"FEE = 1\n")
    Path("tariff.versions").touch()  # nothing can be staged, as if `found` ran on another machine
    monkeypatch.syspath_prepend(tmp_path)
    for line in ("member prepare replica --address 127.0.0.1:7200 --name a", "client prepare a", "client prepare b"):
        run(line)


def test_the_fingerprint_covers_the_code_but_not_its_line_endings():
    first = run(f"{FOUND} --json")
    Path("fees.py").write_bytes(windows := b"\xef\xbb\xbfFEE = 1\r\n")
    assert run(f"{FOUND} --json --out same.toml") == first
    of_older_release = join(SOURCE, {"fees.py": windows})
    assert Archive(Path("tariff.py").absolute()).find(version_of(of_older_release)) == of_older_release
    Path("fees.py").write_bytes(b"FEE = 50\n")
    assert run(f"{FOUND} --json --out other.toml")["fingerprint"] != first["fingerprint"]


@pytest.mark.parametrize("line", [FOUND, "init shop --service tariff", "up shop --service tariff"])
def test_a_new_cluster_refuses_a_sure_mistake(line):
    Path("tariff.py").write_bytes(SOURCE + b"    def site(self):\n        return open('site').read()\n")
    assert "tariff.py:6: Tariff.site looks outside of the cluster (open)" in run(line, 2)
    assert not any(map(Path.exists, (Path("shop"), Path("cluster.toml"))))


def test_up_refuses_a_mistake_from_between_init_and_the_first_start():
    run(f"init shop --service tariff --replicas 1 --port-base {free_ports(1)[0]}")
    Path("tariff.py").write_bytes(SOURCE + b"    def site(self):\n        return input()\n")
    refusal = run("up shop", 2)
    assert "Tariff.site looks outside" in refusal
    assert "\\n" not in refusal


@pytest.mark.parametrize("line", ["join replica", "join a", "restore cluster.toml replica --cluster"])
def test_a_new_folder_trusts_no_file_without_its_fingerprint(line):
    run(FOUND)
    assert "add --fingerprint" in run(f"{line} cluster.toml", 2)
    assert not list(Path().glob("*/cluster.toml"))


def test_join_and_the_first_start_refuse_other_code_by_name():
    founded = run(f"{FOUND} --json")
    refusal = f"founded on version {founded['class_version']} of tariff"
    join_replica = f"join replica cluster.toml --fingerprint {founded['fingerprint']}"
    Path("fees.py").write_bytes(b"FEE = 50\n")
    assert refusal in run(join_replica, 2)
    assert not Path("replica/cluster.toml").exists()
    Path("fees.py").write_bytes(b"FEE = 1\n")
    run(join_replica)
    Path("fees.py").write_bytes(b"FEE = 500\n")
    with pytest.raises(ConfigurationError, match=refusal):
        find(load_replica(Path("replica")))


@pytest.mark.parametrize(
    ("options", "approvals", "is_multi_party"),
    [
        ("--admin a", 1, False),
        ("--admin a --admin a2", 1, False),
        ("--admin a --admin b", 2, True),
        ("--admin a --admin a2 --admin b --admin c", 2, True),
        ("--admin a --admin b --admin c --admin d", 3, True),
        ("--admin a --admin b --approvals 1", 1, True),
        ("--admin a --admin b --set multi_party=false", 2, False),
    ],
)
def test_several_organisations_decide_by_majority_unless_told_otherwise(options, approvals, is_multi_party):
    for line in ("a2 --owner a", "c", "d"):
        run(f"client prepare {line}")
    founded = run(f"found replica {options} --json")
    assert (founded["approvals"], founded["settings"].get("multi_party", False)) == (approvals, is_multi_party)


def test_found_refuses_what_leaves_members_unprotected():
    assert "no module absent" in run(f"{FOUND} --service absent", 2)
    assert "does not cover its code" in run(f"{FOUND} --service absent --set multi_party=false")
    run("client prepare c --owner a")
    assert "as many organisations" in run("found replica --admin a --admin c --approvals 2 --out three.toml", 2)
