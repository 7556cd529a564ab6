"""Parses and formats HOST:PORT addresses."""

from __future__ import annotations

from functools import lru_cache
from ipaddress import ip_address
from typing import Final, NamedTuple

from quorate.errors import ConfigurationError

PORT_MAX: Final = 65535


class Address(NamedTuple):
    """A TCP address. Its text is HOST:PORT, with an IPv6 host in brackets."""

    host: str
    port: int

    @classmethod
    def parse(cls, text: str, option: str) -> Address:
        """Read HOST:PORT. Raises a ConfigurationError that names *option*."""
        host, _, port = text.rpartition(":")
        host = host.removeprefix("[").removesuffix("]")
        if not host or not port.isdecimal() or not 1 <= int(port) <= PORT_MAX:
            raise ConfigurationError(f"{option} {text}: expected HOST:PORT, for example 127.0.0.1:6379")
        return cls(host, int(port))

    @property
    def url_host(self) -> str:
        """The host, in brackets if it is an IPv6 address."""
        return f"[{self.host}]" if ":" in self.host else self.host

    def __str__(self) -> str:
        text = f"{self.url_host}:{self.port}"
        return text if text.isprintable() else repr(text)  # another party's line breaks would forge lines of output


@lru_cache(256)
def is_loopback(host: str) -> bool:
    """Whether a host is this machine, whatever DNS says."""
    try:
        address = ip_address(host)
    except ValueError:
        return host.lower() == "localhost"
    return (getattr(address, "ipv4_mapped", None) or address).is_loopback
