"""The rules of users that ACL SETUSER has made, beyond what the comparison with a redis-server shows."""

from __future__ import annotations

import pytest

from quorate.redis.gateway.tools.command_facts import known_facts
from quorate.redis.gateway.tools.rules import Rules

EVERYTHING = b"on nopass allcommands allchannels"


def is_allowed(rules: Rules, command: str) -> bool:
    return rules.refusal(command.encode().split()) is None


@pytest.mark.parametrize(
    ("command", "allowed"),
    [
        ("GET read:1", True),
        ("GET write:1", False),
        ("SET write:1 x", True),
        ("SET write:1 x GET", False),
        ("SET read:1 x", False),
        ("GETDEL read:1", False),
        ("COPY read:1 write:1", True),
        ("COPY write:1 read:1", False),
        ("RENAME read:1 write:1", False),
        ("BITOP AND write:1 read:1 read:2", True),
        ("ZUNIONSTORE write:1 2 read:1 other", False),
        ("ZUNIONSTORE write:1 1 read:1", True),
        ("ZUNIONSTORE write:1 x read:1", False),
        ("XREAD COUNT 1 STREAMS read:1 read:2 0 0", True),
        ("XREAD COUNT 1 STREAMS read:1 other 0 0", False),
        ("XREADGROUP GROUP STREAMS c STREAMS other >", False),
        ("OBJECT ENCODING read:1", True),
        ("OBJECT ENCODING other", False),
        ("SORT read:1", True),
        ("SORT read:1 STORE write:1", True),
        ("SORT read:1 STORE read:2", False),
        ("SORT read:1 BY other*", False),
        ("SORT read:1 GET other*", False),
        ("GEORADIUS read:1 1 1 1 km STORE write:1", True),
        ("GEORADIUS read:1 1 1 1 km STORE other", False),
        ("WATCH other", False),
        ("EVAL return 1 read:1", False),
        ("FCALL f 0", False),
        ("NOSUCH other", True),  # the replicas say that there is no such command
    ],
)
def test_keys_are_judged_by_what_a_command_does_to_them(command: str, allowed: bool) -> None:
    rules = Rules().changed([*EVERYTHING.split(), b"%R~read:*", b"%W~write:*"])
    assert is_allowed(rules, command) == allowed


def test_no_command_with_keys_slips_through() -> None:
    """Whatever the gateway cannot take apart is refused."""
    rules = Rules().changed([*EVERYTHING.split(), b"~mine"])
    for name, facts in known_facts().items():
        if name in ("xread", "xreadgroup"):
            continue  # without the word STREAMS they have no keys, and fail
        words = [*name.split("|"), *["theirs"] * 8][: max(abs(facts.arity), 2)]
        if facts.key_specifications and facts.arity < 0:
            words += ["theirs"] * 4
        if facts.key_specifications:
            assert not is_allowed(rules, " ".join(words)), words


def test_only_who_may_use_all_keys_and_channels_may_run_scripts() -> None:
    everything = Rules().changed([*EVERYTHING.split(), b"allkeys"])
    assert is_allowed(everything, "EVAL x 0")
    for less in (b"-eval", b"resetkeys", b"resetchannels", b"-@scripting"):
        assert not is_allowed(everything.changed([less]), "EVAL x 0")


def test_passwords_are_added_and_removed() -> None:
    rules = Rules().changed([b"on", b">one", b">two"])
    assert (rules.accepts(b"one"), rules.accepts(b"two"), rules.accepts(b"three")) == (True, True, False)
    assert not rules.changed([b"<one"]).accepts(b"one")
    assert not rules.changed([b"off"]).accepts(b"two")
    assert rules.changed([b"nopass"]).accepts(b"anything")
    assert not Rules().changed([b"on"]).accepts(b"")
