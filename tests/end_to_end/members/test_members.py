"""Members and settings change on real processes, while clients go on."""

import asyncio
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from itertools import product
from pathlib import Path

import pytest
from click.testing import CliRunner
from redis.backoff import NoBackoff
from redis.retry import Retry

import quorate
from end_to_end.counting import Counting, by_appending, by_redis
from quorate.admin.backups import Backups
from quorate.admin.standing import standing_of
from quorate.admin.versions import put_into_force
from quorate.cli.main import cli
from quorate.client.changes import LIVE_RANGES, DesiredChange, next_step
from quorate.folders.folder import load_configuration, load_member
from quorate.lab.attack.control import Lie, ask
from quorate.local.addresses import free_ports
from quorate.messages.access import Grant, decode_operation
from quorate.messages.members import Membership, decode_members
from quorate.redis.tools import redis_operation
from support.clusters import eventually, is_alive, run_quorate
from support.files.rig import need_fuse, unmount
from support.members import TALLY, by_class, done, names, outsider
from support.samples import long_except

pytestmark = [pytest.mark.processes, pytest.mark.cluster_settings(checkpoint_interval=16)]

PATIENT = "view_change_timeout_ms=600000", "view_change_timeout_max_ms=600000"
"""With these nothing works that takes a retransmission."""
ONE_TRY = {"socket_timeout": 100, "retry": Retry(NoBackoff(), 0)}


@pytest.mark.quick
def test_a_replaced_member_serves_and_up_warns_when_too_few_folders_are_left(start_cluster, tmp_path):
    cluster = start_cluster().wait_until_up()
    directory = cluster.directory
    assert cluster.redis().incr("counter") == 1
    done("member", "replace", directory, "1")
    cluster.kill_replica(3)  # now the quorum needs the new member
    assert cluster.redis(**ONE_TRY).incr("counter") == 2
    done("backup", directory, tmp_path / "backup")
    done("verify", tmp_path / "backup", "--keys", directory)
    cluster.end()

    for name in ("replica-2", "replica-3"):
        shutil.rmtree(directory / name)
    again = start_cluster(directory=directory, with_redis=False)
    assert "kill -9" not in again.event("ready")["text"]
    assert "no-quorum" in [event["event"] for event in again.events]


@pytest.mark.default_settings
def test_a_replica_is_replaced_and_settings_change_under_load_and_all_survives_a_restart(start_cluster, tmp_path):
    cluster = start_cluster("--tls").wait_until_up()
    directory, asleep = cluster.directory, tmp_path / "asleep"
    shutil.copytree(directory / "client", asleep)
    with Counting(partial(by_redis, cluster.redis_port)) as counting:
        said = done("member", "replace", directory, "0")
        counting.go_on()
        done("settings", directory, "checkpoint_interval=64", "request_bytes_max=500000", *PATIENT)
        counting.go_on()
    assert "afterwards: 4 replicas, of which 1 may crash or lie" in said
    assert "unknown public key" not in done("status", directory)
    assert not is_alive(cluster.pids()[0])
    assert not (directory / "replica-0" / "private.key").exists()
    assert "has left" in done("replica", directory / "replica-0", code=4)
    assert done("invoke", asleep, "--", "GET", "counter").strip() == str(len(counting.calls))
    assert load_configuration(asleep).settings.checkpoint_interval == 64
    done("backup", directory, tmp_path / "backup")
    cluster.end()

    again = start_cluster(directory=directory).wait_until_up()
    assert again.redis().incr("counter") == len(counting.calls) + 1
    done("settings", directory, "view_change_timeout_ms=1000", "--timeout", 30)
    assert names(directory) == ["replica-4", "replica-1", "replica-2", "replica-3"]


def test_a_running_gateway_learns_of_members_and_limits(start_cluster):
    cluster = start_cluster().wait_until_up()
    redis, large = cluster.redis(), bytes(range(256)) * 12_000
    assert redis.set("before", large)
    lowest = [f"{name}={LIVE_RANGES[name][0]}" for name in ("request_bytes_max", "reply_bytes_max")]
    done("settings", cluster.directory, *lowest)
    done("member", "add", cluster.directory)
    assert (redis.set("after", large), redis.set("medium", large[:200_000])) == (True, True)
    assert redis.mget("before", "after", "medium") == [large, large, large[:200_000]]
    assert (redis.info()["replicas"], redis.wait(3, 0)) == (5, 3)


LOWEST_REPLY = f"reply_bytes_max={LIVE_RANGES['reply_bytes_max'][0]}"


@pytest.mark.parametrize("setting", long_except(["clock_skew_ms=3000", LOWEST_REPLY], [LOWEST_REPLY]))
def test_a_large_result_that_is_on_its_way_at_the_border_arrives(start_cluster, tmp_path, setting):
    async def pop():
        async with quorate.connect(tmp_path / "slow") as client:
            popping = asyncio.ensure_future(client.invoke(redis_operation([b"LPOP", b"jobs"]), 60))
            while cluster.redis().llen("jobs"):
                await asyncio.sleep(0)
            done("settings", cluster.directory, setting)  # meanwhile this client reads nothing
            client.follow(load_configuration(cluster.directory / "client"))
            return await popping

    cluster, large = start_cluster().wait_until_up(), bytes(14 << 20)
    cluster.redis().rpush("jobs", large)
    done("client", "add", cluster.directory, "slow", "--out", tmp_path / "slow")
    assert large in asyncio.run(pop())


@pytest.mark.parametrize("state", long_except(["opening", "sent", "executed"], ["sent"]))
@pytest.mark.parametrize("place", long_except([0, 10], [0]))
def test_only_a_call_that_is_too_large_itself_fails_when_the_limit_is_lowered(start_cluster, monkeypatch, state, place):
    def append(size):
        return asyncio.ensure_future(client.invoke(redis_operation([b"APPEND", b"text", bytes(size)]), 60))

    async def call():
        nonlocal client
        async with quorate.connect(shutil.copytree(cluster.directory / "client", asleep)) as client:
            await append(1)
            calls = [append(100_000 if at == place else 20_000) for at in range(11)]
            while state == "executed" and cluster.redis().strlen("text") == 1:
                await asyncio.sleep(0)
            done("settings", cluster.directory, "request_bytes_max=65536")  # meanwhile this client does nothing
            if state == "executed":
                client.follow(load_configuration(cluster.directory / "client"))
            return await asyncio.gather(*calls, return_exceptions=True)

    if state == "opening":
        monkeypatch.setattr("quorate.client.session.Session.needs_opening", lambda *_: True)
    cluster, client = start_cluster().wait_until_up(), None
    asleep = cluster.directory.parent / "asleep"
    small = asyncio.run(call())
    large = small.pop(place)
    assert all(isinstance(one, bytes) for one in small), small
    assert isinstance(large, bytes) if state == "executed" else "divide it" in str(large)
    assert cluster.redis().strlen("text") == 200_001 + 100_000 * (state == "executed")


@pytest.mark.timeout(400)
@pytest.mark.parametrize("rounds", long_except([1, 8], [1]))
def test_no_command_fails_and_no_job_is_lost_while_the_size_limits_go_down_and_up(start_cluster, rounds):
    """Jobs travel in one message or in pieces, in both directions. Some workers leave, so that theirs go back."""

    def churn(size):
        redis, job = cluster.redis(**ONE_TRY), bytes(size)
        while not is_over.is_set():
            assert redis.rpush(f"jobs {size}", job) == 1
            assert redis.blpop([f"jobs {size}"], 60)[1] == job

    def leave():
        redis = cluster.redis(**ONE_TRY)
        while not is_over.is_set():
            redis.rpush("left", bytes(900_000))
            with socket.create_connection(("127.0.0.1", cluster.redis_port)) as worker:
                worker.sendall(b"CLIENT ID\r\nBLPOP left 0\r\n")
                replies = worker.makefile("rb")
                redis.client_kill_filter(_id=replies.readline()[1:-2].decode())
                has_job = replies.read()
            if not has_job:
                assert redis.blpop(["left"], 60)

    cluster, is_over = start_cluster().wait_until_up(), threading.Event()
    with ThreadPoolExecutor() as pool:
        running = [pool.submit(leave), *(pool.submit(churn, size) for size in (10, 200_000, 6 << 20))]
        try:
            for _ in range(rounds):
                for requests, replies in ((64 << 10, 16 << 20), (2 << 20, 4 << 20), (64 << 10, 1 << 20)):
                    done("settings", cluster.directory, f"request_bytes_max={requests}", f"reply_bytes_max={replies}")
        finally:
            is_over.set()
        for one in running:
            one.result()


def read_many_streams(redis):
    """Their newest ids have more than a megabyte together."""
    newest, filling = f"{10**19}-{10**19}", redis.pipeline(transaction=False)
    for key in range(26_000):
        filling.xadd(key, {"a": 1}, newest)
    filling.execute()
    return redis.xread({**dict.fromkeys(range(26_000), newest), "k": 0}, block=20_000)


WAITS = {  # the limit that is lowered, how a client waits, and what wakes it
    "keys": (
        "request_bytes_max",
        lambda redis: redis.blpop([b"%100d" % at for at in range(900)] + ["k"], 20),
        "RPUSH k v",
    ),
    "ids": (
        "reply_bytes_max",
        read_many_streams,
        "XADD k * v v",
    ),
}


@pytest.mark.parametrize("case", long_except(list(WAITS), ["keys"]))
def test_a_blocked_command_that_exceeds_a_lowered_limit_is_woken(start_cluster, case):
    (limit, wait, wake), cluster = WAITS[case], start_cluster().wait_until_up()
    done("settings", cluster.directory, f"{limit}={LIVE_RANGES[limit][0]}")
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(wait, cluster.redis())
        eventually(lambda: cluster.redis().info()["blocked_clients"], "a blocked client")
        cluster.redis().execute_command(*wake.split())
        assert waiting.result()


@pytest.fixture(params=["redis", "tally", "files"])
def laboratory(request, start_cluster, helpers, tmp_path, monkeypatch):
    """A cluster whose replicas can lie, and how to connect to its counter."""
    service, folder = request.param, tmp_path / "mounted"
    if service == "files":
        need_fuse(tmp_path / "probe")
    (tmp_path / "tally.py").write_text(TALLY)
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    options = "--lab", "--durability", "sync", "--service", service
    cluster = start_cluster(*options, with_redis=service == "redis").wait_until_up()
    connect = {
        "redis": partial(by_redis, cluster.redis_port),
        "tally": partial(by_class, cluster.directory),
        "files": partial(by_appending, folder / "counter"),
    }
    with ExitStack() as stack:
        stack.callback(sys.modules.pop, "tally", None)
        if service == "files":
            helpers.quorate_in_background("mount", str(cluster.directory / "client"), str(folder))
            eventually(folder.is_mount, "the mount")
            stack.callback(unmount, folder, is_lazy=True)
        yield cluster.directory, connect[service]


@pytest.mark.long
@pytest.mark.timeout(900)
def test_all_are_replaced_and_four_grow_to_seven_and_shrink_beside_a_traitor(laboratory):
    directory, connect = laboratory
    with Counting(connect) as counting:
        asyncio.run(ask(directory / "replica-3", Lie(("wrong-replies", "equivocate", "lying-checkpoint"), 1)))
        for replica in range(4):
            done("member", "replace", directory, replica)
            counting.go_on()
        asyncio.run(ask(directory / "replica-5", Lie(("stale-answers", "double-vote", "wrong-replies"), 2)))
        done("member", "add", directory, "--count", 3)
        counting.go_on()
        assert names(directory) == [f"replica-{number}" for number in range(4, 11)]
        done("member", "remove", directory, 0, 2, 3)
        counting.go_on()
    assert names(directory) == ["replica-5", "replica-8", "replica-9", "replica-10"]
    print(f"{len(counting.calls)} increments, longest pause {counting.longest_pause():.2f} s")


@pytest.mark.long
@pytest.mark.timeout(300)
@pytest.mark.parametrize("durability", ["sync", "memory"])
def test_a_dead_replica_is_replaced_and_another_moves(start_cluster, durability):
    cluster = start_cluster("--durability", durability).wait_until_up()
    directory, (port,) = cluster.directory, free_ports(1)
    with Counting(partial(by_redis, cluster.redis_port)) as counting:
        cluster.kill_replica(2)
        done("member", "replace", directory, "replica-2")
        assert not (directory / "replica-2" / "private.key").exists()
        done("member", "move", directory, 1, f"127.0.0.1:{port}")
        done("settings", directory, "operation_work_ms=700", "replica_authentication=signature")
        counting.go_on()
    report = cluster.status()
    assert [row["status"] for row in report["replicas"]] == ["normal"] * 4
    assert report["replicas"][1]["address"] == f"127.0.0.1:{port}"
    print(f"{len(counting.calls)} increments, longest pause {counting.longest_pause():.2f} s")


@pytest.mark.long
@pytest.mark.timeout(400)
def test_backups_verify_and_restore_across_changes(start_cluster, tmp_path):
    cluster = start_cluster().wait_until_up()
    directory, first, count = cluster.directory, tmp_path / "first", cluster.redis().incr
    shutil.copytree(directory / "client", first)
    shutil.copytree(directory, tmp_path / "outdated", ignore=shutil.ignore_patterns("storage"))
    count("counter")
    done("backup", directory, tmp_path / "before")
    done("member", "replace", directory, 1)
    done("member", "add", directory)
    count("counter")
    done("backup", directory, tmp_path / "after")
    count("counter")
    cluster.end()
    done("backup", *sorted(directory.glob("replica-*")), tmp_path / "folders")
    for name, value in (("before", b"1"), ("after", b"2"), ("folders", b"3")):
        done("verify", tmp_path / name, "--keys", first)
        done("restore", tmp_path / name, tmp_path / f"new-{name}", "--keys", directory)
        restored = start_cluster(directory=tmp_path / f"new-{name}").wait_until_up()
        assert (restored.redis().get("counter"), len(restored.pids())) == (value, 5)
        restored.end()
    assert "replica-1 has left" in done("restore", tmp_path / "after", tmp_path / "outdated", "--replace", code=2)
    done("restore", tmp_path / "folders", directory, "--replace")
    again = start_cluster(directory=directory).wait_until_up()
    done("member", "remove", directory, "replica-0")
    assert again.redis().incr("counter") == 4


@pytest.mark.long
@pytest.mark.timeout(300)
def test_a_version_of_the_classes_needs_its_approvals(start_cluster, tmp_path, monkeypatch):
    async def alone(version):
        async with quorate.connect(directory) as client:
            await put_into_force(client, version)

    (tmp_path / "tally.py").write_text(TALLY)
    monkeypatch.chdir(tmp_path)
    directory, second = start_cluster("--service", "tally", with_redis=False).wait_until_up().directory, "second"
    done("client", "add", directory, second, "--out", second, "--admin")
    done("proposal", "require", directory, 2)
    (tmp_path / "tally.py").write_text(TALLY.replace("+= 1", "+= 10"))
    version = json.loads(done("stage", "tally", "--json"))["version"]
    assert "proposal 1 has 1 of the 2" in done("upgrade", directory, "tally", code=5)
    with pytest.raises(quorate.PermissionDenied, match="too few administrators have approved"):
        asyncio.run(alone(version))
    assert version in done("proposal", "approve", second, 1)
    assert "already active" in done("upgrade", directory, "tally")
    last = json.loads(done("audit", second, "--json"))[-1]
    assert (last["action"], last["subject"], last["by"]) == ("permit-version", version, ["client", "second"])


@pytest.mark.long
@pytest.mark.timeout(300)
@pytest.mark.parametrize("last", ["approve", "upgrade"])
def test_an_approved_version_that_is_refused_is_shown_and_can_be_taken_back(start_cluster, tmp_path, monkeypatch, last):
    def approved():
        return json.loads(done("proposal", "list", second, "--json"))["approved_version"]

    (tmp_path / "tally.py").write_text(TALLY)
    monkeypatch.chdir(tmp_path)
    directory, second = start_cluster("--service", "tally", with_redis=False).wait_until_up().directory, "second"
    done("client", "add", directory, second, "--out", second, "--admin", "--read-only")
    done("proposal", "require", directory, 2)
    (tmp_path / "tally.py").write_text(TALLY.replace("+= 1", "+= 10"))
    version = json.loads(done("stage", "tally", "--json"))["version"]
    done("upgrade", directory, "tally", code=5)
    said = done(*{"approve": ("proposal", "approve", second, 1), "upgrade": ("upgrade", second, "tally")}[last], code=1)
    assert f"version {version} is approved, but not in force" in said
    eventually(lambda: approved() == version, "the approved version")
    assert version in done("proposal", "list", second)

    (tmp_path / "tally.py").write_text(TALLY)
    done("upgrade", directory, "tally", code=5)
    if last == "approve":
        done("proposal", "approve", second, 2)
    else:
        assert f"{version} is taken back" in done("upgrade", second, "tally")
    eventually(lambda: approved() is None, "no approved version")
    assert "nothing to do" in done("upgrade", directory, "tally")
    (tmp_path / "tally.py").write_text(TALLY.replace("+= 1", "+= 10"))
    done("upgrade", directory, "tally", code=5)


def test_more_approvals_keep_the_lifetime_of_proposals(start_cluster):
    directory = start_cluster(with_redis=False).wait_until_up().directory
    done("proposal", "require", directory, 1, "--hours", 2)
    done("client", "add", directory, "second", "--out", directory.parent / "second", "--admin")
    done("proposal", "require", directory, 2)
    assert json.loads(done("proposal", "list", directory, "--json"))["lifetime_seconds"] == 7200


def test_up_goes_on_with_a_newcomer_that_runs_elsewhere(start_cluster, helpers, tmp_path):
    async def ask_for_it():
        async with quorate.connect(directory) as client:
            standing = await standing_of(client, 30)
            wish = DesiredChange((), (load_member(file),))
            await client.access.change_members(
                next_step(standing.configuration, standing.settings, wish, standing.working)
            )

    cluster = start_cluster().wait_until_up()
    directory, file = cluster.directory, outsider(cluster.directory, tmp_path / "oslo")
    assert cluster.redis().incr("counter") == 1
    assert "oslo does not answer" in done("member", "add", directory, file, "--timeout", 2, code=1)
    asyncio.run(ask_for_it())
    cluster.line("oslo is to join, and runs elsewhere")
    assert any("oslo joins" in note for note in cluster.status()["notes"])
    done("member", "cancel", directory)
    cluster.line("the change of members is cancelled")

    command = [sys.executable, "-m", "quorate", "member", "replace", directory, "0", file, "--timeout=60", "--yes"]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True) as replacing:
        assert "waiting for oslo to answer" in replacing.stdout.readline()
        oslo = helpers.quorate_in_background("replica", str(file.parent))
        assert "done: configuration 1" in replacing.stdout.read()
    cluster.line("configuration 1: oslo")
    cluster.kill_replica(1)
    cluster.line("2 of 4 run here")
    assert cluster.redis().incr("counter") == 2
    cluster.end()

    oslo.kill()
    again = start_cluster(directory=directory).wait_until_up()
    assert again.event("replica-elsewhere")["name"] == "oslo"
    assert again.redis().incr("counter") == 3
    for replica_id in (1, 2, 3):
        again.kill_replica(replica_id)
    assert again.process.wait(30) == 1
    assert "oslo" in done("up", "--dir", directory, "--no-redis", "--fresh", code=2)


def test_a_proposal_is_reported_as_json(start_cluster, tmp_path):
    directory = start_cluster(with_redis=False).wait_until_up().directory
    done("client", "add", directory, "second", "--out", tmp_path / "second", "--admin")
    done("proposal", "require", directory, 2)
    commands = [("proposal", "require", directory, 1), ("settings", directory, "clock_skew_ms=6000")]
    for number, command in enumerate([*commands, ("member", "remove", directory, 3, "--yes")], start=1):
        completed = run_quorate(*map(str, command), "--json")
        assert (completed.returncode, json.loads(completed.stdout)) == (
            5,
            {"proposal": number, "approvals": 1, "needed": 2},
        )


def test_a_command_whose_proposal_was_carried_out_proposes_anew(start_cluster, tmp_path):
    directory, second = start_cluster(with_redis=False).wait_until_up().directory, tmp_path / "second"
    done("client", "add", directory, "second", "--out", second, "--admin")
    done("proposal", "require", directory, 2)
    assert "proposal 1 has 1" in done("member", "replace", directory, 0, code=5)
    assert "proposal 1 has 1" in done("member", "replace", directory, 0, code=5)
    assert "afterwards: " in done("proposal", "approve", second, 1)
    assert "replica-4 leaves" in done("member", "replace", directory, 0, code=5)
    shutil.rmtree(directory / "replica-5")  # so does one whose newcomer is lost
    assert "proposal 3 has 1" in done("member", "replace", directory, 0, code=5)


@pytest.mark.long
def test_a_proposal_from_before_a_restore_cannot_be_approved(start_cluster, tmp_path):
    cluster = start_cluster(with_redis=False).wait_until_up()
    directory = cluster.directory
    done("client", "add", directory, "second", "--out", tmp_path / "second", "--admin")
    done("proposal", "require", directory, 2)
    done("settings", directory, "clock_skew_ms=6000", code=5)
    done("backup", directory, tmp_path / "backup")
    cluster.end()
    done("restore", tmp_path / "backup", directory, "--replace")
    start_cluster(directory=directory).wait_until_up()
    assert "open proposals: 0" in done("proposal", "list", directory)
    done("proposal", "approve", directory, 1, code=2)


def test_approved_changes_replace_the_clients_that_hold_their_keys_and_names(start_cluster, tmp_path):
    directory, second, third = start_cluster(with_redis=False).wait_until_up().directory, tmp_path / "b", tmp_path / "c"
    done("client", "add", directory, "b", "--out", second, "--admin")
    done("proposal", "require", directory, 2)
    done("client", "add", directory, "c", "--out", tmp_path / "ordinary")
    assert "replaces the client c" in done("client", "add", directory, "c", "--out", third, "--admin", code=5)
    assert "replaces the client c" in done("proposal", "approve", second, 1)
    done("member", "replace", directory, 3, code=5)

    async def take_the_key():
        async with quorate.connect(second) as client:
            [proposal] = (await client.access.proposals()).rows
            key = decode_members(decode_operation(proposal.operation).membership, Membership).public_keys()[3]
            await client.access.add(Grant(key, "squatter"))

    asyncio.run(take_the_key())
    assert "replaces the client squatter" in done("proposal", "approve", third, 2)
    assert "squatter" not in done("settings", directory, "clock_skew_ms=6000", code=5) + done("proposal", "list", third)


def test_a_client_that_has_only_asked_for_the_status_needs_no_retransmission(start_cluster):
    async def look_then_write():
        async with quorate.connect(directory) as client:
            await asyncio.gather(*(client.inspect(replica_id, 30) for replica_id in range(4)))
            return await client.invoke(redis_operation([b"INCR", b"counter"]), 30)

    directory = start_cluster(with_redis=False).wait_until_up().directory
    done("settings", directory, *PATIENT)
    assert asyncio.run(look_then_write()) == b":1\r\n"


@pytest.mark.parametrize("is_lost", long_except([False, True], [False]))
def test_a_newcomer_fetches_the_versions_of_a_migration_and_joins_once_it_can_load_them(
    start_cluster, helpers, tmp_path, monkeypatch, is_lost
):
    """All newcomers without them would stop at the same call."""
    module, elsewhere = tmp_path / "tally.py", tmp_path / "elsewhere"
    module.write_text(TALLY)
    monkeypatch.chdir(tmp_path)
    directory = start_cluster("--service", "tally", with_redis=False).wait_until_up().directory
    done("objects", "call", directory, "Tally", "a", "increment", "--timeout", 60)
    migration = "\n    def upgrade(self, old: dict) -> None:\n        self.total = old['count']\n"
    (tmp_path / "library").touch()  # it stands for one that only the migration needs
    for rest in (migration + "\nopen('library').close()\n", ""):
        module.write_text(TALLY.replace("count", "total") + rest)
        done("stage", "tally")
        done("upgrade", directory, "tally")
    elsewhere.mkdir()
    shutil.copy(module, elsewhere)
    monkeypatch.chdir(elsewhere)
    file = outsider(directory, elsewhere / "oslo")
    helpers.quorate_in_background("replica", "oslo")
    said = done("member", "replace", directory, 0, file, "--wait", 0.01, "--timeout", 60, code=1)
    assert "repeat the command to continue waiting" in said
    eventually(lambda: "oslo cannot load a version" in run_quorate("status", directory).stdout, "the cause", 60)
    fetched = sorted((elsewhere / "oslo" / "versions").glob("*.py"))
    assert [path.name for path in fetched] == sorted(path.name for path in tmp_path.glob("tally.versions/*.py"))
    with monkeypatch.context() as meanwhile:  # it could not know of a version that comes after its checkpoint
        meanwhile.chdir(tmp_path)
        module.write_text(module.read_text() + "LATER = 1\n")
        done("stage", "tally")
        assert "new replicas are about to join" in done("upgrade", directory, "tally", code=1)
    if is_lost:
        name = next(path.name for path in fetched if "library" in path.read_text())
        (elsewhere / "tally.versions" / name).touch()
    else:
        (elsewhere / "library").touch()
    assert "done: configuration 1" in done("member", "replace", directory, 0, file)


def test_a_repeated_command_destroys_the_key_of_a_replica_that_has_left_meanwhile(start_cluster):
    cluster = start_cluster(with_redis=False).wait_until_up()
    cluster.kill_replica(2)
    done("member", "replace", cluster.directory, 2, "--wait", 0.01, code=1)
    cluster.line("configuration 1: ")
    assert "done: configuration 1" in done("member", "replace", cluster.directory, 2)
    assert not (cluster.directory / "replica-2" / "private.key").exists()


@pytest.mark.parametrize("end", long_except(["cancel", "overtaken", "restore"], ["restore"]))
def test_an_interrupted_command_begins_anew_if_its_change_is_gone(start_cluster, helpers, tmp_path, end):
    cluster = start_cluster(with_redis=False).wait_until_up()
    directory = cluster.directory
    done("backup", directory, tmp_path / "backup")
    cluster.process.send_signal(signal.SIGSTOP)  # so that nobody starts the newcomer
    done("member", "replace", directory, 2, "--wait", 0.01, code=1)
    shutil.rmtree(directory / "replica-4")
    cluster.process.send_signal(signal.SIGCONT)
    if end == "cancel":
        done("member", "cancel", directory)
    elif end == "overtaken":
        done("client", "add", directory, "second", "--out", tmp_path / "second", "--admin")
        done("member", "cancel", tmp_path / "second")
        file = outsider(directory, tmp_path / "oslo")
        helpers.quorate_in_background("replica", str(file.parent))
        done("member", "replace", tmp_path / "second", 2, file, "--timeout", 60)
        assert "(replica-2 leaves, replica-4 joins)" in done("member", "replace", directory, 2, code=1)
    else:
        cluster.end()
        done("restore", tmp_path / "backup", directory, "--replace")
        start_cluster(directory=directory).wait_until_up()
    done("member", "replace", directory, 2, "--wait", 60)
    assert names(directory) == ["replica-0", "replica-1", "replica-4", "replica-3"]


@pytest.mark.long
@pytest.mark.parametrize("replaced", [(1,), (0, 1, 2)], ids=str)
def test_an_attack_is_judged_fairly_though_members_are_replaced_meanwhile(start_cluster, replaced):
    directory = start_cluster("--lab").wait_until_up().directory
    command = [sys.executable, "-m", "quorate", "attack", "wrong-replies", directory, "--replica", "3"]
    with subprocess.Popen([*command, "--seconds", "40"], stdout=subprocess.PIPE, text=True) as attack:
        attack.stdout.readline()
        for replica in replaced:
            done("member", "replace", directory, replica)
        said = attack.stdout.read()
    assert attack.returncode == 0, said


def test_certificates_are_renewed_for_members_elsewhere_and_proposed_clients(start_cluster, helpers, tmp_path):
    cluster = start_cluster("--tls", with_redis=False).wait_until_up()
    directory, oslo = cluster.directory, tmp_path / "oslo"
    file = outsider(directory, oslo)
    running = helpers.quorate_in_background("replica", str(oslo))
    done("member", "replace", directory, 0, file, "--timeout", 60)
    done("client", "add", directory, "second", "--out", tmp_path / "second", "--admin")
    done("proposal", "require", directory, 2)
    done("client", "add", directory, "third", "--out", tmp_path / "third", "--admin", code=5)
    assert "client third" in done("init", directory, "--renew-certificates")
    assert "the folder that `quorate init` made" in done("init", oslo, "--renew-certificates", code=2)
    assert "needs the folders of all replicas" in done("init", directory, "--renew", code=2)
    running.kill()
    running.wait()
    shutil.copy(directory / "authority" / "replicas" / "oslo.pem", oslo / "tls.pem")
    helpers.quorate_in_background("replica", str(oslo))
    eventually(lambda: cluster.status()["replicas"][0]["status"] == "normal", "oslo with its new certificate", 60)


def test_no_approval_lets_in_a_newcomer_that_does_not_answer(start_cluster, helpers, tmp_path):
    directory, second = start_cluster(with_redis=False).wait_until_up().directory, tmp_path / "second"
    done("client", "add", directory, "second", "--out", second, "--admin")
    done("proposal", "require", directory, 2)
    file = outsider(directory, tmp_path / "oslo")
    oslo = helpers.quorate_in_background("replica", str(file.parent))
    done("member", "replace", directory, 0, file, "--timeout", 60, code=5)
    oslo.kill()
    assert "oslo does not answer" in done("proposal", "approve", second, 1, "--timeout", 5, "--wait", 1, code=1)


@pytest.mark.long
def test_a_replica_that_was_moved_to_a_taken_port_is_moved_again(start_cluster, helpers):
    cluster = start_cluster(with_redis=False).wait_until_up()
    client, folder = cluster.directory / "client", cluster.directory / "replica-1"
    with socket.create_server(("127.0.0.1", 0)) as taken:
        for port in (taken.getsockname()[1], *free_ports(1)):
            done("member", "move", client, 1, f"127.0.0.1:{port}", "--timeout", 5)
        done("join", folder, client / "cluster.toml")
        helpers.quorate_in_background("replica", str(folder))
        eventually(lambda: cluster.status()["healthy"], "all four", 60)


def test_a_backup_that_a_change_interrupts_begins_again(start_cluster, tmp_path):
    def tell(progress):
        while changes:
            done("settings", directory, changes.pop())

    directory, changes = start_cluster(with_redis=False).wait_until_up().directory, ["clock_skew_ms=6000"]
    with (tmp_path / "backup").open("w+b") as out:
        Backups(directory, lambda path: "", tell, 90).full(out, tmp_path / "backup", stable=False)
    done("verify", tmp_path / "backup", "--keys", directory)


def test_a_withdrawn_proposal_is_not_resumed(start_cluster, tmp_path):
    directory, second = start_cluster(with_redis=False).wait_until_up().directory, tmp_path / "second"
    done("client", "add", directory, "second", "--out", second, "--admin")
    done("proposal", "require", directory, 2)
    done("member", "remove", directory, 2, 1, code=5)
    done("proposal", "withdraw", directory, 1)
    done("member", "remove", second, 1, code=5)
    done("proposal", "approve", directory, 2)
    assert "replica-3 leaves" in done("member", "remove", directory, 2, 1, code=5)


def test_a_rolling_restart_begins_with_the_present_members(start_cluster, tmp_path):
    directory = start_cluster(with_redis=False).wait_until_up().directory
    shutil.copytree(directory / "client", tmp_path / "asleep")
    done("member", "add", directory)
    said = done("rolling", tmp_path / "asleep", "--replica", 4, "--", "false", "{name}", code=1)
    assert "replica 4: false replica-4" in said


def test_up_starts_a_newcomer_after_the_folder_of_one_that_left_was_removed(start_cluster):
    cluster = start_cluster(with_redis=False).wait_until_up()
    directory, port = cluster.directory, load_configuration(cluster.directory / "client").replicas[3].port
    done("member", "remove", directory, 3)
    eventually(lambda: "has left" in cluster.output, "its end")
    shutil.rmtree(directory / "replica-3")
    done("member", "add", directory, "--wait", 30)
    newcomer = load_configuration(directory / "client").replicas[3]
    assert (newcomer.name, newcomer.port) == ("replica-4", port)


def test_added_clients_and_monitors_outlast_a_change_and_a_restore(start_cluster, tmp_path):
    cluster = start_cluster(with_redis=False).wait_until_up()
    directory = cluster.directory
    done("client", "add", directory, "shop", "--out", tmp_path / "shop")
    done("client", "add", directory, "watch", "--out", tmp_path / "watch", "--monitor")
    assert "watch" in outsider(directory, tmp_path / "oslo").with_name("monitors").read_text()
    done("settings", directory, "clock_skew_ms=6000")
    done("backup", directory, tmp_path / "backup")
    cluster.end()
    done("restore", tmp_path / "backup", directory, "--replace")
    shutil.copy(directory / "client" / "cluster.toml", tmp_path / "shop")
    start_cluster(directory=directory, with_redis=False).wait_until_up()
    assert done("invoke", tmp_path / "shop", "--", "INCR", "counter").strip() == "1"


@pytest.mark.long
def test_a_newcomer_may_be_prepared_with_any_clients_file(start_cluster, helpers, tmp_path):
    cluster = start_cluster(with_redis=False).wait_until_up()
    directory, address = cluster.directory, f"127.0.0.1:{free_ports(1)[0]}"
    done("client", "add", directory, "shop", "--out", tmp_path / "shop")
    done("member", "prepare", directory / "oslo", "--address", address, "--cluster", tmp_path / "shop")
    oslo = helpers.quorate_in_background("replica", str(directory / "oslo"))
    done("member", "replace", directory, 0, directory / "oslo")
    assert "differs" not in done("status", directory)
    oslo.terminate()
    oslo.wait()
    cluster.end()
    start_cluster(directory=directory, with_redis=False).wait_until_up().end()
    assert "other settings" not in done("backup", directory / "oslo", directory / "replica-1", tmp_path / "backup")
    done("restore", tmp_path / "backup", directory, "--replace")


def test_a_newcomer_takes_the_clusters_classes_even_before_their_first_call(start_cluster, tmp_path, monkeypatch):
    (tmp_path / "tally.py").write_text(TALLY)
    monkeypatch.chdir(tmp_path)
    cluster = start_cluster("--service", "tally", with_redis=False).wait_until_up()
    (tmp_path / "tally.py").write_text(TALLY.replace("+= 1", "+= 2"))
    done("member", "replace", cluster.directory, 3)
    assert len({row["class_version"] for row in cluster.status()["replicas"]} - {None}) == 1


def test_a_corrected_public_file_counts(start_cluster, tmp_path):
    directory = start_cluster(with_redis=False).wait_until_up().directory
    file = outsider(directory, tmp_path / "oslo")
    for port in free_ports(2):
        file.write_text(file.read_text().replace(f"port = {load_member(file).port}", f"port = {port}"))
        assert f"does not answer at 127.0.0.1:{port}" in done("member", "add", directory, file, "--timeout", 2, code=1)


def test_silence_is_not_taken_for_an_answer(start_cluster, monkeypatch):
    async def inspect(*_):
        raise quorate.RequestTimeout("it executes a long operation")

    directory = start_cluster(with_redis=False).wait_until_up().directory
    monkeypatch.setattr("quorate.client.inspection.Inspections.ask", inspect)
    for command in (("member", "cancel"), ("member", "list"), ("settings",)):
        result = CliRunner().invoke(cli, [*command, str(directory)])
        assert (result.exit_code, "too few replicas answer" in result.output) == (1, True), result.output


def test_a_replica_moves_only_where_it_can_listen_however_that_is_written(start_cluster):
    cluster = start_cluster().wait_until_up()
    directory, ports = (
        cluster.directory,
        [one.port for one in load_configuration(cluster.directory / "client").replicas],
    )
    for host, port in product(
        ("localhost", "127.1", "0.0.0.0", "[::]", "224.0.0.1", "[::ffff:127.0.0.1]"), (ports[2], cluster.redis_port)
    ):
        refused = CliRunner().invoke(cli, ["member", "move", str(directory), "1", f"{host}:{port}"])
        assert refused.exit_code == 2, (host, port, refused.output)
    done("member", "move", directory, 1, f"localhost:{ports[1]}")
    done("member", "replace", directory, 0)
    assert names(directory) == ["replica-4", "replica-1", "replica-2", "replica-3"]
    assert cluster.status()["healthy"]


@pytest.mark.parametrize("wrong", long_except(["taken", "unusable", "unreachable", "moved again"], ["moved again"]))
def test_up_starts_without_a_replica_that_was_moved_to_a_wrong_address(start_cluster, wrong):
    cluster = start_cluster().wait_until_up()
    directory, client = cluster.directory, cluster.directory / "client"
    cluster.redis().set("key", "kept")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        host = {"unusable": "[::ffff:127.0.0.1]", "unreachable": "127.255.255.255"}.get(wrong, "127.0.0.1")
        done("member", "move", client, 1, f"{host}:{taken.getsockname()[1]}", "--timeout", 3)
        if wrong == "moved again":
            assert " join " in done("member", "move", client, 1, f"127.0.0.1:{free_ports(1)[0]}", "--timeout", 3)
        cluster.end()
        again = start_cluster(directory=directory).wait_until_up()
        assert again.redis().get("key") == b"kept"
        done("member", "replace", directory, 1)
        assert again.status()["healthy"]


@pytest.mark.parametrize("anew", long_except(["restore", "fresh", "memory"], ["memory"]))
def test_a_wrong_address_that_a_new_chain_inherits_stops_no_start(start_cluster, tmp_path, anew):
    cluster = start_cluster("--durability", "memory" if anew == "memory" else "sync").wait_until_up()
    directory = cluster.directory
    done("member", "move", directory / "client", 0, f"[::ffff:127.0.0.1]:{free_ports(1)[0]}", "--timeout", 3)
    if anew == "restore":
        done("backup", directory, tmp_path / "backup")
    cluster.end()
    if anew == "restore":
        done("restore", tmp_path / "backup", directory, "--replace")
    else:
        start_cluster(*["--fresh"] * (anew == "fresh"), directory=directory).wait_until_up().end()
    again = start_cluster(directory=directory).wait_until_up()
    assert again.redis().incr("count") == 1
    done("member", "replace", directory, 0)
    assert again.status()["healthy"]


@pytest.mark.parametrize("anew", long_except(["restore", "renew"], ["restore"]))
def test_the_folder_of_a_replica_that_missed_its_removal_spoils_no_later_backup(start_cluster, tmp_path, anew):
    cluster = start_cluster().wait_until_up()
    directory = cluster.directory
    done("member", "add", directory)
    os.kill(cluster.pids()[3], signal.SIGKILL)
    done("member", "remove", directory / "client", 3)
    cluster.end()
    unmarked = shutil.copytree(directory / "replica-3", tmp_path / "unmarked")
    if anew == "restore":
        done("backup", *sorted(directory.glob("replica-*")), tmp_path / "first")
        done("restore", tmp_path / "first", directory, "--replace")
    else:
        done("init", directory, "--renew")
    assert not (directory / "replica-3" / "private.key").exists()
    again = start_cluster(directory=directory).wait_until_up()
    again.redis().set("later", "yes")
    again.end()
    folders = sorted(directory.glob("replica-*"))
    assert "not of the same cluster and incarnation" in done("backup", *folders, unmarked, tmp_path / "second", code=2)
    assert "complete" in done("backup", *folders, tmp_path / "second")
    done("restore", tmp_path / "second", directory, "--replace")
    assert start_cluster(directory=directory).wait_until_up().redis().get("later") == b"yes"


@pytest.mark.real_starts
def test_after_a_change_up_outlasts_a_replica_that_exits_during_the_start(start_cluster):
    """As one does that completes its move to a wrong address only then."""
    cluster = start_cluster().wait_until_up()
    done("settings", cluster.directory, "clock_skew_ms=6000")
    cluster.redis().set("key", "kept")
    cluster.end()
    again = start_cluster(directory=cluster.directory)
    children = Path(f"/proc/{again.process.pid}/task/{again.process.pid}/children")

    def replicas():
        with suppress(ProcessLookupError, FileNotFoundError):  # another child has ended meanwhile
            pids = children.read_text().split()
            return [pid for pid in pids if b"/replica-" in Path(f"/proc/{pid}/cmdline").read_bytes()]

    os.kill(int(eventually(replicas, "a replica", 60)[0]), signal.SIGKILL)
    assert again.wait_until_up().redis().get("key") == b"kept"
