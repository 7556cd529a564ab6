"""`quorate history`: list the operations in a folder of incremental backups (docs/operations/history.md)."""

from __future__ import annotations

import gc
import json
import re
import sys
from collections.abc import Iterable, Iterator
from contextlib import chdir, closing, contextmanager, nullcontext
from dataclasses import dataclass, field
from itertools import groupby, pairwise
from pathlib import Path
from tempfile import TemporaryDirectory, TemporaryFile, gettempdir
from typing import Any, Final, NamedTuple, TextIO

import click

from quorate.backup import classes, stored
from quorate.backup.history.archive import Archive, Span
from quorate.backup.history.entries import Chronicle, Entry, unproven_entries
from quorate.backup.history.increment import IncrementReader
from quorate.backup.history.parts import Part
from quorate.backup.history.playback import Playback, ReplayDiffers, last_state, other_libraries
from quorate.backup.history.positions import Order, Position, files_between, order_of, position_after, time_of
from quorate.backup.verification import open_as
from quorate.cli.common.archives import (
    COLLECT,
    Moment,
    ends_before,
    parse_moment,
    parse_position,
    position_of,
    replaying,
    span_until,
)
from quorate.cli.common.directory import DEFAULT_HELP, keys_or_default
from quorate.cli.common.output import iso_time
from quorate.cli.common.signals import signals_as_ctrl_c
from quorate.cli.common.terminal import Terminal
from quorate.errors import BackupRefused, ConfigurationError
from quorate.exit_codes import ExitCode
from quorate.messages.access import decode_rows
from quorate.services.registry import describe
from quorate.text.wording import printable

_TEXT_MAX: Final = 300
"""Maximum length of an operation or a result, except in JSON."""
_CLIENTS_MAX: Final = 50
"""Maximum number of clients that are suggested for `--client`."""
_Calls = Iterator[tuple[int, int, list[str], Iterable[Entry]]]
"""The number, time, clients and operations of each batch."""


class _Query(NamedTuple):
    client: str | None
    grep: re.Pattern[str]
    as_json: bool
    yes: bool


class _Range(NamedTuple):
    """The operations from *start* up to, but not including, *stop*. Both are results of `order_of`."""

    start: Order = (-1, 0, 0)
    stop: Order = (sys.maxsize, 0, 0)


@dataclass
class _Seen:
    """The clients and matches found so far, used to explain an empty listing."""

    has_match: bool = False
    clients: set[str] = field(default_factory=set)
    difference: ReplayDiffers | None = None
    """The first replay that differed."""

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
        if letter in "\"';":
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
@click.option(
    "--since", type=parse_moment, metavar="TIME", help="Begin at this position, or a time such as 2027-03-13T14:00Z."
)
@click.option("--until", type=parse_moment, metavar="TIME", help="End before this time or position.")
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
@click.option("--yes", is_flag=True, help="Replay even under other releases of libraries than the replicas ran.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per operation, with whole values.")
def history(
    folder: Path,
    keys: Path | None,
    fingerprint: str | None,
    debug: Position | None,
    since: Moment | None,
    until: Moment | None,
    after: Position | None,
    **options: Any,
) -> None:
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
                _debug(archive, debug, query, out)
                return
            wanted = _range_of(archive, since, until, after)
            has_gap = since is not None and after is None and _begins_later(archive, wanted)
            has_gap |= _list(archive, wanted, query, seen, out)
        if seen.difference is not None:
            raise seen.difference
        if archive.problems:
            raise BackupRefused("the list may be incomplete, as some files are unusable")
        if until is None:
            archive.latest()  # its newest files may need other keys
    seen.explain(query)
    if has_gap:
        sys.exit(ExitCode.GAP)


@contextmanager
def _playback(archive: Archive, span: Span, after: int) -> Iterator[Playback]:
    configuration = archive.header_of(last_state(span, after)).configuration
    with stored.filling(configuration, Path(gettempdir())) as filling:
        yield Playback(archive, span, filling, after)


def _accept_libraries(archive: Archive, span: Span, after: int, query: _Query) -> dict[Path, str]:
    """Ask before increments after the batch *after* are replayed under other libraries. Return how each differs."""
    replayed = ((before, part) for before, part in pairwise(span) if not part.is_full and part.end.number > after)
    others = {part.path: text for before, part in replayed if (text := other_libraries(archive, before, part))}
    for path, text in list(others.items())[:1]:
        ui = Terminal(query.as_json, query.yes)
        ui.warn(f"results from {path.name} on may be wrong, as {text}")
        ui.confirm(f"Show results that no client may have got, as {text}?")
    return others


def _debug(archive: Archive, position: Position, query: _Query, out: TextIO) -> None:
    from quorate.backup.history.debugging import debug  # importing `pdb` is slow

    if not classes.has_versions(archive.anchor.configuration.service):
        raise ConfigurationError("--debug is for a cluster with your own replicated classes")
    number, index = position.number, position.place or 0
    span = span_until(archive, position, with_its_batch=True)
    _accept_libraries(archive, span, number - 1, query)
    click.echo(f"replaying from batch {last_state(span, number - 1).end.number} to {number}", err=True)
    with _playback(archive, span, number - 1) as playback:
        debug(playback, number, index, out)


def _range_of(archive: Archive, since: Moment | None, until: Moment | None, after: Position | None) -> _Range:
    """Turn the options into positions, and warn of a time that the folder does not reach."""
    wanted = _Range()
    if after is not None:
        following = (
            after._replace(number=after.number + 1) if after.place is None else after._replace(place=after.place + 1)
        )
        wanted = _Range(order_of(archive, position_of(archive, following)))
    if since is not None:
        wanted = _Range(max(wanted.start, order_of(archive, position := position_of(archive, since))))
    if until is not None:
        wanted = wanted._replace(stop=order_of(archive, position := position_of(archive, until)))
    if (since is not None or until is not None) and ends_before(archive, position):
        Terminal().warn(f"the history ends at {iso_time(archive.spans[-1][-1].time)}; {COLLECT}")
    return wanted


def _begins_later(archive: Archive, wanted: _Range) -> bool:
    """Whether the history begins after the start of the range. If so, warn."""
    if is_late := wanted.start < order_of(archive, position_after(archive.spans[0][0])):
        _warn_of_gap(archive.spans[0][0])
    return is_late


def _warn_of_gap(part: Part) -> None:
    Terminal().warn(f"the history just before batch {part.end.number} ({iso_time(part.time)}) is missing")


def _list(archive: Archive, wanted: _Range, query: _Query, seen: _Seen, out: TextIO) -> bool:
    """Print the matching operations, and return whether some may be missing."""

    def overlaps(before: Part, last: Part) -> bool:
        """Whether a batch after the end of *before*, up to the end of *last*, is wanted."""
        return (
            wanted.start < order_of(archive, position_after(last))
            and order_of(archive, position_after(before)) < wanted.stop
        )

    has_gap = False
    for at, span in enumerate(archive.spans):
        if at and overlaps(archive.spans[at - 1][-1], span[0]):
            _warn_of_gap(span[0])
            has_gap = True
        parts = [part for before, part in pairwise(span) if not part.is_full and overlaps(before, part)]
        for has_batches, run in ((key, list(group)) for key, group in groupby(parts, lambda part: part.has_batches)):
            if has_batches:
                needed = files_between(span, run[0].start.number, run[-1].end.number)
                _list_span(archive, needed, run[0].start.number, wanted, query, seen, out)
            else:
                _warn_of_gap(run[-1])
                has_gap = True
    return has_gap


def _list_span(
    archive: Archive, span: Span, after: int, wanted: _Range, query: _Query, seen: _Seen, out: TextIO
) -> None:
    """Print the operations after the batch *after*. Where a replay differs, go on from the next stored state."""
    others = _accept_libraries(archive, span, after, query)

    def show(part: Part, calls: _Calls) -> None:
        with TemporaryFile("w+", encoding="utf-8") as unproven:
            unproven.writelines(_lines(archive, part, calls, wanted, query, seen, others.get(part.path)))
            unproven.seek(0)
            # On a terminal, the progress bar moves down for what is written to standard error.
            target = sys.stderr if out.isatty() and sys.stderr.isatty() else out
            for line in unproven:
                target.write(line)
            target.flush()

    def replay(after: int) -> int:
        """Return the batch up to which the results were shown."""
        with _playback(archive, span, after) as playback, closing(Chronicle(playback.executor, service)) as chronicle:
            for part in playback.increments:
                try:
                    show(part, _replayed(playback, chronicle, part, query.client))
                except ReplayDiffers as error:
                    seen.difference = seen.difference or error.with_traceback(None)
                    return part.start.number
        return span[-1].end.number

    service = archive.anchor.configuration.service
    if describe(service).narrator is not None:  # it tells more, the more of the past it has seen
        after = max((part.end.number for part in span if not part.has_batches), default=span[0].end.number)
    while after < span[-1].end.number:
        shown = replay(after)
        gc.collect()  # two states need not fit in memory
        after = next((one for one in span if one.has_state and one.end.number > shown), span[-1]).end.number
        for before, part in pairwise(span):
            if shown <= part.start.number < after and not part.is_full:
                show(part, _not_replayed(before, part))


def _replayed(playback: Playback, chronicle: Chronicle, part: Part, client: str | None) -> _Calls:
    executor = playback.executor
    for number, batch, skips in playback.batches(part):
        chronicle.step(batch, skips)
        grants = [executor.grant_of(request.client) for request in batch.requests]
        clients = [grant.name for grant in grants if grant is not None]
        yield number, time_of(batch, executor.agreed_time), clients, chronicle.entries(number, client)


def _not_replayed(before: Part, part: Part) -> _Calls:
    with open_as(IncrementReader, part.path) as reader:
        grants = {row.grant.public_key: row.grant for row in decode_rows(reader.tables.access)}
        agreed, service = before.agreed_time, reader.configuration.service
        for number, batch, _ in reader.batches():
            agreed = agreed.after(batch.time, reader.tables.state_format)
            agreed = agreed.reset() if number in part.resets else agreed
            entries = list(unproven_entries(batch, grants, service))
            yield number, time_of(batch, agreed), [entry.client for entry in entries], entries


def _lines(
    archive: Archive, part: Part, calls: _Calls, wanted: _Range, query: _Query, seen: _Seen, others: str | None
) -> Iterator[str]:
    rank = archive.timelines.index(part.timeline)
    prefix = f"{part.timeline[:8]}:" if query.as_json or len(archive.timelines) > 1 else ""
    for number, time, clients, entries in calls:
        if wanted.start < (rank, number + 1, 0) and (rank, number, 0) < wanted.stop:
            seen.clients.update(clients)
            for entry in (one for one in entries if query.client in (None, one.client, one.key)):
                is_wanted = wanted.start <= (rank, number, entry.place) < wanted.stop
                if is_wanted and any(map(query.grep.search, (entry.operation, entry.result))):
                    seen.has_match = True
                    yield _line(f"{prefix}{number}.{entry.place}", time, entry, query, others) + "\n"


def _line(position: str, microseconds: int, entry: Entry, query: _Query, others: str | None) -> str:
    time = iso_time(microseconds, "microseconds").replace("+00:00", "Z")
    if query.as_json:
        fields = {name: value for name, value in entry._asdict().items() if name != "place"}
        unproven = {"other_libraries": others} if others else {}
        return json.dumps({"position": position, "time": time, **fields, **unproven})
    texts = [_excerpt(text, query.grep) for text in (entry.operation, entry.result)]
    if entry.is_repeat:
        texts[0] = f"(repeat) {texts[0]}"
    return printable("  ".join((position, time, entry.client, entry.organisation or "-", *texts)))


def _excerpt(text: str, wanted: re.Pattern[str]) -> str:
    """Shorten a text to the part around *wanted*. A gateway joins many commands into one operation."""
    found = wanted.search(text) if len(text) > _TEXT_MAX else None
    start = max(0, found.start() - _TEXT_MAX // 2) if found else 0
    if found and len(text) - found.start() <= _TEXT_MAX:  # the end may qualify what was found
        start = len(text) - _TEXT_MAX
    return "..." * (start > 0) + text[start : start + _TEXT_MAX] + "..." * (start + _TEXT_MAX < len(text))
