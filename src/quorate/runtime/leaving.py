"""Shutdown of a removed replica (MEMBER-12).

It may be the only one that has the transition. So it hands the chain of configurations to whoever connects, and to the
new members, until a quorum of these has it. Then it destroys its key: with the keys of a whole former quorum, a thief
could show a false chain to a client that has been offline since.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import ExitStack, closing
from functools import partial
from typing import Final

from quorate.auth.chain import Departure
from quorate.errors import ConfigurationError
from quorate.folders.folder import ReplicaFolder
from quorate.folders.member_folders import destroy_key
from quorate.net.handshake import Identity
from quorate.net.links import Dialer, Link, listen
from quorate.net.tls import Credentials
from quorate.runtime.listening import address_to_bind

POLL_SECONDS: Final = 0.1

log: Final = logging.getLogger("quorate")


class _Proofs:
    """A `net.links.LinkHandler` that records which replicas complete a handshake, and then closes each link."""

    def __init__(self, departure: Departure) -> None:
        self._departure = departure

    def link_opened(self, link: Link) -> None:
        if link.peer.replica_id is not None:
            self._departure.informed.add(link.peer.replica_id)
        link.close("this replica has left")

    def frames_received(self, link: Link, frames: list[bytes]) -> None:
        pass

    def link_closed(self, link: Link, reason: str) -> None:
        pass


async def leave(folder: ReplicaFolder, credentials: Credentials | None) -> None:
    """Serve the configuration chain until enough new members have it, then destroy this replica's key."""
    configuration, leaver = folder.configuration, folder.member
    departure = Departure(configuration)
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
                if replica_id in departure.informed:
                    dialer.close()
    destroy_key(folder.path, leaver)
    log.info("left", extra={"fields": {"configuration": configuration.number}})
