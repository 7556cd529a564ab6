"""Local problems that keep a joining replica from serving, although it has the state (MEMBER-2).

The next configuration may need its votes, so it does not say that it is ready while one of these holds.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

from quorate.contract.hooks import unwrapped
from quorate.core.ports import Service
from quorate.errors import NotReady
from quorate.folders.folder import CLUSTER_FILE, ReplicaFolder
from quorate.messages.report import JoinObstacle
from quorate.objects.engine.service import ObjectsService
from quorate.runtime.moving import may_save_configuration
from quorate.runtime.reachability import Reachability
from quorate.runtime.telemetry import Telemetry

QUIET_US: Final = 3_000_000
"""Grace period before missing links are logged. The first probes take time even in a healthy network."""


class JoinChecks:
    """Checks that a joining replica has the code of the replicated classes, a writable folder, and links to its future
    peers."""

    def __init__(
        self,
        folder: ReplicaFolder,
        service: Service,
        reachability: Reachability,
        telemetry: Telemetry,
        now: Callable[[], int],
    ) -> None:
        self._folder = folder
        self._service = service
        self._reachability = reachability
        self._telemetry = telemetry
        self._now = now
        self._cut_off_since: int | None = None

    def obstacle(self, has_lost_votes: bool) -> int:
        """Return the first `JoinObstacle` that keeps this replica from joining, or 0."""
        path, say = self._folder.path, self._telemetry.say_now_and_then
        if has_lost_votes:
            return JoinObstacle.LOST_VOTES
        try:
            if not _has_versions(unwrapped(self._service)):
                return JoinObstacle.LACKS_VERSION
        except (NotReady, OSError) as error:
            say(logging.WARNING, "classes-missing", (), {"why": f"{error}; until then this replica does not join"})
            return JoinObstacle.CANNOT_LOAD_VERSION
        if not may_save_configuration(path):
            why = f"{path / CLUSTER_FILE} cannot be replaced; until then this replica does not join"
            say(logging.WARNING, "configuration-waits", (), {"why": why})
            return JoinObstacle.READ_ONLY_FOLDER
        if missing := self._reachability.missing_links():
            self._cut_off_since = self._cut_off_since or self._now()
            if self._now() >= self._cut_off_since + QUIET_US:
                say(logging.WARNING, "newcomer-cut-off", (), {"no_connection": ", ".join(missing)})
            return JoinObstacle.CUT_OFF
        self._cut_off_since = None
        return 0


def _has_versions(service: Service) -> bool:
    """Whether all class versions that the state needs are here: members that lack one would stop at the same call.
    Raises NotReady if one cannot be loaded.

    An earlier version that is marked as lost is accepted. Otherwise no member could ever be replaced.
    """
    if not isinstance(service, ObjectsService) or service.versions is None:
        return True
    archive, needed = service.versions.archive, service.needed_versions()
    if archive.lacking(needed):
        return False
    for version in sorted(needed - (archive.lost() - {service.version_in_force})):
        service.try_version(version)
    return True
