from datetime import timedelta
from decimal import Decimal

import quorate


@quorate.replicated
class Account:
    balance: Decimal = Decimal(100)

    def _add(self, amount: Decimal) -> None:  # private: no client can make money
        if self.balance + amount < 0:
            raise ValueError(f"{quorate.name_of(self)} has only {self.balance}")
        self.balance += amount

    @quorate.reads
    def total(self) -> Decimal:
        return self.balance


@quorate.replicated
class Auction:
    seller: str = ""
    bidder: str = ""
    price: Decimal = Decimal(0)  # the auction holds it until it closes
    is_open: bool = False

    def begin(self, seller: str, duration: timedelta) -> None:
        if self.seller:
            raise ValueError("this auction has begun already")
        self.seller, self.is_open = seller, True
        quorate.call_later(duration, self._close)

    def bid(self, bidder: str, amount: Decimal) -> None:
        if not self.is_open or amount <= self.price:
            raise ValueError("the auction is closed, or the bid is too low")
        if self.bidder:
            quorate.open_object(Account, self.bidder)._add(self.price)
        quorate.open_object(Account, bidder)._add(-amount)  # if this raises, the refund is undone too
        self.bidder, self.price = bidder, amount

    def _close(self) -> None:
        self.is_open = False
        quorate.open_object(Account, self.seller)._add(self.price)


with quorate.connect_sync("auction-data/client") as cluster:
    vase = cluster.open(Auction, "vase")
    vase.begin("alice", timedelta(seconds=5))
    vase.bid("bob", Decimal(30))
    vase.bid("carol", Decimal("42.50"))
    closed = next(auction for auction in cluster.watch(vase) if not auction.is_open)
    print(closed.bidder, "pays", closed.price)
    print(*(cluster.open(Account, name).total() for name in ("alice", "bob", "carol")))
