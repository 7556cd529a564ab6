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


with quorate.connect_sync("quorate-data/client") as cluster:
    lock, storage = cluster.open(quorate.Lock, "report"), Storage()

    first = lock.acquire(seconds=30)
    if first is None:
        raise SystemExit("somebody else holds the lock")
    try:
        storage.write(first.token, "version 1")
        print("free while it is held:", lock.acquire(seconds=30) is not None)
        print("renewed:", lock.renew(first.token, seconds=30) is not None)
    finally:
        print("released:", lock.release(first.token))

    if second := lock.acquire(seconds=30):  # the next holder gets a larger token
        storage.write(second.token, "version 2")
        storage.write(first.token, "a late write of the first holder")
        lock.release(second.token)
