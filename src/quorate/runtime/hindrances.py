"""What would keep a newcomer from working as a member, although it has the state (MEMBER-2).

The next configuration may need its votes, so it does not say that it is ready while one of these holds.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator

from quorate.core.ports import Service
from quorate.core.quorum import quorums_of
from quorate.errors import NotReady
from quorate.folder import CLUSTER_FILE, ReplicaFolder
from quorate.runtime.moving import may_save_configuration, unwrapped
from quorate.runtime.open_links import Roster
from quorate.runtime.telemetry import Telemetry
from quorate.services.loading import source_of
from quorate.services.objects import ObjectsService
from quorate.services.versions import folder_of


def is_hindered(folder: ReplicaFolder, service: Service, roster: Roster, telemetry: Telemetry) -> bool:
    """Whether anything does. The first reason is logged."""
    name, quorum = folder.configuration.service, quorums_of(folder.configuration.replica_count).quorum
    if (lacking := next(_lacking_versions(name, unwrapped(service)), None)) is not None:
        remedy = f"bring {name}.versions and its libraries from a replica's machine; until then it does not join"
        telemetry.say_now_and_then(logging.WARNING, "classes-missing", (), lacking | {"remedy": remedy})
    elif not may_save_configuration(folder.path):
        why = f"{folder.path / CLUSTER_FILE} cannot be replaced; until then this replica does not join"
        telemetry.say_now_and_then(logging.WARNING, "configuration-waits", (), {"why": why})
    elif (reached := len(tuple(roster.replicas()))) < quorum:
        telemetry.say_now_and_then(logging.WARNING, "newcomer-cut-off", (), {"reached": reached, "needed": quorum})
    else:
        return False
    return True


def _lacking_versions(name: str, service: Service) -> Iterator[dict[str, str]]:
    """The versions of the replicated classes that the state needs and this machine cannot load, as fields of a log
    line. Versions do not travel with the state, and all members without one would stop at the same call.

    An empty file says that an earlier version is lost everywhere. Otherwise no member could ever be replaced."""
    if (path := source_of(name)) is None or not isinstance(service, ObjectsService):
        return
    for version in sorted(service.needed_versions()):
        kept = folder_of(path) / f"{version}.py"
        try:
            if version == service.version_in_force or not kept.exists() or kept.stat().st_size:
                service.try_version(version)
        except (NotReady, OSError) as error:
            yield {"version": version, "why": str(error)}
