import quorate


@quorate.replicated
class Account:
    balance: int = 0

    def deposit(self, amount: int) -> int:
        self.balance += amount
        return self.balance


with quorate.connect_sync("bank-data/client") as cluster:
    alice = cluster.open(Account, "alice")
    print(alice.deposit(5))
