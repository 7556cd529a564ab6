"""A group in which one operation exceeds `call_cpu_ms` at chosen replicas."""

from quorate.config import Settings
from quorate.core.replica import Replica
from quorate.lab.sim.stuck_calls import MemoryAttempts
from support.core.group import Group, total_of

SLOW = b"add 10"


class SlowGroup(Group):
    def __init__(self, slow=range(4), rules=Replica, **named):
        settings = Settings(checkpoint_interval=8, call_cpu_ms=100, view_change_timeout_max_ms=2000)
        super().__init__(settings=settings, rules=rules, **named)
        self.slow, self.skips = set(slow), {}
        self.attempts = [MemoryAttempts(self.skips) for _ in self.replicas]
        for number in range(4):
            self._attach(number)
        self.session = self.open_session()

    def _attach(self, number):
        core, execute = self.core(number), self.services[number].execute
        core.guard.attempts = self.attempts[number]

        def slowly(operation, context):
            result = execute(operation, context)
            if operation == SLOW and number in self.slow:
                self.fail(core)
            return result

        self.services[number].execute = slowly

    def fail(self, core):
        core.guard.attempts.exceed_limit(core)

    def restart(self, number, *rest, **named):
        super().restart(number, *rest, **named)
        self._attach(number)
        return self.replicas[number]

    def ask(self):
        """Order batch 2, with the slow operation at position 1. Returns that operation's identity."""
        self.submit(self.request((b"add 1", SLOW, b"add 100"), self.session, 1))
        self.advance(300)
        return 2, self.core(0).log.decided_digest(2), 1

    def totals(self):
        """0: the replica waits. 1: it has dropped the operation. 111: it has run it."""
        return [total_of(service) for service in self.services]
