"""A scripted world in which members and settings change."""

from msgspec.structs import replace

from quorate.config import Settings
from quorate.lab.sim.changing_world import ChangingWorld
from quorate.lab.sim.plan import ClientPlan, NetworkPlan
from quorate.lab.sim.random_plans import draw_plan
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.protocol import Commit, Prepare, PrePrepare


class Scene(ChangingWorld):
    """Nothing goes wrong but what a test does."""

    def __init__(self, *changes, requests=30, status_interval_ms=20, rules="python", events_max=300_000, **others):
        calm = draw_plan(1, "calm", reads=True, defaults=False)
        settings = Settings(checkpoint_interval=4, view_change_timeout_ms=200, status_interval_ms=status_interval_ms)
        settings, clients = replace(settings, **others), (ClientPlan(requests=requests),)
        calm = replace(calm, network=NetworkPlan(delay=1000, spread=500), faults=(), safety=60_000_000, rules=rules)
        super().__init__(replace(calm, settings=settings, clients=clients, changes=changes), events_max=events_max)
        self.reaches = lambda sender, receiver, message: True
        """The message None is the chain."""
        self.said = []
        self.begin()

    def _deliver(self, sender, receiver, frame, sent_in, link):
        message = decode(decode_envelope(frame).payload)
        self.said.append((sender, sent_in.number, message))
        is_level = sent_in.number == self.configurations[receiver].number
        if self.reaches(sender, receiver, message) and (is_level or self.reaches(sender, receiver, None)):
            super()._deliver(sender, receiver, frame, sent_in, link)

    def _connections(self, sender, receiver):
        return super()._connections(sender, receiver) if self.reaches(sender, receiver, None) else []

    def _dies_at_border(self, node):
        return False

    def _pause_primary_at_border(self):
        pass

    def change(self, change):
        self._changes_left.append(change)
        self._next_change()

    def cut(self, address):
        self.reaches = lambda sender, receiver, message: address not in (sender, receiver)

    def mend(self):
        self.reaches = lambda sender, receiver, message: True

    def core(self, address):
        return self.honest[address].core

    def node(self, address):
        return self._nodes[address]

    def until(self, condition, seconds=3):
        end = self.now + seconds * 1_000_000
        while not condition():
            assert self.now < end
            assert not self.judge.verdicts
            self.advance(self.now + 300)

    def wait(self, seconds):
        self.advance(self.now + int(seconds * 1_000_000))

    def finish(self):
        self._heal()
        self.advance()
        self.judge.check_histories()
        assert (self.judge.verdicts, self._end) == ([], None)
        return self.latest

    def votes_of(self, address, number):
        kinds = PrePrepare | Prepare | Commit
        return [one for sender, at, one in self.said if (sender, at) == (address, number) and isinstance(one, kinds)]
