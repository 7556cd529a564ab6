"""The text and JSON output of `backup`, `verify` and `restore`."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from quorate.admin.standing import describe_group
from quorate.backup.certificate import fingerprint
from quorate.backup.history.parts import Part
from quorate.backup.live import Result
from quorate.backup.restore import Restored
from quorate.backup.revocations import describe_admitted
from quorate.backup.rotation import FULL
from quorate.backup.verification import Anchor, Summary
from quorate.cli.common.other_results import differences_as_json
from quorate.cli.common.output import iso_time, print_json, say
from quorate.core.quorum import quorums_of
from quorate.text.wording import counted

_KILOBYTE: Final = 1000


def report_increment(part: Part, liars: list[int], as_json: bool, gap: str | None) -> None:
    """Print the outcome of an incremental backup."""
    size, after, last = part.path.stat().st_size, part.start.number, part.end.number
    if as_json:
        place = {"incarnation": part.end.incarnation, "after": after, "sequence_number": last, "time": part.time}
        more = {"has_batches": part.has_batches, "liars": liars, "gap": gap}
        print_json({"file": str(part.path), "file_bytes": size, **place, **more})
        return
    held = f"batches {after + 1} to {last}" if part.has_batches else f"the changes up to batch {last}"
    say(f"{part.path}: {size_text(size)}, read back and verified; {held}, {iso_time(part.time)}")
    if liars:
        say(f"  {_replicas(liars)} sent data that does not match the signed checkpoint: see `quorate status`")


def report_backup(
    file: Path,
    summary: Summary,
    anchor: Anchor,
    result: Result,
    removed: list[Path],
    as_json: bool,
    gap: str | None = None,
) -> None:
    """Print the outcome of a full backup."""
    liars = result.liars
    if as_json:
        more = {"liars": liars, "remarks": result.remarks, "removed": list(map(str, removed)), "gap": gap}
        print_json({**summary_as_object(file, summary), **more, **differences_as_json(result.different)})
        return
    say(f"{file}: {size_text(summary.file_bytes)}, read back and verified; {vouchers(summary)}")
    print_summary(summary, anchor, not summary.lacking_versions and not result.different)
    say("Note the fingerprint down: it verifies this backup if all folders of the cluster are lost.")
    if liars:
        say(f"  {_replicas(liars)} sent data that does not match the signed checkpoint: see `quorate status`")
    for remark in (*result.remarks, *(f"{old} was removed" for old in removed if old.suffix == FULL)):
        say(f"note: {remark}")
    warn(summary)


def is_all_certified(summary: Summary) -> bool:
    """Whether a quorum has signed all of a backup's data."""
    return summary.is_certified and summary.last == summary.sequence_number


def vouchers(summary: Summary) -> str:
    """Describe which replicas signed the checkpoint, and which supplied the later batches."""
    if summary.tail is None or is_all_certified(summary):
        return f"signed by {_replicas(summary.signers)}"
    folders = f"only the folders of {_replicas(summary.tail.read_from)}"
    if not summary.is_certified:
        return f"no quorum certifies it, {folders} vouch for it"
    return f"its checkpoint is signed by {_replicas(summary.signers)}; {folders} vouch for what follows it"


def warn(summary: Summary) -> None:
    """Print which operations a backup may lack."""
    if summary.may_be_missing is not None:
        say(f"WARNING: {summary.may_be_missing}")


def print_summary(summary: Summary, anchor: Anchor, is_all_used: bool) -> None:
    """Print a backup's summary. *is_all_used* says whether every batch can be, or was, replayed unchanged."""
    configuration = summary.configuration
    say(f"  checked with     {summary.source}")
    if anchor.configuration.incarnation != configuration.incarnation:
        say(f"  incarnation      {configuration.incarnation}; the cluster has another one by now")
    say(f"  cluster          {describe_group(configuration.replica_count)}; service {configuration.service}")
    say(f"  sequence number  {summary.sequence_number:,}")
    say(f"  time             {iso_time(summary.time)}")
    held = counted(summary.keys, "key") + ", " if summary.keys is not None else ""
    say(f"  state            {held}{size_text(summary.state_bytes)} in {counted(summary.leaves, 'partition')}")
    live = sum(not row.revoked_at for row in summary.clients)
    say(f"  clients          {counted(live, 'client')}, {counted(summary.sessions, 'open session')}")
    say(f"  digest           {summary.digest.hex()}")
    if summary.tail is not None and summary.tail.batches:
        batches = "1 batch" if summary.tail.batches == 1 else f"{summary.tail.batches:,} batches"
        operations = counted(summary.tail.operations, "operation")
        say(f"  after all that   {batches} with {operations}, up to sequence number {summary.last:,}; not certified")
    if summary.tail is not None and summary.may_be_missing is None and is_all_used:
        witnesses = _replicas(summary.tail.witnesses)
        say(f"  complete         by the folders of {witnesses}: all that was acknowledged until then")
    if summary.version is not None:
        say(f"  classes          version {summary.version}; the source of {counted(len(summary.versions), 'version')}")
    say(f"  fingerprint      {fingerprint(configuration)}")


def print_restored(file: Path, restored: Restored, anchor: Anchor, is_new: bool) -> None:
    """Print the outcome of a restore."""
    cluster = restored.cluster
    say(f"{cluster.path}: restored from {file}, which is intact; {vouchers(restored.summary)}")
    print_summary(restored.summary, anchor, not restored.skipped and not restored.different)
    say(f"  begins with      digest {restored.digest.hex()[:16]}…, equal at all replicas")
    print_next_steps(restored, is_new)


def print_next_steps(restored: Restored, is_new: bool) -> None:
    """Say how to start a restored cluster."""
    cluster = restored.cluster
    if restored.administrator is not None:
        say(f"{cluster.client()} was added as the administrator {restored.administrator}; one approval is enough")
    say(describe_admitted(restored.admitted))
    for name in restored.left_out:
        say(f"client {name} may use the cluster, but cannot be written into cluster.toml: its prefixes do not fit")
    if restored.module is not None:
        say(f"{restored.module} was made from the backup")
    what = "folder" if is_new else "folder, with `storage` and the new `cluster.toml`,"
    say(f"Nothing of the old cluster may run. On other machines, put each {what} in the place of the old one:")
    for replica_id, (folder, member) in enumerate(zip(cluster.replicas(), cluster.configuration.replicas, strict=True)):
        say(f"  {folder}  replica {replica_id} at {member.address}; start it: quorate replica {folder}")
    taken = "cluster.toml and authority.pem" if restored.has_new_authority else "cluster.toml"
    say(f"Clients and gateways keep their other files, and take the new {taken} from {cluster.client()}.")
    warn(restored.summary)
    for number in restored.skipped:
        say(f"WARNING: --skip left out batch {number}: if it was acknowledged, what it did is missing")


def _replicas(ids: list[int]) -> str:
    return ("replica " if len(ids) == 1 else "replicas ") + ", ".join(map(str, ids))


def size_text(count: int) -> str:
    """Format a number of bytes."""
    size = float(count)
    for unit in ("bytes", "kB", "MB"):
        if size < _KILOBYTE:
            return f"{size:.3g} {unit}" if unit != "bytes" else counted(count, "byte")
        size /= _KILOBYTE
    return f"{size:,.1f} GB"


def summary_as_object(file: Path, summary: Summary) -> dict[str, object]:
    """A backup's summary, for `--json`."""
    configuration = summary.configuration
    quorums = quorums_of(configuration.replica_count)
    return {
        "file": str(file),
        "checked_with": summary.source,
        "n": configuration.replica_count,
        "f": quorums.faults,
        "quorum": quorums.quorum,
        "signers": summary.signers,
        "cluster_id": configuration.cluster_id,
        "incarnation": configuration.incarnation,
        "service": configuration.service,
        "sequence_number": summary.sequence_number,
        "digest": summary.digest.hex(),
        "time": summary.time,
        "keys": summary.keys,
        "leaves": summary.leaves,
        "state_bytes": summary.state_bytes,
        "clients": sum(not row.revoked_at for row in summary.clients),
        "sessions": summary.sessions,
        "file_bytes": summary.file_bytes,
        "fingerprint": fingerprint(configuration),
        "is_checkpoint_certified": summary.is_certified,
        "uncertified": None if summary.tail is None else summary.tail._asdict(),
        "last_sequence_number": summary.last,
        "may_be_missing": summary.may_be_missing,
        "class_version": summary.version,
        "class_sources": summary.versions,
        "class_sources_lacking": summary.lacking_versions,
    }


def restored_as_object(file: Path, restored: Restored) -> dict[str, object]:
    """The outcome of a restore, for `--json`."""
    return {
        "directory": str(restored.cluster.path),
        "cluster_id": restored.cluster.configuration.cluster_id,
        "incarnation": restored.cluster.configuration.incarnation,
        "digest": restored.digest.hex(),
        "administrator": restored.administrator,
        "admitted": [{"name": one.name, "public_key": one.public_key.hex()} for one in restored.admitted],
        "left_out": restored.left_out,
        "has_new_authority": restored.has_new_authority,
        "skipped": restored.skipped,
        **differences_as_json(restored.different),
        "backup": summary_as_object(file, restored.summary),
    }
