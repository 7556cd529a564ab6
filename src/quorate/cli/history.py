"""`quorate history`: list the operations in a folder of incremental backups (docs/operations/history.md)."""

from __future__ import annotations

import gc
import json
import re
import sys
from collections.abc import Iterator
from contextlib import chdir, contextmanager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory, TemporaryFile, gettempdir
from typing import Any, Final, NamedTuple, TextIO

import click

from quorate.backup import classes, stored
from quorate.backup.history.archive import Archive, Part, Span, read_part
from quorate.backup.history.entries import Entry, entries_of
from quorate.backup.history.playback import Moment, Playback
from quorate.cli.common.archives import (
    COLLECT,
    GAP,
    ends_before,
    parse_position,
    parse_time,
    replaying,
    span_until,
    spans_of,
    usable,
)
from quorate.cli.common.directory import DEFAULT_HELP, keys_or_default
from quorate.cli.common.output import iso_time
from quorate.cli.common.signals import signals_as_ctrl_c
from quorate.cli.common.terminal import Terminal
from quorate.errors import BackupRefused, ConfigurationError
from quorate.wording import printable

_TEXT_MAX: Final = 300
"""Maximum length of an operation or a result, except in JSON."""
_CLIENTS_MAX: Final = 50
"""Maximum number of clients that are suggested for `--client`."""


class _Query(NamedTuple):
    since: Moment | None
    until: Moment | None
    after: Moment | None
    client: str | None
    grep: re.Pattern[str]
    as_json: bool

    @property
    def period(self) -> range:
        return range(self.since.time if self.since else 0, self.until.time if self.until else sys.maxsize)


@dataclass
class _Seen:
    """The clients and matches found so far, used to explain an empty listing."""

    has_match: bool = False
    clients: set[str] = field(default_factory=set)

    def explain(self, query: _Query) -> None:
        if self.has_match or (query.as_json and query.client is None):  # an export often has nothing new
            return
        names = ", ".join(sorted(self.clients)[:_CLIENTS_MAX]) + ", ..." * (len(self.clients) > _CLIENTS_MAX)
        hint = f"; the clients in that period are: {names}" if query.client is not None and names else ""
        click.echo(printable(f"no operation matches{hint}"), err=True)


def _pattern_for(text: str) -> re.Pattern[str]:
    """Match *text* in any case, and also with the escapes that Redis strings and file names are shown with."""

    def spellings(letter: str) -> Iterator[str]:
        yield letter
        if letter in "\"'":
            yield f"\\{letter}"
        for case in (letter, letter.lower(), letter.upper()):
            yield repr(case.encode(errors="surrogateescape"))[2:-1]

    choices = (
        "|".join({re.escape(one.lower() if one.isascii() else one) for one in spellings(letter)}) for letter in text
    )
    return re.compile("".join(f"(?:{one})" for one in choices), re.IGNORECASE)


@click.command()
@click.argument("folder", type=click.Path(path_type=Path))
@click.option("--keys", "--dir", type=click.Path(path_type=Path), help=f"The public keys to trust.  {DEFAULT_HELP}")
@click.option("--fingerprint", metavar="HEX", help="Instead of --keys: a fingerprint that `quorate backup` printed.")
@click.option("--since", type=parse_time, metavar="TIME", help="Begin at this time, such as 2027-03-13T14:00Z.")
@click.option("--until", type=parse_time, metavar="TIME", help="End before this time.")
@click.option("--after", type=parse_position, metavar="POSITION", help="Resume after this operation or batch.")
@click.option("--client", metavar="NAME", help="Only the client with this name or public key.")
@click.option(
    "--grep",
    type=_pattern_for,
    default="",
    metavar="TEXT",
    help="Only operations or results with this text, in any case.",
)
@click.option("--debug", type=parse_position, metavar="POSITION", help="Open this call of a replicated class in pdb.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per operation, with whole values.")
def history(folder: Path, keys: Path | None, fingerprint: str | None, debug: Moment | None, **options: Any) -> None:
    """List who did what, from the FOLDER of `quorate backup --incremental`.

    Each line has the position, time, client, organisation, operation and result. No cluster is needed: the batches are
    replayed here, and printed once the state matches one that a quorum has signed. For replicated classes this runs
    their archived source.

    \b
    Example:  quorate history backups --keys shop --since 2027-03-13T14:00Z --grep FLUSHALL
              quorate history backups --keys shop --after 2350.0 --json
              quorate history backups --keys shop --debug 2350.0

    Exit codes: 0 done; 1 a file is damaged, or its replay differs; 2 FOLDER or an option is wrong; 8 there is a gap.
    """
    keys = keys_or_default(keys, fingerprint)
    out, query, seen = sys.stdout, _Query(**options), _Seen()
    with signals_as_ctrl_c(), replaying(folder.absolute(), keys, fingerprint, has_bar=debug is None) as archive:
        service = archive.anchor.configuration.service
        is_missing = classes.has_versions(service) and classes.module_of(service) is None
        with TemporaryDirectory() as scratch, chdir(scratch) if is_missing else nullcontext():
            if debug is not None:
                _debug(archive, debug, out)
                return
            has_gap = _list(archive, query, seen, out)
        if archive.problems:
            raise BackupRefused("the list may be incomplete, as some files are unusable")
    seen.explain(query)
    if has_gap:
        sys.exit(GAP)


@contextmanager
def _playback(archive: Archive, span: Span) -> Iterator[Playback]:
    configuration = read_part(span[0].path, archive.anchor)[1].configuration
    with stored.filling(configuration, Path(gettempdir())) as filling:
        yield Playback(archive, span, filling)


def _debug(archive: Archive, position: Moment, out: TextIO) -> None:
    from quorate.backup.history.debugging import debug  # importing `pdb` is slow

    if not classes.has_versions(archive.anchor.configuration.service):
        raise ConfigurationError("--debug is for a cluster with your own replicated classes")
    number, index = position.number or 0, position.place or 0
    span = span_until(archive, position._replace(place=index))
    click.echo(f"replaying from batch {span[0].end.number} to {number}", err=True)
    with _playback(archive, span) as playback:
        debug(playback, number, index, out)


def _list(archive: Archive, query: _Query, seen: _Seen, out: TextIO) -> bool:
    """Print the matching operations, and return whether some may be missing."""
    spans: list[Span] = list(archive.spans)
    if (after := query.after) is not None:
        start = after._replace(number=(after.number or 0) + (after.place is None))
        if not (found := spans_of(archive, start)):
            raise ConfigurationError(f"--after: that position is not in {archive.folder}. {usable(archive)}")
        spans = [start.shorten(found[0]), *spans[spans.index(found[0]) + 1 :]]
    since, until, has_gap = query.since or Moment(), query.period.stop, False
    for at, span in enumerate(spans):
        if (spans[at - 1][-1].time < until if at else query.since and not after) and since.time <= span[0].time:
            Terminal().warn(f"the history just before batch {span[0].end.number} ({iso_time(span[0].time)}) is missing")
            has_gap = has_gap or at > 0
        if since.time <= span[-1].time and span[0].time < until and len(wanted := since.shorten(span)) > 1:
            _list_span(archive, wanted, query._replace(after=None if at else after), seen, out)
            gc.collect()  # two states need not fit in memory
    if ends_before(archive, query.until or since):
        Terminal().warn(f"the history ends at {iso_time(spans[-1][-1].time)}; {COLLECT}")
    return has_gap


def _list_span(archive: Archive, span: Span, query: _Query, seen: _Seen, out: TextIO) -> None:
    with _playback(archive, span) as playback:
        for part in playback.increments:
            with TemporaryFile("w+", encoding="utf-8") as unproven:
                unproven.writelines(_lines(archive, playback, part, query, seen))
                unproven.seek(0)
                # On a terminal, the progress bar moves down for what is written to standard error.
                target = sys.stderr if out.isatty() and sys.stderr.isatty() else out
                for line in unproven:
                    target.write(line)
                target.flush()
            if part.time >= query.period.stop:
                return


def _lines(archive: Archive, playback: Playback, part: Part, query: _Query, seen: _Seen) -> Iterator[str]:
    executor, service = playback.executor, archive.anchor.configuration.service
    after = query.after or Moment()
    cursor = after.number or 0, sys.maxsize if after.place is None else after.place
    prefix = f"{part.end.incarnation[:8]}:" if query.as_json or len(archive.chains) > 1 else ""
    for number, batch, skips in playback.batches(part):
        executions = executor.step(batch, skips)
        if number >= cursor[0] and executor.time in query.period:
            grants = (executor.grant_of(request.client) for request in batch.requests)
            seen.clients.update(grant.name for grant in grants if grant is not None)
            for entry in entries_of(executions, executor, service, query.client):
                if (number, entry.place) > cursor and any(map(query.grep.search, (entry.operation, entry.result))):
                    seen.has_match = True
                    yield _line(f"{prefix}{number}.{entry.place}", executor.time, entry, query) + "\n"


def _line(position: str, microseconds: int, entry: Entry, query: _Query) -> str:
    time = iso_time(microseconds, "microseconds").replace("+00:00", "Z")
    if query.as_json:
        fields = {name: value for name, value in entry._asdict().items() if name != "place"}
        return json.dumps({"position": position, "time": time, **fields})
    texts = (_excerpt(text, query.grep) for text in (entry.operation, entry.result))
    return printable("  ".join((position, time, entry.client, entry.organisation or "-", *texts)))


def _excerpt(text: str, wanted: re.Pattern[str]) -> str:
    """Shorten a text to the part around *wanted*. A gateway joins many commands into one operation."""
    found = wanted.search(text) if len(text) > _TEXT_MAX else None
    start = max(0, found.start() - _TEXT_MAX // 2) if found else 0
    return "..." * (start > 0) + text[start : start + _TEXT_MAX] + "..." * (start + _TEXT_MAX < len(text))
