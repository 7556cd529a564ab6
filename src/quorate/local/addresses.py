"""Finds and reserves free ports, and checks addresses before a server is started."""

from __future__ import annotations

import errno
import ipaddress
import random
import socket
from contextlib import ExitStack, closing
from typing import Final, NamedTuple

from quorate.errors import ConfigurationError
from quorate.host import system

LOOPBACK: Final = "127.0.0.1"
_TEXTS: Final = {errno.EADDRINUSE: "it is taken by another program", errno.EACCES: "this user may not listen there"}
_NOT_HERE: Final = (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT)
_LOW: Final = 20_000
_HIGH: Final = 32_000
"""Upper bound for chosen ports. It is below the ephemeral range, so they are likely to be free at the next start."""
_held: Final[set[int]] = set()


class Unavailable(NamedTuple):
    """The reason why an address cannot be bound."""

    errno: int
    text: str

    def __str__(self) -> str:
        return self.text


def free_ports(count: int) -> list[int]:
    """Find and reserve *count* free loopback ports (see `hold`). Raises ConfigurationError if there are too few."""
    candidates = random.SystemRandom().sample(range(_LOW, _HIGH), _HIGH - _LOW)
    found: list[int] = []
    for port in candidates:
        if hold(port):
            found.append(port)
            if len(found) == count:
                return found
    raise ConfigurationError(f"no {count} ports between {_LOW} and {_HIGH} are free on {LOOPBACK}; stop what uses them")


def hold(port: int) -> bool:
    """Reserve a loopback port until this process exits. Return False if it is in use or already reserved.

    This closes the race between choosing a port and starting its server. A bound socket that does not listen excludes
    other reservations and outgoing connections, but not a server that sets SO_REUSEADDR. Only Linux allows that, so
    elsewhere the reservation holds only within this process.
    """
    if port in _held:
        return False
    with closing(socket.socket()) as holder:
        try:
            holder.bind((LOOPBACK, port))
        except OSError:
            return False
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # after bind, or two holders could share it
        if system.IS_LINUX:
            holder.detach()  # keeps the descriptor open
    _held.add(port)
    return True


def why_not_free(host: str, port: int, probes: ExitStack | None = None) -> Unavailable | None:
    """Return why a server could not listen at this address, or None. With *probes*, the port stays bound until that
    stack is closed, to check that several servers can listen at once."""
    try:
        with ExitStack() as own:
            _listen(host, port, probes or own)
    except socket.gaierror as error:
        return Unavailable(errno.EADDRNOTAVAIL, f"{host} is not known ({error.strerror})")
    except OSError as error:
        code = error.errno or 0
        return Unavailable(code, _TEXTS.get(code, str(error.strerror)))
    return None


def is_elsewhere(host: str) -> bool:
    """Whether *host* is not an address of this machine, or cannot be resolved."""
    try:
        with ExitStack() as probes:
            _listen(host, 0, probes)
    except OSError as error:
        return isinstance(error, socket.gaierror) or error.errno in _NOT_HERE
    return False


def names_no_machine(host: str) -> bool:
    """Whether *host* is a wildcard such as 0.0.0.0, or multicast. A server can bind it, but nobody else can connect."""
    try:
        address = ipaddress.ip_address(host if ":" in host else socket.inet_aton(host))
    except (OSError, ValueError):
        return False
    return address.is_unspecified or address.is_multicast


def _listen(host: str, port: int, probes: ExitStack) -> None:
    """Listen as a server does, at each address of the host that this machine has. Raises OSError."""
    found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    places = dict.fromkeys((family, address) for family, _, _, _, address in found)
    missing = 0
    for family, address in places:
        try:
            probe = probes.enter_context(socket.socket(family))
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if family == socket.AF_INET6:
                probe.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            probe.bind(address)
            probe.listen(1)
        except OSError as error:
            missing += 1
            if error.errno not in _NOT_HERE or missing == len(places):
                raise
