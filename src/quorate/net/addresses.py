"""Host name resolution, with a fallback to the last known addresses."""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Iterable
from contextlib import suppress
from functools import lru_cache
from ipaddress import ip_address
from time import monotonic
from typing import Final

from quorate.host.monkey_patch import unpatched
from quorate.host.thread_bridge import Outcome, start_real_thread

Addresses = list[tuple[str, int]]

KNOWN_SECONDS: Final = 0.5
"""Lookup timeout for a name that was resolved before. After it, the cached addresses are used."""
_LOOKUP_SECONDS: Final = 5.0
_NAMES_MAX: Final = 1024


class HostName:
    """A caching resolver for one host name, usable from any event loop.

    The name server may be in a failed site, so a lookup can take half a minute. Lookups run one at a time in a
    dedicated thread, because the event loop has few threads and waits for them at shutdown.
    """

    def __init__(self, host: str) -> None:
        self._host = host
        self._lookup: Outcome[None] = Outcome()
        """The latest lookup. Its error only matters while no address is known."""
        self._lookup_pid: int | None = None
        self._overdue_at = 0.0
        self._known: list[str] = []
        self.reached: Final[dict[int, tuple[str, int] | None]] = {}
        """The last address that was connected to successfully, by port."""

    @property
    def is_unanswered(self) -> bool:
        """Whether a lookup is overdue, and no addresses are cached."""
        return self._is_looking_up and not self._known and monotonic() > self._overdue_at

    @property
    def _is_looking_up(self) -> bool:
        return self._lookup_pid == os.getpid() and not self._lookup.is_done  # a forked process has lost the thread

    async def addresses(self) -> list[str]:
        """Resolve the name, falling back to the cached addresses; the handshake detects a stale one. If the caller is
        cancelled, the lookup continues for the next."""
        with suppress(OSError):
            return _resolve(self._host, socket.AI_NUMERICHOST)
        if not self._is_looking_up:
            self._start_lookup()
        lookup = self._lookup
        with suppress(TimeoutError):
            async with asyncio.timeout(self._overdue_at - monotonic() if self._known else None):
                await lookup.wait_in_task()
        if lookup.error is not None and not self._known:
            raise lookup.error
        return self._known

    def _start_lookup(self) -> None:
        def look_up() -> None:
            try:
                self._known = _resolve(self._host)
            except (OSError, UnicodeError) as error:
                lookup.fail(error)
            else:
                lookup.succeed(None)

        lookup: Outcome[None] = Outcome()
        try:
            start_real_thread(look_up, "lookup")
        except RuntimeError as error:
            lookup.fail(OSError(f"its name cannot be looked up: {error}"))
        self._lookup, self._overdue_at, self._lookup_pid = lookup, monotonic() + KNOWN_SECONDS, os.getpid()


@lru_cache(_NAMES_MAX)
def host_name(host: str) -> HostName:
    """The one `HostName` of this process for *host*. It outlasts the listeners and dialers of a configuration."""
    return HostName(host)


async def addresses_of(host: str, port: int) -> Addresses:
    """Resolve *host* to (address, port) pairs, best first. For example, `localhost` gives `::1` and `127.0.0.1`."""
    return [(address, port) for address in await host_name(host).addresses()]


async def host_to_bind(own: str, members: Iterable[str]) -> str:
    """Return the host *own*, or "" for all interfaces if other machines could not reach it there.

    Debian maps a machine's own name to 127.0.1.1. A cluster whose members are all on loopback stays there."""
    with suppress(OSError, UnicodeError):
        _resolve(own, socket.AI_NUMERICHOST)
        return own
    if own == "localhost" or not await _is_loopback(own):
        return own
    return own if all(await asyncio.gather(*map(_is_loopback, set(members)))) else ""


async def _is_loopback(host: str) -> bool:
    with suppress(OSError, UnicodeError):  # a name whose lookup hangs is not local
        async with asyncio.timeout(_LOOKUP_SECONDS):
            return all(ip_address(address).is_loopback for address in await host_name(host).addresses())
    return False


def _resolve(host: str, flags: int = 0) -> list[str]:
    found = unpatched(socket, "getaddrinfo")(host, 0, type=socket.SOCK_STREAM, flags=flags)
    addresses = []
    for family, _, _, _, where in found:
        address = str(where[0])
        if family == socket.AF_INET6 and len(where) == 4 and where[3] and "%" not in address:
            address += f"%{where[3]}"  # a link-local address is of use only with its interface
        addresses.append(address)
    return list(dict.fromkeys(addresses))
