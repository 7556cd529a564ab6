"""Addresses as a user writes them."""

from __future__ import annotations

import pytest

from quorate.errors import ConfigurationError
from quorate.text.address import Address


@pytest.mark.parametrize(
    ("text", "address"),
    [("127.0.0.1:6379", ("127.0.0.1", 6379)), ("[::1]:1", ("::1", 1)), ("localhost:65535", ("localhost", 65535))],
)
def test_an_address_is_read(text: str, address: tuple[str, int]) -> None:
    assert Address.parse(text, "--redis") == address
    assert f"{Address(*address)}" == text


@pytest.mark.parametrize("text", ["", "6379", ":6379", "host", "host:", "host:0", "host:65536", "host:x"])
def test_what_is_no_address_is_refused_with_the_option(text: str) -> None:
    with pytest.raises(ConfigurationError, match=r"--redis .*expected HOST:PORT"):
        Address.parse(text, "--redis")
