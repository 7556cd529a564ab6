from decimal import Decimal

import quorate


@quorate.replicated
class Auction:
    bidder: str = ""
    price: Decimal = Decimal(0)
    is_closed: bool = False

    def bid(self, bidder: str, amount: Decimal) -> None:
        if self.is_closed or amount <= self.price:
            raise ValueError("the auction is closed, or the bid is too low")
        self.bidder, self.price = bidder, amount

    def close(self) -> None:
        self.is_closed = True

    def claim(self, bidder: str) -> Decimal:
        if not self.is_closed or bidder != self.bidder:
            raise ValueError(f"{bidder} has not won")
        return self.price


with quorate.connect_sync("receipt-data/client") as cluster:
    vase = cluster.open(Auction, "vase")
    vase.bid("bob", Decimal(30))
    vase.bid("carol", Decimal("42.50"))
    vase.close()
    price, receipt = cluster.with_receipt(quorate.call(vase.claim, "carol"))
    receipt.save("vase.json")
    print("carol has won the vase for", price)
