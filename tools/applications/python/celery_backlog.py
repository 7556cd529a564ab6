"""Celery: workers work off a backlog, of which a fifth is due at one and the same moment.

Each run of a task is written to a file, so what was done is known without asking the store.
"""

import os
import subprocess
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path

from celery import Celery
from redis import Redis

JOBS, RUNS = int(os.environ["JOBS"]), Path(os.environ["RUNS"])
DUE = JOBS // 5
PLAIN = JOBS - DUE
SENDERS, WORKERS = 48, 40
"""Each waits for every reply before it sends its next command, so only many of them keep a cluster busy."""

app = Celery("celery_backlog", broker=os.environ["STORE"])
app.conf.update(task_acks_late=True, broker_pool_limit=SENDERS)


@app.task(name="note")
def note(number: int) -> None:
    with RUNS.open("a") as runs:
        runs.write(f"{number}\n")


def add(numbers: range, **options: object) -> None:
    with ThreadPoolExecutor(SENDERS) as senders:
        for first in numbers[::1000]:
            some = range(first, min(first + 1000, numbers.stop))
            list(senders.map(lambda number: note.apply_async((number,), **options), some))
            print(f"progress added {some.stop}", flush=True)


def work_off(workers: list[subprocess.Popen[bytes]], store: Redis) -> None:
    done: set[int] = set()
    is_said = False
    with RUNS.open() as runs:
        while len(done) < JOBS or store.exists("celery", "due", "unacked", "unacked_index"):
            assert all(worker.poll() is None for worker in workers), "a worker has ended"
            time.sleep(0.2)
            done.update(map(int, runs.readlines()))
            print(f"progress done {len(done)}", flush=True)
            if not is_said and max(done, default=0) >= PLAIN:
                print("working", flush=True)
                is_said = True


if __name__ == "__main__":
    RUNS.write_text("")
    app.finalize()
    began = time.time()
    add(range(PLAIN))
    # Workers keep tasks that are not due yet in their memory. This is about when they have fetched them.
    due = datetime.fromtimestamp(time.time() + (time.time() - began) + WORKERS, UTC)
    add(range(PLAIN, JOBS), eta=due, queue="due")
    store = Redis.from_url(os.environ["STORE"], socket_timeout=60)
    assert (store.llen("celery"), store.llen("due")) == (PLAIN, DUE)

    command = [sys.executable, "-m", "celery", "--app", "celery_backlog", "worker", "--pool", "solo"]
    options = ["--queues", "celery,due", "--loglevel", "warning", "--without-gossip", "--without-mingle"]
    workers = [
        subprocess.Popen(
            [*command, *options, "--hostname", f"worker{number}"], cwd=Path(__file__).parent, stdout=sys.stderr
        )
        for number in range(WORKERS)
    ]
    try:
        work_off(workers, store)
    finally:
        for worker in workers:
            worker.terminate()
        for worker in workers:
            worker.wait()
    runs = Counter(map(int, RUNS.read_text().split()))
    assert runs == Counter(range(JOBS)), f"{runs.total() - len(runs)} tasks ran again, {JOBS - len(runs)} never"
