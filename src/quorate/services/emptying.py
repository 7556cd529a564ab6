"""Moves a stored or fetched state into a service."""

from __future__ import annotations

from collections.abc import Callable, MutableMapping
from contextlib import suppress

from quorate.contract.hooks import hooks_of
from quorate.core.ports import Service
from quorate.messages.leaves import LazyLeaves
from quorate.messages.tree import Path


def emptied(service: Service) -> Service:
    """Clear the state that the service's constructor wrote, and return the service.

    A stored state omits empty leaves, and `install` keeps leaves that it is not given. So a deleted initial row would
    otherwise reappear.
    """
    with suppress(LookupError, TypeError, ValueError):  # a hand-written `install` may know only its own leaves
        service.install(0, {(): b""})
    return service


def move_into(
    service: Service,
    sequence_number: int,
    leaves: MutableMapping[Path, bytes],
    between_pieces: Callable[[], object] = tuple,
) -> None:
    """Install *leaves* in a service, which takes ownership of them. A table-based service frees them piece by piece,
    and calls *between_pieces* in between."""
    has_tables = hooks_of(service).record_changes is not None
    service.install(sequence_number, LazyLeaves(leaves, between_pieces) if has_tables else dict(leaves))
