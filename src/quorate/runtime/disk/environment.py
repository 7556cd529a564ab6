"""The execution environment: the service's source, Python, Quorate and the settings. When a replay gives other results
(DISK-7), the differences from the first execution are the probable cause."""

from __future__ import annotations

import platform
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

import quorate
from quorate import native
from quorate.folders.folder import ReplicaFolder
from quorate.objects.code import libraries
from quorate.objects.code.archive import version_of
from quorate.persistence.conditions import Period
from quorate.runtime.disk.changed_settings import values_of
from quorate.runtime.disk.skipped import read_skipped
from quorate.services.loading import source_of
from quorate.services.registry import BUILT_IN

_FILES_MAX: Final = 256
_PERIODS_MAX: Final = 8
_NAMED_MAX: Final = 6
_LIBRARY: Final = "the library "
_UNKNOWN: Final = (
    "Nothing that Quorate records has changed: the service is not deterministic, a library that it imports has "
    "changed, or this machine's memory is bad"
)


def environment_of(folder: ReplicaFolder) -> dict[str, str]:
    """Return everything that results may depend on, by name. The service must already be imported."""
    skipped = read_skipped(folder.path, folder.configuration.incarnation)
    return {
        **_sources_of(folder.configuration.service),
        **{_LIBRARY + name: release for name, release in sorted(libraries.in_use.items())},
        "Python": platform.python_version(),
        "Quorate": quorate.__version__,
        "the native extension": "used" if native.is_used else "not used",
        "the list of skipped batches": str(sorted(batch.sequence_number for batch in skipped)),
        **values_of(folder),
    }


def libraries_in(period: Period) -> dict[str, str]:
    """Return the releases of the libraries in a period's environment, by name."""
    return {name.removeprefix(_LIBRARY): one for name, one in period.environment.items() if name.startswith(_LIBRARY)}


def _sources_of(service: str) -> dict[str, str]:
    """Return the source digests of a user's service and of the imported modules in its folder, by display name. A file
    of replicated classes is omitted, as its versions are archived."""
    origin = getattr(sys.modules.get(service.partition(":")[0]), "__file__", None)
    if service in BUILT_IN or origin is None:
        return {}
    place, versioned = Path(origin).parent, source_of(service)
    files = (getattr(module, "__dict__", {}).get("__file__") for module in list(sys.modules.values()))
    paths = {Path(file) for file in files if isinstance(file, str) and file.startswith(f"{place}/")}
    sources = {}
    for path in sorted(paths - {versioned}, key=lambda path: (len(path.parts), path))[:_FILES_MAX]:
        name = path.relative_to(place)
        if "site-packages" not in name.parts:
            with suppress(OSError):
                sources[f"the source of {name}"] = version_of(path.read_bytes())
    return sources


def with_period(periods: Sequence[Period], present: Period) -> tuple[Period, ...]:
    """Return the history of execution environments, with *present* appended if its environment is new. Periods in which
    no new batch was executed are dropped."""
    kept = [period for period in periods if period.since < present.since]
    if not kept or kept[-1].environment != present.environment:
        kept.append(present)
    return tuple(kept[-_PERIODS_MAX:])


def probable_cause(periods: Sequence[Period], sequence_number: int) -> str:
    """Describe how the environment has changed since a batch was first executed. The last period is the current one."""
    first = next((period for period in reversed(periods) if period.since <= sequence_number), None)
    changes = [] if first is None else _changes(first.environment, periods[-1].environment)
    return f"Changed since then: {'; '.join(changes[:_NAMED_MAX])}" if changes else _UNKNOWN


def _changes(before: Mapping[str, str], now: Mapping[str, str]) -> list[str]:
    return [
        f"{name} (was {before.get(name, 'absent')}, is {now.get(name, 'absent')})"
        for name in {**now, **before}
        if before.get(name) != now.get(name)
    ]
