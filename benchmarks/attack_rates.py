"""What each strategy of the lab leaves of the throughput, in virtual time: `python -m benchmarks.attack_rates`.

The real cores and the client's sessions exchange messages that take about a millisecond. CPU and disks cost nothing, so
a rate shows how long an attack makes callers wait, and is the same on every machine. The baseline is the same cluster
with the traitors dead.
"""

from __future__ import annotations

import argparse
import json
import re
import sys
from collections.abc import Iterator
from functools import cache
from heapq import heappop, heappush
from itertools import count, permutations, product
from random import Random
from typing import Final, NamedTuple

from quorate.auth.authenticator import ClientAuthenticator, ReplicaAuthenticator
from quorate.client.pacing import Pacing
from quorate.client.session import Completed, SendRequest, Session
from quorate.config import ClientEntry, ClusterConfiguration, Member, new_settings
from quorate.core.effects import Broadcast, Effect, Send, SendReply
from quorate.core.quorum import quorums_of
from quorate.core.replica import Replica
from quorate.errors import AuthenticationFailed, MalformedMessage
from quorate.lab.adversary.registry import REPLICA_STRATEGIES, make_traitor
from quorate.lab.adversary.traitor import Conspiracy, Process, Tools
from quorate.lab.sim.cluster import key_pair
from quorate.messages.protocol import NewView, Reply
from quorate.native.replica import replica_for
from quorate.services.counter import CounterService

GOAL: Final = 0.6
SILENCE: Final = "withhold-replies"
"""With it, the client needs every correct replica's reply."""
_SECOND: Final = 1_000_000
_HOP_MIN: Final = 700
_HOP_SPREAD: Final = 600
_WALL: Final = 1_800_000_000 * _SECOND
_OPENING_REQUESTS: Final = 40
_PERIOD_REQUESTS: Final = 160
"""A period ends after so many requests of each session, which is more than a checkpoint interval."""
_PERIOD_MAX: Final = 30 * _SECOND
_GRACE: Final = 30 * _SECOND
_SESSIONS: Final = 2
"""The number of requests into which a client on a local network packs its callers' operations."""


class Case(NamedTuple):
    """An attack by f replicas. They are either the first primaries, or the last. Without strategies they are dead."""

    strategies: tuple[str, ...]
    role: str = "primary"
    replicas: int = 4
    callers: int = 1
    seed: int = 0

    @property
    def traitors(self) -> range:
        """The ids of the faulty replicas."""
        faults = quorums_of(self.replicas).faults
        return range(faults) if self.role == "primary" else range(self.replicas - faults, self.replicas)

    def __str__(self) -> str:
        return f"{'+'.join(self.strategies)}, {self.role}, n={self.replicas}, callers={self.callers}, seed={self.seed}"


class Cluster:
    """The replicas of one case, and a client whose callers write without a pause."""

    def __init__(self, case: Case) -> None:
        self.now, self.view, self.completed = _SECOND, 0, 0
        self._case, self._client, self._random = case, case.replicas, Random(case.seed)
        self._events: list[tuple[int, int, int, int, bytes]] = []
        self._serials = count()
        self._last_arrivals: dict[tuple[int, int], int] = {}
        self._alarms: dict[int, int] = {}
        self._results: set[bytes | None] = set()
        self._configuration = configuration = _configuration_of(case.replicas)
        self._authenticators = [
            ReplicaAuthenticator(at, key_pair("replica", at), configuration) for at in range(case.replicas)
        ]
        self._replicas = self._start_replicas()
        self._authenticator, pacing = ClientAuthenticator(key_pair("client", 0), configuration), Pacing(configuration)
        self.sessions = [
            Session(self._authenticator, configuration, _WALL + at, pacing=pacing)
            for at in range(min(case.callers, _SESSIONS))
        ]
        self._operations = (b"add 1",) * (case.callers // len(self.sessions))
        for session in self.sessions:
            session.begin(self._operations, self.now)
        for node in (*self._replicas, self._client):
            self._set_alarm(node, self.now)

    def _start_replicas(self) -> dict[int, Process]:
        case, conspiracy, replicas = self._case, Conspiracy(), {}
        for at, authenticator in enumerate(self._authenticators):
            if at not in case.traitors:
                replicas[at] = self._correct(at)
            elif case.strategies:
                tools = Tools(at, authenticator, self._configuration, Random(f"{case} {at}"), conspiracy)
                replicas[at] = make_traitor(case.strategies, tools, lambda at=at: self._correct(at))
        for one, other in permutations(replicas, 2):
            if isinstance(replica := replicas[one], Replica):
                replica.greet(other)
        return replicas

    def _correct(self, at: int) -> Replica:
        parts = {"replica_id": at, "service": CounterService(), "tracing": False}
        return replica_for(self._configuration, self._authenticators[at], **parts)

    def step(self) -> None:
        """Deliver the next message, or ring the next alarm."""
        self.now, _, sender, receiver, frame = heappop(self._events)
        if not frame and self._alarms.get(receiver) != self.now:
            return
        if not frame:
            del self._alarms[receiver]
        if receiver == self._client:
            self._run_client(frame)
        else:
            self._run_replica(receiver, sender, frame)

    def _run_replica(self, at: int, sender: int, frame: bytes) -> None:
        replica, times = self._replicas[at], (self.now, _WALL + self.now)
        link = (None, self._authenticator.client_id) if sender == self._client else (sender, b"")
        if frame and not (isinstance(replica, Replica) and replica.take(frame, *link, *times)):
            try:
                opened = self._authenticators[at].open(frame)
            except (AuthenticationFailed, MalformedMessage):
                return
            replica.receive(opened, *times)
        for effect in replica.settle(*times):
            self._perform(at, effect)
        self._set_alarm(at, replica.next_deadline())

    def _perform(self, at: int, effect: Effect) -> None:
        if isinstance(effect, Broadcast):
            for receiver in self._replicas.keys() - {at}:
                self._send(at, receiver, effect.frame)
            if isinstance(effect.message, NewView) and at not in self._case.traitors:
                self.view = max(self.view, effect.message.view)
        elif isinstance(effect, Send | SendReply):
            self._send(at, effect.receiver if isinstance(effect, Send) else self._client, effect.frame)

    def _run_client(self, frame: bytes) -> None:
        try:
            reply = self._authenticator.open(frame) if frame else None
        except (AuthenticationFailed, MalformedMessage):
            return
        for session in self.sessions:
            if isinstance(reply, Reply):
                session.receive(reply, self.now)
            while effects := session.settle(self.now):
                for effect in effects:
                    self._follow(session, effect)
            self._set_alarm(self._client, session.next_deadline())

    def _follow(self, session: Session, effect: object) -> None:
        if isinstance(effect, SendRequest):
            for receiver in effect.receivers:
                self._send(self._client, receiver, effect.frame)
            return
        if not isinstance(effect, Completed) or None in effect.results or self._results & set(effect.results):
            raise RuntimeError(f"{self._case}: a request ended with {effect}")
        self._results.update(effect.results)
        self.completed += 1
        session.begin(self._operations, self.now)

    def _send(self, sender: int, receiver: int, frame: bytes) -> None:
        if frame and (receiver in self._replicas or receiver == self._client):
            delay = _HOP_MIN + int(_HOP_SPREAD * self._random.random())
            arrival = max(self._last_arrivals.get((sender, receiver), 0), self.now + delay)
            self._last_arrivals[sender, receiver] = arrival
            heappush(self._events, (arrival, next(self._serials), sender, receiver, frame))

    def _set_alarm(self, node: int, deadline: int | None) -> None:
        if deadline is not None and (due := max(deadline, self.now + 1)) < self._alarms.get(node, due + 1):
            self._alarms[node] = due
            heappush(self._events, (due, next(self._serials), node, node, b""))


def _configuration_of(replicas: int) -> ClusterConfiguration:
    members = (Member("127.0.0.1", 1 + at, key_pair("replica", at).public_key.hex()) for at in range(replicas))
    return ClusterConfiguration(
        cluster_id="11" * 16,
        incarnation="22" * 16,
        service="counter",
        settings=new_settings(),
        replicas=tuple(members),
        clients=(ClientEntry("caller", key_pair("client", 0).public_key.hex()),),
    )


@cache
def rate_of(case: Case, grace: int = 0) -> float:
    """Requests a second in the first period, after the opening one, in which no correct replica becomes the primary.
    If views go on changing, it is the rate of the last period. A faulty primary first leads for *grace*."""
    cluster, rate = Cluster(case), 0.0
    while cluster.now < grace and not cluster.view:
        cluster.step()
    for period in range(len(case.traitors) + 3):
        began, view, completed = cluster.now, cluster.view, cluster.completed
        goal = completed + (_PERIOD_REQUESTS if period else _OPENING_REQUESTS) * len(cluster.sessions)
        while cluster.completed < goal and cluster.now < began + _PERIOD_MAX:
            cluster.step()
        rate = (cluster.completed - completed) * _SECOND / (cluster.now - began)
        if period and cluster.view == view:
            break
    return rate


def share_kept(case: Case) -> float:
    """The rate under an attack, divided by that with its traitors dead. A primary that stalls only now and then
    is replaced after some seconds, so a share below the goal is measured again after `_GRACE`."""
    baseline = rate_of(case._replace(strategies=(), seed=0))
    return (rate_of(case) if rate_of(case) >= GOAL * baseline else rate_of(case, _GRACE)) / baseline


def all_cases(seeds: range) -> Iterator[Case]:
    """Each strategy in each role, alone and with `SILENCE`."""
    for seed, replicas, callers, name, role in product(
        seeds, (4, 7), (1, 64), REPLICA_STRATEGIES, ("primary", "backup")
    ):
        for strategies in dict.fromkeys([(name,), tuple(dict.fromkeys((name, SILENCE)))]):
            yield Case(strategies, role, replicas, callers, seed)


def main() -> None:
    """Print each case as it ends, and then the worst. Exit with 1 if that is below the goal."""
    parser = argparse.ArgumentParser(
        prog="python -m benchmarks.attack_rates",
        description=f"The share of the throughput that each attack leaves. Exits with 1 if one is below {GOAL}.",
        epilog="example: python -m benchmarks.attack_rates --only 'partial-macs.*n=4' --seeds 3",
    )
    parser.add_argument("--only", metavar="REGEX", default="", help="measure only the cases whose lines match")
    parser.add_argument("--seeds", type=int, default=1, help="strategies draw their details from a seed (default: 1)")
    parser.add_argument("--json", action="store_true", help="print JSON")
    options = parser.parse_args()
    try:
        cases = [case for case in all_cases(range(options.seeds)) if re.search(options.only, str(case))]
    except re.error as error:
        parser.error(f"--only: {error}")
    if not cases:
        parser.error("no case is chosen; one is called 'mute, backup, n=4, callers=1, seed=0'")
    shares = {}
    for case in cases:
        shares[str(case)] = share = share_kept(case)
        print(f"{share:.2f}  {case}", file=sys.stderr if options.json else sys.stdout, flush=True)
    lowest, name = min((share, name) for name, share in shares.items())
    print(json.dumps({"shares": shares, "lowest": lowest}) if options.json else f"lowest: {lowest:.2f}  {name}")
    sys.exit(lowest < GOAL)


if __name__ == "__main__":
    main()
