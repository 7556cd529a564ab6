"""Decides whether `quorate up` restarts a replica: one that a user's call has crashed must vote on it (STUCK-1)."""

from __future__ import annotations

import signal
from pathlib import Path

from quorate.config import ClusterConfiguration
from quorate.errors import ConfigurationError
from quorate.messages.skips import NOWHERE
from quorate.runtime.disk.attempts import DEATHS_MAX, read_notes
from quorate.runtime.divergence.slow_call import SLOW_CALL_FILE
from quorate.services.registry import BUILT_IN


class CrashedCalls:
    """Counts each replica's consecutive deaths in one operation."""

    def __init__(self) -> None:
        self._deaths: dict[Path, tuple[object, int]] = {}

    def needs_restart(self, folder: Path, configuration: ClusterConfiguration, exit_code: int | None) -> bool:
        """Whether the replica in *folder* has died of an operation. SIGKILL counts only in a slow call, which may have
        taken all memory; otherwise somebody wants the replica down."""
        if not configuration.settings.call_cpu_ms or configuration.service in BUILT_IN:
            return False
        if exit_code == -signal.SIGKILL and not (folder / SLOW_CALL_FILE).exists():
            return False
        try:
            suspect = read_notes(folder, configuration.incarnation).suspect
        except ConfigurationError:
            return False
        if suspect is None or not suspect.is_present or suspect.position == NOWHERE:
            return False
        previous, deaths = self._deaths.get(folder, (None, 0))
        deaths = deaths + 1 if previous == suspect else 1
        self._deaths[folder] = suspect, deaths
        return deaths <= DEATHS_MAX
