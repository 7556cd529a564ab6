"""One call, as state format 2 executes it. A method runs on an object that is made from its row."""

from __future__ import annotations

from collections.abc import Mapping

from quorate.core.ports import Context
from quorate.legacy.format_2.classes import EVERY, ClassInfo, Method, in_format_2
from quorate.legacy.format_2.containers import Map
from quorate.objects.containers.names import NAMES_MAX
from quorate.objects.declaration import classes
from quorate.objects.declaration.builtin_methods import DELETE, FIELDS, NAMES
from quorate.objects.declaration.methods import finish
from quorate.objects.rows import ChangedRows
from quorate.objects.wire.calls import Call, encode


def method_of(infos: Mapping[str, classes.ClassInfo], call: Call) -> tuple[ClassInfo, Method]:
    """What a call means. Raises LookupError if nothing."""
    if "\0" in call.name:
        raise LookupError("the name of an object has a zero byte in it")
    if call.kind not in infos or ":" in call.kind:
        known = ", ".join(sorted(name for name in infos if ":" not in name)) or "none"
        raise LookupError(f"the replicas have no replicated class {call.kind}; they have {known}")
    info = in_format_2(infos[call.kind])
    method = info.methods.get(call.method) or EVERY.get(call.method)
    if method is None:
        raise LookupError(f"{call.kind} has no method {call.method} at the replicas: is their file an older one?")
    return info, method


def run(infos: Mapping[str, classes.ClassInfo], call: Call, context: Context, rows: ChangedRows) -> bytes:
    """The written result of one call. What it changes goes into *rows*."""
    info, method = method_of(infos, call)
    key = f"{call.kind}/{call.name}".encode()
    if context.prefixes and not key.startswith(context.prefixes):
        raise PermissionError(f"this client may not use {call.kind} {call.name!r}")
    if call.method == NAMES:
        after, count = method.read_arguments(call.arguments)
        return encode(_names_of(call, rows).after(after, min(count, NAMES_MAX)))
    if call.method == DELETE:
        return encode(_names_of(call, rows).pop(call.name, False) and _delete(info, key, rows))
    if call.method == FIELDS:
        return encode(rows.get(key) or info.new)
    before, changes = rows.get(key), rows.changes
    fields = info.read(before)
    as_it_was = info.as_written(before, fields)
    target = info.make(fields, rows, key)
    value = method.run(target, call.arguments)
    if method.is_async:
        value = finish(value, method.title)
    if info.containers:
        info.flush(target)
    after = info.write(target.__dict__)
    if after != as_it_was:
        rows.put(key, after)
    if rows.changes != changes:
        if method.only_reads:
            method.refuse_change()
        if before is None:
            _names_of(call, rows)[call.name] = True
    return method.write_result(value)


def _names_of(call: Call, rows: ChangedRows) -> Map[str, bool]:
    names: Map[str, bool] = Map()
    names.attach(rows, b"\0names\0%b\0" % call.kind.encode(), (str, bool))
    return names


def _delete(info: ClassInfo, key: bytes, rows: ChangedRows) -> bool:
    made = info.make({}, rows, key)
    for field in info.containers:
        made.__dict__[field].clear()
    rows.put(key, None)
    return True
