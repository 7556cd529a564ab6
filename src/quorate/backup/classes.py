"""The source files of replicated classes in a backup: a state is of no use without the version that it names."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from importlib import invalidate_caches
from pathlib import Path as FilePath
from typing import Any, Final

import msgspec

from quorate import features
from quorate.config import ClusterConfiguration
from quorate.core.log import OpenBatch
from quorate.core.ports import Context
from quorate.core.tables import TablesSnapshot
from quorate.errors import BackupRefused, ConfigurationError, NotReady
from quorate.host.service_import import search_current_folder
from quorate.host.writing import replace_file
from quorate.messages.access import decode_rows
from quorate.messages.tree import Path
from quorate.objects.code.archive import (
    IMPORTS,
    IMPORTS_END,
    VERSIONS_FOLDER,
    Archive,
    file_name,
    folder_of,
    read_sources,
    version_of,
    with_completions,
    write_sources,
)
from quorate.objects.code.sources import files_in, is_whole, root_of, split, whole_source
from quorate.objects.declaration.builtin_methods import SWITCH
from quorate.objects.engine import declarations
from quorate.objects.engine.active_version import VERSION_KEY
from quorate.objects.engine.inspection import READ_CATALOGUE
from quorate.objects.engine.plan import Plan, plan_upgrade
from quorate.objects.engine.service import ObjectsService
from quorate.objects.schema.migrations import CATALOGUE, read_catalogue
from quorate.objects.wire.calls import Call, Raised, decode_answer, encode_plain
from quorate.services.loading import checks_lost_in_format_7, source_of
from quorate.services.registry import has_versions as has_versions
from quorate.services.upgrades import versions_named_in

UNKNOWN_VERSION: Final = "unknown"
"""Stands for the first version of a cluster that has executed no call yet, if a backup does not name it."""


def module_of(service: str) -> FilePath | None:
    """Return the source file of a service with replicated classes, or None if there is none on this machine."""
    search_current_folder()
    return source_of(service)


def present_version(service: str) -> str | None:
    """Return the version of the service's source files on this machine, or None if there are none."""
    module = module_of(service)
    return None if module is None else version_of(whole_source(module))


def sources_in(members: Iterable[FilePath]) -> dict[str, bytes]:
    """Return the members' archived sources by file name. Where copies differ the most common wins, as no digest covers
    the `IMPORTS` files."""
    copies = Counter(file for member in members for file in read_sources(member / VERSIONS_FOLDER).items())
    return dict(file for file, _ in reversed(copies.most_common()))


def sources_of(service: str, members: Iterable[FilePath] = ()) -> tuple[bytes, ...]:
    """Return the source of every version of the service's module found on this machine or in the *members*' folders."""
    module = module_of(service)
    files = sources_in(members)
    try:
        if module is not None:
            files = read_sources(folder_of(module)) | files
            own, present = module.read_bytes(), whole_source(module)
            # Older versions are completed here, because the machine that restores may have other files. If none was
            # kept, an older Quorate has named the module's own source.
            files = with_completions(module, files or {file_name(own): own}) | {file_name(present): present}
    except OSError as error:
        raise ConfigurationError(f"{error.filename} cannot be read: {error.strerror}") from error
    return tuple(sorted(source for name, source in files.items() if name.endswith(".py") or is_whole(source)))


def keep_in(replica: FilePath, sources: Iterable[bytes]) -> None:
    """Write the class *sources* to a replica's `versions` folder. Raises ConfigurationError."""
    try:
        write_sources(replica / VERSIONS_FOLDER, sources)
    except OSError as error:
        raise ConfigurationError(f"{replica / VERSIONS_FOLDER} cannot be written: {error.strerror}") from error


def versions_among(sources: Iterable[bytes]) -> list[str]:
    """Return the versions whose source is among these files."""
    return sorted(version_of(one) for one in sources if not one.endswith(IMPORTS_END))


def covered_by_digests(sources: Collection[bytes]) -> tuple[bytes, ...]:
    """Return the files of those versions whose id covers all their code, so that nobody has to vouch for them."""
    imports = (one for one in sources if one.endswith(IMPORTS_END) and split(one.removesuffix(IMPORTS_END))[1])
    uncovered = {FilePath(file_name(one)).stem for one in imports}
    return tuple(one for one in sources if FilePath(file_name(one)).stem not in uncovered)


def versions_in(path: Path, leaf: bytes) -> tuple[str | None, set[str]]:
    """Return the active version and the versions that later calls may need, as far as this state leaf names them."""
    if VERSION_KEY not in leaf and CATALOGUE not in leaf:
        return None, set()
    service = ObjectsService({})
    service.install(0, {path: leaf})
    return service.version_in_force, service.needed_versions()


def versions_named(
    batches: Iterable[OpenBatch], configuration: ClusterConfiguration, tables: TablesSnapshot
) -> list[str]:
    """Return the versions that the batches ask to activate, in order. Ordinary clients are ignored, as they were
    refused."""
    refused = {row.grant.public_key for row in decode_rows(tables.access) if not row.grant.is_administrator}
    is_versioned = has_versions(configuration.service)
    requests = (request for batch in batches if is_versioned for request in batch.requests)
    operations = (operation for one in requests if one.client not in refused for operation in one.operations)
    return list(dict.fromkeys(version for operation in operations for version in versions_named_in(operation)))


def unpack(service: str, sources: Sequence[bytes], version: str | None) -> FilePath | None:
    """Store a backup's class versions next to the service's module, if that location is writable.

    If the module does not exist on this machine, create it from *version* in the current folder, and return its path.
    Otherwise return None.
    """
    module, made = module_of(service), None
    files = {file_name(source): source for source in sources}
    whole = files.get(f"{version}{IMPORTS}") or files.get(f"{version}.py")
    if module is None and whole is not None and all(map(str.isidentifier, service.split("."))):
        stem = service.replace(".", "/")
        is_package = any(path.startswith(f"{stem}/") for path in split(whole)[1])
        module = made = FilePath(f"{stem}/__init__.py" if is_package else f"{stem}.py").absolute()
        _spread(module, whole)
        invalidate_caches()
    if module is not None:
        with suppress(OSError):
            write_sources(folder_of(module), sources)
    return made


def begin_with(service: ObjectsService, sources: Sequence[bytes], version: str | None, adopts: bool) -> None:
    """Activate *version*, the code version of the backup's checkpoint.

    If it is neither in *sources* nor on this machine, use the current file if *adopts* is set, or else raise
    ConfigurationError.
    """
    if service.versions is None:
        return
    archive, present = service.versions.archive, service.versions.present
    module, archive.held = archive.module, {file_name(source): source for source in sources}
    if version is None:
        return
    is_here = version == present or archive.find(version) is not None
    if not is_here and not adopts:
        raise ConfigurationError(
            f"the backup needs version {version} of {module.name}, which is neither in it nor in {folder_of(module)}: "
            f"put that file there as {version}.py, or give --adopt to go on with the present {module.name}"
        )
    service.adopt(version if is_here else present)


def refuse_lacking(backup: FilePath, versions: Sequence[str]) -> None:
    """Raise BackupRefused if there are *versions* that a backup needs and lacks."""
    if versions:
        raise BackupRefused(
            f"{backup} lacks version {', '.join(versions)} of the classes, so it restores only where that source is. "
            "Back up again; if the replicas are stopped, first copy a replica's `versions` into the folder that you "
            "back up from"
        )


def needed_sources(service: ObjectsService) -> list[bytes]:
    """Return the archived files of the versions that a restored state needs. Raises ConfigurationError if one is
    neither in its backup nor on this machine. As for a new member, an empty file marks a version as lost."""
    if service.versions is None:
        return []
    archive, needed = service.versions.archive, service.needed_versions()
    if version := min(archive.lacking(needed), default=None):
        path = folder_of(archive.module) / f"{version}.py"
        raise ConfigurationError(
            f"older objects need version {version} of {archive.module.name}, which the backup lacks: copy it from "
            f"a replica's `versions` to {path}. If it is lost, create that file empty; a call that needs it will "
            "then stop the replicas"
        )
    return [source for name, source in archive.read().items() if FilePath(name).stem in needed]


def upgrade(service: ObjectsService, name: str, context: Context) -> None:
    """Upgrade to the class files on disk, as `quorate upgrade` would without a yes. Raises ConfigurationError."""
    if (version := present_version(name)) is None:
        return

    def call(method: str, *arguments: str) -> Sequence[Any]:
        operation = encode_plain([Call("", "", method, msgspec.Raw(encode_plain(arguments)))])
        answer = decode_answer(service.execute(operation, context))
        if isinstance(answer, Raised):
            reasons = ", ".join(map(str, answer.arguments))
            raise ConfigurationError(f"nothing was changed, as {name} is refused: {reasons}")
        return list(answer.values)

    try:
        if service.versions is not None and version != service.version_in_force:
            before, archive = read_catalogue(call(READ_CATALOGUE.name)[0]), service.versions.archive
            source = archive.find(before.version) if before.version else None
            files = {} if source is None else files_in(archive.module, source)
            infos = service.versions.class_infos(version)
            _refuse_harm(name, plan_upgrade(before, files, infos, version, context.state_format))
        call(SWITCH, version)
    except NotReady as error:
        raise ConfigurationError(f"nothing was changed: {error}") from error


def _refuse_harm(name: str, plan: Plan) -> None:
    if refused := [*plan.unreadable, *plan.mistakes]:
        raise ConfigurationError(f"nothing was changed, as {name} is refused: {'; '.join(refused)}")
    if plan.may_lose_values:
        raise ConfigurationError(
            f"nothing was changed, as {name} may lose or misread stored values: {'; '.join(plan.warnings)}. Correct "
            "only the methods now, and make this change afterwards, with `quorate upgrade`"
        )


def lost_checks(service: ObjectsService, name: str) -> list[str]:
    """Name the stored classes whose own checks would no longer run after a change, if format 6 is raised."""
    row, version = service.table.get(CATALOGUE), service.version_in_force
    if (
        service.versions is None
        or not version
        or (row and read_catalogue(row).version_format != features.DECLARED_CHECKS)
    ):
        return []
    try:
        return declarations.lost_checks(service.versions.class_infos(version))
    except NotReady:
        return checks_lost_in_format_7(name, version, service.class_sources(), has_checks=True)


def end_with(service: ObjectsService, name: str, adopts: bool, made: FilePath | None) -> None:
    """Reconcile the module's files with the active version after the backup's batches have run.

    A module that was *made* from the backup is updated to the active version. Otherwise, if *adopts* is set, the
    current files become the active version.
    """
    version, present = service.version_in_force, present_version(name)
    if made is not None and version != present:
        archive = Archive(made)
        _spread(made, archive.with_imports(archive.read()[f"{version}.py"]))
    elif adopts and present is not None:
        service.adopt(present)


def _spread(module: FilePath, source: bytes) -> None:
    """Unpack a version into its source files, without overwriting imported files that the user wrote."""
    own, others = split(source)
    kept = [split(one)[1] for one in read_sources(folder_of(module)).values()]
    _write(module, own)
    for path, text in others.items():
        file = root_of(module) / path
        if not file.exists() or any(file.read_bytes() == one.get(path) for one in kept):
            _write(file, text)


def _write(path: FilePath, source: bytes) -> None:
    try:
        if not path.is_file() or path.read_bytes() != source:
            path.parent.mkdir(parents=True, exist_ok=True)
            replace_file(path, source, None)
    except OSError as error:
        raise ConfigurationError(
            f"{path} cannot be written: {error.strerror}; the backup's classes have to be there"
        ) from error
