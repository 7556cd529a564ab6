"""The calls behind `quorate objects`, for clients that lack the source of the classes.

Objects are read as they are stored. No code of the user's runs, so one whose migration fails can be shown too.
"""

from __future__ import annotations

from copy import deepcopy
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any, Final

from quorate import features
from quorate.core.ports import Context
from quorate.objects.containers import Log, Map
from quorate.objects.containers.names import Names
from quorate.objects.declaration.classes import ClassInfo, reads
from quorate.objects.declaration.methods import Method
from quorate.objects.engine.class_registry import ClassRegistry
from quorate.objects.json.json_schema import Schemas, description_of
from quorate.objects.json.query import when_omitted
from quorate.objects.rows import Rows
from quorate.objects.schema.migrations import write_catalogue
from quorate.objects.schema.type_schemas import type_schema_of
from quorate.objects.storage import timers
from quorate.objects.storage.stored import StoredClass, as_stored
from quorate.objects.values import codec
from quorate.objects.values.scopes import Scope

if TYPE_CHECKING:
    from quorate.legacy.json_schema import Format5Schemas

PAGE_DEFAULT: Final = 20
PAGE_MAX: Final = 1000
TIMERS_SCANNED_MAX: Final = 10_000
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_LATEST: Final = datetime.max.replace(tzinfo=UTC) - _EPOCH


class _Inspection:
    @reads
    def classes(self) -> Any:
        """List the served classes (`list_classes`)."""

    @reads
    def schemas(self) -> Any:
        """Describe the methods in JSON Schema (`describe_classes`)."""

    @reads
    def catalogue(self) -> Any:
        """Return the version and migration history of all classes, for previewing an upgrade."""

    @reads
    def show(self, field: str | None, cursor: str | None, limit: int) -> Any:
        """Return an object's stored state (`show_object`)."""


CLASSES: Final = Method(_Inspection, "*classes", _Inspection.classes)
READ_CATALOGUE: Final = Method(_Inspection, "*catalogue", _Inspection.catalogue)
OF_NO_CLASS: Final = {method.name: method for method in (CLASSES, READ_CATALOGUE)}
SCHEMAS: Final = Method(_Inspection, "*schemas", _Inspection.schemas)
SHOW: Final = Method(_Inspection, "*show", _Inspection.show)


def list_classes(registry: ClassRegistry, rows: Rows, context: Context) -> list[dict[str, Any]]:
    """Each class with its methods, and with the number of its objects if the client may list them."""
    found = []
    for _, stored in sorted(registry.classes.items()):
        info, may_list = stored.info, stored.key_of("").startswith(context.prefixes or b"")
        found.append(
            {
                "name": info.name if registry.is_the_only_one(stored) else info.full_name,
                "is_built_in": info.is_battery,
                "objects": len(Names(rows, stored.name)) if may_list else None,
                # Later releases add methods to the batteries, and must give the same answer.
                "methods": {} if info.is_battery else _parameters_of(stored),
            }
        )
    return found


def _parameters_of(stored: StoredClass) -> dict[str, list[str]]:
    return {name: list(method.types) for name, method in sorted(stored.info.methods.items()) if name[0] != "_"}


def describe_catalogue(registry: ClassRegistry, state_format: int) -> bytes:
    """Encode the catalogue for the plan of an upgrade. Its stored schemas also have the fields that records lost in
    earlier versions, which the plan would report again."""
    catalogue = deepcopy(registry.catalogue)
    for stored in registry.classes.values() if state_format >= features.EXACT_TYPE_SCHEMAS else ():
        for name, declared in () if stored.info.is_battery else stored.info.types.items():
            catalogue.classes[stored.name].annotations[name][-1].schema = type_schema_of(declared, stored.info.classes)
    return write_catalogue(catalogue)


def describe_classes(registry: ClassRegistry, state_format: int) -> dict[str, Any]:
    """Describe the user's classes. The batteries are left out, because they differ between releases."""
    own = [stored for _, stored in sorted(registry.classes.items()) if not stored.info.is_battery]
    infos = {one.info.name if registry.is_the_only_one(one) else one.info.full_name: one.info for one in own}
    schemas: Schemas | Format5Schemas = Schemas(
        hides_excluded=registry.hides_excluded, uses_serializers=registry.has_plain_records
    )
    if state_format < features.PLAIN_JSON:
        from quorate.legacy import json_schema

        schemas = json_schema.Format5Schemas()
    return describe_methods(infos, schemas) | {"version": registry.catalogue.version}


def describe_methods(infos: dict[str, ClassInfo], schemas: Schemas | Format5Schemas) -> dict[str, Any]:
    """Return the schemas of the public methods, and the components to which they refer."""
    methods = [
        {"class": title, "name": name, "description": description_of(method.function), "only_reads": method.only_reads}
        | _describe_signature(method, schemas)
        for title, info in infos.items()
        for name, method in sorted(info.methods.items())
        if name[0] != "_"
    ]
    return {"methods": methods, "components": schemas.components}


def _describe_signature(method: Method, schemas: Schemas | Format5Schemas) -> dict[str, Any]:
    types, hints = method.types.items(), method.hints
    required = [name for name in method.types if name not in method.defaults]
    if not isinstance(schemas, Schemas):
        parameters = {name: schemas.of(declared) for name, declared in types}
        return {"parameters": parameters, "required": required, "result": schemas.of(method.returns)}
    return {
        "parameters": {name: schemas.of(declared, hints.get(name), is_result=False) for name, declared in types},
        "required": required,
        "result": schemas.of(method.returns, hints.get("return"), is_result=True),
        "query": {
            name: {
                "required": name in required and not when_omitted(declared),
                "schema": schemas.in_query(declared, hints.get(name)),
            }
            for name, declared in types
            if method.only_reads
        },
    }


def show_object(
    stored: StoredClass, rows: Rows, name: str, field: str | None, cursor: str | None, limit: int
) -> dict[str, Any]:
    """Return an object's fields (or just *field*), one page of each `Map` and `Log`, and its next timers."""
    if not 0 < limit <= PAGE_MAX:
        raise ValueError(f"a page has between 1 and {PAGE_MAX} entries")
    if cursor is not None and field is None:
        raise ValueError("a cursor belongs to one field: name that too")
    key = stored.key_of(name)
    if rows.get(key) is None:
        raise LookupError(f"no {stored.info.name} {name!r} is stored")
    if field is not None and field not in (names := stored.read_unconverted(rows.get(key))):
        raise LookupError(f"no field {field!r} is stored, only {', '.join(names) or 'none'}")
    fields, containers = as_stored(stored.history, rows, key)
    pages = {one: _page(container, cursor, limit) for one, container in containers.items() if field in (None, one)}
    waiting, is_complete = timers.of_object(rows, key, TIMERS_SCANNED_MAX)
    return {
        "fields": {one: value for one, value in fields.items() if field in (None, one)},
        "containers": pages,
        "timers": [describe_timer(*one) for one in waiting[:limit]],
        "has_all_timers": is_complete and len(waiting) <= limit,
    }


def _page(container: Map[Any, Any] | Log[Any], cursor: str | None, limit: int) -> dict[str, Any]:
    entries, following = container._page(cursor, limit)
    return {"count": len(container), "entries": entries, "cursor": following}


def describe_timer(due: int, number: int, timer: timers.Timer) -> dict[str, Any]:
    """Describe one result of `timers.of_object`."""
    arguments = {name: value for name, value in codec.read(timer.arguments, Scope()).items() if name.isidentifier()}
    when = _EPOCH + min(timedelta(microseconds=due if timer.failure is None else timer.failure.time), _LATEST)
    described = {"number": number, "due": when, "method": timer.method, "arguments": arguments}
    if timer.period:
        described["every"] = timedelta(microseconds=timer.period)
    if timer.failure is not None:
        described["exception"] = timer.failure.exception
    return described
