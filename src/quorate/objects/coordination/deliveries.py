"""Helpers for `Queue` deliveries: returning an item, visibility timeouts, and the item size limit."""

from __future__ import annotations

from contextlib import suppress
from typing import Any, Final

from quorate.objects.call_context import now, reply_bytes_max
from quorate.objects.coordination.leases import has_grace
from quorate.objects.declaration.methods import Method
from quorate.objects.values import codec

_DELIVERY_BYTES: Final = 256
"""Bytes reserved in the reply of `Queue.take` for everything but the item itself."""


class Delivering:
    """Marker base class of `Queue`, which enables the built-in call `GIVE_BACK`. That cannot be an ordinary method,
    because state format 3 has frozen the public methods of `Queue`.
    """


def _give_back(queue: Any, number: int) -> None:
    """Requeue the item of delivery *number*, which no consumer has seen, without counting a delivery attempt."""
    queue._catch_up()
    if number in queue.hidden:
        taken = queue._end_delivery(number)
        queue.waiting[taken.id] = (taken.item, taken.tries - 1)
        queue.retried[taken.id] = True
        queue.returned += 1


GIVE_BACK: Final = Method(Delivering, "*give back", _give_back)


def has_expired(queue: Any, taken: Any) -> bool:
    """Whether the visibility timeout of a delivery is over, and any grace period too."""
    return taken.until <= now() and not has_grace(queue.timers[taken.number])


def refuse_undeliverable(item: object) -> None:
    """Raise ValueError if an item is too large for a `take` reply, as it would block the queue."""
    most = reply_bytes_max()
    with suppress(TypeError):  # storing the item gives a clearer error
        if most is not None and (size := len(codec.write(item))) > most - _DELIVERY_BYTES:
            raise ValueError(
                f"an item of {size:,} bytes could never be taken, as `reply_bytes_max` is {most:,}: store it in parts "
                "elsewhere, and put its key into the queue"
            )
