"""What a replica passes to the process that replaces it after a failure (`runtime.crashes`, GUARD-8).

All replicas may fail at the same input. If their votes and their state were gone then, nobody could help them recover.
So the successor of a diskless replica gets what a disk would have: the records, and the state of the stable checkpoint.
It starts from them as any replica does (DISK-2), and checks the state against its digest (DISK-4). They travel in a
file that has no name and ends with the process, so no later start can find them and take them for the last votes.
"""

from __future__ import annotations

import logging
import os
from contextlib import suppress
from typing import Final

import msgspec

from quorate.core.effects import Restart
from quorate.core.ports import Service
from quorate.core.replica import Replica
from quorate.host import system
from quorate.messages.records import Forget, Record
from quorate.messages.tree import Path
from quorate.net.alarm import microseconds_now
from quorate.objects.engine.service import ObjectsService
from quorate.persistence.memory import MemoryJournal
from quorate.runtime.disk.changed_leaves import SearchedLeaves
from quorate.services.emptying import emptied

DESCRIPTOR: Final = "QUORATE_HANDED_OVER"
"""The environment variable that holds the file descriptor."""
NOTES: Final = "QUORATE_RESTARTED"
"""The environment variable that holds the `RestartNotes`."""


class RestartNotes(msgspec.Struct):
    """What a process remembers of the one that it has replaced because of a call (GUARD-8). Times are microseconds of
    the monotonic clock."""

    restart: Restart
    ended_at: int
    checksums: int | None = None
    """For a diskless replica, the descriptor of a file with its checksums (DISK-7)."""
    was_overdue: bool = False
    """Whether the native watchdog has ended it, at an unknown time."""

    def variable(self) -> dict[str, str]:
        """Return the environment variable for the next process."""
        return {NOTES: msgspec.json.encode(self).decode()}


def take_notes() -> RestartNotes:
    """Return the previous process's notes once, or empty ones. Those of another release may be unreadable."""
    notes = RestartNotes(Restart("", None, {}), 0)
    with suppress(msgspec.DecodeError):
        notes = msgspec.json.decode(os.environ.pop(NOTES, ""), type=RestartNotes)
    notes.ended_at = notes.ended_at or microseconds_now()
    return notes


def pass_on(data: bytes | memoryview) -> int:
    """Write *data* to a file without a name that survives `exec`, and return its descriptor."""
    descriptor = system.anonymous_file()
    with open(descriptor, "wb", closefd=False) as file:
        file.write(data)
    os.set_inheritable(descriptor, True)
    return descriptor


def read_passed(descriptor: int) -> bytes:
    """Read and close a file of `pass_on`."""
    with open(descriptor, "rb") as file:
        file.seek(0)
        return file.read()


class _Memory(msgspec.Struct, array_like=True):
    records: list[Record]
    stable: int
    leaves: list[tuple[Path, bytes]]
    first_version: str | None


def hand_over(replica: Replica, service: Service, records: list[Record], inner: Service | None = None) -> None:
    """Save a replica's *records* and stable state for use after `exec`. *inner* is the service without its wrappers.
    Its initial class version is saved too, as the source file may have been edited since startup."""
    first_version = inner.first_version if isinstance(inner, ObjectsService) else None
    journal, stable = MemoryJournal(records), 0
    leaves: dict[Path, bytes] = {}
    if (newest := replica.stable_records()) is not None:
        # The turn that failed may have made it stable. Then its records were not kept, and the state before is gone.
        stable = newest[0].sequence_number
        journal.append((*newest, Forget(stable)))
        leaves = _leaves_of(service, stable, newest[0].service_digest)
    memory = _Memory(journal.records(), stable, list(leaves.items()), first_version)
    os.environ[DESCRIPTOR] = str(pass_on(msgspec.msgpack.encode(memory)))


def _leaves_of(service: Service, sequence_number: int, root: bytes) -> dict[Path, bytes]:
    """The leaves of a checkpoint, as far as they can be read. The votes are worth keeping without them."""
    leaves = SearchedLeaves(service)
    try:
        for _ in leaves.search(sequence_number, root):
            pass
    except BaseException as error:  # noqa: BLE001 - the table may be what has failed, and a panic is no Exception
        fields = {"damage": str(error), "remedy": "what differs is fetched from the other replicas"}
        logging.getLogger("quorate").warning("state-damaged", extra={"fields": fields})
    return leaves.take()


def take_over(service: Service) -> list[Record] | None:
    """Load the state handed over by the previous process into the fresh *service*, and return the records. Return None
    if nothing was handed over."""
    descriptor = os.environ.pop(DESCRIPTOR, None)
    if descriptor is None:
        return None
    memory = msgspec.msgpack.decode(read_passed(int(descriptor)), type=_Memory)
    if isinstance(service, ObjectsService):
        service.first_version = memory.first_version
    if memory.stable:
        emptied(service).install(memory.stable, dict(memory.leaves))
    return memory.records
