"""Options and output that the commands for a folder of backups share."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import click

from quorate.backup.classes import has_versions, refuse_lacking
from quorate.backup.history.archive import Archive, Span, anchor_for
from quorate.backup.history.positions import Position, files_between, position_after, position_at, spans_at
from quorate.backup.replay import discarded_output
from quorate.cli.common.output import iso_time, print_json, say
from quorate.cli.common.reading_bar import reading_bar
from quorate.cli.common.terminal import Terminal
from quorate.errors import BackupRefused, ConfigurationError
from quorate.text.units import parse_timestamp
from quorate.text.wording import counted

COLLECT: Final = "`quorate backup --incremental` adds the latest batches"
Moment = Position | int
"""What the user has typed: a position, or a time in microseconds since 1970."""


def parse_time(text: str) -> int:
    """Parse an ISO 8601 time, which must have a zone."""
    try:
        return parse_timestamp(text)
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


def parse_position(text: str) -> Position:
    """Parse `[INCARNATION:]NUMBER[.INDEX]`."""
    if not (match := re.fullmatch(r"(?:([0-9a-f]{8,32}):)?([0-9]{1,18})(?:\.([0-9]{1,9}))?", text)):
        raise click.BadParameter(f"{text!r} is no position such as 2350.0")
    return Position(int(match[2]), match[1] or "", None if match[3] is None else int(match[3]))


def parse_moment(text: str) -> Moment:
    """Parse a position or a time."""
    return parse_position(text) if re.fullmatch(r"(\w{8,}:)?[\d.]+", text) else parse_time(text)


def position_of(archive: Archive, moment: Moment) -> Position:
    """Return a moment as a position with its whole timeline. A time may lie outside the folder's spans."""
    if not isinstance(moment, Position):
        return position_at(archive, moment)
    return moment._replace(timeline=span_until(archive, moment)[0].timeline)


def ends_before(archive: Archive, position: Position) -> bool:
    """Whether the folder's history does not reach up to a position yet."""
    following = position_after(archive.spans[-1][-1])
    return following.timeline.startswith(position.timeline) and position.number > following.number


def span_until(archive: Archive, position: Position, *, with_its_batch: bool = False) -> Span:
    """Return the files that lead to a position. Raises ConfigurationError and BackupRefused."""
    if not (spans := spans_at(archive, position)):
        raise (BackupRefused if archive.problems else ConfigurationError)(
            f"{archive.folder} does not reach that moment"
            + (f"; {COLLECT}" if ends_before(archive, position) else "")
            + ("" if archive.problems else f". {usable(archive)}")
        )
    return files_between(spans[-1], position.number - 1, position.number - (not with_its_batch))


@contextmanager
def replaying(folder: Path, keys: Path | None, fingerprint: str | None, *, has_bar: bool) -> Iterator[Archive]:
    """Open a folder for a replay. What replayed methods print is dropped, and a refusal says what is still usable."""
    anchor, terminal = anchor_for(folder, keys, fingerprint), Terminal(as_json=True)
    if has_versions(service := anchor.configuration.service):
        terminal.tell(f"note: this runs the archived classes of {service} on this machine, with your permissions")
    with reading_bar("reading", 1, has_bar) as report, discarded_output():
        archive = Archive(folder, anchor, report)
        print_remarks(archive)
        try:
            if not archive.spans:
                archive.latest()
            yield archive
        except BackupRefused as error:
            raise BackupRefused(f"{error}. {usable(Archive(folder, anchor, report, is_thorough=True))}") from None


def print_remarks(archive: Archive) -> None:
    """Print a folder's unusable and foreign files on standard error."""
    terminal = Terminal(as_json=True)
    for problem in archive.problems:
        terminal.warn(problem)
    for note in archive.notes:
        terminal.tell(f"note: {note}")


def usable(archive: Archive) -> str:
    """Say which spans are intact."""
    advice = ", once the unusable files are moved away" if archive.problems and archive.spans else ""
    return f"Intact{advice}: {'; '.join(map(_describe, archive.spans)) or 'nothing'}"


def _describe(span: Span) -> str:
    first, last = (f"{part.end.number} ({iso_time(part.time)})" for part in (span[0], span[-1]))
    count = sum(not part.has_batches for part in span)
    limit = f"; of {counted(count, 'increment')} without batches, only the ends" if count else ""
    return f"from batch {first} to {last}, incarnation {span[0].end.incarnation[:8]}{limit}"


def verify_folder(folder: Path, keys: Path | None, fingerprint: str | None, as_json: bool) -> None:
    """Check every file of a folder, and print its spans. Raises BackupRefused unless all can be restored."""
    with reading_bar("verifying", 1, not as_json) as report:
        archive = Archive(folder, anchor_for(folder, keys, fingerprint), report, is_thorough=True)
    if as_json:
        spans = [
            {"incarnation": span[0].end.incarnation, "first": span[0].end.number, "last": span[-1].end.number}
            | {"first_time": span[0].time, "last_time": span[-1].time, "files": [str(part.path) for part in span]}
            | {"without_batches": [str(part.path) for part in span if not part.has_batches]}
            for span in archive.spans
        ]
        remarks = {"problems": archive.problems, "notes": archive.notes}
        print_json(
            {"folder": str(folder), "spans": spans, **remarks, "class_sources_lacking": archive.lacking_versions()}
        )
    else:
        has = "It has" if archive.lacking_versions() else "It can restore"
        say(f"{folder}: checked with {archive.anchor.source}. {has}:")
        say("\n  (a gap)\n".join(f"  {_describe(span)}" for span in archive.spans) or "  nothing")
        for line in (*(f"UNUSABLE: {one}" for one in archive.problems), *(f"note: {one}" for one in archive.notes)):
            say(line)
    archive.latest()
    refuse_lacking(folder, archive.lacking_versions())
    if archive.problems:
        raise BackupRefused(
            "some older files are unusable, but the newest batch can be restored: move them away, or let "
            "--keep remove them"
        )
