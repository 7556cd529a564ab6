"""`quorate check`: find non-determinism in a service."""

from __future__ import annotations

import asyncio
import sys
from contextlib import suppress
from itertools import compress
from pathlib import Path
from random import Random
from typing import Final

import click

from quorate.admin.connecting import connect
from quorate.admin.monitors import load_requester
from quorate.admin.standing import in_time
from quorate.admin.versions import path_of
from quorate.cli.common.output import print_json, say
from quorate.cli.common.passphrase import ask_passphrase, passphrase_option
from quorate.errors import ConfigurationError
from quorate.host.service_import import import_service
from quorate.objects.code.sources import files_of, imported_by_name, path_below_root, root_of, syntax_errors
from quorate.objects.declaration.classes import class_infos_in, namesakes_in
from quorate.objects.determinism.outline import module_in
from quorate.objects.determinism.static_analysis import Finding, examine_files, replicated_classes
from quorate.objects.engine.declarations import unsupported_annotations
from quorate.objects.engine.plan import unsorted_sets
from quorate.objects.engine.samples import sample_call
from quorate.objects.values import codec
from quorate.objects.values.display import as_text
from quorate.objects.values.scopes import Scope
from quorate.objects.wire.calls import decode_calls
from quorate.services.conformance import Finding as Difference
from quorate.services.conformance import check as run_twice
from quorate.services.conformance.dry_run import dry_run
from quorate.services.loading import load_service
from quorate.services.registry import BUILT_IN

_CALLS: Final = 200
_TIMEOUT_SECONDS: Final = 30.0


@click.command()
@click.pass_context
@click.argument("module")
@click.option("--quick", is_flag=True, help="Run only the static checks.")
@click.option(
    "--dir",
    "directory",
    type=click.Path(path_type=Path),
    metavar="DIRECTORY",
    help="Also check that this running cluster's state format is recent enough.",
)
@passphrase_option
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def check(context: click.Context, module: str, quick: bool, directory: Path | None, as_json: bool) -> None:
    """Find non-determinism in the classes of MODULE, which would make replicas diverge.

    First MODULE and your modules that it imports are scanned for entropy, files, the order of
    sets, and state outside of the fields. Then two processes execute the same calls, generated from the methods' type
    hints, and their answers are compared. A call that needs more than 5 seconds of CPU time or 512 MiB of memory is
    printed, and ends the run. Methods that never returned are listed. MODULE may be a package.
    `up`, `init`, `found` and `upgrade` refuse new code with a finding that is sure.

    \b
    Example:  quorate check bank
              quorate check bank --dir bank-data

    Exit codes: 0 nothing was found; 1 problems were found, or the cluster did not answer; 2 there is no such module, it
    has no replicated class, or DIRECTORY is wrong.
    """
    path = path_of(module)
    name, (files, found) = path_below_root(path), _examine(path)
    if quick and not replicated_classes(files):
        raise ConfigurationError(f"{name} has no replicated class: write `@quorate.replicated` above one")
    if directory is not None:
        _require_format(directory)
    differences, untested = ([], []) if quick else _run(module)
    found += [] if quick else _not_served(module, path)
    if as_json:
        rows = [finding._asdict() for finding in found]
        print_json({"file": str(path), "source": rows, "behaviour": differences, "untested": untested})
    else:
        for finding in found:
            say(finding.located())
        for difference in differences:
            say(difference)
        if not found and not differences:
            say(f"{name}: nothing was found that replicas could disagree about")
        if untested:
            say(f"not fully tested, since no made-up call of them returned: {', '.join(untested)}")
    if found or differences:
        context.exit(1)


def warnings_of(service: str) -> list[str]:
    """Return the warnings that `quorate up` prints for a service."""
    if service in BUILT_IN or ":" in service:
        return []
    warnings = [finding.located() for finding in _examine(path_of(service))[1]]
    with suppress(ConfigurationError):  # the caller reports that later, with its context
        load_service(service)
        warnings += unsupported_annotations(class_infos_in(vars(import_service(service))))
    return warnings


def _require_format(directory: Path) -> None:
    load_requester(directory, ask_passphrase)

    async def ask() -> None:
        async with connect(directory, _TIMEOUT_SECONDS) as client:
            await in_time(client.format_check.require(), _TIMEOUT_SECONDS)

    asyncio.run(ask())


def _examine(path: Path) -> tuple[dict[str, bytes], list[Finding]]:
    """Return a module's parsable source files, and the static findings."""
    name, files = path_below_root(path), files_of(path)
    errors = syntax_errors(files)
    if (error := errors.get(name)) is not None:
        if error.lineno:
            raise ConfigurationError(f"{name}, line {error.lineno}: {error.msg}")
        raise ConfigurationError(f"{name} is not Python source: {error}; save it as UTF-8")
    broken = [
        Finding(errors[file].lineno or 1, module_in(file), f"cannot be imported ({errors[file].msg})", "mend it", file)
        for file in sorted(errors.keys() & imported_by_name(files))
    ]
    files = {file: source for file, source in files.items() if file not in errors}
    return files, broken + examine_files(files)


def _not_served(module: str, path: Path) -> list[Finding]:
    """Return a finding for each replicated class of a package that its `__init__.py` does not import."""
    if path.name != "__init__.py":
        return []
    modules = [file for file in sorted(path.parent.glob("*.py")) if file.is_file()]
    files = {file.relative_to(root_of(path)).as_posix(): file.read_bytes() for file in modules} | files_of(path)
    errors = syntax_errors(files)
    files = {file: files[file] for file in files if file not in errors and module_in(file).startswith(f"{module}.")}
    infos = class_infos_in(vars(import_service(module)))
    infos |= namesakes_in((sys.modules[name] for name in map(module_in, files) if name in sys.modules), infos)
    classes = [info.cls for info in infos.values()]
    served = {(base.__module__, base.__name__) for cls in classes for base in cls.__mro__}
    remedy = f"write `from {{}} import {{}}` in {path_below_root(path)}"
    return [
        Finding(cls.lineno, cls.name, "is not served", remedy.format(module_in(home.file), cls.name), home.file)
        for home, cls in replicated_classes(files)
        if (module_in(home.file), cls.name) not in served
    ]


def _run(module: str) -> tuple[list[str], list[str]]:
    """Test a module with generated calls. Return the problems found, and the methods for which no call returned."""
    load_service(module)  # raises if the module is unusable
    infos = class_infos_in(vars(import_service(module)))
    random = Random(1)
    calls = [sample_call(infos, random) for _ in range(_CALLS)]
    returned, exceeded = dry_run(module, [operation for operation, _ in calls])
    harmless = calls if exceeded is None else calls[: len(returned)]
    findings = run_twice(module, [operation for operation, _ in harmless], garbage=False) if harmless else []
    problems = list(dict.fromkeys(_describe(calls[min(one.index, _CALLS - 1)][1], one) for one in findings))
    problems += unsorted_sets(infos) + unsupported_annotations(infos)
    if exceeded is not None:
        problems.append(f"{_describe_excess(*calls[len(returned)], exceeded)}; no further calls were made")
    methods = {method.title for info in infos.values() if not info.is_battery for method in info.methods.values()}
    return problems, sorted(methods - {title for _, title in compress(calls, returned)})


def _describe_excess(operation: bytes, method: str, limit: str) -> str:
    arguments = codec.read(decode_calls(operation)[-1].arguments, Scope())
    call = f"{method}({', '.join(f'{name}={as_text(value)}' for name, value in arguments.items())})"
    return f"{call}, or a timer before it, needs more than {limit}: bound its work, or a client can stop the cluster"


def _describe(method: str, difference: Difference) -> str:
    """Describe a non-deterministic result of *method*, omitting the raw reply bytes."""
    return f"{method} {difference.summary}" if difference.summary else f"{method}: {difference.problem}"
