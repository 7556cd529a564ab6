"""A replica that is no member any more (MEMBER-12).

It may be the only one that has the transition. So it hands the chain to whoever connects, and to the new members, until
a quorum of these has it. Then it destroys its key: with the keys of a whole former quorum, a thief could show a false
chain to a client that has slept since.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from quorate.auth.chain import is_handed_over
from quorate.errors import ConfigurationError
from quorate.folders.folder import ReplicaFolder
from quorate.folders.member_folders import destroy_key
from quorate.net.handshake import Identity
from quorate.net.links import Link, Listener, listen
from quorate.net.probe import probe
from quorate.net.tls import Credentials

ASK_SECONDS: Final = 0.25
ASK_SECONDS_MAX: Final = 5.0

log: Final = logging.getLogger("quorate")


class _NoLinks:
    """Satisfies `net.links.LinkHandler`."""

    def link_opened(self, link: Link) -> None:
        link.close("this replica has left")

    def frames_received(self, link: Link, frames: list[bytes]) -> None:
        pass

    def link_closed(self, link: Link, reason: str) -> None:
        pass


async def leave(folder: ReplicaFolder, credentials: Credentials | None) -> None:
    """Hand out the chain for as long as that is needed, and destroy the key."""
    configuration, own = folder.configuration, folder.key_pair.public_key
    identity = Identity(folder.key_pair, configuration, lambda key: "former" if key == own else None)
    leaver = folder.member
    informed: set[int] = set()
    is_over = asyncio.Event()

    async def inform(replica_id: int) -> None:
        member, pause = configuration.replicas[replica_id], ASK_SECONDS
        while True:
            hello = await probe(identity, member.host, member.port, credentials)
            if hello is not None and hello.number >= configuration.number:
                break
            await asyncio.sleep(pause)
            pause = min(2 * pause, ASK_SECONDS_MAX)
        informed.add(replica_id)
        if is_handed_over(configuration, informed) or hello.number > configuration.number:
            is_over.set()

    listener: Listener | None = None
    try:
        listener = await listen(*folder.listens_at, identity, _NoLinks(), credentials=credentials)
    except ConfigurationError as error:  # its successor may have its address
        log.info("not-listening", extra={"fields": {"why": str(error)}})
    informing = [asyncio.create_task(inform(replica_id)) for replica_id in range(configuration.replica_count)]
    try:
        await is_over.wait()
    finally:
        for task in informing:
            task.cancel()
        if listener is not None:
            listener.close()
    destroy_key(folder.path, leaver)
    log.info("left", extra={"fields": {"configuration": configuration.number}})
