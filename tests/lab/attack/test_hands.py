"""Attacks on processes that overlap."""

import asyncio

from quorate.lab.attack.catalogue import find_attack
from quorate.lab.attack.faults import FaultInjector


class Cutter:
    async def cut(self, lost):
        self.lost = set(lost)

    async def mend(self):
        self.lost = set()


def test_a_cut_lasts_while_another_one_begins_and_ends():
    cutter, cut = Cutter(), find_attack("cut")
    hands, seen = FaultInjector(None, 7, cutter), []
    for step in (hands.begin(cut, [1], 0), hands.begin(cut, [2], 0), hands.end(cut, [1]), hands.end(cut, [2])):
        asyncio.run(step)
        seen.append([replica for replica in (1, 2) if (0, replica) in cutter.lost])
    assert seen == [[1], [1, 2], [2], []]
