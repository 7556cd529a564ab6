"""The application of `benchmarks.clearing` in a cluster, through each interface."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from decimal import Decimal
from functools import partial
from itertools import count
from typing import Final
from uuid import uuid4

import uvloop

import quorate
from benchmarks import clearing
from benchmarks.load.threads import in_threads
from benchmarks.measurement import Metric, Sample
from benchmarks.parts import http
from benchmarks.processes import LOOPBACK, free_ports, is_listening, python_module
from benchmarks.rounds import Options, Rows, alternate
from benchmarks.systems.quorate import Cluster, cluster_of

_NUMBERS: Final = count(1)


def _order() -> clearing.Order:
    number = next(_NUMBERS)
    payer, payee = (clearing.Party(bank=f"bank {one % 4}", account=one) for one in (number, number + 1))
    return clearing.Order(reference=f"R-{number}", payer=payer, payee=payee, amount=Decimal("12.50"))


def _blocking(client: quorate.Client, seconds: float, name: str) -> Sample:
    house = client.open(clearing.ClearingHouse, name)
    return in_threads(lambda: house.submit(_order()), http.CONNECTIONS, seconds)


async def _in_tasks(cluster: Cluster, seconds: float, name: str) -> Sample:
    async with quorate.connect(cluster.client) as client:
        submit = quorate.aio(client.open(clearing.ClearingHouse, name).submit)
        first, began = await submit(_order()), time.perf_counter()

        async def pay() -> int:
            while True:
                number = await submit(_order())
                if time.perf_counter() >= began + seconds:
                    return number

        last = max(await asyncio.gather(*(pay() for _ in range(http.CONNECTIONS))))
        return {Metric.RATE: (last - first) / (time.perf_counter() - began)}


def _over_http(port: int, seconds: float, name: str) -> Sample:
    path = f"/ClearingHouse/{name}/submit".encode()
    return http.turn(port, path, lambda: b'{"order": %b}' % _order().model_dump_json().encode(), [], seconds)


def payments(options: Options) -> Rows:
    """Submitted payments. Each turn has its own clearing house, so that no cycle has many to settle."""
    with cluster_of(clearing.__name__) as cluster, quorate.connect_sync(cluster.client) as client:
        port, seconds = free_ports(1), options.seconds
        gateway = python_module("quorate", "gateway", "http", str(cluster.client), "--listen", f"{LOOPBACK}:{port}")
        cluster.processes.start("gateway", gateway)
        cluster.processes.wait_until(partial(is_listening, port), 60, "starting the gateway")
        loads: dict[str, Callable[[str], Sample]] = {
            "asyncio": lambda name: uvloop.run(_in_tasks(cluster, seconds, name)),
            "threads": partial(_blocking, client, seconds),
            "HTTP": partial(_over_http, port, seconds),
        }
        turns = {name: partial(lambda load: load(uuid4().hex), load) for name, load in loads.items()}
        with cluster.in_one_view():
            found = alternate(turns, options.rounds)
    for name in turns:
        ratio = None if name == "asyncio" else (name, "asyncio")
        yield found.row(f"submitted payments, {http.CONNECTIONS} in flight: {name}", name, Metric.RATE, ratio)
