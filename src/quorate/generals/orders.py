"""Orders, and the choice functions that reduce many orders to one (L82 sections 3 and 4).

The papers' citations are to Lamport, Shostak and Pease, "The Byzantine Generals Problem",
ACM TOPLAS 4(3), 1982: L82 for short, everywhere in this package.
"""

from collections import Counter
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from types import MappingProxyType

Order = str
"""An order: any short text. The median ranks orders alphabetically."""

ATTACK: Order = "attack"
RETREAT: Order = "retreat"
"""The default order, used when none was received (L82 section 3)."""


@dataclass(frozen=True, slots=True)
class Late:
    """An order sent after its round ended. The receiver has already treated it as missing (assumption A3)."""

    order: Order


Utterance = Order | Late | None
"""What one general says to another in one round; None is silence."""

Choice = Callable[[Collection[Order]], Order]
"""OM's `majority` and SM's `choice`: a deterministic function that ignores the order of its inputs."""


def obeyed(utterance: Utterance) -> Order:
    """Return the order that a receiver uses: RETREAT for a missing or late message (L82 section 3)."""
    return utterance if isinstance(utterance, str) else RETREAT


def majority(orders: Collection[Order]) -> Order:
    """Return the order with a strict majority, or else RETREAT (L82 section 3, choice 1)."""
    for order, count in Counter(orders).items():
        if 2 * count > len(orders):
            return order
    return RETREAT


def median(orders: Collection[Order]) -> Order:
    """Return the lower median of the orders, or RETREAT if there are none (L82 section 3, choice 2; section 4).

    A majority stands in the middle of the sorted orders, so this is a `majority` too.
    """
    return sorted(orders)[(len(orders) - 1) // 2] if orders else RETREAT


CHOICES: Mapping[str, Choice] = MappingProxyType({"majority": majority, "median": median})
