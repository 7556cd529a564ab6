"""Fetches the class versions that a new or recovering replica lacks (BACKUP-5).

Only a state that peers have vouched for can name a version that is not here, since executing an upgrade needs its
code. So a request cannot make a replica fetch anything. A voting member fetches nothing either: its owner decides
whether to stage an upgrade.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from contextlib import suppress
from hashlib import sha256
from itertools import count
from typing import Final

from quorate.core.replica import Replica
from quorate.errors import NotReady
from quorate.messages.history import NO_CHECKPOINT, PART_BYTES, path_of_version
from quorate.messages.protocol import FetchState, StatePieces
from quorate.objects.code.archive import Archive, files_of_version
from quorate.objects.code.libraries import other_releases
from quorate.objects.engine.service import ObjectsService
from quorate.persistence.conditions import Period
from quorate.runtime.disk.environment import libraries_in
from quorate.runtime.node import Node
from quorate.runtime.telemetry import Telemetry

ROUND_SECONDS: Final = 1.0
QUIET_ROUNDS: Final = 3
"""Rounds for which a missing version is not logged, as fetching it takes one or two."""
PARTS_MAX: Final = 64
RETRY_ROUNDS: Final = 30
"""Rounds between attempts to load an earlier version. The replica serves clients meanwhile."""
_ERROR_MAX: Final = 500


class VersionFetcher:
    """Asks all peers for each lacking version, and archives what f + 1 of them send.

    The digest alone would not do: it is short, and does not cover the imports that early releases kept apart.
    """

    def __init__(
        self,
        service: ObjectsService,
        archive: Archive,
        replica: Replica,
        telemetry: Telemetry,
        periods: Sequence[Period] = (),
    ) -> None:
        self._service, self._archive, self._replica, self._telemetry = service, archive, replica, telemetry
        self._was_new = replica.is_new_or_recovering
        self._periods = periods
        self.lacking: set[str] = set()
        self.unusable: str | None = None
        """Why an earlier version that the state needs cannot be loaded."""
        self._parts: dict[tuple[str, int], list[bytes]] = {}
        """The parts of an unfinished answer, by version and peer."""
        self._digests: dict[tuple[str, int], bytes] = {}
        """The digest of the last whole answer, by version and peer."""

    async def run(self, node: Node) -> None:
        """Keep fetching what is lacking. Also retry loading the version in force, as the operator may have supplied it
        or its libraries, even if no client calls."""
        rounds, may_have_changed = 0, False
        for number in count(1):
            await asyncio.sleep(ROUND_SECONDS)
            if self._was_new or self.lacking:
                node.with_next_time("fetch versions", lambda *_: self.ask())
                may_have_changed = True
            elif may_have_changed or (self.unusable and number % RETRY_ROUNDS == 0):
                self.try_earlier_versions()
                may_have_changed = False
            if self._service.version_trouble is not None:
                self._service.load_version()
            rounds = rounds + 1 if self.lacking or self._service.version_trouble else 0
            if rounds > QUIET_ROUNDS:
                why = self._service.version_trouble or (
                    f"too few members send version {', '.join(sorted(self.lacking))}, and none of release 0.6 does: "
                    f"wait for them, or copy its files from a member's `versions` to {self._archive.folders[0]}"
                )
                self._telemetry.say_now_and_then(logging.WARNING, "classes-missing", (), {"why": why})

    def try_earlier_versions(self) -> None:
        """Load the earlier versions that the state needs, or set `unusable`. Otherwise only a call to an idle object
        would show that a library has broken one, by stopping all replicas."""
        self.unusable = None
        try:
            needed = self._service.needed_versions() - {self._service.version_in_force} - self._archive.lost()
            for version in sorted(needed - self._archive.lacking(needed)):
                self._service.try_version(version)
        except OSError:
            pass  # a failing disk is reported by the keeper
        except NotReady as error:
            earlier = (other_releases(libraries_in(period)) for period in reversed(self._periods))
            self.unusable = str(error)[:_ERROR_MAX]
            if releases := next(filter(None, earlier), None):
                self.unusable += f". It ran {releases} before"
            self._telemetry.say_now_and_then(logging.WARNING, "classes-missing", (), {"why": self.unusable})

    def ask(self) -> None:
        """Ask each peer for the next part of each lacking version. Call this in a turn."""
        core = self._replica.core
        with suppress(OSError):
            # A recovery may have installed its state and ended since the last round.
            self.lacking = self._archive.lacking(self._service.needed_versions() if self._was_new else self.lacking)
            self._was_new = self._replica.is_new_or_recovering
        for version in sorted(self.lacking):
            for peer in set(range(core.replica_count)) - {core.replica_id}:
                core.send(peer, FetchState(NO_CHECKPOINT, (self._next_path(version, peer),), core.replica_id))

    def take(self, answer: StatePieces, attachments: tuple[bytes, ...]) -> None:
        """Handle a peer's answer. It is ignored unless it is the next part of a lacking version."""
        peer = answer.replica
        version = next((one for one in self.lacking if answer.paths == (self._next_path(one, peer),)), None)
        if version is None or len(attachments) != 1:
            return
        parts = [*self._parts.pop((version, peer), ()), *attachments]
        if len(parts[-1]) == PART_BYTES and len(parts) < PARTS_MAX:
            self._parts[version, peer] = parts
            return
        digest = self._digests[version, peer] = sha256(encoded := b"".join(parts)).digest()
        senders = sum(one == version and sent == digest for (one, _), sent in self._digests.items())
        if senders >= self._replica.core.quorums.weak and (files := files_of_version(version, encoded)):
            self._archive.held = {**self._archive.held, **files}
            with suppress(OSError):  # `FileWatch` tries again, and reports it
                self._archive.keep()
            self.lacking.remove(version)
            self._telemetry.say(logging.INFO, "classes-fetched", {"version": version})

    def _next_path(self, version: str, peer: int) -> tuple[int, ...]:
        return *path_of_version(version), len(self._parts.get((version, peer), ())) + 1
