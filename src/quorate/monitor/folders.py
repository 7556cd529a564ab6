"""Inspects the folder of an unreachable replica. It neither writes nor locks, as the replica may be starting."""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from quorate.auth.keyfile import PassphraseSource
from quorate.config import ClusterConfiguration
from quorate.core.quorum import quorums_of
from quorate.errors import ConfigurationError, StorageDamaged
from quorate.folders.folder import CLUSTER_FILE, ReplicaFolder, load_replica
from quorate.host.manual import MANUAL
from quorate.messages.skips import NOWHERE, label
from quorate.monitor.disks import is_nearly_full
from quorate.monitor.doctor import Finding, HangingDisk
from quorate.monitor.processes import holder_of, why_stuck
from quorate.persistence.votes import FileJournal
from quorate.runtime.disk.attempts import read_notes
from quorate.runtime.disk.durability import STORAGE_FOLDER, check_settings, owner_of, storage_of
from quorate.runtime.disk.results_file import highest_noted
from quorate.runtime.divergence.slow_call import WAIT_FOR_INSTALL, SlowCall, read_slow_call
from quorate.runtime.health.agreement import name_replicas
from quorate.runtime.lifetime import has_started


def look_into(path: Path, configuration: ClusterConfiguration, passphrase_of: PassphraseSource) -> list[Finding]:
    """Diagnose an unreachable replica from its folder at *path*. *configuration* is the client's."""
    try:
        folder = load_replica(path, passphrase_of)
        if folder.configuration.domain() != configuration.domain():
            text = "is of another cluster than the client's, or of another start of it: make the files equal"
            return [Finding("now", f"{path / CLUSTER_FILE} {text}")]
        if (pid := holder_of(path)) is not None:
            return [_why_silent(path, pid)]
        if not has_started(path, configuration.incarnation):
            text = (
                "was never started here: if a copy of it has ever run, start that copy, as this one has no data. Only "
                f"otherwise run `quorate replica {path}`"
            )
            return [Finding("now", f"{path} {text}")]
        return [Finding("now", f"{path} does not run; {_next_start(folder)}"), *_space(folder)]
    except ConfigurationError as error:
        return [Finding("now", f"{path} would not start: {error}")]
    except OSError as error:
        return [Finding("note", f"{path} cannot be read: {error.strerror}; run this as the replica's user")]


def stuck_calls(directory: Path, configuration: ClusterConfiguration, replicas: Iterable[int]) -> list[str]:
    """Describe the calls that *replicas* are stuck in, with remedies. Only folders in *directory* are read."""
    pids: dict[SlowCall, dict[int, int]] = {}
    for replica in replicas:
        path = directory / configuration.name_of(replica)
        with suppress(OSError, ConfigurationError):
            if (pid := holder_of(path)) is not None and (call := read_slow_call(path, configuration, pid)) is not None:
                pids.setdefault(call, {})[replica] = pid
    return [_describe_stuck(call, own, directory, configuration) for call, own in pids.items()]


def _describe_stuck(call: SlowCall, pids: dict[int, int], directory: Path, configuration: ClusterConfiguration) -> str:
    title, number = call.title, call.sequence_number
    where, kill = f" (sequence number {number})" if number else "", f"`kill -9 {' '.join(map(str, pids.values()))}`"
    said = f"{title}{where} has not returned at {name_replicas(list(pids))}"
    if call.is_state_transfer:
        return f"{said}; {WAIT_FOR_INSTALL}"
    if number and _was_executed(number, pids, directory, configuration):
        return f"{said}. Its batch was executed before, so do not skip it: wait, or {kill} and start again"
    if not number:
        return f"{said}. If it never does: {kill}, correct the code, and start again"
    limit = configuration.settings.call_cpu_ms  # without one, some replicas may be too old to skip a single operation
    position = _position(directory / configuration.name_of(min(pids)), configuration, number) if limit else NOWHERE
    skip = f"`quorate skip {shlex.quote(str(directory))} {label(number, position)}`"
    unless = f"If they do not drop it after {limit / 1000:g} s of CPU time" if limit else "If it never does"
    return f"{said}. {unless}: {skip}. If it still runs then: {kill}, and start again"


def _position(folder: Path, configuration: ClusterConfiguration, number: int) -> int:
    """Return the position of the operation of batch *number* that a replica is executing, or NOWHERE."""
    with suppress(ConfigurationError):
        suspect = read_notes(folder, configuration.incarnation).suspect
        if suspect is not None and suspect.batch.sequence_number == number:
            return suspect.position
    return NOWHERE


def _was_executed(number: int, stuck: Iterable[int], directory: Path, configuration: ClusterConfiguration) -> bool:
    """Whether batch *number* has been executed before, by a quorum or by all *stuck* replicas.

    If so, clients may have seen its results, and it must not be skipped.
    """
    folders = (directory / configuration.name_of(replica) for replica in range(configuration.replica_count))
    finished = [highest_noted(folder / STORAGE_FOLDER / configuration.incarnation) >= number for folder in folders]
    return all(finished[replica] for replica in stuck) or sum(finished) >= quorums_of(len(finished)).quorum


def _why_silent(path: Path, pid: int) -> Finding:
    runs, why = f"{path} runs, pid {pid}", why_stuck(pid)
    if why == "disk":
        return HangingDisk("now", f"{runs}: it waits for its disk; see below")
    if why == "suspended":
        return Finding("now", f"{runs}: it is suspended; `kill -CONT {pid}` lets it go on")
    return Finding("now", f"{runs}: it reads its state, or is stuck; look at its log")


def _next_start(folder: ReplicaFolder) -> str:
    start = f"`quorate replica {folder.path}`"
    recovers = f"{start} lets it recover, if a quorum of others has its votes ({MANUAL}/operations/trouble.md)"
    if folder.configuration.settings.durability == "memory":
        return f"its votes were in memory: {recovers}"
    try:
        FileJournal(storage_of(folder), owner_of(folder)).load()
    except FileNotFoundError:
        return f"its votes are missing: {recovers}"
    except StorageDamaged as error:
        return f"its votes are damaged ({error}): {recovers}"
    check_settings(folder)
    return f"its votes are intact: start it with {start}"


def _space(folder: ReplicaFolder) -> list[Finding]:
    place = storage_of(folder)
    space = os.statvfs(place if place.is_dir() else folder.path)
    free = space.f_bavail * space.f_frsize
    if is_nearly_full(free, space.f_blocks * space.f_frsize):
        return [Finding("now", f"the disk of {folder.path} has only {free >> 20:,} MB free: make room")]
    return []
