"""Replays a span of history, and restores a point in it.

The hash chain proves the calls. Their results count only once the replay has reached the next certified digest.
"""

from __future__ import annotations

import gc
from collections.abc import Iterator
from contextlib import AbstractContextManager
from pathlib import Path

from quorate.auth.keyfile import PassphraseSource
from quorate.backup import classes, stored
from quorate.backup.history.archive import Archive, Span
from quorate.backup.history.chain import open_chain
from quorate.backup.history.increment import IncrementReader
from quorate.backup.history.parts import Part, open_part, read_part
from quorate.backup.history.positions import time_of
from quorate.backup.replay import Executor, State, configuration_after
from quorate.backup.restore import Choices, Restorer, load_backup
from quorate.backup.revocations import revoked_in
from quorate.backup.verification import Summary, open_as
from quorate.config import Settings
from quorate.core.guard import Skipping
from quorate.core.log import OpenBatch
from quorate.core.ports import Service
from quorate.errors import BackupRefused, ConfigurationError
from quorate.messages.tree import NodeKind
from quorate.objects.code.libraries import other_releases
from quorate.objects.engine.service import ObjectsService
from quorate.services.loading import load_service
from quorate.text.wording import printable


class ReplayDiffers(BackupRefused):
    """An intact increment's batches give another state here than at the replicas."""


def last_state(span: Span, number: int) -> Part:
    """Return the newest file that has a state up to the batch *number*, or else the first."""
    return next((part for part in reversed(span) if part.has_state and part.end.number <= number), span[0])


def _ends_of(part: Part) -> str:
    return f"its two ends, with --before {part.start.number + 1} or --before {part.end.number + 1}"


def other_libraries(archive: Archive, before: Part, part: Part) -> str:
    """Say how the libraries here differ from those that executed the increment *part*. Empty if they do not.

    The signed state at its end does not prove such a replay: a later call may have erased a difference.
    """
    if changed := _changed_libraries(archive, before, part):
        return changed
    first, last = (archive.header_of(one).supplement.libraries for one in (before, part))
    return f"the replicas ran {others}" if (others := other_releases(first | last)) else ""


def _changed_libraries(archive: Archive, before: Part, part: Part) -> str:
    first, last = (archive.header_of(one).supplement.libraries for one in (before, part))
    names = sorted(name for name in first.keys() & last.keys() if first[name] != last[name])
    changes = printable(", ".join(f"{name} from {first[name]} to {last[name]}" for name in names))
    return changes and f"the replicas changed {changes} during that file, so neither release may repeat all its calls"


def _load(archive: Archive, span: Span, filling: stored.Filling | None) -> tuple[Summary, State]:
    """Verify and load the state at the end of *span*."""
    with open_part(span[-1].path, archive.anchor) as reader:
        if span[-1].is_full:
            return load_backup(reader, archive.anchor, lambda at: archive.report(at / reader.size, "loading"), filling)
        for done, part in enumerate(span[1:]):
            archive.report(done / len(span), "verifying")
            read_part(part.path, archive.anchor, lambda share: None)
        archive.report(1, "loading")
        with open_chain(span) as chain:
            leaves = ((node.path, node.data) for node in chain.nodes() if node.kind is NodeKind.LEAF)
            summary, state = load_backup(reader, archive.anchor, lambda at: None, filling, leaves)
    # An auditor's file does not name the first version, and neither does the state before the first call.
    return summary._replace(version=summary.version or archive.header_of(span[0]).supplement.first_version), state


class Playback:
    """Loads the newest state that *span* has up to the batch *after*, to execute the increments that follow it."""

    def __init__(
        self, archive: Archive, span: Span, filling: stored.Filling | None, after: int = 0, *, unpacks: bool = False
    ) -> None:
        first = span.index(last_state(span, after))
        self._archive, self._span = archive, span[first:]
        self.increments = [part for part in span[first + 1 :] if not part.is_full]
        for part in self.increments:
            if not part.has_batches:
                raise ConfigurationError(f"{part.path} has no batches, so it restores only {_ends_of(part)}")
        base = max(at for at in range(first + 1) if span[at].is_full)
        self.summary, state = _load(archive, span[base : first + 1], filling)
        configuration = self.summary.configuration
        self.module = None
        """The module of the replicated classes, if it had to be written to the current folder."""
        if unpacks or classes.module_of(configuration.service) is None:
            self.module = classes.unpack(configuration.service, archive.sources, self.summary.version)
        service = self._new_service(configuration.settings) if filling is None else filling.service
        self.executor = Executor(configuration, service, state, self._new_service)

    def _new_service(self, settings: Settings) -> Service:
        service = load_service(self.summary.configuration.service, settings)
        if isinstance(service, ObjectsService):
            # The state must not name the version before the replicas' did, or its digest would differ.
            classes.begin_with(service, self._archive.sources, None, adopts=False)
            service.first_version = self.summary.version or service.first_version
        return service

    def batches(self, part: Part) -> Iterator[tuple[int, OpenBatch, Skipping]]:
        """Yield an increment's batches, each of which the caller must execute. Then compare the state with the
        certified one. Raises BackupRefused."""
        first, last = self._span[0].end.number, self._span[-1].end.number

        def tell(number: int, what: str) -> None:
            self._archive.report((number - first) / (last - first), what)

        read_part(part.path, self._archive.anchor, lambda share: tell(part.start.number, f"verifying, {share:.0%}"))
        with open_as(IncrementReader, part.path) as reader:
            for number, batch, skips in reader.batches():
                tell(number, f"replaying batch {number:,}")
                yield number, batch, skips
        if self.executor.checkpoint != (part.end.number, part.digest):
            ends = self._archive, self._span[self._span.index(part) - 1], part
            advice = "use the versions of Python, Quorate and the libraries that they ran", other_libraries(*ends)
            raise ReplayDiffers(
                f"{part.path}: its replay does not reach the state that the replicas signed, so results after batch "
                f"{part.start.number} are unproven: {_changed_libraries(*ends) or '; '.join(filter(None, advice))}"
                + (f". No replay is needed to restore {_ends_of(part)}" if part.has_state else "")
            )

    def steps(self) -> Iterator[tuple[int, OpenBatch, Skipping]]:
        """Like `batches`, for all increments."""
        for part in self.increments:
            yield from self.batches(part)


class PastRestorer(Restorer):
    """Restores the state after the batch *last*. *span* runs from a full backup to the file that has that batch."""

    def __init__(
        self, archive: Archive, span: Span, last: int, passphrase_of: PassphraseSource, choices: Choices | None = None
    ) -> None:
        super().__init__(archive.header_of(span[0]), archive.anchor, lambda position: None, passphrase_of, choices)
        self._archive, self._span = archive, span
        newest = next(part for part in reversed(archive.parts) if part.end.incarnation == span[0].end.incarnation)
        self.origin, self.sources = str(archive.folder), archive.sources
        self._chain = archive.header_of(newest).configuration.chain
        self.loaded = last_state(span, last)
        """The file whose state is loaded. Only the batches after it are executed."""
        self._configuration = configuration_after(self.loaded.end.number, archive.header_of(self.loaded).configuration)
        self.last, self.last_time = last, self.loaded.time
        """The number and time of the last batch that is restored."""
        self.other_libraries = other_libraries(archive, *span[-2:]) if last < span[-1].end.number else ""
        """Why the restored state is unproven, if it is. The end of a file never is."""
        self._revoked_later = {key for one in archive.spans for key in revoked_in(archive.header_of(one[-1]).tables)}

    def filling(self, near: Path) -> AbstractContextManager[stored.Filling | None]:
        """Verify the batches first. That takes a replay of its own, which runs on to a certified state."""
        if self.last < self._span[-1].end.number:
            with super().filling(near) as filling:
                self._replay(filling, self._span[-1].end.number)
            gc.collect()  # two states need not fit in memory
        if self.other_libraries:
            ends = _ends_of(self._span[-1])
            self._doubts.append(
                f"this moment may have values that never existed, as {self.other_libraries}. "
                f"The file's proven states are {ends}"
            )
        return super().filling(near)

    def _replay(self, filling: stored.Filling | None, last: int) -> Playback:
        playback = Playback(self._archive, self._span, filling, self.last, unpacks=True)
        self._module = self._module or playback.module
        for number, batch, skips in playback.steps():
            if number > last:
                break
            playback.executor.step(batch, skips)
            if number == self.last:
                self.last_time = time_of(batch, playback.executor.agreed_time)
        return playback

    def state(self, filling: stored.Filling | None = None) -> tuple[Summary, State]:
        """Return the summary of the file that is loaded, and the state after the batch `last`."""
        playback = self._replay(filling, self.last)
        service, version = playback.executor.service, playback.summary.version
        if isinstance(service, ObjectsService) and version and service.version_in_force is None:
            service.adopt(version)
        return playback.summary, self._final_state(playback.executor)
