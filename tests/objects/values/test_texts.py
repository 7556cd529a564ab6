"""URLs, addresses, networks and paths are values."""

import re
import sys
from ipaddress import IPv4Address, IPv4Network, ip_address, ip_interface, ip_network
from pathlib import Path, PurePosixPath
from typing import Any

import pydantic
import pytest

import quorate
from quorate.objects.values import codec
from quorate.objects.values.display import as_json_value
from quorate.objects.values.scopes import Scope
from support.objects.replica import Replica, call_json

VALUES = [
    *map(ip_address, ["192.0.2.1", "2001:db8::1", "fe80::1%eth0", "::ffff:192.0.2.1"]),
    *map(ip_interface, ["192.0.2.1/24", "::ffff:192.0.2.1/120"]),
    *map(ip_network, ["192.0.2.0/24", "2001:db8::/32", "::ffff:192.0.2.0/120"]),
    *(Path("a/b"), Path(), PurePosixPath("//a/\udcff"), re.compile("a+", re.IGNORECASE), re.compile(b"a")),
]


@quorate.replicated
class Box:
    value: Any = None
    counts: quorate.Map[Any, int] = quorate.Map()

    def put(self, value):
        self.value, self.counts[value] = value, self.counts.get(value, 0) + 1
        return self.counts[value]

    def get(self):
        return self.value

    def make(self):
        self.value = Path("a")

    def route(self, to: IPv4Address, within: IPv4Network, log: Path) -> tuple[bool, Path]:
        return to in within, log.parent


def assert_is_stored(value):
    box = Replica(Box).open(Box, "a")
    assert (box.put(value), box.put(value)) == (1, 2)
    assert (box.get(), type(box.get())) == (value, type(value))


@pytest.mark.parametrize("value", VALUES, ids=ascii)
def test_a_value_comes_back_equal_and_can_be_a_key(value):
    assert_is_stored(value)


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("HttpUrl", "https://bücher.example/a b"),
        ("AnyUrl", "s3://a/b"),
        ("PostgresDsn", "postgres://ann:x@a:1,b:2/shop"),
        ("SecretStr", "x"),
        ("SecretBytes", b"\xff"),
    ],
)
def test_pydantics_values_pass_also_through_a_process_without_it(name, text, monkeypatch):
    value = getattr(pydantic, name)(text)
    assert_is_stored(value)
    written = codec.write(value)
    monkeypatch.setitem(sys.modules, "pydantic", None)
    assert codec.write(foreign := codec.read(written, Scope())) == written
    assert as_json_value(foreign) == ("**********" if name.startswith("Secret") else str(value))


def test_every_python_writes_the_same_bytes():
    assert codec.write(Path("a")) == b"\x93\xc7\x00\x1f\xa9PosixPath\xa1a"
    assert codec.write(ip_network("::ffff:c000:200/120")).endswith(b"IPv6Network\xb4::ffff:192.0.2.0/120")


def test_json_has_their_text():
    replica, arguments = Replica(Box), {"to": "192.0.2.1", "within": "192.0.2.0/24", "log": "a/b"}
    assert call_json(replica, Box, "route", **arguments) == [True, "a"]
    refusal = call_json(replica, Box, "route", **arguments | {"within": "192.0.2.1/24"})
    assert refusal["errors"] == [{"place": "within", "message": "Expected a valid `IPv4Network`"}]


def test_format_5_refuses_them_as_its_replicas_do():
    replica = Replica(Box)
    replica.state_format = 5
    with pytest.raises(TypeError, match="these bytes are no value"):
        replica.open(Box, "a").put(Path("a"))
    with pytest.raises(TypeError, match="a PosixPath cannot travel"):
        replica.open(Box, "a").make()
