"""Find a service by its name in `cluster.toml`."""

from __future__ import annotations

import importlib
import logging
import sys
import traceback
from collections.abc import Callable, Mapping
from contextlib import suppress
from importlib.machinery import ModuleSpec, PathFinder
from importlib.util import find_spec
from pathlib import Path
from types import ModuleType
from typing import Any, Final, cast

from quorate.config import Settings
from quorate.contract.tracking import has_own_state
from quorate.core.ports import Service
from quorate.errors import ConfigurationError, NotReady
from quorate.host.service_import import import_service, search_current_folder
from quorate.messages.access import STATE_FORMAT
from quorate.objects.code.archive import Archive
from quorate.objects.code.sources import files_of, imported_by_name, syntax_errors
from quorate.objects.code.versions import Versions, fallback_versions
from quorate.objects.declaration.classes import ClassInfo, class_infos_in
from quorate.objects.engine.declarations import lost_checks, unenforceable
from quorate.objects.engine.service import ObjectsService, service_of
from quorate.objects.schema.migrations import Catalogue, updated
from quorate.services.registry import BUILT_IN, SHORT_NAMES, describe, has_versions
from quorate.services.store import StoreService
from quorate.services.table import TableService

_KNOWN: Final = (
    f"known are {', '.join(sorted(SHORT_NAMES))} and your own: `module` for its replicated classes, or `module:Class`"
)
_INSTALL: Final = "install what is missing, or start where it can be imported from"
_SETTINGS: Final = Settings()
_METHODS: Final = (
    *("execute", "query", "only_reads", "checkpoint", "digest", "revert", "release"),
    *("fetch", "install", "tick", "next_deadline"),
)


def load_service(name: str, settings: Settings = _SETTINGS) -> Service:
    """A new, empty service: a built-in one; `module:Class`; or `module`, for its replicated classes. The module may be
    in the current folder.

    If the class has a class method `for_settings`, it makes the service and is given the cluster's settings.
    """
    module_name, separator, class_name = describe(name).service.partition(":")
    if not module_name or (separator and not class_name) or not all(map(str.isidentifier, module_name.split("."))):
        raise ConfigurationError(f"there is no service {name!r}; {_KNOWN}")
    try:
        factory = getattr(_module(name, module_name), class_name) if separator else _service_of(name, module_name)
        service = factory.for_settings(settings) if hasattr(factory, "for_settings") else factory()
    except ConfigurationError:
        raise
    except ModuleNotFoundError as error:
        if not separator and error.name == module_name:
            raise ConfigurationError(f"there is no service {name!r}, and no module {name}.py here; {_KNOWN}") from error
        remedy = "; ".join(getattr(error, "__notes__", [_INSTALL]))
        raise ConfigurationError(f"service {name!r}: {error}; {remedy}") from error
    except ImportError as error:
        raise ConfigurationError(f"service {name!r}: {error}; {_INSTALL}") from error
    except (AttributeError, TypeError) as error:
        if not separator:
            raise ConfigurationError(f"service {name!r}: {error}") from error
        raise ConfigurationError(
            f"service {name!r}: {error}; name a class that is made without arguments, as module:Class"
        ) from error
    except (Exception, SystemExit) as error:  # whatever its module or its constructor raises, a SyntaxError too
        where = "" if isinstance(error, SyntaxError) else f" ({_place_of(error)})"
        raise ConfigurationError(
            f"service {name!r} cannot be made: {type(error).__name__}: {error}{where}; mend it"
        ) from error
    missing = [method for method in _METHODS if not callable(getattr(service, method, None))]
    if missing:
        raise ConfigurationError(f"service {name!r} is no quorate.Service: it lacks {', '.join(missing)}")
    return with_settings(settings, cast(Service, service))


def _place_of(error: BaseException) -> str:
    """Return the error's innermost traceback line outside the standard library."""
    return [
        f"{frame.f_code.co_filename}, line {line}"
        for frame, line in traceback.walk_tb(error.__traceback__)
        if str(frame.f_globals.get("__name__")).partition(".")[0] not in sys.stdlib_module_names
    ][-1]


def with_settings(settings: Settings, service: Service) -> Service:
    """Apply the settings that can change without recreating the service, and return it."""
    if isinstance(service, ObjectsService):
        service.reply_bytes_max = settings.reply_bytes_max
        service.can_drop_calls = settings.call_cpu_ms > 0
        service.once_bytes_per_client_max = settings.once_bytes_per_client_max
    return service


def resume_service(name: str, settings: Settings, replica: Path | None = None) -> Service:
    """Like `load_service`, but fall back to the class versions that *replica* has archived.

    So a broken or missing source file does not stop a replica that has run before.
    """
    try:
        return load_service(name, settings)
    except ConfigurationError as error:
        if not has_versions(name):
            raise
        path = source_of(name) or Path(f"{name.replace('.', '/')}.py").absolute()
        for version in fallback_versions(Archive(path, replica)):
            with suppress(NotReady, ConfigurationError):
                versions = Versions(name, path, _class_infos_of, kept=version)
                versions.archive.replica = replica
                service = service_of(name, versions.class_infos(version), versions)()
                fields = {"why": str(error), "meanwhile": "the version that is in force goes on from its kept copy"}
                logging.getLogger("quorate").warning("classes-unusable", extra={"fields": fields})
                return with_settings(settings, service)
        raise


def refuse_unenforceable(name: str) -> None:
    """Raise ConfigurationError if the service for a new cluster has a check or state that replicas cannot keep."""
    service = None if name in BUILT_IN else load_service(name)
    if attributes := _unsaved_attributes(service):
        raise ConfigurationError(
            f"service {name!r}: a restart would lose changes to self.{', self.'.join(attributes)}. Keep state in "
            "self.table or self.store, and constants in the class or the module"
        )
    if isinstance(service, ObjectsService) and (problems := unenforceable(service.active.class_infos)):
        raise ConfigurationError(f"service {name!r}: {'; '.join(problems)}")


def _unsaved_attributes(service: object) -> list[str]:
    """Name the attributes that a low-level service has added, unless it looks after them in `install` or `revert`."""
    bases: tuple[Any, ...] = TableService, StoreService
    for base in bases:
        if isinstance(service, base) and not has_own_state(service, base):
            return sorted(vars(service).keys() - vars(base.__new__(type(service))).keys())
    return []


def checks_lost_in_format_7(name: str, version: str, sources: Mapping[str, bytes], *, has_checks: bool) -> list[str]:
    """Name the record classes of a class version whose validators run less often in state format 7.

    *has_checks* is false for a version from before format 6, which never repeated them. *sources* are the version's
    files from a backup, by name. Raises ConfigurationError if the version would not load again at the switch.
    """
    search_current_folder()
    path = source_of(name) or Path(f"{name.replace('.', '/')}.py").absolute()
    try:
        versions = Versions(name, path, _class_infos_of, kept=version)
        versions.archive.held = sources
        lost = lost_checks(versions.class_infos(version))
    except (NotReady, OSError) as error:
        return [f"it is unknown whether the classes in force load again at the switch, and keep their checks: {error}"]
    try:
        versions.load_again(version)
    except NotReady as error:
        raise ConfigurationError(
            f"nothing was changed: at the switch, running replicas import the classes again, and then {error}. "
            f"Make importing twice work, run `quorate upgrade DIR {name}`, and repeat this command"
        ) from error
    return lost if has_checks else []


def try_version(name: str, path: Path) -> dict[str, ClassInfo]:
    """Load and return the classes on disk. Raises ConfigurationError unless they work at startup and in an upgrade."""
    load_service(name)
    if path.suffix != ".py":
        raise ConfigurationError(f"service {name!r} has no versions: {path.name} is no Python source")
    files = files_of(path)
    imported = imported_by_name(files)
    for file, error in syntax_errors({file: files[file] for file in files if file in imported}).items():
        raise ConfigurationError(f"service {name!r}: {file}, line {error.lineno or 1}: {error.msg}; mend it")
    try:
        versions = Versions(name, path, _class_infos_of)
        first = updated(Catalogue(), versions.class_infos(versions.present), "", STATE_FORMAT)
        versions.load_again(versions.present)
        if updated(Catalogue(), versions.class_infos(versions.present), "", STATE_FORMAT) != first:
            raise NotReady(f"{path.name} has other classes when it is imported again")
    except NotReady as error:
        remedy = "a running replica imports it after another version, so importing it twice has to work"
        remedy = "; ".join(getattr(error.__cause__, "__notes__", [remedy]))
        raise ConfigurationError(f"{error}; {remedy}") from error
    return versions.class_infos(versions.present)


def service_named(word: str) -> str:
    """Resolve a `--service` argument. A user's module takes precedence over a built-in short name."""
    if SHORT_NAMES.get(word, word) == word:
        return word
    search_current_folder()
    return word if source_of(word) else SHORT_NAMES[word]


def source_of(name: str) -> Path | None:
    """The file of a service that is a module of the user's with replicated classes; None for any other service."""
    if not has_versions(name):
        return None
    try:
        spec = find_spec(name)
    except (Exception, SystemExit):  # noqa: BLE001 - it imports the packages above, which may raise anything
        spec = _find_without_importing(name)
    return None if spec is None or spec.origin is None else Path(spec.origin)


def _find_without_importing(name: str) -> ModuleSpec | None:
    package, _, last = name.rpartition(".")
    if not package:
        return PathFinder.find_spec(last) if last.isidentifier() else None
    above = _find_without_importing(package)
    return above and PathFinder.find_spec(last, list(above.submodule_search_locations or ()))


def _module(name: str, module_name: str) -> ModuleType:
    return importlib.import_module(module_name) if name in BUILT_IN else import_service(module_name)


def _service_of(name: str, module_name: str) -> Callable[[], ObjectsService]:
    """Return a factory for the service of a module's replicated classes. A user's module is versioned, as its file may
    change while the cluster runs."""
    search_current_folder()
    path = source_of(name)
    if path is None or path.suffix != ".py":
        return service_of(name, _class_infos_of(_module(name, module_name)))
    versions = Versions(name, path, _class_infos_of)
    infos = versions.class_infos(versions.present)
    if not infos:
        for title, cls in vars(sys.modules[module_name]).items():
            if isinstance(cls, type) and cls.__module__ == module_name and all(hasattr(cls, one) for one in _METHODS):
                raise ConfigurationError(f"{name} has no replicated class. Did you mean --service {name}:{title}?")
    return service_of(name, infos, versions)


def _class_infos_of(module: ModuleType) -> dict[str, ClassInfo]:
    """The replicated classes of a module, and with them those that come with Quorate."""
    own = class_infos_in(vars(module))
    return own and own | class_infos_in(vars(importlib.import_module("quorate.batteries")))
