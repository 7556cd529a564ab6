"""Implements `with_receipt` for a method call, a transaction, or a raw operation."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from quorate.client.timeouts import seconds_to_send, timeout_of
from quorate.client.waiting import Operation, bytes_of
from quorate.contract.idempotency_key import refuse_key
from quorate.errors import NoReceipt
from quorate.proofs.receipt import Receipt

if TYPE_CHECKING:
    from quorate.objects.proxy.opened import Pending


async def perform(
    invoke: Callable[[bytes, float | None], Awaitable[tuple[bytes, Receipt]]],
    what: Operation | Pending[Any] | Sequence[Pending[Any]],
    timeout: float | None,
) -> tuple[Any, Receipt]:
    """Execute *what*, and return its result and receipt. See `AsyncClient.with_receipt`."""
    if isinstance(what, Operation | str):
        refuse_key()
        return await invoke(bytes_of(what), seconds_to_send(timeout))
    from quorate.objects.proxy.opened import Pending, results_of, written  # it is large, and gateways never use it

    calls = tuple(what) if isinstance(what, list | tuple) else (what,)
    if not calls or not all(isinstance(call, Pending) for call in calls):
        raise TypeError("pass a call that is not sent yet: `cluster.with_receipt(quorate.call(alice.deposit, 5))`")

    def result_of(answer: bytes) -> Any:
        results = results_of(calls, answer)
        return results[0] if isinstance(what, Pending) else results

    operation, _ = written(calls)
    try:
        answer, receipt = await invoke(operation, seconds_to_send(timeout_of(calls, timeout)))
    except NoReceipt as error:
        error.result = result_of(error.result)
        raise
    try:
        return result_of(answer), receipt
    except Exception as error:
        with suppress(AttributeError):  # a frozen class
            error.quorate_receipt = receipt  # type: ignore[attr-defined]
        raise
