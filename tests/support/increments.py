"""Load for a running cluster."""

from support.members import done


def increment(client):
    return int(done("invoke", client, "--timeout", 60, "--", "INCR", "counter"))
