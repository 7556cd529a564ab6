"""Runs on a machine: `client.py write` writes until it is stopped, and `client.py check` looks for lost writes."""

import sys
import time
import uuid
from pathlib import Path

from bank import Account

import quorate

ACKNOWLEDGED = Path("acknowledged")


def write(cluster, account, keys) -> None:
    with ACKNOWLEDGED.open("a", buffering=1) as record:
        while True:
            key = uuid.uuid4().hex
            cluster.together(quorate.call(account.deposit, 1), quorate.call(keys.add, key), timeout=None)
            record.write(f"{key}\n")
            time.sleep(0.2)


def check(cluster, account, keys) -> None:
    acknowledged = set(ACKNOWLEDGED.read_text().split())
    calls = quorate.call(account.deposit, 1), quorate.call(keys.add, uuid.uuid4().hex), quorate.call(keys.items)
    balance, _, stored = cluster.together(*calls, timeout=None)
    lost, repeated = len(acknowledged - set(stored)), balance - len(stored)
    print(f"{len(acknowledged)} writes acknowledged, {lost} lost, {repeated} executed twice")
    sys.exit(bool(lost or repeated))


if __name__ == "__main__":
    with quorate.connect_sync("app", wait_seconds=600) as cluster:
        action = {"write": write, "check": check}[sys.argv[1]]
        action(cluster, cluster.open(Account, "alice"), cluster.open(quorate.Set[str], "keys"))
