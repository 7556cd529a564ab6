import quorate

with quorate.connect_sync("locks-data/client") as cluster:
    jobs = cluster.open(quorate.Queue[str], "mail")
    jobs.put("to alice")
    jobs.put("to bob")

    while taken := jobs.take(seconds=30, wait=1):  # hide it for 30 seconds; stop after 1 without work
        print(f"sending {taken.item}, try {taken.tries}")
        jobs.done(taken.number)  # the acknowledgement

    print("dead letters:", jobs.failed())
