"""Whoever comes late to a founding or to the way out may get only a `cluster.toml` that changes have rewritten."""

import json
import shutil
from pathlib import Path

import pytest
from click.testing import CliRunner
from msgspec.structs import replace

from quorate.admin.founding import refuse_unless_assembled, with_its_ids
from quorate.admin.renewal import remedy_for
from quorate.auth.keys import KeyPair
from quorate.cli.main import cli
from quorate.client.changes import LIVE_RANGES
from quorate.config import ClientEntry
from quorate.errors import ConfigurationError
from quorate.folders.folder import load_client, load_configuration, load_configuration_file, load_member
from quorate.local.addresses import free_ports
from support.clusters import eventually, run_quorate
from support.increments import increment
from support.members import done, join
from support.samples import long_except

pytestmark = [pytest.mark.processes, pytest.mark.cluster_settings(checkpoint_interval=16)]

NAMES = ("bern", "lima", "oslo", "riga")


def wait_until_healthy():
    eventually(lambda: run_quorate("status", "admin").returncode == 0, "all replicas", 60)


@pytest.fixture
def founded(helpers, tmp_path, monkeypatch):
    """The processes of a cluster that riga has joined after a change, and in which oslo has moved."""
    monkeypatch.chdir(tmp_path)
    for name, port in zip(NAMES, free_ports(4), strict=True):
        done("member", "prepare", name, "--address", f"127.0.0.1:{port}")
    shutil.copy("oslo/member.toml", "published.toml")
    done("client", "prepare", "admin")
    options = "--tls", "--set", "checkpoint_interval=16", "--json"
    fingerprint = json.loads(done("found", *NAMES, "--admin", "admin", *options))["fingerprint"]
    for name in ("admin", *NAMES[:3]):
        done("join", name, "cluster.toml", "--fingerprint", fingerprint)
    replicas = [helpers.quorate_in_background("replica", name) for name in NAMES[:3]]
    assert increment("admin") == 1
    done("settings", "admin", "clock_skew_ms=6000")
    done("member", "move", "admin", "riga", f"127.0.0.1:{(port := free_ports(1)[0])}")

    Path("edited.toml").write_text(Path("oslo/cluster.toml").read_text().replace("ms = 6000 ", "ms = 7000 "))
    assert "compare both" in done("join", "riga", "edited.toml", "--fingerprint", fingerprint, code=2)
    done("join", "riga", "oslo/cluster.toml", "--fingerprint", fingerprint)
    assert load_configuration(Path("riga")).replicas[3].port == port
    replicas.append(helpers.quorate_in_background("replica", "riga"))
    wait_until_healthy()
    done("member", "move", "admin", "oslo", f"127.0.0.1:{free_ports(1)[0]}")
    return replicas


def test_a_founder_joins_after_a_change_and_a_public_file_follows_a_move(founded):
    assert increment("admin") == 2
    assert load_member(Path("oslo")) in load_configuration(Path("admin")).replicas
    assert load_configuration(Path("riga")).first() == load_configuration_file(Path("cluster.toml"))


@pytest.mark.long
@pytest.mark.timeout(300)
def test_replicas_and_clients_follow_the_way_out_after_a_change(founded, helpers):
    for replica in founded:
        replica.terminate()
        replica.wait()
    shutil.copytree("admin", "asleep")
    assert "another authority" not in done("backup", *NAMES, "old.backup")
    options = "--admin", "admin", "--backup", "old.backup", "--keys", "oslo"
    warned = run_quorate("found", "published.toml", *options, "--out", "stale.toml")
    assert "WARNING: oslo was last at" in warned.stderr
    shutil.copy("published.toml", "oslo/member.toml")  # as in the folder where the founders have met
    done("found", *NAMES, *options, "--out", "next.toml")
    assert load_configuration_file(Path("next.toml")).replicas == load_configuration(Path("oslo")).replicas
    for name in NAMES[:2]:
        done("endorse", name, "next.toml", "--backup", "old.backup")
    for name in NAMES[:3]:
        done("restore", "old.backup", name, "--cluster", "next.toml")
        helpers.quorate_in_background("replica", name)
    done("join", "admin", "next.toml")
    assert increment("admin") == 2
    done("member", "move", "admin", "riga", f"127.0.0.1:{free_ports(1)[0]}")

    done("join", "asleep", "oslo/cluster.toml")
    assert increment("asleep") == 3
    assert "quorate restore" in done("join", "riga", "oslo/cluster.toml", code=2)
    done("restore", "old.backup", "riga", "--cluster", "oslo/cluster.toml")
    assert load_configuration(Path("riga")).replicas == load_configuration(Path("oslo")).replicas
    done("join", "riga", "oslo/cluster.toml")
    helpers.quorate_in_background("replica", "riga")
    wait_until_healthy()


@pytest.mark.long
@pytest.mark.timeout(300)
@pytest.mark.parametrize(("count", "needed"), [(3, 2), (6, 3)])
def test_the_way_out_leaves_no_quorum_of_the_old_cluster(start_cluster, tmp_path, monkeypatch, count, needed):
    cluster = start_cluster("--replicas", str(count), with_redis=False).wait_until_up()
    assert increment(cluster.directory) == 1
    cluster.end()
    monkeypatch.chdir(cluster.directory)
    names, backup = [f"replica-{at}" for at in range(count)], ("--backup", tmp_path / "backup")
    done("backup", *names, tmp_path / "backup")
    done("client", "prepare", "admin")
    done("found", *names, "--admin", "admin", *backup, "--keys", names[0], "--out", "next.toml")
    for name in names[:needed]:
        assert f"needs {needed}" in done("restore", tmp_path / "backup", names[0], "--cluster", "next.toml", code=2)
        done("endorse", name, "next.toml", *backup)
    done("restore", tmp_path / "backup", names[0], "--cluster", "next.toml")


def test_a_client_that_was_made_for_its_owner_joins_again_without_its_file(tmp_path):
    done("init", tmp_path / "shop")
    (tmp_path / "shop/application/cluster.toml").unlink()
    join(tmp_path / "shop/application", tmp_path / "shop/replica-0/cluster.toml")
    assert load_client(tmp_path / "shop/application")[1] == load_configuration(tmp_path / "shop/client")


@pytest.fixture
def prepared(tmp_path, monkeypatch):
    """The arguments of `found` for a single replica."""
    monkeypatch.chdir(tmp_path)
    done("member", "prepare", "oslo", "--address", "127.0.0.1:7100")
    done("client", "prepare", "admin")
    return "found", "oslo", "--admin", "admin"


def test_no_cluster_is_founded_with_a_setting_that_it_could_not_change(prepared):
    for name, (lowest, _) in LIVE_RANGES.items():
        refused = CliRunner().invoke(cli, [*prepared, "--set", f"{name}={lowest - 1}"])
        assert (refused.exit_code, name in refused.output) == (2, True), refused.output


OTHER = ClientEntry("other", KeyPair(bytes(32)).public_key.hex())
HIDDEN = {
    "a client": lambda file: {"clients": (*file.clients, OTHER)},
    "an administrator that only reads": lambda file: {"clients": (replace(file.clients[0], read_only=True),)},
    "an administrator with prefixes": lambda file: {"clients": (replace(file.clients[0], prefixes=("a",)),)},
    "more approvals than administrators": lambda file: {"approvals": 2},
    "an old format of the state": lambda file: {"state_format": 2},
    "a dealer": lambda file: {"has_dealer": True},
    "a restore": lambda file: {"restored": True},
}


def test_an_assembler_can_choose_nothing_that_join_does_not_show(prepared):
    assert "clock_skew_ms=7000" in done(*prepared, "--set", "clock_skew_ms=7000")
    file = load_configuration_file(path := Path("cluster.toml"))
    refuse_unless_assembled(file, path)
    for hidden in HIDDEN.values():
        with pytest.raises(ConfigurationError, match="is not as"):
            refuse_unless_assembled(with_its_ids(replace(file, **hidden(file))), path)


def test_a_founded_cluster_is_told_how_to_begin_anew(prepared):
    done(*prepared)
    join("oslo", "cluster.toml")
    assert "new keys" in done("init", "oslo", "--renew", code=2)
    assert "init" not in remedy_for(load_configuration(Path("oslo")))


CASES = [(change, durability) for change in ("settings", "move") for durability in ("sync", "memory")]


@pytest.mark.parametrize("case", long_except(CASES, CASES[:1]), ids="-".join)
def test_a_founder_that_has_never_run_has_lost_no_votes(helpers, tmp_path, monkeypatch, case):
    """Among three it could not recover."""
    monkeypatch.chdir(tmp_path)
    for name, port in zip(NAMES[1:], free_ports(3), strict=True):
        done("member", "prepare", name, "--address", f"127.0.0.1:{port}")
    done("client", "prepare", "admin")
    done("found", *NAMES[1:], "--admin", "admin", "--set", f"durability={case[1]}")
    for name in ("admin", *NAMES[1:]):
        join(name, "cluster.toml")
    for name in ("lima", "oslo"):
        helpers.quorate_in_background("replica", name)
    assert increment("admin") == 1
    if case[0] == "move":
        done("member", "move", "admin", "riga", f"127.0.0.1:{free_ports(1)[0]}")
        done("join", "riga", "oslo/cluster.toml")
    else:
        done("settings", "admin", "operation_work_ms=2000")  # it reads its folder again for this
    helpers.quorate_in_background("replica", "riga")
    wait_until_healthy()
