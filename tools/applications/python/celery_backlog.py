"""Celery: workers work off a backlog, of which a fifth is due at one and the same moment.

Each run of a task is written to a file, so what was done is known without asking the store.
"""

import json
import os
import subprocess
import sys
import time
from base64 import b64decode, b64encode
from collections import Counter
from datetime import UTC, datetime, timedelta
from pathlib import Path
from uuid import uuid4

from celery import Celery
from redis import Redis

JOBS, RUNS = int(os.environ["JOBS"]), Path(os.environ["RUNS"])
DUE = JOBS // 5
PLAIN = JOBS - DUE
AT_ONCE = 500
WORKERS = 40
"""Each waits for every reply before it sends its next command, so only many of them keep a cluster busy."""

app = Celery("celery_backlog", broker=os.environ["STORE"])
app.conf.update(task_acks_late=True, broker_transport_options={"queue_order_strategy": "priority"})


@app.task(name="note")
def note(number: int) -> None:
    with RUNS.open("a") as runs:
        runs.write(f"{number}\n")


def add(store: Redis, numbers: range, queue: str, eta: datetime | None = None) -> None:
    """Celery waits for a reply to each task that it sends. That would take minutes, so these are copies of one."""
    task = note.apply_async((0,), queue=queue, eta=eta)
    model = store.rpop(queue).decode()

    def copy(number: int) -> str:
        message = json.loads(model.replace(task.id, str(uuid4())))
        _, *rest = json.loads(b64decode(message["body"]))
        message["body"] = b64encode(json.dumps([[number], *rest]).encode()).decode()
        message["properties"]["delivery_tag"] = str(uuid4())
        return json.dumps(message)

    for first in numbers[::AT_ONCE]:
        some = range(first, min(first + AT_ONCE, numbers.stop))
        store.lpush(queue, *map(copy, some))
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
    store = Redis.from_url(os.environ["STORE"], socket_timeout=60)
    add(store, range(PLAIN), "celery")
    # Workers keep tasks that are not due yet in their memory. This is about when they have started and fetched them.
    add(store, range(PLAIN, JOBS), "due", datetime.now(UTC) + timedelta(seconds=WORKERS + DUE / 400))
    assert (store.llen("celery"), store.llen("due")) == (PLAIN, DUE)

    command = [sys.executable, "-m", "celery", "--app", "celery_backlog", "worker", "--pool", "solo"]
    options = ["--queues", "due,celery", "--loglevel", "warning", "--without-gossip", "--without-mingle"]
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
