import quorate

with quorate.connect_sync("locks-data/client") as cluster:
    downloads = cluster.open(quorate.Semaphore, "downloads")
    downloads.resize(2)  # two permits; a new semaphore has one

    grants = [downloads.acquire(seconds=30) for _ in range(3)]
    print("granted:", [grant is not None for grant in grants])
    print("released:", [downloads.release(grant.token) for grant in grants if grant is not None])
