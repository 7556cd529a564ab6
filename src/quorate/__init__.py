"""Byzantine fault tolerance for Python: Castro and Liskov's PBFT as a library, a server and a lab.

    @quorate.replicated
    class Account:
        balance: int = 0

        def deposit(self, amount: int) -> int:
            self.balance += amount
            return self.balance

    with quorate.connect_sync("quorate-data/client") as cluster:
        print(cluster.open(Account, "alice").deposit(5))

`__all__` lists the public interface. Its names are imported lazily, which avoids import cycles between submodules.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from quorate.batteries import Counter, Dict, Election, Lock, Queue, Semaphore, Set
    from quorate.client.aio import AsyncClient
    from quorate.client.from_folder import connect
    from quorate.client.sync import Client, connect_sync
    from quorate.client.timeouts import timeout
    from quorate.core.ports import Context, Service
    from quorate.errors import (
        AwaitsApproval,
        CallAborted,
        ClusterReplaced,
        ClusterUnreachable,
        ConfigurationError,
        CursorExpired,
        DiskFull,
        DuplicateKey,
        IndexNotReady,
        InvalidProof,
        KeyReused,
        LeaseLost,
        MethodFailed,
        NoReceipt,
        OperationFailed,
        OperationTooLarge,
        PermissionDenied,
        QuorateError,
        RequestFailed,
        RequestNotSent,
        RequestRefused,
        RequestTimeout,
        TooManyKeys,
        WatchTimeout,
    )
    from quorate.objects.call_context import (
        call_at,
        call_every,
        call_later,
        caller,
        caller_owner,
        cancel_call,
        local_values,
        name_of,
        next_token,
        now,
        open_object,
        pretend,
        random,
        uuid,
    )
    from quorate.objects.containers import Cursor, Index, IndexView, Log, Map, SortedMap
    from quorate.objects.declaration.classes import migration, reads, replicated
    from quorate.objects.engine.permissions import allows, keeps
    from quorate.objects.proxy.idempotency import once
    from quorate.objects.proxy.opened import aio, call
    from quorate.proofs.receipt import Receipt
    from quorate.proofs.verification import VerifiedReceipt, verify_receipt
    from quorate.services.store import StoreService
    from quorate.services.table import TableService
    from quorate.state import Table
    from quorate.store import Store

__all__ = [
    "AsyncClient",
    "AwaitsApproval",
    "CallAborted",
    "Client",
    "ClusterReplaced",
    "ClusterUnreachable",
    "ConfigurationError",
    "Context",
    "Counter",
    "Cursor",
    "CursorExpired",
    "Dict",
    "DiskFull",
    "DuplicateKey",
    "Election",
    "Index",
    "IndexNotReady",
    "IndexView",
    "InvalidProof",
    "KeyReused",
    "LeaseLost",
    "Lock",
    "Log",
    "Map",
    "MethodFailed",
    "NoReceipt",
    "OperationFailed",
    "OperationTooLarge",
    "PermissionDenied",
    "Queue",
    "QuorateError",
    "Receipt",
    "RequestFailed",
    "RequestNotSent",
    "RequestRefused",
    "RequestTimeout",
    "Semaphore",
    "Service",
    "Set",
    "SortedMap",
    "Store",
    "StoreService",
    "Table",
    "TableService",
    "TooManyKeys",
    "VerifiedReceipt",
    "WatchTimeout",
    "aio",
    "allows",
    "call",
    "call_at",
    "call_every",
    "call_later",
    "caller",
    "caller_owner",
    "cancel_call",
    "connect",
    "connect_sync",
    "keeps",
    "local_values",
    "migration",
    "name_of",
    "next_token",
    "now",
    "once",
    "open_object",
    "pretend",
    "random",
    "reads",
    "replicated",
    "timeout",
    "uuid",
    "verify_receipt",
]

__version__ = "0.7.0.dev0"

_MODULES = {
    "Counter": "quorate.batteries",
    "Dict": "quorate.batteries",
    "Election": "quorate.batteries",
    "Lock": "quorate.batteries",
    "Queue": "quorate.batteries",
    "Semaphore": "quorate.batteries",
    "Set": "quorate.batteries",
    "Cursor": "quorate.objects.containers",
    "Index": "quorate.objects.containers",
    "IndexView": "quorate.objects.containers",
    "Log": "quorate.objects.containers",
    "Map": "quorate.objects.containers",
    "SortedMap": "quorate.objects.containers",
    "AsyncClient": "quorate.client.aio",
    "Client": "quorate.client.sync",
    "Context": "quorate.core.ports",
    "Service": "quorate.core.ports",
    "Store": "quorate.store",
    "StoreService": "quorate.services.store",
    "Table": "quorate.state",
    "TableService": "quorate.services.table",
    "aio": "quorate.objects.proxy.opened",
    "call": "quorate.objects.proxy.opened",
    "caller": "quorate.objects.call_context",
    "caller_owner": "quorate.objects.call_context",
    "allows": "quorate.objects.engine.permissions",
    "keeps": "quorate.objects.engine.permissions",
    "connect": "quorate.client.from_folder",
    "connect_sync": "quorate.client.sync",
    "next_token": "quorate.objects.call_context",
    "now": "quorate.objects.call_context",
    "once": "quorate.objects.proxy.idempotency",
    "pretend": "quorate.objects.call_context",
    "random": "quorate.objects.call_context",
    "uuid": "quorate.objects.call_context",
    "local_values": "quorate.objects.call_context",
    "reads": "quorate.objects.declaration.classes",
    "replicated": "quorate.objects.declaration.classes",
    "call_at": "quorate.objects.call_context",
    "call_every": "quorate.objects.call_context",
    "call_later": "quorate.objects.call_context",
    "cancel_call": "quorate.objects.call_context",
    "name_of": "quorate.objects.call_context",
    "open_object": "quorate.objects.call_context",
    "migration": "quorate.objects.declaration.classes",
    "timeout": "quorate.client.timeouts",
    "Receipt": "quorate.proofs.receipt",
    "VerifiedReceipt": "quorate.proofs.verification",
    "verify_receipt": "quorate.proofs.verification",
}
"""The module of each public name. Names that are not listed are in `quorate.errors`."""


def __getattr__(name: str) -> object:
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    value = getattr(import_module(_MODULES.get(name, "quorate.errors")), name)
    globals()[name] = value
    return value


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
