"""The way out must not take the place of a cluster, or of data, that is newer than what its signers know."""

import shutil
from pathlib import Path

import pytest

from quorate.local.addresses import free_ports
from support.increments import increment
from support.members import done
from support.samples import long_except

pytestmark = pytest.mark.processes

NAMES = [f"replica-{at}" for at in range(4)]
BACKUP = "--backup", "old.backup"


@pytest.fixture
def cluster(start_cluster, monkeypatch):
    cluster = start_cluster("--durability", "sync", with_redis=False).wait_until_up()
    monkeypatch.chdir(cluster.directory)
    assert increment("client") == 1
    done("client", "prepare", "admin")
    return cluster


def found(*options):
    Path("next.toml").unlink(missing_ok=True)
    return done("found", *NAMES, "--admin", "admin", *BACKUP, "--keys", "replica-0", "--out", "next.toml", *options)


LATER = {
    "a write": lambda: increment("client"),
    "a change": lambda: done("settings", "client", "clock_skew_ms=6000"),
}


@pytest.mark.parametrize("later", long_except(list(LATER), ["a write"]))
def test_a_replica_endorses_no_backup_that_lacks_its_batches_unless_that_is_meant(cluster, start_cluster, later):
    cluster.end()
    done("backup", *NAMES, "old.backup")
    again = start_cluster(directory=cluster.directory, with_redis=False).wait_until_up()
    LATER[later]()
    again.end()
    found()
    assert "would be lost" in done("endorse", "replica-0", "next.toml", *BACKUP, code=2)
    assert "by replica-0" in done("endorse", "replica-0", "next.toml", *BACKUP, "--accept-loss")


def test_a_replica_endorses_no_loss_that_the_assembler_has_chosen_or_that_it_cannot_rule_out(cluster):
    done("backup", "client", "live.backup")  # so there is a certified checkpoint
    assert increment("client") == 2
    last = max(row["last_executed"] for row in cluster.status()["replicas"])
    cluster.end()
    done("backup", *NAMES, "old.backup")
    for choice in (["--certified"], ["--skip", last, "--adopt"]):
        assert choice[0] in found(*choice)
        assert "--accept-loss" in done("endorse", "replica-0", "next.toml", *BACKUP, code=2)
    found()
    shutil.rmtree("replica-1/storage")
    next(Path("replica-2/storage").rglob("votes.log")).write_bytes(b"damaged")
    for name in NAMES[1:3]:
        assert "cannot tell" in done("endorse", name, "next.toml", *BACKUP, code=2)


@pytest.mark.long
def test_former_members_do_not_lead_a_client_that_has_slept_away_from_a_running_cluster(cluster, tmp_path):
    asleep = shutil.copytree("client", tmp_path / "asleep")
    done("backup", "client", "old.backup")
    former = [shutil.copytree(name, tmp_path / name, ignore=shutil.ignore_patterns("storage")) for name in NAMES[:2]]
    for replica in (0, 1):
        done("member", "replace", ".", replica)
    done("member", "prepare", "other", "--address", f"127.0.0.1:{free_ports(1)[0]}")
    done("found", "other", "--admin", "admin", *BACKUP, "--keys", former[0], "--out", "next.toml")
    for folder in former:
        done("endorse", folder, "next.toml", *BACKUP, "--accept-loss")
    assert "endorsed by 0 of the old replicas" in done("join", asleep, "next.toml", code=2)
    assert increment(asleep) == 2
