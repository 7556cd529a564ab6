"""State hand-over from a diskless replica to its replacement process after a failure (`runtime.crashes`).

All replicas may fail at the same input. If their votes and their state were gone then, nobody could help them recover.
So the next process gets what a disk would have: the records, and the state of the stable checkpoint. It starts from
them as any replica does (DISK-2), and checks the state against its digest (DISK-4). They travel in a file that has no
name and ends with the process, so no later start can find them and take them for the last votes.
"""

from __future__ import annotations

import logging
import os
from typing import Final

import msgspec

from quorate.core.ports import Service
from quorate.core.replica import Replica
from quorate.host import system
from quorate.messages.records import Forget, Record
from quorate.messages.tree import Path
from quorate.runtime.disk.changed_leaves import SearchedLeaves
from quorate.services.emptying import emptied
from quorate.services.objects import ObjectsService
from quorate.storage.memory import MemoryJournal

DESCRIPTOR: Final = "QUORATE_HANDED_OVER"
"""The environment variable that holds the file descriptor."""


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
    descriptor = system.anonymous_file()
    with open(descriptor, "wb", closefd=False) as file:
        file.write(msgspec.msgpack.encode(_Memory(journal.records(), stable, list(leaves.items()), first_version)))
    os.set_inheritable(descriptor, True)
    os.environ[DESCRIPTOR] = str(descriptor)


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
    with open(int(descriptor), "rb") as file:
        file.seek(0)
        memory = msgspec.msgpack.decode(file.read(), type=_Memory)
    if isinstance(service, ObjectsService):
        service.first_version = memory.first_version
    if memory.stable:
        emptied(service).install(memory.stable, dict(memory.leaves))
    return memory.records
