"""`quorate check`: find what would make the replicas of a service differ."""

from __future__ import annotations

from importlib.util import find_spec
from pathlib import Path
from random import Random
from typing import Final

import click

from quorate.cli.output import print_json, say
from quorate.errors import ConfigurationError
from quorate.objects.classes import kinds_in
from quorate.objects.determinism import Finding, examine, has_replicated_class
from quorate.objects.samples import sample_call
from quorate.service_import import import_service, search_current_folder
from quorate.services.conformance import check as run_twice
from quorate.services.loading import load_service
from quorate.services.registry import BUILT_IN

_CALLS: Final = 200


@click.command()
@click.pass_context
@click.argument("module")
@click.option("--quick", is_flag=True, help="Read the source only, and run nothing.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def check(context: click.Context, module: str, quick: bool, as_json: bool) -> None:
    """Find non-determinism in the classes of MODULE: what would make replicas come to different results.

    First the source is read: clocks, random numbers, files, the order of sets, and state outside of the fields. Then
    two processes execute the same calls, made up from the types of the methods, and their answers are compared.

    \b
    Example:  quorate check bank

    Exit codes: 0 nothing was found; 1 something was; 2 there is no such module, or it has no replicated class.
    """
    path, found = examine_module(module)
    if quick and not has_replicated_class(path.read_bytes()):
        raise ConfigurationError(f"{path.name} has no replicated class: write `@quorate.replicated` above one")
    differences = [] if quick else _run(module)
    if as_json:
        rows = [finding._asdict() for finding in found]
        print_json({"file": str(path), "source": rows, "behaviour": differences})
    else:
        for finding in found:
            say(f"{path.name}:{finding.line}: {finding}")
        for difference in differences:
            say(difference)
        if not found and not differences:
            say(f"{path.name}: nothing was found that replicas could disagree about")
    if found or differences:
        context.exit(1)


def warnings_of(service: str) -> list[str]:
    """What `quorate up` warns of in the source of a service with replicated classes."""
    if service in BUILT_IN or ":" in service:
        return []
    path, found = examine_module(service)
    return [f"{path.name}:{finding.line}: {finding}" for finding in found]


def examine_module(module: str) -> tuple[Path, list[Finding]]:
    """The file of a module, and the problems in its source."""
    search_current_folder()
    try:
        spec = find_spec(module)
    except (ImportError, ValueError):
        spec = None
    if spec is None or spec.origin is None or not Path(spec.origin).is_file():
        raise ConfigurationError(f"there is no module {module}: name a file of this folder without its .py")
    path = Path(spec.origin)
    try:
        return path, examine(path.read_bytes())
    except (SyntaxError, ValueError) as error:
        if isinstance(error, SyntaxError) and error.lineno:
            raise ConfigurationError(f"{path.name}, line {error.lineno}: {error.msg}") from error
        raise ConfigurationError(f"{path.name} is no Python source: {error}; save it as UTF-8") from error


def _run(module: str) -> list[str]:
    """The answers about which two processes disagree."""
    load_service(module)  # says what is wrong with the module, if anything is
    kinds = kinds_in(vars(import_service(module)))
    random = Random(1)
    calls = [sample_call(kinds, random) for _ in range(_CALLS)]
    findings = run_twice(module, [operation for operation, _ in calls], garbage=False)
    return list(
        dict.fromkeys(_describe(calls[min(finding.index, _CALLS - 1)][1], finding.problem) for finding in findings)
    )


def _describe(method: str, problem: str) -> str:
    """A difference, without the bytes of the answers, which nobody can read."""
    if " answers b'" in problem:
        return f"{method} answers something else after a restart"
    return f"{method} answers differently in two processes" if " answer b'" in problem else f"{method}: {problem}"
