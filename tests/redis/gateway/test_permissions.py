"""The rules of ACL SETUSER hold for every role of a key, and a change reaches what was allowed before."""

from __future__ import annotations

import socket
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from itertools import product
from typing import Any

import hiredis
import pytest

from quorate.redis.engine.operation import encode_command
from quorate.redis.gateway.tools.command_facts import known_facts
from support.deadlines import scaled

PATIENCE = scaled(20)
CLOSED = "closed"


class Caller:
    """One connection, which shows errors and its own end as replies."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), PATIENCE)
        self._reader = hiredis.Reader(notEnoughData=..., replyError=str)

    def __call__(self, command: str) -> Any:
        self.send(command)
        return self.read()

    def send(self, command: str) -> None:
        self.socket.sendall(encode_command(command.encode().split()))

    def read(self) -> Any:
        while (reply := self._reader.gets()) is ...:
            try:
                data = self.socket.recv(1 << 16)
            except ConnectionError:
                data = b""
            if not data:
                return CLOSED
            self._reader.feed(data)
        return reply


@pytest.fixture
def call() -> Iterator[Callable[[int], Caller]]:
    with ExitStack() as stack:

        def connect(port: int) -> Caller:
            caller = Caller(port)
            stack.enter_context(caller.socket)
            return caller

        yield connect


def both(call: Any, port: int) -> tuple[Caller, Caller]:
    """An administrator, and a user who may do everything."""
    admin, user = call(port), call(port)
    assert admin("ACL SETUSER u reset on nopass +@all ~* &*") == user("AUTH u any") == b"OK"
    return admin, user


SEVERAL_ROLES = [
    *(f"{name} {{}} {{}}" for name in ("COPY", "PFMERGE", "RENAME", "RENAMENX", "RPOPLPUSH")),
    *(f"{name}STORE {{}} {{}} {{}}" for name in ("SDIFF", "SINTER", "SUNION")),
    *(f"{name}STORE {{}} 2 {{}} {{}}" for name in ("ZDIFF", "ZINTER", "ZUNION")),
    *("BITOP OR {} {} {}", "BLMOVE {} {} LEFT LEFT 1", "BRPOPLPUSH {} {} 1", "LMOVE {} {} LEFT LEFT", "SMOVE {} {} m"),
    *("GEORADIUS {} 1 1 1 km STORE {} STORE {}", "GEORADIUS {} 1 1 1 km STOREDIST {} STOREDIST {}"),
    *("GEORADIUSBYMEMBER {} m 1 km STORE {} STORE {}", "GEOSEARCHSTORE {} {} FROMMEMBER m BYRADIUS 1 km"),
    *("SORT {} LIMIT 0 1 STORE {}", "SORT {} STORE {} STORE {}", "SORT_RO {}", "ZRANGESTORE {} {} 0 1"),
]


def test_a_key_that_is_named_twice_has_both_roles(call: Any, start_gateway: Any, redis_port: int) -> None:
    with_roles = {name for name, facts in known_facts().items() if len(facts.key_specifications) > 1}
    assert with_roles - {"migrate"} == {form.split()[0].lower() for form in SEVERAL_ROLES}
    with start_gateway() as gateway:
        ours, theirs = call(gateway.port), call(redis_port)
        for server in (ours, theirs):
            assert server("ACL SETUSER u reset on nopass +@all %R~r %W~w ~both") == b"OK"
        for form in SEVERAL_ROLES:
            for keys in product(("r", "w", "both"), repeat=form.count("{}")):
                question = "ACL DRYRUN u " + form.format(*keys)
                is_allowed = ours(question) == b"OK"
                if form.count(" STORE") < 2:
                    assert is_allowed == (theirs(question) == b"OK"), question
                else:  # the last target is written; the gateway asks for the right to write both
                    assert is_allowed == (keys[0] != "w" and "r" not in keys[1:]), question


@pytest.mark.parametrize("subscription", ["SUBSCRIBE news", "PSUBSCRIBE n*", "SSUBSCRIBE news"])
def test_a_subscriber_that_loses_its_channel_is_closed(call: Any, port: int, subscription: str) -> None:
    admin, user = both(call, port)
    other = both(call, port)[1]
    assert user(subscription)[2] == other("SUBSCRIBE weather")[2] == 1
    admin("ACL SETUSER u resetchannels &weather")
    admin("PUBLISH weather rain")
    assert user.read() == CLOSED
    assert other.read() == [b"message", b"weather", b"rain"]


@pytest.mark.parametrize("change", ["-set", "resetkeys ~other", "resetchannels"])
def test_queued_commands_are_judged_again(call: Any, start_gateway: Any, redis_port: int, change: str) -> None:
    def results(port: int) -> list[Any]:
        admin, user = both(call, port)
        for command in ("MULTI", "SET key 1", "INCR other", "PUBLISH news 1", "CLIENT GETNAME"):
            user(command)
        admin("ACL SETUSER u " + change)
        return [*user("EXEC"), admin("GET key")]

    with start_gateway() as gateway:
        found = results(gateway.port)
    assert found == results(redis_port)
    assert sum(str(reply).startswith("NOPERM") for reply in found) == 1


@pytest.mark.parametrize("command", ["BLPOP key 0", "BLMOVE key other LEFT LEFT 0", "XREAD BLOCK 0 STREAMS key $"])
@pytest.mark.parametrize("is_blocked", [True, False], ids=["blocked", "on its way"])
def test_a_waiting_command_is_judged_again(call: Any, start_gateway: Any, command: str, is_blocked: bool) -> None:
    with start_gateway() as gateway:
        admin, user = both(call, gateway.port)
        gateway.invoker.is_holding = not is_blocked
        user.send(command)
        peers = gateway.server.roster.peers
        until(lambda: any(each.is_blocked for each in peers.values()) if is_blocked else gateway.invoker.operations)
        admin("ACL SETUSER u resetkeys ~other")
        gateway.invoker.is_holding = False
        gateway.call(gateway.invoker.release)
        assert user.read().startswith("NOPERM")
        assert admin("RPUSH key 1") == admin("LLEN key") == 1


def test_a_paused_command_is_judged_again(call: Any, start_gateway: Any) -> None:
    with start_gateway() as gateway:
        admin, user = both(call, gateway.port)
        admin("CLIENT PAUSE 100000 WRITE")
        user.send("SET key 1")
        until(lambda: not all(each.is_idle for each in gateway.server.roster.peers.values()))
        admin("ACL SETUSER u -set")
        admin("CLIENT UNPAUSE")
        assert user.read().startswith("NOPERM")
        assert admin("GET key") is None


@pytest.mark.parametrize("change", ["ACL SETUSER u -@all", "ACL DELUSER u"])
def test_nobody_goes_on_listening(call: Any, start_gateway: Any, change: str) -> None:
    with start_gateway() as gateway:
        admin, disguised = both(call, gateway.port)
        monitor = both(call, gateway.port)[1]
        admin("ACL SETUSER nobody on nopass")
        for command in ("HELLO 3", "SUBSCRIBE news", "AUTH nobody any"):
            disguised(command)
        assert monitor("MONITOR") == b"OK"
        admin(change)
        assert monitor.read() == disguised.read() == CLOSED


def until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.005)


@pytest.mark.parametrize(
    "rules", ["-@dangerous", "-@all +@scripting +@transaction +get +xinfo|groups", "-xinfo|stream"]
)
def test_scripts_call_only_what_their_user_may(call: Any, start_gateway: Any, redis_port: int, rules: str) -> None:
    commands = ["'SET','a',1", "'get','b'", "'KEYS','b'", "'FlushAll'", "'XINFO','Stream','s'", "'XINFO','GROUPS','s'"]

    def results(port: int) -> list[Any]:
        admin, user = both(call, port)
        assert admin(f"ACL SETUSER u {rules}") == b"OK"
        scripts = [f"EVAL return(redis.{how}({each})) 0" for how in ("pcall", "acl_check_cmd") for each in commands]
        return [*map(user, [*scripts, "MULTI", *scripts, "EXEC"]), admin("EVAL return(redis.call('KEYS','*')) 0")]

    with start_gateway() as gateway:
        found = results(gateway.port)
    assert found == results(redis_port)


def test_a_paused_script_does_not_keep_rights_that_are_gone(call: Any, start_gateway: Any) -> None:
    with start_gateway() as gateway:
        admin, user = both(call, gateway.port)
        assert admin("CLIENT PAUSE 60000 WRITE") == b"OK"
        user.send("EVAL return(redis.call('SET','a',1)) 0")
        assert call(gateway.port)("PING") == admin("PING") == b"PONG"
        assert admin("ACL SETUSER u -set") == admin("CLIENT UNPAUSE") == b"OK"
        assert user.read().startswith(("NOPERM", "ERR The user executing the script"))
        assert admin("GET a") is None
