"""The replicated class of the profile `classes`. Its service gives some sampled calls an idempotency key."""

import quorate

_PRICES = 97


@quorate.replicated
class OrderBook:
    """A call changes enough entries to split the nodes of the index, or to empty them."""

    placed: int = 0
    orders: quorate.SortedMap[tuple[int, int], int] = quorate.SortedMap()

    def place(self, price: int) -> int:
        """Add orders at scattered prices. Some calls are rolled back."""
        self.placed += 1
        self.orders.update({(price * step % _PRICES, self.placed): step for step in range(30)})
        if price % 7 == 0:
            raise ValueError("refused")
        return self.placed

    def take(self, price: int) -> list[int]:
        """Remove the cheapest orders from this price on."""
        return [self.orders.pop(key) for key, _ in self.orders.range((price % _PRICES,), limit=25)]

    @quorate.reads
    def below(self, price: int) -> list[tuple[tuple[int, int], int]]:
        """The dearest orders below this price."""
        return self.orders.range(stop=(price % _PRICES,), limit=5, reverse=True)
