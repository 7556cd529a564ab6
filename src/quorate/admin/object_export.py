"""Writes the replicated objects of a checkpoint as JSON Lines, for `quorate objects export`. It needs no source."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Iterator
from typing import Any, BinaryIO

from quorate.errors import RequestFailed
from quorate.objects.containers import Map
from quorate.objects.containers.names import NAMES_MAX, Names
from quorate.objects.engine.inspection import describe_timer
from quorate.objects.engine.service import ObjectsService
from quorate.objects.rows import ChangedRows, Rows
from quorate.objects.schema.migrations import CATALOGUE, Catalogue, History, history_of_battery, read_catalogue
from quorate.objects.storage import timers
from quorate.objects.storage.stored import as_stored
from quorate.objects.values.display import as_exported
from quorate.services.loading import load_service


def export_objects(table: Rows, file: BinaryIO, progress: Callable[[float], None]) -> tuple[int, int]:
    """Write a line for each object, and one for each entry of its containers. Returns the numbers of both. *progress*
    gets the fraction that is done. Raises RequestFailed."""
    rows, objects, entries = ChangedRows(table), 0, 0
    classes = sorted(_classes_in(rows))
    total = sum(len(Names(rows, stored_name)) for stored_name, _, _ in classes)
    for stored_name, kind, history in classes:
        for name in _names_of(Names(rows, stored_name)):
            for count, members in enumerate(_lines_of(rows, f"{stored_name}/{name}".encode(), history)):
                try:
                    line = {"class": kind, "name": name, **as_exported(members)}
                except ValueError:
                    raise RequestFailed(
                        f"a value of {kind} {name!r} has too many parts: keep them in a Map or Log"
                    ) from None
                file.write(json.dumps(line).encode() + b"\n")
                entries += count > 0
            objects += 1
            progress(objects / total)
    return objects, entries


def _classes_in(rows: Rows) -> Iterator[tuple[str, str, History]]:
    """Yield the storage name, the title and the history of each class of the version in force."""
    catalogue = Catalogue() if (row := rows.get(CATALOGUE)) is None else read_catalogue(row)
    for stored_name, history in catalogue.classes.items():
        if history.declared is None or history.declared.version == catalogue.version:
            name = stored_name.rpartition(":")[2]
            yield stored_name, name if len(catalogue.namesakes(name)) == 1 else f"{history.module}:{name}", history
    batteries = load_service("objects")
    assert isinstance(batteries, ObjectsService)
    for info in batteries.active.class_infos.values():
        yield info.name, info.name, history_of_battery(info)


def _names_of(names: Names) -> Iterator[str]:
    last = None
    while some := names.after(last, NAMES_MAX):
        yield from some
        last = some[-1]


def _lines_of(rows: Rows, key: bytes, history: History) -> Iterator[dict[str, Any]]:
    fields, containers = as_stored(history, rows, key)
    waiting, is_complete = timers.of_object(rows, key, sys.maxsize - 1)
    yield {
        "fields": fields,
        "containers": {field: len(container) for field, container in containers.items()},
        "timers": [describe_timer(*one) for one in waiting],
        "has_all_timers": is_complete,
    }
    for field, container in containers.items():
        for place, value in container.items() if isinstance(container, Map) else enumerate(container):
            yield {"field": field, "key": place, "value": value}
