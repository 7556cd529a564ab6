"""The `slow-call` file, which names a long-running call while the replica is too busy to answer."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from quorate.config import ClusterConfiguration
from quorate.host.writing import replace_file
from quorate.runtime.disk.attempts import read_notes
from quorate.runtime.divergence.reports import TICK, title_of
from quorate.services.registry import has_classes

SLOW_CALL_FILE: Final = "slow-call"
WAIT_FOR_INSTALL: Final = "wait: installing a fetched state takes time in proportion to its size"


class SlowCall(NamedTuple):
    """A call that is still running."""

    title: str
    sequence_number: int
    """Sequence number of the call's batch, or 0 for an unordered call such as a read."""
    is_state_transfer: bool = False
    """Whether the call installs a fetched state. That is expected to be slow, and a restart would only repeat it."""


def write_slow_call(folder: Path, call: SlowCall | None) -> None:
    """Write the file, or delete it if *call* is None. Errors are ignored, since the log names the call too."""
    with suppress(OSError):
        if call is None:
            (folder / SLOW_CALL_FILE).unlink()
        else:
            replace_file(folder / SLOW_CALL_FILE, msgspec.json.encode((os.getpid(), call)).decode(), 0o600)


def read_slow_call(folder: Path, configuration: ClusterConfiguration, pid: int) -> SlowCall | None:
    """Return the slow call that process *pid* is executing. Raises ConfigurationError."""
    with suppress(OSError, ValueError, msgspec.DecodeError):
        writer, call = msgspec.json.decode((folder / SLOW_CALL_FILE).read_bytes(), type=tuple[int, SlowCall])
        if writer == pid:
            return call
    # No thread can write that file while a call holds the GIL, as a regular expression does.
    suspect = read_notes(folder, configuration.incarnation).suspect
    if suspect is None or not suspect.is_present:
        return None
    title = title_of(suspect.operation, has_classes(configuration.service), size=suspect.operation_bytes)
    return SlowCall(title if suspect.operation_bytes else TICK, suspect.batch.sequence_number)
