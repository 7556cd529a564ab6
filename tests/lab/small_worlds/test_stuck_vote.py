"""All states of the vote on one operation, among three correct replicas and a liar. The real rules take each step.

A replica's state is what its disk holds. In a step it restarts, hears any of the stances sent so far, and may time out.
"""

from functools import cache
from itertools import product

from quorate.core import stuck
from quorate.messages.protocol import Stuck
from quorate.messages.skips import Stance
from support.core.slow_group import SlowGroup

NEW, FINISHED, WAITING, DROPPED = "new", "finished", "waiting", "dropped"


def stepper():
    group = SlowGroup()
    group.stopped.add(3)
    operation, core, attempts = group.ask(), group.core(0), group.attempts[0]
    (record,), blocked = attempts.stuck, core.guard.batch

    @cache
    def step(stance, heard, is_late):
        """Returns the replica's phase, and the stances that it has sent."""
        attempts.stuck, core.guard.batch, core.guard.poll = (record._replace(stance=stance),), blocked, None
        core.outbox.clear()
        stuck.settle(core)
        for peer, said in enumerate(heard, 1):
            if said is not None:
                frame = group.authenticators[peer].seal(Stuck(*operation, said, peer, record.round))
                stuck.on_stuck(core, core.auth.open(frame))
        core.now = core.guard.poll.deadline if is_late else core.now
        has_ended = stuck.settle(core)
        sent = frozenset(effect.message.stance for effect in core.outbox if hasattr(effect, "message"))
        (kept,) = attempts.stuck
        return (DROPPED if kept.is_dropped else FINISHED) if has_ended else WAITING, kept.stance, sent

    return step


def successors(step, state, lies):
    for at, (phase, stance, sent) in enumerate(state):
        others, found = state[:at] + state[at + 1 :], set()
        if phase == NEW:
            found = {(FINISHED, None, frozenset({Stance.RUN})), (WAITING, Stance.STUCK, frozenset({Stance.STUCK}))}
        elif phase == WAITING:
            for *heard, is_late in product(*([None, *one[2]] for one in others), [None, *lies], (False, True)):
                *after, more = step(stance, tuple(heard), is_late)
                found.add((*after, sent | more))
        yield from ((*state[:at], one, *state[at + 1 :]) for one in found - {state[at]})


def test_no_correct_replica_drops_what_another_finishes():
    step, waiting = stepper(), [((NEW, None, frozenset()),) * 3]
    seen, ends = set(waiting), set()
    while waiting:
        state = waiting.pop()
        phases = frozenset(phase for phase, _, _ in state)
        assert not {FINISHED, DROPPED} <= phases, state
        if any(one[:2] == (FINISHED, None) for one in state) and not any(successors(step, state, ())):
            assert phases == {FINISHED}, "a liar has blocked an operation that a correct replica finished in time"
        ends.add(phases)
        waiting += (found := set(successors(step, state, Stance)) - seen)
        seen |= found
    assert {frozenset({DROPPED}), frozenset({FINISHED})} <= ends
