"""A restore and an empty start bring back no revoked key, and a restore goes behind nothing unasked."""

import json
import shutil
import signal
from pathlib import Path

import pytest
from msgspec import msgpack

import quorate
from quorate.backup.revocations import REVOKED_FILE, revocations_known_to
from quorate.folders.folder import load_client, load_configuration
from quorate.local.addresses import free_ports
from quorate.redis.engine.script_access import EraseAccess
from support.members import done

pytestmark = pytest.mark.processes


@pytest.fixture
def start(start_cluster, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return lambda *options: start_cluster(*options, directory=tmp_path / "shop", with_redis=False).wait_until_up()


def init(*options):
    done("init", "shop", "--replicas", 1, "--port-base", free_ports(1)[0], *options)
    assert listed_in("shop/client") == ["application", "client"]


def admitted_by(*words):
    return sorted(one["name"] for one in json.loads(done("restore", *words, "--json"))["admitted"])


def listed_in(folder):
    return sorted(one.name for one in load_configuration(Path(folder)).clients)


def test_a_restore_keeps_what_the_logs_know(start):
    cluster = start()
    for name in ("early", "late"):
        done("client", "add", "shop", name, "--out", name)
    done("backup", "shop", "old.backup")
    done("client", "revoke", "shop", "early")
    done("backup", "shop", "checkpoint.backup")
    done("client", "revoke", "shop", "late")
    assert "last administrator" in done("client", "revoke", "shop", "client", code=1)
    cluster.end(signal.SIGTERM)
    Path("shop/client", REVOKED_FILE).unlink()  # as if another administrator had revoked them
    known = revocations_known_to(Path("shop/client"))
    assert known == ({load_client(name)[0].public_key for name in ("early", "late")}, [])

    assert admitted_by("old.backup", "new", "--keys", "shop") == ["client", "client-2"]
    assert "These keys may use it: client (" in done("restore", "old.backup", "shop", "--replace")
    start()
    shutil.copy("shop/client/cluster.toml", "late")
    assert "is not the key of a client" in done("invoke", "late", "--", "SET", "balance", 0, code=2)
    rows = json.loads(done("client", "list", "shop", "--json"))
    assert sorted(row["name"] for row in rows if row["revoked_at"]) == ["early", "late"]


def test_a_restore_keeps_redis_permissions_denied(start):
    init()
    cluster = start()
    done("client", "add", "shop", "forgiven", "--out", "forgiven")
    done("client", "add", "shop", "second", "--out", "second", "--admin")
    done("backup", "shop", "old.backup")
    done("redis", "erasing", "second", "--deny", "application", "--deny", "forgiven")
    done("backup", "shop", "checkpoint.backup")
    done("redis", "scripts", "second", "--deny", "application")
    done("redis", "erasing", "second", "--allow", "forgiven")
    with quorate.connect_sync("shop/application") as client:
        assert b"NOPERM" in client.invoke(
            msgpack.encode(EraseAccess(load_client("shop/application")[0].public_key, False))
        )
    cluster.end(signal.SIGTERM)

    done("restore", "old.backup", "shop", "--replace")
    start()
    for what, field in (("erasing", "may_erase"), ("scripts", "may_run_scripts")):
        rows = json.loads(done("redis", what, "shop", "--json"))
        assert [row["name"] for row in rows if not row[field]] == ["application"]
    assert "NOPERM" in done("invoke", "shop/application", "--", "FLUSHALL", code=1)


def test_a_restore_without_the_latest_logs_needs_a_yes(start):
    init()
    shutil.copytree("shop", "unused")
    start().end(signal.SIGTERM)
    shutil.copytree("shop", "outdated")
    cluster = start()
    fingerprint = json.loads(done("backup", "shop", "old.backup", "--json"))["fingerprint"]
    done("client", "revoke", "shop", "application")
    cluster.end(signal.SIGTERM)

    for target in (f"new --fingerprint {fingerprint}", "new --keys shop/application", "unused", "outdated --replace"):
        assert "revoked keys may be let in again" in done("restore", "old.backup", *target.split(), code=1)
    assert not Path("new").exists()
    assert "application" in admitted_by("old.backup", "unused", "--yes")
    assert "application" not in admitted_by("old.backup", "new", "--keys", "shop")


def overwrite(log):
    with log.open("r+b") as file:
        file.write(b"damaged" * 1000)


@pytest.mark.parametrize("lose", [overwrite, Path.unlink])
def test_logs_that_may_hide_a_revocation_need_a_yes(start, lose):
    init()
    cluster = start()
    done("backup", "shop", "old.backup")
    done("client", "revoke", "shop", "application")
    cluster.end(signal.SIGTERM)
    Path("shop/client", REVOKED_FILE).unlink()
    for log in Path("shop/replica-0/storage").rglob("*.log"):
        lose(log)
    incarnation = load_configuration(Path("shop/client")).incarnation

    for line in ("restore old.backup shop --replace", "init shop --renew", "up shop --fresh --no-gateway"):
        refusal = done(*line.split(), code=1)
        assert "revoked keys may be let in again" in refusal
        assert f"{line} --yes" in refusal
        assert load_configuration(Path("shop/client")).incarnation == incarnation
    assert admitted_by("old.backup", "new", "--keys", "shop", "--yes") == ["application", "client", "client-2"]
    assert "application (" in done("init", "shop", "--renew", "--yes")


def test_only_a_replica_that_has_run_may_hide_a_revocation(start):
    init()
    assert revocations_known_to(Path("shop/client")) == (set(), [])
    start().end(signal.SIGTERM)
    Path("shop/replica-0/cluster.toml").write_text("damaged")
    assert "no log can be read in shop/replica-0" in revocations_known_to(Path("shop/client"))[1][0]
    assert "--yes is for --renew" in done("init", "other", "--yes", code=2)


def test_a_restore_to_the_past_keeps_what_later_increments_know(start):
    init()
    start()
    done("backup", "shop", "backups", "--incremental")
    (full,) = Path("backups").glob("*.backup")
    moment = json.loads(done("verify", full, "--keys", "shop", "--json"))["sequence_number"]
    done("client", "add", "shop", "second", "--out", "second", "--admin")
    done("client", "revoke", "second", "application")
    done("backup", "shop", "backups", "--incremental")
    shutil.copytree("shop/application", "keys")

    past = "backups", "new", "--keys", "keys", "--before", moment + 1, "--live", "--port-base", free_ports(1)[0]
    assert admitted_by(*past, "--yes") == ["client", "client-2"]


def test_an_empty_start_keeps_revocations_also_for_a_later_restore(start):
    init()
    cluster = start()
    done("backup", "shop", "old.backup")
    done("client", "revoke", "shop", "application")
    cluster.end()
    Path("shop/client", REVOKED_FILE).unlink()

    cluster = start("--fresh")
    cluster.line(r"These keys may use it: client \(\w+…\)\.")
    assert [row["name"] for row in json.loads(done("client", "list", "shop", "--json"))] == ["client"]
    cluster.end()
    assert admitted_by("old.backup", "shop", "--replace", "--yes") == ["client"]


def test_a_renewal_keeps_revocations_although_no_log_is_here(start):
    init("--durability", "memory")
    cluster = start()
    done("client", "revoke", "shop", "application")
    cluster.end()
    assert "These keys may use it: client (" in done("init", "shop", "--renew")
    assert listed_in("shop/replica-0") == listed_in("shop/client") == ["client"]

    Path("shop/client", REVOKED_FILE).write_text(load_client("shop")[0].public_key.hex())
    assert "was revoked" in done("init", "shop", "--renew", code=2)


def test_a_backup_from_a_lagging_folder_replaces_nothing_unasked(start):
    cluster = start()
    done("invoke", "shop", "--", "SET", "balance", 100)
    cluster.kill_replica(3)
    done("invoke", "shop", "--", "SET", "balance", 250)
    cluster.end()
    incarnation = load_configuration(Path("shop/client")).incarnation

    assert "may be missing" in done("backup", "shop/replica-3", "few.backup", code=9)
    assert "may be missing" in done("verify", "few.backup", "--keys", "shop", code=9)
    refusal = done("restore", "few.backup", "shop", "--replace", code=1)
    assert "restore few.backup shop --replace --accept-loss" in refusal
    assert load_configuration(Path("shop/client")).incarnation == incarnation

    done("restore", "few.backup", "copy", "--keys", "shop", "--accept-loss")
    done("backup", "shop/replica-2", "shop/replica-3", "enough.backup")
    done("restore", "enough.backup", "shop", "--replace")
    start()
    assert "250" in done("invoke", "shop", "--", "GET", "balance")


def test_a_joint_restore_asks_before_it_admits_a_revoked_key(start):
    cluster = start("--replicas", "1")
    done("client", "add", "shop", "laptop", "--out", "laptop")
    done("backup", "shop", "old.backup")
    done("client", "revoke", "shop", "laptop")
    cluster.end()
    done("client", "prepare", "admin")
    origin = "--backup", "old.backup", "--keys", "shop/replica-0"
    done("found", "replica-0", "--admin", "admin", *origin, "--out", "next.toml")
    done("endorse", "shop/replica-0", "next.toml", *origin, "--accept-loss")

    restore = "restore", "old.backup", "shop/replica-0", "--cluster", "next.toml"
    assert "the keys of laptop were revoked since" in done(*restore, code=1)
    assert "laptop (" in done(*restore, "--yes")
