"""Groups with distant replicas and retrying clients."""

from __future__ import annotations

import heapq

from quorate.config import Settings
from support.core.group import Group


class Asking:
    """A group, and a client that asks one thing after the other."""

    def __init__(self, settings: Settings | None = None) -> None:
        self.group = Group(4, settings or Settings(tentative_execution=False))
        self.session = self.group.open_session()
        self.timestamp = 0

    def ask(self, *receivers: int) -> None:
        self.timestamp += 1
        self.group.submit(self.group.request((b"add 1",), self.session, self.timestamp), *receivers)

    def executed(self, number: int) -> int:
        row = self.group.core(number).tables.session(self.group.clients[0].client_id, self.session)
        return 0 if row is None else row.timestamp


class Far(Asking):
    """A group whose links take their time, always the same, and lose nothing."""

    def __init__(self, latency: dict[tuple[int, int], int], usual: int, settings: Settings | None = None) -> None:
        self.group = Group(4, settings or Settings(tentative_execution=False), has_entropy=settings is not None)
        for number in range(4):
            self.group.settle(number)
        self.group.run()
        for number in range(4):
            if settings is not None:
                self.group.core(number).keys.due = self.group.now + 10_000_000
        self.group.now += 1_000_000
        self.group.wall += 1_000_000
        self.session, self.timestamp = self.group.open_session(), 0
        self.latency, self.usual = latency, usual
        self.due: list[tuple[int, int, int, bytes]] = []
        self.count = 0
        self.group.run = self.run  # type: ignore[method-assign]

    def run(self) -> None:
        while self.group.wire:
            sender, receiver, frame = self.group.wire.popleft()
            self.count += 1
            late = self.latency.get((sender, receiver), self.usual) * 1000
            heapq.heappush(self.due, (self.group.now + late, self.count, receiver, frame))
        while self.due and self.due[0][0] <= self.group.now:
            _, _, receiver, frame = heapq.heappop(self.due)
            self.group.receive(receiver, frame)
            if self.group.wire:
                self.run()
