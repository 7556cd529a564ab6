"""Shutdown of a removed replica (MEMBER-12).

It may be the only one that has the transition. So it hands the chain of configurations to whoever connects, and to the
new members, until a quorum of these has it. Then it destroys its key: with the keys of a whole former quorum, a thief
could show a false chain to a client that has been offline since.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import ExitStack, closing, suppress
from functools import partial
from typing import Final

from quorate.auth.chain import Departure
from quorate.core.tables import decode_snapshot
from quorate.errors import ConfigurationError, QuorateError
from quorate.folders.folder import ReplicaFolder
from quorate.folders.member_folders import destroy_key
from quorate.messages.reasons import Code
from quorate.messages.records import CheckpointRecord
from quorate.net.handshake import Identity
from quorate.net.links import Dialer, Link, listen
from quorate.net.tls import Credentials
from quorate.runtime.disk.durability import owner_of, storage_of
from quorate.runtime.listening import address_to_bind
from quorate.storage.votes import FileJournal

POLL_SECONDS: Final = 0.1

log: Final = logging.getLogger("quorate")


class _Proofs:
    """A `net.links.LinkHandler` that records which replicas complete a handshake, and then closes each link."""

    def __init__(self, departure: Departure) -> None:
        self._departure = departure

    def link_opened(self, link: Link) -> None:
        if link.peer.replica_id is not None:
            self._departure.on_answer(link.peer.replica_id, is_proved=True)
        link.close("this replica has left")

    def frames_received(self, link: Link, frames: list[bytes]) -> None:
        pass

    def link_closed(self, link: Link, reason: str) -> None:
        pass


async def leave(folder: ReplicaFolder, credentials: Credentials | None) -> None:
    """Serve the configuration chain until enough new members have it, then destroy this replica's key."""
    configuration, leaver = folder.configuration, folder.member
    departure = Departure(configuration, _state_format(folder))
    names = {folder.key_pair.public_key: "former"}
    identity = Identity(folder.key_pair, configuration, names.get, on_chain=departure.on_chain)
    proofs, address = _Proofs(departure), await address_to_bind(folder)
    with ExitStack() as stack:
        try:
            stack.enter_context(closing(await listen(*address, identity, proofs, credentials=credentials)))
        except ConfigurationError as error:  # its successor may have its address
            log.info("not-listening", extra={"fields": {"why": str(error)}})
        dial = partial(Dialer, identity, handler=proofs, credentials=credentials)
        dialers = [
            stack.enter_context(closing(dial(member.host, member.port, bytes.fromhex(member.public_key))))
            for member in configuration.replicas
        ]
        while not departure.is_complete:
            await asyncio.sleep(POLL_SECONDS)
            for replica_id, dialer in enumerate(dialers):
                if dialer.reason.code is Code.OWN_KEY_REFUSED:
                    departure.on_answer(replica_id, is_proved=False)
                if replica_id in departure.informed:
                    dialer.close()
    destroy_key(folder.path, leaver)
    log.info("left", extra={"fields": {"configuration": configuration.number}})


def _state_format(folder: ReplicaFolder) -> int:
    """The latest state format that a folder knows of. `cluster.toml` has only the one that the cluster began with."""
    formats, journal = [folder.configuration.state_format], FileJournal(storage_of(folder), owner_of(folder))
    with suppress(OSError, QuorateError):
        journal.load()
        checkpoints = (record for record in journal.records() if isinstance(record, CheckpointRecord))
        formats += (decode_snapshot(record.tables).state_format for record in checkpoints)
    return max(formats)
