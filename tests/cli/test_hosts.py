"""What `--host` of `init` and `restore` takes. A wrong one would show only when the replicas start."""

import pytest

from quorate.cli.init import addresses_of
from quorate.errors import ConfigurationError


@pytest.mark.parametrize(
    "host",
    ["10.0.0.1", "127.1", "::1", "fe80::1%eth0", "db", "quorate-0.quorate", "a.example.", "my_db", "bücher.example"],
)
def test_names_and_addresses_are_taken(host: str) -> None:
    assert addresses_of(1, (host,), 7100) == [(host, 7100)]


@pytest.mark.parametrize(
    ("host", "advice"),
    [
        ("127.0.0.2:7100", "--port-base"),
        ("[::1]:7100", "--port-base"),
        ("a:7100,b:7100", "once for each"),
        ("a,b,c,d", "once for each"),
        ("[::1]", "brackets"),
        *((host, "for example") for host in ("https://a:1", "10.0.0.0/24", "root@a", "a..b", "10.0.0.256", "a" * 64)),
    ],
)
def test_anything_else_is_refused_with_advice(host: str, advice: str) -> None:
    with pytest.raises(ConfigurationError, match=advice):
        addresses_of(4, (host,), 7100)
