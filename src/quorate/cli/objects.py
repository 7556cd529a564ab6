"""`quorate objects`: list, show, call and export replicated objects, without their source."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, NoReturn

import click

from quorate import features
from quorate.admin.connecting import connect
from quorate.admin.monitors import load_requester
from quorate.admin.object_export import export_objects
from quorate.admin.snapshots import load_snapshot
from quorate.cli.common.directory import ClusterCommand, directory_argument
from quorate.cli.common.options import OutputFile, json_option, timeout_option
from quorate.cli.common.output import print_json, print_table, say
from quorate.cli.common.passphrase import ask_passphrase, passphrase_option
from quorate.cli.common.proofs import Answered, invoke_with_receipt, receipt_option
from quorate.cli.common.signals import signals_as_ctrl_c
from quorate.cli.common.terminal import Terminal
from quorate.errors import ConfigurationError, RequestFailed
from quorate.host.writing import put_in_place
from quorate.objects.declaration.builtin_methods import NAMES
from quorate.objects.engine.inspection import CLASSES, PAGE_DEFAULT, PAGE_MAX, SHOW
from quorate.objects.engine.json_calls import describe_error, encode_call
from quorate.objects.engine.maintenance import DISCARD_TIMERS, FAILED_TIMERS, RETRY_TIMERS, UNFINISHED_INDEXES
from quorate.objects.engine.service import ObjectsService
from quorate.objects.engine.words import WORDS, parse_word, why_not_json
from quorate.objects.values import codec
from quorate.objects.values.display import as_json_value, as_text
from quorate.objects.values.scopes import Scope
from quorate.objects.wire.calls import JSON_SUFFIX, RaisedWithFrames, Returned, decode_answer
from quorate.objects.wire.tracebacks import format_frames
from quorate.services.registry import has_classes
from quorate.text.wording import counted, printable

_LIMIT: Final = click.IntRange(1, PAGE_MAX)


@click.group()
def objects() -> None:
    """List, show, call and export replicated objects. No copy of their source is needed.

    \b
    Example:  quorate objects list shop
              quorate objects show shop Event concert

    Exit codes: 0 done; 1 the call raised, was refused or timed out; 2 an argument or DIRECTORY is wrong.
    """


@objects.command("list", cls=ClusterCommand)
@directory_argument
@click.argument("kind", metavar="[CLASS]", required=False)
@click.option("--after", metavar="NAME", help="Continue after this object.")
@click.option("--limit", default=PAGE_MAX, show_default=True, type=_LIMIT, help="Maximum number of names.")
@timeout_option
@json_option
@passphrase_option
def list_objects(
    directory: Path, kind: str | None, after: str | None, limit: int, timeout: float, as_json: bool
) -> None:
    """List the classes and their methods, or the objects of CLASS. The oldest objects come first.

    \b
    Example:  quorate objects list shop Event

    Exit codes: 0 done; 1 there is no such class, or the request was refused or timed out; 2 DIRECTORY is wrong.
    """
    if kind is None:
        _print_classes(_send(directory, timeout, as_json, _call("", "", CLASSES.name, {})), as_json)
        return
    names = _send(directory, timeout, as_json, _call(kind, "", NAMES, {"after": after, "count": limit + 1}))
    names, has_more = names[:limit], len(names) > limit
    if as_json:
        print_json({"names": names, "has_more": has_more})
        return
    for name in names:
        say(printable(name))
    if has_more:
        click.echo("there are more: pass the last name to --after", err=True)


def _print_classes(classes: list[dict[str, Any]], as_json: bool) -> None:
    if as_json:
        print_json({"classes": classes})
        return
    rows = []
    for one in [one for one in classes if one["objects"] or not one["is_built_in"]] or classes:
        first, *others = [f"{name}({', '.join(parameters)})" for name, parameters in one["methods"].items()] or [""]
        rows.append([one["name"], "?" if one["objects"] is None else f"{one['objects']:,}", first])
        rows += [["", "", method] for method in others]
    print_table(["class", "objects", "methods"], rows, frozenset({"objects"}))


@objects.command(cls=ClusterCommand)
@directory_argument
@click.argument("kind", metavar="CLASS")
@click.argument("name")
@click.option("--field", help="Show only this field.")
@click.option("--cursor", help="Continue the Map or Log of --field where an earlier page ended.")
@click.option(
    "--limit", default=PAGE_DEFAULT, show_default=True, type=_LIMIT, help="Maximum entries or timers per page."
)
@timeout_option
@json_option
@passphrase_option
def show(directory: Path, kind: str, name: str, timeout: float, as_json: bool, **page: str | int | None) -> None:
    """Show the stored fields of an object, and its waiting timers. This needs an administrator's or an auditor's key.

    \b
    Example:  quorate objects show shop Event concert --field bookings --limit 100

    Exit codes: 0 done; 1 there is no such object, or the request was refused or timed out; 2 DIRECTORY is wrong.
    """
    view = _send(directory, timeout, as_json, _call(kind, name, SHOW.name, page))
    if as_json:
        print_json(as_json_value(view))
        return
    for field, value in view["fields"].items():
        say(f"{field} = {as_text(value)}")
    for field, container in view["containers"].items():
        say(f"{field} ({container['count']:,} in all)")
        for key, value in container["entries"]:
            say(f"  {as_text(key)}: {as_text(value)}")
        if container["cursor"] is not None:
            say(f"  next page: --field {field} --cursor {container['cursor']}")
    for timer in view["timers"]:
        arguments = ", ".join(f"{parameter}={as_text(value)}" for parameter, value in timer["arguments"].items())
        say(f"{_describe_timer(timer)}: {timer['method']}({arguments})")
    if not view["has_all_timers"]:
        say("the object may have more timers")


def _describe_timer(timer: dict[str, Any]) -> str:
    every = f" (every {timer['every']})" if "every" in timer else ""
    failed = f" failed with {timer['exception']}" if "exception" in timer else ""
    return f"timer {timer['number']}{every}{failed} at {timer['due'].isoformat(timespec='seconds')}"


@objects.command(cls=ClusterCommand)
@directory_argument
@timeout_option
@json_option
@passphrase_option
def failures(directory: Path, timeout: float, as_json: bool) -> None:
    """List failed timers, and indexes that are not built. This needs an administrator's or an auditor's key.

    \b
    Example:  quorate objects failures shop

    Exit codes: 0 listed; 1 the request was refused or timed out; 2 DIRECTORY is wrong.
    """
    failed = _send(directory, timeout, as_json, _call("", "", FAILED_TIMERS.name, {}))
    indexes = _send(directory, timeout, as_json, _call("", "", UNFINISHED_INDEXES.name, {}))
    for timer in failed["timers"]:
        answer = decode_answer(written) if (written := timer.pop("answer")) else None
        timer["error"] = describe_error(answer) if isinstance(answer, RaisedWithFrames) else None
    if as_json:
        print_json(as_json_value({"timers": failed["timers"], "timer_count": failed["count"], "indexes": indexes}))
        return
    for timer in failed["timers"]:
        say(printable(f"{timer['class']}.{timer['method']} of {timer['name']!r}: {_describe_timer(timer)}"))
        if error := timer["error"]:
            places = (f"{frame['module']}, line {frame['line']}" for frame in error["traceback"][-1:])
            say(printable(f"  {': '.join([*places, error['message']])}"))
    say(f"failed timers: {failed['count']:,}")
    for index in indexes:
        say(printable(f"the index {index['index']} of {index['name']!r} {index['state'].partition(':')[0]}"))
        for keys in index["keys"]:
            say(f"  keys: {', '.join(map(as_text, keys))}")


@objects.command(cls=ClusterCommand)
@directory_argument
@click.option("--timer", "numbers", multiple=True, type=int, help="Only the timer with this number. Repeatable.")
@timeout_option
@json_option
@passphrase_option
def retry(directory: Path, numbers: Sequence[int], timeout: float, as_json: bool) -> None:
    """Run the failed timers again. A repeating timer has gone on, so its failure is only forgotten.

    \b
    Example:  quorate objects retry shop --timer 17

    Exit codes: 0 they are due; 1 there is no such timer, or the request was refused or timed out; 2 DIRECTORY is wrong.
    """
    _send(directory, timeout, as_json, _call("", "", RETRY_TIMERS.name, {"numbers": list(numbers)}))
    if as_json:
        print_json({"due": list(numbers) or "all"})
    else:
        say("they are due now; `quorate objects failures` lists those that fail again")


@objects.command(cls=ClusterCommand)
@directory_argument
@click.option("--timer", "numbers", multiple=True, required=True, type=int, help="A timer's number. Repeatable.")
@click.option("--yes", is_flag=True, help="Go on without asking.")
@timeout_option
@json_option
@passphrase_option
def discard(directory: Path, numbers: Sequence[int], yes: bool, timeout: float, as_json: bool) -> None:
    """Remove failed timers, so that they never run. Of a repeating timer that has raised, remove only the failure.

    \b
    Example:  quorate objects discard shop --timer 17

    Exit codes: 0 removed; 1 there is no such timer, or it was declined, refused or timed out; 2 DIRECTORY is wrong.
    """
    Terminal(as_json, yes).confirm(f"Discard {counted(len(numbers), 'timer')} for good?")
    _send(directory, timeout, as_json, _call("", "", DISCARD_TIMERS.name, {"numbers": list(numbers)}))
    if as_json:
        print_json({"discarded": list(numbers)})
    else:
        say(f"discarded {counted(len(numbers), 'timer')}")


@objects.command(cls=ClusterCommand)
@directory_argument
@click.argument("kind", metavar="CLASS")
@click.argument("name")
@click.argument("method")
@click.argument("arguments", nargs=-1)
@receipt_option
@timeout_option
@json_option
@passphrase_option
def call(
    directory: Path,
    kind: str,
    name: str,
    method: str,
    arguments: Sequence[str],
    receipt: Path | None,
    timeout: float,
    as_json: bool,
) -> None:
    """Call a method once, and print its result.

    An argument is VALUE or PARAMETER=VALUE. A value is JSON or plain text, and is converted to the parameter's
    annotation. Write -- before a negative number. After a timeout the call may still be executed.

    \b
    Example:  quorate objects call shop Event concert hold 2 buyer=alice

    Exit codes: 0 the method returned; 1 it raised, or the request was refused or timed out; 2 an argument or DIRECTORY
    is wrong; 6 it returned, and has no receipt.
    """
    if not name:
        raise ConfigurationError("NAME is empty: name an object")
    words = {WORDS: list(map(_parse, arguments))}
    named = [parameter for parameter, _, _ in words[WORDS] if parameter is not None]
    if repeated := [parameter for parameter in named if named.count(parameter) > 1]:
        raise ConfigurationError(f"{repeated[0]} is given twice: give each parameter once")
    called = method if method.startswith("*") else method + JSON_SUFFIX
    answered = _invoke(directory, timeout, _call(kind, name, called, words), receipt)
    result = _result_of(answered, as_json, [text for _, text, _ in words[WORDS]])
    if as_json:
        print_json({"result": as_json_value(result)})
    else:
        say(as_text(result))
    answered.exit_if_receipt_is_missing()


@objects.command(cls=ClusterCommand)
@directory_argument
@click.argument("file", type=OutputFile())
@click.option("--replace", "may_replace", is_flag=True, help="Replace FILE if it exists.")
@timeout_option
@json_option
@passphrase_option
def export(directory: Path, file: Path, may_replace: bool, timeout: float, as_json: bool) -> None:
    """Write all objects as JSON Lines to FILE, or with - to standard output. This needs an administrator's or an
    auditor's key.

    Each object has a line, and so has each entry of a Map or Log. All are of one moment: the command fetches a
    checkpoint that a quorum has signed, and needs the memory for it.

    \b
    Example:  quorate objects export shop shop.jsonl

    Exit codes: 0 written; 1 a request was refused or timed out; 2 DIRECTORY or FILE is wrong.
    """
    _require_classes(directory)
    with (
        signals_as_ctrl_c(),
        put_in_place(file, may_replace, may_stream=True) as out,
        Terminal(as_json).progress("exporting", 1) as bar,
    ):
        snapshot = asyncio.run(load_snapshot(directory, service := ObjectsService({}), timeout))
        if snapshot.context.state_format < features.OBJECT_INSPECTION:
            raise RequestFailed("the cluster's state format is too old for an export: run `quorate upgrade`")
        count, entries = export_objects(service.table, out, bar)
    if as_json:
        print_json({"objects": count, "entries": entries, "is_of_one_moment": True})
    else:
        say(printable(f"wrote {file}; objects: {count:,}, entries: {entries:,}"))


def _parse(word: str) -> tuple[str | None, str, Any]:
    before, separator, after = word.partition("=")
    name, text = (before, after) if separator and before.isidentifier() else (None, word)
    return name, text, parse_word(text)


def _call(kind: str, name: str, method: str, arguments: dict[str, Any]) -> bytes:
    try:
        return encode_call(kind, name, method, arguments)
    except (TypeError, UnicodeError) as error:
        raise ConfigurationError(f"the arguments cannot be sent: {error}") from None


def _send(directory: Path, timeout: float, as_json: bool, operation: bytes) -> Any:
    """Execute an operation and return its decoded result."""
    return _result_of(_invoke(directory, timeout, operation), as_json)


def _invoke(directory: Path, timeout: float, operation: bytes, receipt: Path | None = None) -> Answered:
    _require_classes(directory)

    async def invoke() -> Answered:
        async with connect(directory, timeout) as client:
            return await invoke_with_receipt(client, operation, timeout, receipt)

    return asyncio.run(invoke())


def _require_classes(directory: Path) -> None:
    _, configuration = load_requester(directory, ask_passphrase)
    if not has_classes(configuration.service):
        raise ConfigurationError(f"{configuration.service} has no replicated classes: use `quorate invoke`")


def _result_of(answered: Answered, as_json: bool, words: Sequence[str] = ()) -> Any:
    answer = decode_answer(answered.result)
    if isinstance(answer, RaisedWithFrames):
        _fail(answer, as_json, words)
    assert isinstance(answer, Returned)
    return codec.read(answer.values[0], Scope())


def _fail(answer: RaisedWithFrames, as_json: bool, words: Sequence[str]) -> NoReturn:
    error = describe_error(answer)
    for word in words if error["origin"] == "arguments" else ():
        if cause := why_not_json(word):
            error["notes"].append(f"{word} was sent as text, since it cannot be read as JSON: {cause}")
    if as_json:
        print_json({"error": error})
    else:
        traceback = format_frames(answer.frames).split("\n") if answer.frames else []
        lines = [*traceback, f"{error['type']}: {error['message']}", *error["notes"]]
        click.echo("\n".join(map(printable, lines)), err=True)
    sys.exit(1)
