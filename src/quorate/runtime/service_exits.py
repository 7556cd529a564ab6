"""GUARD-1 for what a service raises that is no `Exception`: `SystemExit`, `asyncio.CancelledError` and the like.

It would pass the rules and end every replica at the same operation. So it is turned into an `Exception` on its way to
them. A panic of the native extension is not: it has to reach the top (`runtime.crashes`).
"""

from __future__ import annotations

from typing import Any

from quorate.contract.budget import budget_of
from quorate.contract.error_origin import raising_module
from quorate.core.ports import Service
from quorate.errors import QuorateError
from quorate.runtime.crashes import is_panic


class ServiceExit(QuorateError):
    """A service raised something that is no `Exception`."""


def raise_as_exception(error: BaseException) -> None:
    """Raise ServiceExit in place of an *error* of the service that is no `Exception`."""
    if not isinstance(error, Exception) and not is_panic(error):
        raise ServiceExit(f"{type(error).__name__}: {error}".removesuffix(": ")) from error


def _is_ctrl_c(error: BaseException) -> bool:
    """Whether it is a `KeyboardInterrupt` that no `raise` of the service began. Asyncio raises it for the signal."""
    return isinstance(error, KeyboardInterrupt) and raising_module(error) in (None, "asyncio.runners")


class WithoutExits:
    """Wraps a service that is executed outside a replica. Ctrl-C passes."""

    def __init__(self, service: Service) -> None:
        self._service = service
        self.request_budget = budget_of(service)

    def __getattr__(self, name: str) -> Any:
        method = getattr(self._service, name)

        def call(*arguments: object) -> object:
            try:
                return method(*arguments)
            except BaseException as error:
                if not _is_ctrl_c(error):
                    raise_as_exception(error)
                raise

        return call if callable(method) else method
