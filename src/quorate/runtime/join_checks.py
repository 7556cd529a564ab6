"""Local problems that keep a joining replica from serving, although it has the state (MEMBER-2).

The next configuration may need its votes, so it does not say that it is ready while one of these holds.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from typing import Final

from quorate.contract.hooks import unwrapped
from quorate.core.ports import Service
from quorate.errors import NotReady
from quorate.folders.folder import CLUSTER_FILE, ReplicaFolder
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

    def check(self) -> bool:
        """Whether a local problem keeps this replica from joining. The first one found is logged."""
        path, say = self._folder.path, self._telemetry.say_now_and_then
        if (lacking := next(_lacking_versions(unwrapped(self._service)), None)) is not None:
            remedy = f"copy a member's `versions` into {path}, and install its libraries; until then it does not join"
            say(logging.WARNING, "classes-missing", (), lacking | {"remedy": remedy})
        elif not may_save_configuration(path):
            why = f"{path / CLUSTER_FILE} cannot be replaced; until then this replica does not join"
            say(logging.WARNING, "configuration-waits", (), {"why": why})
        elif missing := self._reachability.missing_links():
            self._cut_off_since = self._cut_off_since or self._now()
            if self._now() >= self._cut_off_since + QUIET_US:
                say(logging.WARNING, "newcomer-cut-off", (), {"no_connection": ", ".join(missing)})
        else:
            self._cut_off_since = None
            return False
        return True


def _lacking_versions(service: Service) -> Iterator[dict[str, str]]:
    """Yield log fields for each class version that the state needs but this machine cannot load. State transfer does
    not copy code, and all members that lack a version would stop at the same call.

    An empty file marks an earlier version as lost everywhere, and is accepted. Otherwise no member could ever be
    replaced.
    """
    if not isinstance(service, ObjectsService) or service.versions is None:
        return
    for version in sorted(service.needed_versions()):
        kept = (path for path in service.versions.archive.paths() if path.stem == version)
        try:
            if version == service.version_in_force or all(path.stat().st_size for path in kept):
                service.try_version(version)
        except (NotReady, OSError) as error:
            yield {"version": version, "why": str(error)}
