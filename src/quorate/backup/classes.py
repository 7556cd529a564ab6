"""The source files of replicated classes in a backup: a state is of no use without the version that it names."""

from __future__ import annotations

from collections.abc import Sequence
from importlib import invalidate_caches
from pathlib import Path as FilePath

import msgspec

from quorate.core.ports import Context
from quorate.errors import ConfigurationError, NotReady
from quorate.messages.tree import Path
from quorate.objects.calls import Call, Raised, decode_answer, encode_plain
from quorate.objects.classes import SWITCH
from quorate.objects.code.sources import is_whole, root_of, split, whole_source
from quorate.objects.code.versions import IMPORTS, IMPORTS_END, completions, folder_of, staged, version_of, with_imports
from quorate.service_import import search_current_folder
from quorate.services.loading import source_of
from quorate.services.objects import VERSION_KEY, ObjectsService
from quorate.services.registry import BUILT_IN


def has_versions(service: str) -> bool:
    """Whether a service is a module of the user's with replicated classes."""
    return service not in BUILT_IN and ":" not in service


def module_of(service: str) -> FilePath | None:
    """The file of such a service; None: it is none, or the file is not on this machine."""
    search_current_folder()
    return source_of(service)


def present_version(service: str) -> str | None:
    """The version of that file."""
    module = module_of(service)
    return None if module is None else version_of(whole_source(module))


def sources_of(service: str) -> tuple[bytes, ...]:
    """Every version of the service's module that this machine has."""
    module = module_of(service)
    if module is None:
        return ()
    try:
        kept = _read(module, "*.py") or [module.read_bytes()]  # the version that an older Quorate would name
        # Older versions are completed here, because the machine that restores may have other files.
        imports = [*_read(module, f"*{IMPORTS}"), *completions(module, kept).values()]
        return tuple(sorted({whole_source(module), *kept, *filter(is_whole, imports)}))
    except OSError as error:
        raise ConfigurationError(f"{error.filename} cannot be read: {error.strerror}") from error


def version_in(path: Path, leaf: bytes) -> str | None:
    """The version that is in force, if this leaf of the state says so."""
    if VERSION_KEY not in leaf:
        return None
    service = ObjectsService({})
    service.install(0, {path: leaf})
    return service.version_in_force


def unpack(service: str, sources: Sequence[bytes], version: str | None) -> FilePath | None:
    """Put the versions of a backup beside the service's module. If this machine has no such module, *version* becomes
    it, in the current folder, and its path is returned."""
    module, made = module_of(service), None
    files = {_name_of(source): source for source in sources}
    whole = files.get(f"{version}{IMPORTS}") or files.get(f"{version}.py")
    if module is None and whole is not None and all(map(str.isidentifier, service.split("."))):
        stem = service.replace(".", "/")
        is_package = any(path.startswith(f"{stem}/") for path in split(whole)[1])
        module = made = FilePath(f"{stem}/__init__.py" if is_package else f"{stem}.py").absolute()
        _spread(module, whole)
        invalidate_caches()
    if module is not None:
        for name, source in files.items():
            _write(folder_of(module) / name, source)
    return made


def _name_of(source: bytes) -> str:
    """The name under which a source is kept."""
    return f"{version_of(split(source)[0])}{IMPORTS}" if source.endswith(IMPORTS_END) else f"{version_of(source)}.py"


def _read(module: FilePath, pattern: str) -> list[bytes]:
    return [path.read_bytes() for path in folder_of(module).glob(pattern)]


def begin_with(service: ObjectsService, name: str, version: str | None, adopts: bool) -> None:
    """Put the version into force that was so at the checkpoint. If this machine lacks it, and the operator *adopts* the
    present file, that takes its place."""
    module = module_of(name)
    if module is None or version is None:
        return
    if version not in staged(module) and not adopts:
        raise ConfigurationError(
            f"the backup needs version {version} of {module.name}, which is neither in it nor in {folder_of(module)}: "
            f"put that file there as {version}.py, or give --adopt to go on with the present {module.name}"
        )
    service.adopt(version if version in staged(module) else version_of(whole_source(module)))


def upgrade(service: ObjectsService, name: str, context: Context) -> None:
    """Switch to the present files as a running cluster would. Raises ConfigurationError if it would refuse them."""
    if (version := present_version(name)) is None:
        return
    operation = encode_plain([Call("", "", SWITCH, msgspec.Raw(encode_plain([version])))])
    try:
        answer = decode_answer(service.execute(operation, context))
    except NotReady as error:
        raise ConfigurationError(f"nothing was changed: {error}") from error
    if isinstance(answer, Raised):
        raise ConfigurationError(f"nothing was changed, as {name} is refused: {', '.join(map(str, answer.arguments))}")


def end_with(service: ObjectsService, name: str, adopts: bool, made: FilePath | None) -> None:
    """The batches are executed. If the module was *made* from the backup, it becomes the version that is in force now.
    Otherwise the operator may have chosen that it is put into force."""
    version, present = service.version_in_force, present_version(name)
    if made is not None and version != present:
        _spread(made, with_imports(made, (folder_of(made) / f"{version}.py").read_bytes()))
    elif adopts and present is not None:
        service.adopt(present)


def _spread(module: FilePath, source: bytes) -> None:
    """Write a version as the files that it was made of. Files of the user's that are there already stay."""
    own, others = split(source)
    _write(module, own)
    for path, text in others.items():
        file = root_of(module) / path
        if not file.exists() or any(file.read_bytes() == split(kept)[1].get(path) for kept in _read(module, "*.*")):
            _write(file, text)


def _write(path: FilePath, source: bytes) -> None:
    try:
        if not path.is_file() or path.read_bytes() != source:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(source)
    except OSError as error:
        raise ConfigurationError(
            f"{path} cannot be written: {error.strerror}; the backup's classes have to be there"
        ) from error
