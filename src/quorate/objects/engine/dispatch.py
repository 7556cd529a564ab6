"""Finds the class and the method that a call names."""

from __future__ import annotations

from quorate import features
from quorate.objects.coordination.deliveries import GIVE_BACK, Delivering
from quorate.objects.coordination.lock_queues import WAIT, has_queue
from quorate.objects.declaration.builtin_methods import EVERY
from quorate.objects.declaration.methods import Method
from quorate.objects.engine.class_registry import ClassRegistry
from quorate.objects.engine.inspection import (
    OF_NO_CLASS,
    SCHEMAS,
    SHOW,
)
from quorate.objects.engine.json_calls import JsonMethod
from quorate.objects.engine.maintenance import MAINTENANCE
from quorate.objects.storage.stored import StoredClass
from quorate.objects.wire.calls import JSON_SUFFIX, Call


def method_of(registry: ClassRegistry, call: Call, state_format: int) -> tuple[StoredClass, Method]:
    """Resolve a call to its class and method. Raises LookupError if either is unknown."""
    if "\0" in call.name:
        raise LookupError("the name of an object has a zero byte in it")
    if call.method in OF_NO_CLASS and state_format >= features.OBJECT_INSPECTION:
        return registry.classes[min(registry.classes)], OF_NO_CLASS[call.method]  # any class will do
    if call.method == SCHEMAS.name and state_format >= features.JSON_CALLS:
        return registry.classes[min(registry.classes)], SCHEMAS
    if call.method in MAINTENANCE and state_format >= features.KEPT_TIMERS:
        return registry.classes[min(registry.classes)], MAINTENANCE[call.method]
    stored = registry.named(call.kind)
    if call.method == WAIT.name and has_queue(stored.info, state_format):
        return stored, WAIT
    method = stored.info.methods.get(call.method) or EVERY.get(call.method)
    if method is None:
        if call.method == SHOW.name and state_format >= features.OBJECT_INSPECTION:
            return stored, SHOW
        can_give_back = state_format >= features.RETURNED_DELIVERIES and issubclass(stored.info.cls, Delivering)
        if call.method == GIVE_BACK.name and can_give_back:
            return stored, GIVE_BACK
        name, wanted = stored.info.name, call.method
        if state_format >= features.JSON_CALLS and (wanted := wanted.removesuffix(JSON_SUFFIX)) in stored.info.methods:
            return stored, JsonMethod(stored.info.methods[wanted], registry)
        raise LookupError(f"{name} has no method {wanted} at the replicas: is their file an older one?")
    return stored, method
