import quorate


@quorate.replicated
class Account:
    balance: int = 0

    def deposit(self, amount: int) -> int:
        self.balance += amount
        return self.balance


with quorate.connect_sync("quorate-data/client") as cluster:
    alice = cluster.open(Account, "alice")
    print(alice.deposit(5))
