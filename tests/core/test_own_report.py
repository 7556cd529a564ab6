"""What a replica reports of itself and of what it heard."""

from __future__ import annotations

from quorate.config import Settings
from quorate.messages.access import STATE_FORMAT
from quorate.messages.protocol import Checkpoint
from support.core.group import Group

SMALL = Settings(checkpoint_interval=4)
WRONG = b"w" * 32


def run_to(group: Group, sequence_number: int) -> None:
    """Fill the sequence numbers up to this one with openings of sessions."""
    for timestamp in range(1, sequence_number + 1):
        group.submit(group.request((), 0, timestamp), 0)


def test_the_report_has_what_each_replica_signed_for_its_last_checkpoints() -> None:
    group = Group(4, SMALL)
    run_to(group, 4)
    digest = group.core(1).checkpoints.held[4].digest.hex()
    signed = group.replicas[1].report().checkpoints
    assert {0, 1, 2} <= signed.keys()  # what came when the checkpoint was stable already is not kept
    assert all(digests == {4: digest} for digests in signed.values())


def test_a_replica_whose_state_was_mended_agrees_again() -> None:
    """It signed two digests for one sequence number: the one that the others signed counts."""
    group = Group(4, SMALL)
    group.say(2, Checkpoint(4, WRONG, 2, 0), 1)
    assert group.replicas[1].report().checkpoints == {2: {4: WRONG.hex()}}
    run_to(group, 4)
    signed = group.replicas[1].report().checkpoints
    assert len({digests[4] for digests in signed.values()}) == 1


def test_the_report_says_whether_something_waits_and_which_format_the_state_has() -> None:
    group = Group(4, SMALL)
    report = group.replicas[1].report()
    assert (report.is_waiting, report.state_format, report.newest_state_format) == (False, STATE_FORMAT, STATE_FORMAT)
    group.reaches = lambda sender, receiver, message: False
    group.submit(group.request((), 0, 1), 1)
    assert group.replicas[1].report().is_waiting
