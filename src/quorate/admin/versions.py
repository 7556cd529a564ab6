"""How a running cluster changes to another version of its replicated classes."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from quorate.admin.standing import ClusterStatus, standing_of
from quorate.backup.classes import has_versions
from quorate.client.aio import AsyncClient
from quorate.errors import ConfigurationError, PermissionDenied, RequestFailed, RequestTimeout
from quorate.messages.access import STATE_FORMAT
from quorate.monitor.answers import NoAnswer
from quorate.monitor.survey import ask_all
from quorate.objects.calls import Returned, decode_answer, encode_plain
from quorate.objects.classes import SWITCH, VERSION, Kind
from quorate.objects.code.archive import version_of
from quorate.objects.code.sources import whole_source
from quorate.objects.code.versions import stage
from quorate.objects.evolution.migrations import read_catalogue
from quorate.objects.evolution.plan import Plan, plan_upgrade, unsorted_sets
from quorate.objects.inspection import READ_CATALOGUE
from quorate.objects.opened import call_of_service, results_of, written
from quorate.service_import import search_current_folder
from quorate.services.loading import source_of, try_version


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


def _classes_on_disk(client: AsyncClient, module: str) -> dict[str, Kind]:
    if client.configuration.service != module:
        raise ConfigurationError(f"this cluster replicates {client.configuration.service}, not {module}")
    return try_version(module, path_of(module))


async def preview(client: AsyncClient, module: str, timeout: float) -> Plan:
    """Return the changes that `switch` would make. Raises RequestFailed if the replicas are known to refuse them."""
    kinds = _classes_on_disk(client, module)
    plan = await _plan(client, kinds, version_of(whole_source(path_of(module))), timeout)
    if plan is None:
        raise RequestFailed("a dry run needs state format 4: run `quorate upgrade` without MODULE")
    if plan.objections:
        raise RequestFailed(f"the upgrade would be refused: {'; '.join(plan.objections)}")
    return plan


async def _plan(client: AsyncClient, kinds: dict[str, Kind], version: str, timeout: float) -> Plan | None:
    """Plan an upgrade against the cluster's class catalogue. Returns None if the state format is too old for that."""
    operation = encode_plain([("", "", READ_CATALOGUE.name, ())])
    answer = decode_answer(await client.ask_later(operation, only_reads=True, timeout=timeout))
    if not isinstance(answer, Returned):
        return None
    return plan_upgrade(read_catalogue(answer.values[0]), kinds, version, STATE_FORMAT)


async def switch(client: AsyncClient, module: str, timeout: float) -> Switched:
    """Upgrade the cluster to the module's version on disk, provided that all replicas have it."""
    kinds = _classes_on_disk(client, module)  # a version that cannot be used would stop all replicas
    source = whole_source(path_of(module))
    version, plan = version_of(source), Plan(warnings=unsorted_sets(kinds))
    with suppress(OSError):  # the code may be read-only; the replicas say below whether they have the version
        stage(path_of(module), source)
    try:
        async with asyncio.timeout(timeout):
            if await _ask(client, VERSION) == version:
                if pending := await pending_version(client, await standing_of(client, timeout / 2)):
                    await client.access.permit_version(version)  # revokes the other version's approval
                return Switched(module, version, is_new=False, taken_back=pending or None, plan=plan)
            await refuse_unless_staged(client, version, timeout / 2)
            plan = await _plan(client, kinds, version, timeout) or plan
            with suppress(PermissionDenied):  # the service says why, or the state's format knows no approvals
                await client.access.permit_version(version)
            await carry_out(client, version)
    except TimeoutError:
        raise RequestTimeout(
            f"no quorum of replicas answered within {timeout:g} seconds; repeating the command does no "
            "harm, and tells which version is in force"
        ) from None
    return Switched(module, version, is_new=True, plan=plan)


async def refuse_unless_staged(client: AsyncClient, version: str, timeout: float) -> None:
    """Raise RequestFailed unless every replica has *version* of the replicated classes on disk.

    It also raises while replicas are joining: they cannot be queried, and verify only the versions in their checkpoint.
    """
    module, answers = client.configuration.service, await ask_all(client, timeout)
    change = ClusterStatus(client.configuration, answers).change
    if change is not None and not client.configuration.member_keys().issuperset(change.membership.public_keys()):
        raise RequestFailed(
            "nothing was changed: new replicas are about to join, and may lack this version. Wait for the change that "
            "`quorate member list` shows, or cancel it"
        )
    lacking = [
        f"replica {number}"
        for number, answer in enumerate(answers)
        if isinstance(answer, NoAnswer) or version not in answer.class_versions
    ]
    if lacking:
        raise RequestFailed(
            f"nothing was changed: {', '.join(lacking)} did not answer, or did not have version {version} of "
            f"{module}: copy the new file to each replica's working directory, and run `quorate stage {module}` there, "
            "or restart the replica with it"
        )


async def running_version(client: AsyncClient) -> str:
    """Return the active version of the classes."""
    return str(await _ask(client, VERSION))


async def pending_version(client: AsyncClient, standing: ClusterStatus) -> str | None:
    """Return the version that is approved but not yet active, if any."""
    approved = standing.approved_version
    return approved if approved and approved != await _ask(client, VERSION) else None


async def carry_out(client: AsyncClient, version: str) -> None:
    """Activate an approved version. If that fails, the approvals remain, and the error says so."""
    if await _ask(client, VERSION) == version:
        return
    try:
        await put_into_force(client, version)
    except RequestFailed as error:
        if not await _needs_approvals(client):
            raise
        raise RequestFailed(
            f"version {version} is approved, but not in force ({error}). Any administrator can put it into force with "
            "`quorate upgrade`. With the files of the current version, that command proposes to take the approval back"
        ) from None


async def _needs_approvals(client: AsyncClient) -> bool:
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


async def pin_version(client: AsyncClient) -> None:
    """Record the active version in the replicated state, as the first ordered call does.

    Until then each replica runs the classes that it first started with, so a joining replica might run newer ones.
    """
    if has_versions(client.configuration.service):
        operation, _ = written((call_of_service(client, VERSION, ()),))
        with suppress(PermissionDenied):  # the upgrade itself reports the reason
            await client.invoke(operation)


async def _ask(client: AsyncClient, name: str, *arguments: Any) -> Any:
    call = call_of_service(client, name, arguments)
    return results_of((call,), await client.ask_later(*written((call,))))[0]
