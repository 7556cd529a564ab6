"""Which calls a client may send, and which objects it may watch or delete. `permissions` has the decorators."""

from __future__ import annotations

from typing import Final

from quorate import features
from quorate.contract.authority import Authority
from quorate.core.ports import Context
from quorate.objects.declaration.builtin_methods import NAMES
from quorate.objects.declaration.classes import ClassInfo
from quorate.objects.declaration.methods import Method
from quorate.objects.engine.class_registry import ClassRegistry
from quorate.objects.engine.inspection import SHOW
from quorate.objects.engine.permissions import BuiltIn
from quorate.objects.storage.stored import StoredClass
from quorate.objects.wire.calls import Call

_NEEDS_CHECK: Final = 'the administrators can approve a version with `@quorate.allows("delete")`'
_HAS_RULES: Final = (
    'the classes ask who calls them, so only an administrator may, unless the class has `@quorate.allows("delete")`'
)
_MAY_HIDE: Final = (
    'the classes ask who calls them, so watch a method with `@quorate.reads`, or add `@quorate.allows("read")`'
)


def refuse_unless_open(
    registry: ClassRegistry, stored: StoredClass, method: Method, call: Call, authority: Authority, context: Context
) -> None:
    """Raise unless this client may send the call at all."""
    if context.prefixes and not stored.key_of(call.name).startswith(context.prefixes):
        raise PermissionError(f"this client may not use {stored.name} {call.name!r}")
    if registry.kept and call.method not in (NAMES, SHOW.name):
        _refuse_if_kept(registry, stored.info, call.name)
    is_guarded = authority.is_multi_party and context.state_format >= features.SUBCLASS_RULES
    if (is_guarded or registry.has_caller_rules) and method.name in registry.shortcuts[stored.name]:
        # As for an unknown method, so that clients fall back to the public ones.
        cause = "with multi_party" if is_guarded else "with rules about its callers"
        raise LookupError(f"{cause}, {stored.info.name} has no {method.name}: call its public methods")


def refuse_unless_auditing(authority: Authority, context: Context) -> None:
    """Raise PermissionError unless the client is an administrator or an auditor."""
    if not context.is_administrator and not authority.is_auditor(context.client):
        _ = context.sequence_number  # a query does not know the client's role, so it is ordered instead
        raise PermissionError("only an administrator may see what an object stores")


def _refuse_if_kept(registry: ClassRegistry, info: ClassInfo, name: str) -> None:
    for prefix, keeper in registry.kept.get(info.full_name, {}).items():
        if name.startswith(prefix):
            raise PermissionError(f"{keeper} keeps {info.name} {name!r} from direct use: call {keeper}")


def why_not_allowed(
    registry: ClassRegistry, info: ClassInfo, operation: BuiltIn, authority: Authority, context: Context
) -> str | None:
    """Return why this client may not read or delete an object whose class has no `allows` for that, or else None."""
    if operation == "read":
        return _MAY_HIDE if registry.has_caller_rules and not info.is_battery else None
    if authority.is_multi_party:
        remedy = "no ready-made class does" if info.is_battery else _NEEDS_CHECK
        return f"with multi_party the class must allow it, and {remedy}"
    return _HAS_RULES if registry.has_caller_rules and not (info.is_battery or context.is_administrator) else None
