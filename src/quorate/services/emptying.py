"""Prepares a new service for a whole stored state."""

from __future__ import annotations

from contextlib import suppress

from quorate.core.ports import Service


def emptied(service: Service) -> Service:
    """The service without what its constructor has put in. A stored state has no empty leaves, and `install` keeps
    the leaves that it is not given: so a row of the constructor would come back after it was deleted."""
    with suppress(LookupError, TypeError, ValueError):  # a hand-written `install` may know only its own leaves
        service.install(0, {(): b""})
    return service
