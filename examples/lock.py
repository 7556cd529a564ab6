import quorate


class Storage:
    """Stands for the resource that the lock protects. It must check the fencing token itself."""

    highest_token = 0

    def write(self, token: int, text: str) -> None:
        if token < self.highest_token:
            print(f"rejected {text}")
            return
        self.highest_token = token
        print(f"wrote {text}")


with quorate.connect_sync("locks-data/client") as cluster:
    lock, storage = cluster.open(quorate.Lock, "report"), Storage()

    with lock as first:  # waits for the lock, renews the lease, and releases it
        storage.write(first.token, "version 1")
        print("free while it is held:", lock.acquire(seconds=30) is not None)

    with lock.hold(seconds=10, wait=60) as second:  # the next holder gets a larger token
        storage.write(second.token, "version 2")
        storage.write(first.token, "a late write of the first holder")
