"""A newcomer fetches one checkpoint, and then follows the log (MEMBER-2)."""

import pytest

from quorate.auth.newcomer import authenticator_of
from quorate.core import state_transfer
from quorate.core.newcomers import has_caught_up
from quorate.core.report import report_of
from quorate.core.vouchers import Target
from quorate.errors import AuthenticationFailed
from quorate.lab.sim.plan import MemberChange
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.history import NO_CHECKPOINT
from quorate.messages.protocol import BackupPieces, Chosen, FetchBackup, LogEntries, Reply
from quorate.messages.report import JoinObstacle
from support.core.group import Group, configuration_of, key_pair
from support.core.scene import Scene

NEWCOMER = 5


class SlowTransfer(Scene):
    """A busy group, whose state takes a newcomer several checkpoints to fetch."""

    def __init__(self):
        super().__init__(MemberChange(200_000, 1, (3,)), requests=10_000)

    def _arrivals(self, sender, receiver, frame):
        message = decode(decode_envelope(frame).payload)
        is_state = isinstance(message, BackupPieces) and message.sequence_number
        delay = 90_000 if is_state else 30_000 if isinstance(message, Reply) else 0  # the latter paces the client
        return [arrival + delay for arrival in super()._arrivals(sender, receiver, frame)]

    def from_newcomer(self, kind):
        return [one for sender, at, one in self.said if (sender, at) == (NEWCOMER, 0) and isinstance(one, kind)]

    def fetched_checkpoints(self):
        return {one.sequence_number for one in self.from_newcomer(FetchBackup) if one.paths} - {NO_CHECKPOINT}


@pytest.mark.parametrize("silent", [None, 0])
def test_member_2_one_transfer_is_enough_under_load(silent):
    scene = SlowTransfer()
    scene.reaches = lambda sender, receiver, message: sender != silent or not isinstance(message, LogEntries)
    scene.until(lambda: NEWCOMER in scene.honest)
    scene.core(NEWCOMER).succession.learning.join_obstacle = lambda: JoinObstacle.CUT_OFF
    scene.wait(1.5)

    [fetched] = scene.fetched_checkpoints()
    member, newcomer = scene.core(1), scene.core(NEWCOMER)
    assert newcomer.log.low_watermark > member.last_executed - 2 * member.log.window > fetched
    assert scene.from_newcomer(Reply) == scene.votes_of(NEWCOMER, 0) == []
    [progress] = report_of(member).change.progress.values()
    assert fetched < progress.sequence_number <= newcomer.last_executed
    assert list(report_of(member).change.obstacles.values()) == [JoinObstacle.CUT_OFF]

    newcomer.succession.learning.join_obstacle = int
    scene.until(lambda: scene.votes_of(NEWCOMER, 1))


def test_member_2_a_newcomer_that_loses_the_log_fetches_another_checkpoint():
    scene = SlowTransfer()
    scene.until(lambda: NEWCOMER in scene.honest and len(scene.core(NEWCOMER).log_sources) > 1)
    scene.core(NEWCOMER).succession.learning.join_obstacle = lambda: int(len(scene.fetched_checkpoints()) < 2)
    scene.reaches = lambda sender, receiver, message: not isinstance(message, LogEntries)
    scene.until(lambda: scene.votes_of(NEWCOMER, 1))


def test_member_2_a_member_cannot_claim_decisions_in_the_name_of_another():
    configuration = configuration_of(4)
    liar, newcomer = (authenticator_of(key_pair(number), configuration) for number in (1, 9))
    liar.greet_clients(bytes(32))  # as every real replica does
    own, forged = (LogEntries(newcomer.public_key, (Chosen(1, bytes(32)),), liar.replica_id + n) for n in (0, 1))
    assert newcomer.open(liar.seal(own)).message.entries == own.entries
    with pytest.raises(AuthenticationFailed):
        newcomer.open(liar.seal(forged))


def test_member_2_the_time_of_a_slow_install_counts_as_lag(monkeypatch):
    core = Group(4).core(0)
    monkeypatch.setattr(state_transfer, "believed_checkpoint", lambda _: Target(core.last_executed + 128, bytes(32)))
    for stalled, is_ready in ((0, False), (60_000_000, False), (1_000_000, True)):
        core.wall += stalled  # `now` stands still while the process is blocked
        core.last_executed += 128
        assert has_caught_up(core) == is_ready
