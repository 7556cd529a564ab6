"""What tools and client libraries ask a server: INFO, CONFIG, SLOWLOG, MONITOR, CLIENT KILL and their kin."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from typing import Any

import pytest
import redis

from quorate.redis.gateway.forms import ATTACKS, SPECIAL_NAMES
from quorate.redis.gateway.tools.command_facts import KNOWN, known_facts
from support.deadlines import scaled

Talk = Callable[[int, bytes], bytes]
PATIENCE = scaled(20)


@pytest.fixture(params=[2, 3], ids=["RESP2", "RESP3"])
def client(gateway: Any, request: pytest.FixtureRequest) -> Iterator[redis.Redis]:
    """A redis-py client of a gateway that begins to count."""
    with redis.Redis(port=gateway.port, protocol=request.param, client_name="tester") as client:
        client.config_resetstat()
        yield client


@pytest.fixture
def other(gateway: Any) -> Iterator[redis.Redis]:
    """Another client."""
    with redis.Redis(port=gateway.port, client_name="other") as client:
        client.ping()
        yield client


def test_info_has_what_monitoring_reads(client: redis.Redis) -> None:
    client.mset({"a": 1, "b": 2})
    client.pipeline(transaction=False).get("a").get("b").incr("a").execute()
    client.pipeline().get("a").incr("b").execute()
    with pytest.raises(redis.ResponseError):
        client.lpush("a", 1)

    info = client.info("all")

    assert (info["redis_version"], info["db0"]["keys"], info["connected_clients"] >= 1) == ("7.4.7", 2, True)
    assert {"uptime_in_seconds", "tcp_port", "maxclients", "blocked_clients", "used_cpu_user"} <= set(info)
    calls = {name: info[f"cmdstat_{name}"]["calls"] for name in ("mset", "get", "incrby", "multi", "exec", "lpush")}
    assert calls == {"mset": 1, "get": 3, "incrby": 2, "multi": 1, "exec": 1, "lpush": 1}
    assert info["total_commands_processed"] == 1 + sum(calls.values())  # CONFIG RESETSTAT counts too
    assert (info["errorstat_WRONGTYPE"], info["cmdstat_lpush"]["failed_calls"]) == ({"count": 1}, 1)


def test_info_counts_keys_that_went_and_remembers_the_peak(start_gateway: Any) -> None:
    with start_gateway() as gateway, redis.Redis(port=gateway.port) as client:
        client.mset(dict.fromkeys("abc", bytes(100_000)))
        peak = client.info("memory")["used_memory"]
        client.set("brief", 1, px=1)
        while client.exists("brief") or client.dbsize() > 3:
            client.delete("nothing")
        client.config_set("maxmemory-policy", "allkeys-lru", "maxmemory", 150_000)

        info = client.info()

    assert (info["expired_keys"], info["evicted_keys"]) == (1, 2)
    assert (info["used_memory_peak"], info["used_memory_peak_perc"]) == (peak, "33.33%")
    assert info["used_memory_peak_human"] == f"{peak / 1024:.2f}K"


def test_info_gives_the_sections_that_are_asked_for(client: redis.Redis) -> None:
    assert "total_commands_processed" not in client.info("clients")
    assert {"connected_clients", "redis_version"} <= set(client.info("clients", "server"))
    assert client.pipeline().info("stats").execute()[0]["total_connections_received"] >= 0


def test_config_set_changes_the_gateway(client: redis.Redis) -> None:
    client.config_set("slowlog-log-slower-than", 0, "slowlog-max-len", 2)
    client.slowlog_reset()
    client.set("key", "x" * 200)
    client.get("key")

    entries = client.slowlog_get()

    client.config_set("slowlog-log-slower-than", 100_000, "slowlog-max-len", 128)
    assert [entry["command"] for entry in entries] == [b"GET key", b"SET key " + b"x" * 128 + b"... (72 more bytes)"]
    assert entries[0]["client_name"] == b"tester"


@pytest.mark.parametrize(
    ("name", "value", "remedy"),
    [("port", "1", "--listen"), ("save", "60 1", "durability")],
)
def test_config_set_says_why_a_setting_cannot_be_changed(
    client: redis.Redis, name: str, value: str, remedy: str
) -> None:
    with pytest.raises(redis.ResponseError, match=f"'{name}'.*{remedy}"):
        client.config_set(name, value)
    assert client.config_set("save", "")  # as it is


def test_idle_clients_are_closed_on_request(client: redis.Redis, other: redis.Redis) -> None:
    with other.client() as idle:
        idle.client_setname("idle")
        client.config_set("timeout", 1)
        while "idle" in [row["name"] for row in client.client_list()]:
            threading.Event().wait(0.1)
        client.config_set("timeout", 0)


def test_monitor_shows_what_others_do(client: redis.Redis, other: redis.Redis) -> None:
    with client.monitor() as monitor:
        other.set('a"b', b"\xff\n")
        other.config_get("port")
        other.pipeline().get("x").execute()
        seen = [monitor.next_command()["command"] for _ in range(4)]

    assert seen == ['SET a"b \\xff\\n', "MULTI", "GET x", "EXEC"]


def test_reset_ends_monitoring(gateway: Any, talk: Talk, client: redis.Redis) -> None:
    assert talk(gateway.port, b"MONITOR\r\nRESET\r\nGET key\r\n") == b"+OK\r\n+RESET\r\n$-1\r\n"


def test_kill_closes_the_others(client: redis.Redis, other: redis.Redis) -> None:
    with other.client() as victim:
        number = victim.client_id()
        assert client.client_kill_filter(_id=number) == 1
        assert number not in [int(row["id"]) for row in client.client_list()]
    with client.client() as itself:
        assert itself.client_kill_filter(_id=itself.client_id(), skipme=False) == 1


@pytest.mark.parametrize("is_error", [False, True])
def test_unblock_ends_the_waiting_of_another(client: redis.Redis, other: redis.Redis, is_error: bool) -> None:
    outcome: list[object] = []

    def wait(blocked: redis.Redis) -> None:
        try:
            outcome.append(blocked.blpop("jobs", 0))
        except redis.ResponseError as error:
            outcome.append(str(error))

    with other.client() as blocked:
        number = blocked.client_id()
        thread = threading.Thread(target=wait, args=(blocked,))
        thread.start()
        while not client.info("clients")["blocked_clients"]:
            threading.Event().wait(0.01)
        assert client.client_unblock(number, error=is_error)
        thread.join(PATIENCE)

    assert outcome == ["UNBLOCKED client unblocked via CLIENT UNBLOCK" if is_error else None]


def test_a_pause_for_writes_holds_writes_alone(client: redis.Redis, other: redis.Redis) -> None:
    client.set("key", 1)
    assert client.client_pause(60_000, all=False)
    writing = threading.Thread(target=other.set, args=("key", 2))
    writing.start()
    assert client.get("key") == b"1"

    client.client_unpause()
    writing.join(PATIENCE)

    assert client.get("key") == b"2"


def test_what_harms_a_cluster_is_refused_by_name(client: redis.Redis) -> None:
    for command in ("SHUTDOWN", "FAILOVER", "REPLICAOF 127.0.0.1 6380", "DEBUG SEGFAULT", "MODULE LOAD x"):
        with pytest.raises(redis.ResponseError, match=r"quorate: |unknown subcommand"):
            client.execute_command(*command.split())
    with pytest.raises(redis.ResponseError, match="memory only"):
        client.bgsave()


def test_every_command_of_the_gateway_is_known_to_command() -> None:
    assert {name.decode() for name in SPECIAL_NAMES.difference(ATTACKS)} <= KNOWN
    assert {name for name in KNOWN if name not in known_facts()} == set()


def test_acl_shows_the_clients_of_the_cluster(
    start_gateway: Callable[..., AbstractContextManager[Any]], talk: Talk
) -> None:
    rights = {"may_only_read": True, "prefixes": (b"cart:", b"a*")}
    with start_gateway(users=[(b"shop", b"pw")], rights=rights) as gateway, redis.Redis(port=gateway.port) as client:
        shop = client.acl_getuser("shop")
        assert (shop["keys"], shop["channels"]) == ([r"~cart:*", r"~a\**"], [r"&cart:*", r"&a\**"])
        assert shop["categories"] == ["+@all", "-@write"]
        assert client.acl_dryrun("shop", "get", "cart:1") == b"OK"
        assert b"'set' command" in client.acl_dryrun("shop", "set", "cart:1", 1)
        assert b"one of the keys" in client.acl_dryrun("shop", "get", "stock:1")
        with pytest.raises(redis.ResponseError, match="quorate client --help"):
            client.acl_setuser("shop", enabled=False)
        assert talk(gateway.port, b"AUTH shop wrong\r\n").startswith(b"-WRONGPASS")
        assert [(entry["reason"], entry["username"]) for entry in client.acl_log()] == [("auth", "shop")]


def test_refusals_by_rules_are_in_the_log(client: redis.Redis, talk: Talk, gateway: Any) -> None:
    client.acl_setuser("reader", enabled=True, nopass=True, reset=True, commands=["+get"], keys=["mine:*"])
    client.acl_log_reset()
    sent = b"AUTH reader x\r\nGET mine:1\r\nGET other\r\nGET other\r\nSET mine:1 x\r\n"
    assert talk(gateway.port, sent).count(b"-NOPERM") == 3
    log = [(entry["reason"], entry["object"], entry["count"]) for entry in client.acl_log()]
    assert log == [("command", "set", 1), ("key", "get", 2)]
    assert client.acl_deluser("reader") == 1


def test_a_password_that_a_restart_would_forget_is_refused(client: redis.Redis) -> None:
    with pytest.raises(redis.ResponseError, match=r"write it into redis\.password"):
        client.config_set("timeout", "7", "RequirePass", "secret")
    assert client.config_get("timeout") == {"timeout": "0"}


def test_errors_that_scripts_make_up_are_counted(client: redis.Redis, talk: Talk, gateway: Any) -> None:
    """Some of them look like those of the gateway."""
    codes = (b"WRONGPASS", b"NOPERM", b"MADE-UP")
    script = b'EVAL "return redis.error_reply(ARGV[1])" 0 "%b said the script"\r\n'
    assert talk(gateway.port, b"".join(script % code for code in codes)).count(b" said the script\r\n") == 3
    assert {f"errorstat_{code.decode()}" for code in codes} <= set(client.info("errorstats"))


def test_only_default_is_an_administrator(
    start_gateway: Callable[..., AbstractContextManager[Any]], talk: Talk
) -> None:
    with start_gateway(users=[(b"bob", b"pw")]) as gateway:
        as_bob = b"AUTH bob pw\r\n"
        for command in (b"MONITOR", b"SLOWLOG GET", b"CONFIG SET timeout 1", b"CLIENT PAUSE 1", b"CONFIG RESETSTAT"):
            assert talk(gateway.port, as_bob + command + b"\r\n").startswith(b"+OK\r\n-NOPERM ")
            assert not talk(gateway.port, command + b"\r\n").startswith(b"-")
        assert talk(gateway.port, as_bob + b"CLIENT KILL USER default\r\n") == b"+OK\r\n:0\r\n"
