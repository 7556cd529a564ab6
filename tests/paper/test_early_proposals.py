"""Early proposals: the PRE-PREPARE leaves before the primary's sync, and is no vote."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from quorate.client.changes import DesiredChange, next_step
from quorate.config import Settings, new_settings
from quorate.core import admission
from quorate.core.effects import Broadcast, Effect, Persist, Trace, begins_with_proposal
from quorate.core.log import Phase, open_batch
from quorate.core.members import Members
from quorate.folders.cluster_file import render_configuration
from quorate.lab.sim.plan import MemberChange
from quorate.messages.access import Accepted, Refused
from quorate.messages.codec import decode_envelope, encode_batch, encode_envelope
from quorate.messages.members import Transition, encode_members
from quorate.messages.protocol import Batch, Checkpoint, Commit, Prepare, PrePrepare, ViewChange
from quorate.messages.records import ProposingRecord
from support.core.compiled import BOTH_RULES, maker
from support.core.durable_votes import Recorder
from support.core.group import Group, configuration_of, total_of
from support.core.hand_over import is_in_view, step_down
from support.core.scene import Scene

EARLY = Settings(checkpoint_interval=4, early_proposals=True)
SIGNED = replace(EARLY, replica_authentication="signature")
BOTH_AUTHENTICATIONS = pytest.mark.parametrize("settings", [EARLY, SIGNED], ids=["mac", "signature"])


def kinds(effects: list[Effect]) -> list[str]:
    things = (one.record if isinstance(one, Persist) else one.message for one in effects if not isinstance(one, Trace))
    return [type(thing).__name__ for thing in things]


def turn_of_primary(group: Group, request: bytes) -> list[Effect]:
    """What the primary wants done for a request. Nothing of it is carried out."""
    primary = group.replicas[0]
    primary.receive(group.authenticators[0].open(request), group.now, group.wall)
    return primary.settle(group.now, group.wall)


def lose_proposal(group: Group, request: bytes, *receivers: int) -> PrePrepare:
    """The primary's PRE-PREPARE reaches these backups, and none of its records reaches the disk."""
    proposal = turn_of_primary(group, request)[0]
    assert isinstance(proposal, Broadcast)
    assert isinstance(proposal.message, PrePrepare)
    group.stopped.add(0)
    group.submit(proposal.frame, *receivers)
    return proposal.message


@BOTH_RULES
def test_early_1_only_the_proposal_stands_before_its_records(rules) -> None:
    group = Group(4, EARLY, holds_commits=True, rules=rules)
    session = group.open_session()
    group.submit(group.request((b"add 1",), session, 1), 0)
    effects = turn_of_primary(group, group.request((b"add 1",), session, 2))
    assert kinds(effects) == ["PrePrepare", "BatchRecord", "PrePreparedRecord", "Prepare", "Commit"]
    assert begins_with_proposal(effects)


@BOTH_RULES
def test_early_4_no_proposal_leaves_ahead_in_the_papers_form(rules) -> None:
    group = Group(4, rules=rules)
    effects = turn_of_primary(group, group.request((b"add 1",), group.open_session(), 1))
    assert kinds(effects) == ["BatchRecord", "PrePreparedRecord", "PrePrepare"]
    assert not begins_with_proposal(effects)


@BOTH_RULES
@BOTH_AUTHENTICATIONS
def test_early_1_the_primary_votes_also_for_what_a_new_view_chose(rules, settings: Settings) -> None:
    group = Group(4, settings, rules=maker(rules))
    session = group.open_session()
    group.stopped.add(3)  # so every vote is needed
    group.reaches = lambda sender, receiver, message: not isinstance(message, Commit)
    group.submit(group.request((b"add 1",), session, 1), 0)
    group.reaches = lambda sender, receiver, message: True
    step_down(group, 0)
    assert is_in_view(group, 1)
    assert [group.core(number).last_executed for number in range(3)] == [2] * 3


@BOTH_RULES
def test_early_1_the_primarys_prepare_vouches_for_nothing(rules) -> None:
    """PP-4: with its proposal it would count twice, and a lying primary alone could have a forged request accepted."""
    group = Group(4, EARLY, rules=rules)
    session = group.open_session()
    envelope = decode_envelope(group.request((b"add 1",), session, 1))
    batch = encode_batch(Batch(group.wall, (encode_envelope(replace(envelope, authentication=bytes(64))),)))
    proposal = PrePrepare(0, 2, open_batch(batch).digest, 0)
    vote = Prepare(0, 2, proposal.digest, 0)
    group.say(0, vote, 1)
    group.say(0, proposal, 1, attachments=(batch,))
    assert group.core(1).log.slot(2).phase is Phase.EMPTY
    group.say(2, replace(vote, replica=2), 1)
    assert group.core(1).log.slot(2).phase is Phase.PREPARED


@BOTH_RULES
def test_early_1_the_primary_is_not_among_the_others_who_have_its_proposal(rules) -> None:
    """PP-7."""
    group = Group(4, EARLY, rules=rules)
    group.open_session()
    for sender, is_vouched in ((0, False), (2, False), (3, True)):
        group.say(sender, Prepare(0, 2, b"d" * 32, sender), 1)
        assert bool(group.core(1).reach.vouched) is is_vouched


@BOTH_RULES
def test_early_2_a_power_cut_of_all_and_a_liar_that_falls_silent_stop_no_view(rules) -> None:
    """If the proposal counted, replica 3 would prepare with the liar's vote. No other would know that digest."""
    group = Group(4, EARLY, rules=rules)
    session = group.open_session()
    group.stopped.add(2)
    request = group.request((b"add 1",), session, 1)
    proposal = lose_proposal(group, request, 3)
    group.say(2, Prepare(0, 2, proposal.digest, 2), 3)
    for number in (0, 1, 3):
        group.restart(number)
    group.advance(200)
    assert is_in_view(group, 1)
    group.submit(request)
    assert [total_of(group.services[number]) for number in (0, 1, 3)] == [1] * 3


@BOTH_AUTHENTICATIONS
def test_early_2_what_backups_acknowledged_survives_a_primary_that_forgot_it(settings: Settings) -> None:
    group = Group(4, settings)
    session = group.open_session()
    group.reaches = lambda sender, receiver, message: not isinstance(message, Commit)
    lose_proposal(group, group.request((b"add 1",), session, 1), 1, 2, 3)
    assert {sender for sender, reply in group.replies if reply.session == session} == {1, 2, 3}
    group.reaches = lambda sender, receiver, message: True
    for number in (0, 1, 2):
        group.restart(number)
    group.stopped.add(3)
    group.advance(500)
    assert [(group.core(number).last_executed, total_of(group.services[number])) for number in range(3)] == [(2, 1)] * 3


def test_early_2_a_certificate_has_a_quorum_of_prepares_and_no_proposal() -> None:
    group = Group(4, SIGNED)
    group.open_session()
    core = group.core(1)
    claim, proposal = core.log.prepared_claims[1], core.log.slot(1).proposal
    of_backups = tuple(core.log.slot(1).prepares[sender].frame for sender in (1, 2))
    assert admission.has_certificate(core, claim)
    assert not admission.has_certificate(core, replace(claim, certificate=(proposal, *of_backups)))
    assert not admission.has_certificate(core, replace(claim, certificate=(of_backups[0], *of_backups)))


@BOTH_RULES
def test_early_3_the_first_proposal_of_a_view_waits_for_a_record(rules) -> None:
    group = Group(4, EARLY, rules=rules)
    recorder = Recorder(group)
    session = group.open_session()
    step_down(group, 0)
    for timestamp in (1, 2):
        group.submit(group.request((b"add 1",), session, timestamp), 1)
    for number in (0, 1):
        own = [effect for effect in recorder.effects[number] if isinstance(effect, Broadcast | Persist)]
        steps = [kind for kind in kinds(own) if kind in ("ProposingRecord", "PrePrepare")]
        assert steps == ["ProposingRecord"] + ["PrePrepare"] * (len(steps) - 1)
        assert len(steps) > 1
        assert ProposingRecord(number, False) in group.records[number]


@BOTH_RULES
def test_early_3_a_primary_that_crashed_proposes_no_more_in_its_view(rules) -> None:
    group = Group(4, EARLY, rules=rules)
    session = group.open_session()
    lose_proposal(group, group.request((b"add 1",), session, 1), 3)
    group.replicas[0] = rules(0, group.configuration, group.services[0], group.authenticators[0], group.records[0])
    effects = turn_of_primary(group, group.request((), 0, 1, client=1))
    assert "PrePrepare" not in kinds(effects)
    assert "ViewChange" in kinds(effects)


def test_early_3_it_hands_over_with_the_checkpoints_of_its_log() -> None:
    group = Group(4, EARLY)
    session = group.open_session()
    group.reaches = lambda sender, receiver, message: not isinstance(message, Checkpoint)
    for timestamp in range(1, 5):
        group.submit(group.request((b"add 1",), session, timestamp), 0)
    group.restart(0)
    group.advance(10)
    own = next(one for sender, one in group.sent if sender == 0 and isinstance(one, ViewChange))
    assert [claim.sequence_number for claim in own.checkpoints] == [0, 4]


@BOTH_RULES
def test_early_3_a_primary_that_stopped_cleanly_goes_on_until_it_crashes(rules) -> None:
    group = Group(4, EARLY, rules=rules)
    session = group.open_session()
    group.perform(0, group.replicas[0].stop())
    group.restart(0)
    group.submit(group.request((b"add 1",), session, 1), 0)
    assert is_in_view(group, 0)
    assert total_of(group.services[3]) == 1
    group.restart(0)
    group.perform(0, group.replicas[0].stop())  # that says nothing of the process before
    group.restart(0)
    group.advance(10)
    assert is_in_view(group, 1)


def test_a_running_cluster_switches_at_a_border_and_back() -> None:
    scene = Scene(*(MemberChange(at, settings={"early_proposals": on}) for at, on in ((20_000, True), (30_000, False))))
    assert scene.finish().number == 2
    of_primaries = {at for _, at, one in scene.said if isinstance(one, Prepare) and one.replica == one.view % 4}
    assert of_primaries == {1}


FIRST = configuration_of(4)
KEYS = [member.public_key for member in FIRST.replicas]


@pytest.mark.parametrize(("state_format", "outcome"), [(3, Refused), (4, Accepted)])
def test_the_setting_is_unknown_while_older_replicas_may_take_part(state_format: int, outcome: type) -> None:
    step = next_step(FIRST, FIRST.settings, DesiredChange(settings={"early_proposals": True}), KEYS)
    assert isinstance(Members(FIRST).begin(encode_members(step), 5, lambda key: False, state_format), outcome)


def test_older_versions_never_see_the_setting_while_it_is_off() -> None:
    first = replace(FIRST, state_format=3)
    step = encode_members(next_step(first, first.settings, DesiredChange(settings={"clock_skew_ms": 6000}), KEYS))
    second = first.after(Transition(step, 256, bytes(32)))
    for written in (step, second.founded_with, second.as_json(), render_configuration(second).encode()):
        assert b"early_proposals" not in written


@pytest.mark.parametrize("durability", ["sync", "async", "memory"])
def test_new_clusters_propose_early_where_votes_wait_for_syncs(durability) -> None:
    assert new_settings(durability=durability).early_proposals is (durability == "sync")
