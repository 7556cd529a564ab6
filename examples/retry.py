import uuid

import quorate


@quorate.replicated
class Wallet:
    balance: int = 0

    def deposit(self, amount: int) -> int:
        self.balance += amount
        return self.balance


def deposit(wallet: Wallet, amount: int, tries: int = 3) -> int:
    with quorate.once(uuid.uuid4().hex):  # the same key for all tries
        for _ in range(tries - 1):
            try:
                return wallet.deposit(amount)
            except quorate.RequestTimeout:
                print("timed out, trying again", flush=True)
        return wallet.deposit(amount)


with quorate.connect_sync("retry-data/client") as cluster:
    print(deposit(cluster.open(Wallet, "alice"), 5))
