"""How a running cluster changes to another version of its replicated classes."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from difflib import unified_diff
from pathlib import Path
from typing import Any, NamedTuple

from quorate import features
from quorate.admin.standing import ClusterStatus, standing_of
from quorate.admin.ui import UI
from quorate.backup.classes import has_versions, module_of
from quorate.backup.fetching import Fetcher
from quorate.client.aio import AsyncClient
from quorate.core.quorum import quorums_of
from quorate.errors import ConfigurationError, PermissionDenied, RequestFailed, RequestTimeout
from quorate.host.service_import import search_current_folder
from quorate.monitor.answers import NoAnswer
from quorate.monitor.survey import ask_all_uncached
from quorate.objects.code.archive import Archive, file_name, version_of
from quorate.objects.code.sources import files_in, files_of, whole_source
from quorate.objects.code.versions import stage
from quorate.objects.declaration.builtin_methods import SWITCH, VERSION
from quorate.objects.declaration.classes import ClassInfo
from quorate.objects.determinism.static_analysis import mistakes_in
from quorate.objects.engine.inspection import READ_CATALOGUE
from quorate.objects.engine.plan import Plan, plan_upgrade
from quorate.objects.proxy.opened import call_of_service, results_of, written
from quorate.objects.schema.migrations import Catalogue, read_catalogue
from quorate.objects.wire.calls import Returned, decode_answer, encode_plain
from quorate.services.loading import checks_lost_in_format_7, source_of, try_version


class Switched(NamedTuple):
    """The outcome of `switch`: the active version, and whether it changed."""

    module: str
    version: str
    is_new: bool
    taken_back: str | None = None
    """The pending version whose approval was withdrawn, if any."""
    plan: Plan = Plan()


def path_of(module: str) -> Path:
    """The file of a module."""
    search_current_folder()
    path = source_of(module)
    if path is None or not path.is_file():
        raise ConfigurationError(
            f"there is no module {module}: name a file of this folder without its .py, or a package with an __init__.py"
        )
    return path


def staged_version(module: str) -> str:
    """Return a module's version on disk, and stage it unless the code is read-only."""
    source = whole_source(path_of(module))
    with suppress(OSError):
        stage(path_of(module), source)
    return version_of(source)


def refuse_mistakes(service: str) -> None:
    """Raise ConfigurationError if the classes for a new cluster are sure to be wrong."""
    search_current_folder()
    path = source_of(service)
    if path is not None and path.is_file() and (found := mistakes_in(files_of(path))):
        raise ConfigurationError(_describe_mistakes(service, [one.located() for one in found]))


def _describe_mistakes(module: str, mistakes: Sequence[str]) -> str:
    return f"nothing was changed: replicas would disagree about the classes of {module}. {'. '.join(mistakes)}"


async def review(client: AsyncClient, version: str, timeout: float) -> list[str]:
    """Return the source difference and the migration plan of a proposed version.

    Both come from this machine's files, whose digests are checked, so the proposer cannot misrepresent them.
    """
    module = client.configuration.service
    if (path := module_of(module)) is None or version_of(whole_source(path)) != version:
        missing = f"this folder does not have version {version} of {module} for review: put the proposed files here"
        if client.configuration.settings.multi_party:
            raise ConfigurationError(f"nothing was approved: {missing}")
        return [f"warning: {missing}"]
    plan = await _plan(client, _classes_on_disk(client, module), staged_version(module), timeout)
    changes = plan.changes or ["no field changes, and no migration runs"]
    return [*await difference(client), *changes, *(f"warning: {one}" for one in (*plan.warnings, *plan.objections))]


async def difference(client: AsyncClient) -> list[str]:
    """Return a unified diff from the active version to the files on disk."""
    path, running = path_of(client.configuration.service), await running_version(client)
    old, new = (_lines_by_file(path, one or b"") for one in (Archive(path).find(running), whole_source(path)))
    lines = [] if any(old.values()) else [f"version {running} was never staged here, so all of the new code is shown"]
    for name in sorted(old | new):
        lines += unified_diff(old.get(name, []), new.get(name, []), name, name, lineterm="")
    return lines


async def _files_in_force(client: AsyncClient, version: str | None) -> dict[str, bytes]:
    """Return the files of the active version, from this machine's archive or else from the replicas, or none."""
    if not version:
        return {}
    path = path_of(client.configuration.service)
    if (source := Archive(path).find(version)) is None:
        fetched = await Fetcher(client, secrets.randbits(63)).sources(version)
        source = next((one for one in fetched if version_of(one) == version), None)
    return {} if source is None else files_in(path, source)


def _lines_by_file(module: Path, source: bytes) -> dict[str, list[str]]:
    return {
        name: [one.decode(errors="backslashreplace").expandtabs() for one in text.splitlines()]
        for name, text in files_in(module, source).items()
    }


def _classes_on_disk(client: AsyncClient, module: str) -> dict[str, ClassInfo]:
    if client.configuration.service != module:
        raise ConfigurationError(f"this cluster replicates {client.configuration.service}, not {module}")
    return try_version(module, path_of(module))


async def preview(client: AsyncClient, module: str, timeout: float) -> Plan:
    """Return the changes that `switch` would make. Raises RequestFailed if the replicas are known to refuse them."""
    infos = _classes_on_disk(client, module)
    plan = await _plan(client, infos, version_of(whole_source(path_of(module))), timeout)
    if plan.objections:
        raise RequestFailed(f"the upgrade would be refused: {'; '.join(plan.objections)}")
    return plan


async def state_format_of(client: AsyncClient, timeout: float) -> int:
    """Ask the replicas for their state format. Raises RequestFailed."""
    if (state_format := (await standing_of(client, timeout)).report.state_format) is None:
        raise RequestFailed("too few replicas report their state format: `quorate status` says more")
    return state_format


async def _catalogue(client: AsyncClient, timeout: float) -> Catalogue:
    operation = encode_plain([("", "", READ_CATALOGUE.name, ())])
    answer = decode_answer(await client.ask_later(operation, only_reads=True, timeout=timeout))
    if not isinstance(answer, Returned):
        raise RequestFailed("nothing was changed: the replicas do not describe their classes")
    return read_catalogue(answer.values[0])


async def _plan(client: AsyncClient, infos: dict[str, ClassInfo], version: str, timeout: float) -> Plan:
    """Plan an upgrade against the cluster's class catalogue."""
    catalogue = await _catalogue(client, timeout)
    files = await _files_in_force(client, catalogue.version)
    plan = plan_upgrade(catalogue, files, infos, version, await state_format_of(client, timeout / 2))
    if plan.unreadable:
        raise RequestFailed(f"nothing was changed: {'; '.join(plan.unreadable)}")
    return plan


async def checks_lost_by_format(client: AsyncClient, timeout: float) -> list[str]:
    """Name the stored classes whose own checks would no longer run after a change, if format 6 is raised. Raises
    ConfigurationError if the classes in force cannot go on in format 7."""
    if not has_versions(service := client.configuration.service):
        return []
    catalogue = await _catalogue(client, timeout)
    if not catalogue.version:
        return []
    path, fetched = module_of(service), []
    if path is None or Archive(path).find(catalogue.version) is None:
        fetched = await Fetcher(client, secrets.randbits(63)).sources(catalogue.version)
    sources = {file_name(one): one for one in fetched}
    has_checks = catalogue.version_format == features.DECLARED_CHECKS
    return checks_lost_in_format_7(service, catalogue.version, sources, has_checks=has_checks)


def accept_losses(plan: Plan, ui: UI) -> bool:
    """Raise unless the plan loses nothing, or the user accepts that. Returns whether the user was asked."""
    return plan.may_lose_values and ui.confirm("Upgrade, although stored values may be lost or misread?")


async def switch(client: AsyncClient, module: str, timeout: float, show: Callable[[Plan], bool]) -> Switched:
    """Upgrade the cluster to the module's version on disk, provided that enough replicas have it.

    *show* gets the plan before anything is approved. It may raise, and returns whether it has waited for an answer.
    """
    infos = _classes_on_disk(client, module)  # a version that cannot be used would stop all replicas
    version = staged_version(module)
    async with _within(timeout):
        if (running := await running_version(client)) == version:
            standing = await standing_of(client, timeout / 2)
            if pending := await pending_version(client, standing):
                await client.access.permit_version(version)  # revokes the other version's approval
            plan = await _plan(client, infos, version, timeout)
            return Switched(module, version, is_new=False, taken_back=pending or None, plan=plan)
        left_out = await refuse_unless_staged(client, version, timeout / 2)
        plan = await _plan(client, infos, version, timeout)
    if plan.mistakes:
        raise RequestFailed(_describe_mistakes(module, plan.mistakes))
    has_waited = show(plan := plan._replace(warnings=[*plan.warnings, *left_out]))
    async with _within(timeout):
        if has_waited:
            await refuse_unless_staged(client, version, timeout / 2)
            if await running_version(client) not in (running, version):
                raise RequestFailed("nothing was changed: another version is in force by now; repeat the command")
        with suppress(PermissionDenied):  # the service says why
            await client.access.permit_version(version)
        await carry_out(client, version)
    return Switched(module, version, is_new=True, plan=plan)


@asynccontextmanager
async def _within(timeout: float) -> AsyncIterator[None]:
    try:
        async with asyncio.timeout(timeout):
            yield
    except TimeoutError:
        raise RequestTimeout(
            f"no quorum of replicas answered within {timeout:g} seconds; repeating the command does no "
            "harm, and tells which version is in force"
        ) from None


async def refuse_unless_staged(client: AsyncClient, version: str, timeout: float) -> list[str]:
    """Raise RequestFailed unless all replicas have a version. Where upgrades need approvals a quorum is enough, so that
    no member has a veto, and the result warns of the others.

    Newcomers cannot be asked, and check only the versions that their checkpoint names.
    """
    module, answers = client.configuration.service, await ask_all_uncached(client, timeout)
    change = ClusterStatus(client.configuration, answers).change
    if change is not None and not client.configuration.member_keys().issuperset(change.membership.public_keys()):
        raise RequestFailed(
            "nothing was changed: new replicas are about to join, and may lack this version. Wait for the change that "
            "`quorate member list` shows, or cancel it"
        )
    lacking = [
        client.configuration.label_of(number)
        for number, answer in enumerate(answers)
        if isinstance(answer, NoAnswer) or version not in answer.class_versions
    ]
    if lacking and not (
        len(answers) - len(lacking) >= quorums_of(len(answers)).quorum and await needs_approvals(client)
    ):
        raise RequestFailed(
            f"nothing was changed: {', '.join(lacking)} did not answer, or did not have version {version} of "
            f"{module}: copy the new file to each replica's working directory, and run `quorate stage {module}` there, "
            "or restart the replica with it"
        )
    return [f"{one} may lack this version, and then stops until `quorate stage {module}` runs there" for one in lacking]


async def running_version(client: AsyncClient) -> str:
    """Return the active version of the classes."""
    return str(await _ask(client, VERSION))


async def pending_version(client: AsyncClient, standing: ClusterStatus) -> str | None:
    """Return the version that is approved but not yet active, if any."""
    approved = standing.approved_version
    client.format_check.waive()  # the proposal to raise an old format has to be listed
    return approved if approved and approved != await _ask(client, VERSION) else None


async def carry_out(client: AsyncClient, version: str) -> None:
    """Activate an approved version. If that fails, the approvals remain, and the error says so."""
    if await _ask(client, VERSION) == version:
        return
    try:
        await put_into_force(client, version)
    except RequestFailed as error:
        if not await needs_approvals(client):
            raise
        raise RequestFailed(
            f"version {version} is approved, but not in force ({error}). Any administrator can put it into force with "
            "`quorate upgrade`. With the files of the current version, that command proposes to take the approval back"
        ) from None


async def needs_approvals(client: AsyncClient) -> bool:
    """Whether changes need the approval of several administrators."""
    try:
        return (await client.access.proposals()).needed > 1
    except PermissionDenied:  # this client is no administrator, or the state's format knows no approvals
        return False


async def put_into_force(client: AsyncClient, version: str) -> None:
    """Activate a version on all replicas. Raises PermissionDenied and RequestFailed."""
    try:
        await _ask(client, SWITCH, version)
    except PermissionError as error:
        raise PermissionDenied(str(error)) from None
    except ValueError as error:
        raise RequestFailed(f"nothing was changed: {error}") from None


async def _ask(client: AsyncClient, name: str, *arguments: Any) -> Any:
    call = call_of_service(client, name, arguments)
    return results_of((call,), await client.ask_later(*written((call,))))[0]
