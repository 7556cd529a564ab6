"""Backs up a running cluster from a client's folder: in full, or as an increment."""

from __future__ import annotations

import asyncio
import secrets
import time
from collections.abc import Awaitable, Callable, Collection
from pathlib import Path
from typing import BinaryIO, Final, TypeVar

from msgspec.structs import replace

from quorate.admin.monitors import load_requester
from quorate.auth.keyfile import PassphraseSource
from quorate.auth.keys import KeyPair
from quorate.backup.classes import has_versions, sources_of
from quorate.backup.file import BackupReader
from quorate.backup.history.archive import Part, read_part
from quorate.backup.history.collection import Collector, Gap
from quorate.backup.live import NONCE_BITS, PAUSE_SECONDS, LiveBackup, Result, Tell
from quorate.backup.place import put_in_place
from quorate.backup.rotation import FULL, INCREMENT, files_in
from quorate.backup.supplement import Supplement
from quorate.backup.trust import authorities_in
from quorate.backup.verification import Anchor
from quorate.client.aio import AsyncClient, connect
from quorate.errors import BackupRefused, ConfigurationError
from quorate.folders.folder import client_folder_of
from quorate.monitor.survey import class_version_of

_VERSION_SECONDS: Final = 2.0
_Made = TypeVar("_Made")
_Beside = tuple[Supplement, KeyPair] | None


class Backups:
    """One run of `quorate backup`, as the administrator or auditor in *directory*."""

    def __init__(self, directory: Path, passphrase_of: PassphraseSource, tell: Tell, timeout: float) -> None:
        self._directory, self._tell, self._timeout = directory, tell, timeout
        self._key_pair, configuration = load_requester(directory, passphrase_of)
        self.anchor: Final = Anchor(configuration, f"the public keys in {directory}", directory)
        self._nonce = secrets.randbits(NONCE_BITS)  # shared, or one step would wait for another's turn to expire
        self.liars: list[int] = []
        """The replicas that sent invalid batches."""
        self.gap: str | None = None
        """Why the folder's history could not be continued."""

    def full(self, out: BinaryIO, stable: bool) -> Result:
        """Write a full backup."""

        def make(client: AsyncClient, beside: _Beside) -> Awaitable[Result]:
            return LiveBackup(client, self._tell, self._timeout, beside, self._nonce).run(out, stable)

        return asyncio.run(self._run(out, make))

    def require_history(self) -> None:
        """Raise ConfigurationError unless the replicas keep their batches."""

        async def is_kept() -> bool:
            async with connect(self._directory) as client:
                return await Collector(client, self._tell, self._timeout).is_history_kept()

        if not asyncio.run(is_kept()):
            raise ConfigurationError(
                f"the replicas keep no history: run `quorate settings {self._directory} history_bytes=10000000000`. "
                'It needs a durability other than "memory"'
            )

    def increment(self, path: Path, full_after: float | None = None, end: BackupReader | None = None) -> Part | None:
        """Continue the folder of *path* up to the new backup *end*, or else up to now. Returns None after a `gap`, and
        if the folder has no full backup, or none younger than *full_after* seconds."""
        files = files_in(path.parent, self.anchor.configuration.cluster_id)
        if not (bases := [file for file in files if file.suffix == FULL]):
            return None
        try:
            base = read_part(bases[-1], self.anchor)[1]
            last, reader = read_part(files[-1], self.anchor, None if files[-1] in bases else lambda share: None)
        except (BackupRefused, ConfigurationError) as error:
            self.gap = str(error)
            return None
        if end is not None and not reader.configuration.settings.history_bytes:
            return None  # history begins with this backup
        if full_after is not None and time.time() - base.tables.time / 1e6 >= full_after:
            return None

        def make(client: AsyncClient, beside: _Beside) -> Awaitable[list[int]]:
            collector = Collector(client, self._tell, self._timeout, beside, self._nonce)
            return collector.collect(out, last.end, self._key_pair, end)

        try:
            with put_in_place(path.with_suffix(INCREMENT), may_replace=False) as out:
                self.liars = asyncio.run(self._run(out, make, base.supplement.sources))
        except Gap as error:
            self.gap = str(error)
            return None
        return read_part(path.with_suffix(INCREMENT), self.anchor, lambda share: None)[0]

    async def _run(
        self, out: BinaryIO, make: Callable[[AsyncClient, _Beside], Awaitable[_Made]], archived: Collection[bytes] = ()
    ) -> _Made:
        configuration, own = self.anchor.configuration, client_folder_of(self._directory).resolve()
        members = [own, *(own.parent / configuration.name_of(one) for one in range(configuration.replica_count))]
        supplement = Supplement(
            sources=tuple(source for source in sources_of(configuration.service, members) if source not in archived),
            authorities=authorities_in(own, configuration),
        )
        async with connect(self._directory) as client:
            if has_versions(configuration.service):  # the state names no version before the first call
                supplement = replace(supplement, first_version=await class_version_of(client, _VERSION_SECONDS))
            beside = None if supplement == Supplement() else (supplement, self._key_pair)
            while True:  # after a change of members or settings, other signatures vouch for checkpoints
                known = client.configuration
                making = asyncio.ensure_future(make(client, beside))
                while not making.done() and client.configuration is known:
                    await asyncio.wait([making], timeout=PAUSE_SECONDS)
                if client.configuration is known:
                    return making.result()
                making.cancel()
                await asyncio.gather(making, return_exceptions=True)
                out.seek(0)
                out.truncate()
