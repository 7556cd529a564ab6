import uuid

import quorate


@quorate.replicated
class Wallet:
    balance: int = 0
    results: quorate.Map[str, int] = quorate.Map()

    def deposit(self, key: str, amount: int) -> int:
        """Idempotent: a second call with the same key changes nothing, and returns the first result."""
        if key not in self.results:
            self.balance += amount
            self.results[key] = self.balance
        return self.results[key]


def deposit(wallet: Wallet, amount: int, tries: int = 3) -> int:
    key = uuid.uuid4().hex  # the idempotency key: the same for all tries
    for _ in range(tries - 1):
        try:
            return wallet.deposit(key, amount)
        except quorate.RequestTimeout:
            print("timed out, trying again", flush=True)
    return wallet.deposit(key, amount)


with quorate.connect_sync("retry-data/client") as cluster:
    print(deposit(cluster.open(Wallet, "alice"), 5))
