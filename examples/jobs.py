import quorate

with quorate.connect_sync("quorate-data/client") as cluster:
    jobs = cluster.open(quorate.Queue[str], "mail")
    jobs.put("to alice")
    jobs.put("to bob")

    while taken := jobs.take(seconds=30):  # the visibility timeout
        print(f"sending {taken.item}, try {taken.tries}")
        jobs.done(taken.number)  # the acknowledgement

    print("dead letters:", jobs.failed())
