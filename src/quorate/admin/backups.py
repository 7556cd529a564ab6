"""Backs up a running cluster from a client's folder: in full, or as an increment."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Awaitable, Callable, Collection, Iterable
from contextlib import ExitStack
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple, TypeVar

from quorate.admin.connecting import connect
from quorate.admin.monitors import load_requester
from quorate.admin.standing import in_time
from quorate.admin.ui import UI
from quorate.admin.version_pin import pin_version
from quorate.auth.keyfile import PassphraseSource
from quorate.auth.keys import KeyPair
from quorate.backup.classes import UNKNOWN_VERSION, has_versions, sources_of
from quorate.backup.fetching import Fetcher
from quorate.backup.file import BackupReader
from quorate.backup.history.archive import Span
from quorate.backup.history.collection import Collector, inner_nodes
from quorate.backup.live import NONCE_BITS, PAUSE_SECONDS, LiveBackup, Progress, Result, Tell
from quorate.backup.rotation import INCREMENT
from quorate.backup.supplement import Supplement
from quorate.backup.trust import authorities_in
from quorate.backup.verification import Anchor, Summary, verify
from quorate.client.aio import AsyncClient
from quorate.folders.folder import client_folder_of
from quorate.host.writing import put_in_place
from quorate.monitor.survey import class_versions_of
from quorate.objects.code.archive import file_name
from quorate.objects.code.libraries import other_releases

_VERSION_SECONDS: Final = 2.0
_Made = TypeVar("_Made")
_Beside = tuple[Supplement, KeyPair]


class FullBackup(NamedTuple):
    """A full backup that was written and read back."""

    result: Result
    summary: Summary
    header: BackupReader


class Backups:
    """One run of `quorate backup`, as the administrator or auditor in *directory*."""

    def __init__(self, directory: Path, passphrase_of: PassphraseSource, tell: Tell, timeout: float) -> None:
        self._directory, self._timeout = directory, timeout
        self.tell: Final = tell
        self._key_pair, configuration = load_requester(directory, passphrase_of)
        self.anchor: Final = Anchor(configuration, f"the public keys in {directory}", directory)
        self._nonce = secrets.randbits(NONCE_BITS)  # shared, or one step would wait for another's turn to expire
        self._sources: dict[str, bytes] = {}
        """The files of the class versions that were found so far, by name."""
        self.liars: Final[set[int]] = set()
        """The replicas that sent invalid data."""

    def add_sources(self, sources: Iterable[bytes]) -> None:
        """Put these files of class versions into the backups."""
        self._sources |= {file_name(source): source for source in sources}

    def full(self, out: BinaryIO, name: Path, stable: bool) -> FullBackup:
        """Write a full backup, and verify it."""

        def make(client: AsyncClient, beside: _Beside) -> Awaitable[Result]:
            return LiveBackup(client, self.tell, self._timeout, beside, self._nonce).run(out, stable)

        def attempt() -> FullBackup:
            result = asyncio.run(self._run(out, make))
            self.liars.update(result.liars)
            out.seek(0)
            reader = BackupReader(out, str(name))
            return FullBackup(result, verify(reader, self.anchor, lambda path, leaf: None, lambda at: None), reader)

        lacking = (made := attempt()).summary.lacking_versions
        return attempt() if lacking and not stable and self.obtain(lacking) else made

    def increment(self, path: Path, span: Span, end: BackupReader | None = None) -> str | None:
        """Continue *span* up to the new backup *end*, or else up to now. Returns why the new file lacks its batches,
        if that is a gap. Raises Gap and BackupRefused."""

        async def make(client: AsyncClient, beside: _Beside) -> str | None:
            collector = Collector(client, self.tell, self._timeout, beside, self._nonce)
            try:
                if end is None:
                    return await collector.collect(out, span, self._key_pair, earlier)
                await collector.lead_up_to(out, span, self._key_pair, end)
                return None
            finally:
                self.liars.update(collector.liars)

        archived = {version for part in span for version in part.sources}
        with put_in_place(path.with_suffix(INCREMENT), may_replace=False) as out, ExitStack() as stack:
            if end is None:
                earlier = stack.enter_context(inner_nodes(span))
            return asyncio.run(self._run(out, make, archived))

    def obtain(self, lacking: Collection[str]) -> bool:
        """Try to get versions that a new file lacks, as after an upgrade during the backup. Return whether another
        attempt can do better."""

        async def obtain() -> bool:
            async with connect(self._directory, self._timeout) as client:
                if UNKNOWN_VERSION not in lacking:
                    return await self._fetch(client, lacking)
                await in_time(pin_version(client), self._timeout)
                return True

        return asyncio.run(obtain())

    async def _fetch(self, client: AsyncClient, versions: Iterable[str]) -> bool:
        """Fetch the class versions that are not here yet. Return whether any came."""
        known = len(self._sources)
        for version in versions:
            if f"{version}.py" not in self._sources:
                self.tell(Progress(f"fetching version {version} of the classes", 0, 0))
                self.add_sources(await Fetcher(client, self._nonce).sources(version))
        return len(self._sources) > known

    async def _supplement(self, client: AsyncClient, archived: Collection[str]) -> Supplement:
        configuration, own = self.anchor.configuration, client_folder_of(self._directory).resolve()
        first_version = None  # the state names no version before the first call
        libraries: dict[str, str] = {}
        if has_versions(configuration.service):
            first_version, stored, libraries = await class_versions_of(client, _VERSION_SECONDS)
            await self._fetch(client, (version for version in stored if version not in archived))
            # Replicas of 0.5 serve no sources, so this machine's files fill in.
            members = [own, *(own.parent / configuration.name_of(one) for one in range(configuration.replica_count))]
            self._sources = {file_name(one): one for one in sources_of(configuration.service, members)} | self._sources
        sources = sorted(source for name, source in self._sources.items() if Path(name).stem not in archived)
        return Supplement(None, tuple(sources), first_version, authorities_in(own, configuration), libraries)

    async def _run(
        self, out: BinaryIO, make: Callable[[AsyncClient, _Beside], Awaitable[_Made]], archived: Collection[str] = ()
    ) -> _Made:
        async with connect(self._directory, self._timeout) as client:
            beside = await self._supplement(client, archived), self._key_pair

            def attempt() -> Awaitable[_Made]:
                out.seek(0)
                out.truncate()
                return make(client, beside)

            return await until_settled(client, attempt)


async def until_settled(client: AsyncClient, attempt: Callable[[], Awaitable[_Made]]) -> _Made:
    """Begin *attempt* again after a change of members or settings: other signatures then vouch for checkpoints."""
    while True:
        known = client.configuration
        making = asyncio.ensure_future(attempt())
        while not making.done() and client.configuration is known:
            await asyncio.wait([making], timeout=PAUSE_SECONDS)
        if client.configuration is known:
            return making.result()
        making.cancel()
        await asyncio.gather(making, return_exceptions=True)


def warn_of_libraries(reader: BackupReader, ui: UI) -> None:
    """Name the libraries that this machine has in another release, before an import or a replay fails for that."""
    if others := other_releases(reader.supplement.libraries):
        ui.warn(f"the replicas ran {others}; calls may have other results here")
