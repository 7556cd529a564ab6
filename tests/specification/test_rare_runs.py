"""Runs that the proof pointed to: the code once took a step in them that the specification does not allow. One replica
lies, and no seed has found them."""

from __future__ import annotations

from msgspec.structs import replace

from quorate.client.reads import Certificates
from quorate.client.votes import Votes
from quorate.config import Settings
from quorate.core import view_change
from quorate.core.quorum import quorums_of
from quorate.messages.protocol import Checkpoint, Commit, Decided, Prepare, PrePrepare, Request, Stuck, ViewChange
from quorate.messages.skips import Stance
from support.core.compiled import BOTH_RULES
from support.core.group import Group
from support.core.slow_group import SlowGroup

LIAR = 3


def time_out(group: Group, view: int, *replicas: int) -> None:
    for replica in replicas:
        view_change.start(group.core(replica), view, "its timer expired")
        group.settle(replica)
    group.run()


@BOTH_RULES
def test_ro_5_a_reply_that_was_undone_does_not_complete_a_write(rules) -> None:
    """Replica 2 answers a write tentatively as number 3, in view 0. In view 1 it becomes number 4, which only replica 1
    and the liar execute. The three replies are equal. Replica 0 has prepared number 4, and must not answer reads."""
    group = Group(4, Settings(checkpoint_interval=4), rules=rules)
    session, other = group.open_session(), group.open_session(client=1, timestamp=2)
    write = group.request((b"add 5",), session, 1)
    group.reaches = lambda _, to, message: (
        (isinstance(message, PrePrepare) and to != 1) or (isinstance(message, Prepare) and to == 2)
    )
    group.submit(write, 0)
    group.reaches = lambda by, _, message: not isinstance(message, Request) and (by, type(message)) != (2, ViewChange)
    time_out(group, 1, 0, 1, LIAR)
    group.submit(group.request((b"get",), other, 1, client=1), 1)
    group.reaches = lambda _, to, message: to != 2 and not (to == 0 and isinstance(message, Commit | Decided))
    group.submit(write, 1)
    votes = Votes(quorums_of(4), has_read_only_path=True)
    for _, reply in group.replies:
        if reply.session == session:
            votes.take(reply)

    group.read(0, 2)
    answers = Certificates(quorums_of(4))
    for answer in (*group.answers, *(replace(one, replica=LIAR) for one in group.answers)):
        answers.take(answer)
    assert votes.certified() is None or answers.certified(0) != b"0", "5 was accepted before this read began"


@BOTH_RULES
def test_stuck_5_a_replica_that_fetched_the_state_after_a_drop_does_not_say_run(rules) -> None:
    """Replica 0 drops an operation. Replica 1 misses that, and fetches a checkpoint that only a NEW-VIEW proves. The
    liar asks it about the next round, and shows the answer to replica 2."""
    group = SlowGroup(rules=rules)
    group.reaches = lambda _, to, message: (
        not isinstance(message, Checkpoint)
        and not (isinstance(message, Stuck) and message.stance is Stance.DROP and to in (1, 2))
    )
    operation = group.ask()
    group.reaches = lambda _, to, message: not isinstance(message, Checkpoint | Stuck)
    group.stopped.add(2)
    time_out(group, 4, 0, 1, LIAR)
    group.advance(1500)
    group.stopped.clear()

    group.reaches, group.slow = (lambda *_: False), set()
    group.say(LIAR, Stuck(*operation, Stance.STUCK, LIAR, 2), 1)
    answers = [message for by, message in group.sent if by == 1 and isinstance(message, Stuck) and message.round == 2]
    for _ in range(2):
        group.say(LIAR, Stuck(*operation, Stance.RUN, LIAR, 2), 2)
        for answer in answers:
            group.say(1, answer, 2)
    group.advance(100)
    assert group.totals()[:3] in ([1, 1, 0], [1, 1, 1]), "111 means that it has run the operation"
