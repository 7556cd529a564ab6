"""Options and output that the commands for a folder of backups share."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout
from itertools import takewhile
from pathlib import Path
from typing import Final

import click

from quorate.backup.classes import has_versions
from quorate.backup.history.archive import Archive, Span, anchor_for
from quorate.backup.history.playback import Moment
from quorate.cli.common.output import iso_time, print_json, say
from quorate.cli.common.reading_bar import reading_bar
from quorate.cli.common.terminal import Terminal
from quorate.errors import BackupRefused, ConfigurationError
from quorate.units import parse_timestamp

GAP: Final = 8
"""Exit code for a history from which batches are missing."""
COLLECT: Final = "`quorate backup --incremental` adds the latest batches"


def parse_time(text: str) -> Moment:
    """Parse an ISO 8601 time, which must have a zone."""
    try:
        return Moment(time=parse_timestamp(text))
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


def parse_position(text: str) -> Moment:
    """Parse `[INCARNATION:]NUMBER[.INDEX]`."""
    if not (match := re.fullmatch(r"(?:([0-9a-f]{8,32}):)?([0-9]{1,18})(?:\.([0-9]{1,9}))?", text)):
        raise click.BadParameter(f"{text!r} is no position such as 2350.0")
    return Moment(int(match[2]), incarnation=match[1] or "", place=None if match[3] is None else int(match[3]))


def parse_moment(text: str) -> Moment:
    """Parse a position or a time."""
    return parse_position(text) if re.fullmatch(r"(\w{8,}:)?[\d.]+", text) else parse_time(text)


def spans_of(archive: Archive, moment: Moment) -> list[Span]:
    """Return the spans that have the state before a moment. Raises ConfigurationError if that is ambiguous."""
    spans: list[Span] = [
        span
        for span in archive.spans
        if span[0].end.incarnation.startswith(moment.incarnation)
        and moment.is_after(span[0].end.number, span[0].time)
        and not moment.is_after(span[-1].end.number + 1, span[-1].time + 1)
    ]
    if len(incarnations := sorted({span[0].end.incarnation[:8] for span in spans})) > 1:
        choices = " or ".join(f"{one}:{moment.number or 'NUMBER'}" for one in incarnations)
        raise ConfigurationError(f"after a restore, that moment is in several histories: write {choices}")
    return spans


def end_of(archive: Archive) -> Moment:
    """Return the moment after the last batch. Raises BackupRefused if an unusable file may have later ones."""
    if archive.problems:
        raise BackupRefused("some files are unusable, so the latest batches may be missing")
    end = archive.spans[-1][-1].end
    return Moment(end.number + 1, incarnation=end.incarnation)


def ends_before(archive: Archive, moment: Moment) -> bool:
    """Whether the folder's last usable batch comes before a moment."""
    return bool(archive.spans) and moment.is_after((last := archive.spans[-1][-1]).end.number, last.time)


def span_until(archive: Archive, moment: Moment) -> Span:
    """Return the files that lead to a moment. Raises ConfigurationError."""
    if not (spans := spans_of(archive, moment)):
        raise (BackupRefused if archive.problems else ConfigurationError)(
            f"{archive.folder} does not reach that moment"
            + (f"; {COLLECT}" if ends_before(archive, moment) else "")
            + ("" if archive.problems else f". {usable(archive)}")
        )
    span = moment.shorten(spans[-1])
    # For a number, the file that ends just before it is enough, unless an operation of that batch is wanted.
    ahead = moment.place is None
    earlier = takewhile(lambda part: moment.is_after(part.end.number + ahead, part.time), span)
    return span[: len(list(earlier)) + 1]


@contextmanager
def replaying(folder: Path, keys: Path | None, fingerprint: str | None, *, has_bar: bool) -> Iterator[Archive]:
    """Open a folder for a replay. What replayed methods print is dropped, and a refusal says what is still usable."""
    anchor, terminal = anchor_for(folder, keys, fingerprint), Terminal(as_json=True)
    if has_versions(service := anchor.configuration.service):
        terminal.tell(f"note: this runs the archived classes of {service} on this machine, with your permissions")
    with reading_bar("reading", 1, has_bar) as report, open(os.devnull, "w") as nowhere, redirect_stdout(nowhere):
        archive = Archive(folder, anchor, report)
        for problem in archive.problems:
            terminal.warn(problem)
        try:
            yield archive
        except BackupRefused as error:
            raise BackupRefused(f"{error}. {usable(Archive(folder, anchor, report, is_thorough=True))}") from None


def usable(archive: Archive) -> str:
    """Say which spans are intact."""
    advice = ", once the unusable files are moved away" if archive.problems and archive.spans else ""
    return f"Intact{advice}: {'; '.join(map(_describe, archive.spans)) or 'nothing'}"


def _describe(span: Span) -> str:
    first, last = (f"{part.end.number} ({iso_time(part.time)})" for part in (span[0], span[-1]))
    return f"from batch {first} to {last}, incarnation {span[0].end.incarnation[:8]}"


def verify_folder(folder: Path, keys: Path | None, fingerprint: str | None, as_json: bool) -> None:
    """Check every file of a folder, and print its spans. Exits with 1 if a file is unusable."""
    with reading_bar("verifying", 1, not as_json) as report:
        archive = Archive(folder, anchor_for(folder, keys, fingerprint), report, is_thorough=True)
    if as_json:
        spans = [
            {"incarnation": span[0].end.incarnation, "first": span[0].end.number, "last": span[-1].end.number}
            | {"first_time": span[0].time, "last_time": span[-1].time, "files": [str(part.path) for part in span]}
            for span in archive.spans
        ]
        lacking = {"class_sources_lacking": archive.lacking_versions}
        print_json({"folder": str(folder), "spans": spans, "problems": archive.problems, **lacking})
    else:
        say(f"{folder}: checked with {archive.anchor.source}. It can restore:")
        say("\n  (a gap)\n".join(f"  {_describe(span)}" for span in archive.spans) or "  nothing")
        for problem in archive.problems:
            say(f"UNUSABLE: {problem}")
        for version in archive.lacking_versions:
            say(f"WARNING: it lacks class version {version}: copy a replica's `versions` to the client that backs up")
    if archive.problems:
        raise SystemExit(1)
