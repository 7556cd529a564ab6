"""Prepares a new service for a whole stored state."""

from __future__ import annotations

from contextlib import suppress

from quorate.core.ports import Service


def emptied(service: Service) -> Service:
    """Clear the state that the service's constructor wrote, and return the service.

    A stored state omits empty leaves, and `install` keeps leaves that it is not given. So a deleted initial row would
    otherwise reappear.
    """
    with suppress(LookupError, TypeError, ValueError):  # a hand-written `install` may know only its own leaves
        service.install(0, {(): b""})
    return service
