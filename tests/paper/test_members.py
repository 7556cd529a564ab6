"""Changes of members, in scripted worlds. A docstring names the failure of another system that its test plays."""

from itertools import product

import pytest
from msgspec.structs import asdict, replace

from quorate import native
from quorate.auth.authenticator import ClientAuthenticator
from quorate.auth.chain import follow
from quorate.auth.newcomer import authenticator_of
from quorate.client.changes import LIVE_RANGES, DesiredChange, all_steps, check_proposed, next_step
from quorate.config import Member
from quorate.core.members import Members, border_after
from quorate.core.reconfiguration import due_transition
from quorate.core.state import Mode
from quorate.errors import AuthenticationFailed, ConfigurationError
from quorate.folders.folder import ReplicaFolder, ReplicaSettings, render_configuration
from quorate.folders.member_folders import enter
from quorate.lab.sim.changing_world import world_of
from quorate.lab.sim.plan import MemberChange
from quorate.lab.sim.random_plans import draw_plan
from quorate.messages.access import Accepted, Refused
from quorate.messages.members import Transition, decode_members, encode_members
from quorate.messages.protocol import Checkpoint, Commit, NewConfiguration, Reply, Request
from quorate.messages.reads import Read, ReadReply
from support.core.group import configuration_of, key_pair
from support.core.scene import Scene
from support.plans import in_papers_form
from support.samples import long_except

FIRST = configuration_of(4)
KEYS = [member.public_key for member in FIRST.replicas]
NEWCOMER = 5
"""The address of the first one: four replicas and a client come before it."""
REPLACE_3 = MemberChange(20_000, 1, (3,))


def stranger(number):
    return Member("127.0.0.1", number, key_pair(number).public_key.hex(), f"new-{number}")


def test_member_1_the_digest_covers_the_change_and_a_restart_keeps_it():
    scene = Scene(REPLACE_3)
    scene.cut(NEWCOMER)
    scene.until(lambda: scene.core(0).tables.members.change and scene.core(0).log.low_watermark > 20)
    snapshot = scene.core(0).tables.snapshot()
    assert snapshot.digest() != replace(snapshot, members=b"").digest()
    scene.node(0).crash()
    scene.node(0).start()
    assert scene.core(0).tables.members.change is not None


def test_member_2_a_newcomer_holds_nobody_up_and_stays_one_over_a_restart():
    """etcd 21694: an update forgot that a member was a learner."""
    scene = Scene(REPLACE_3)
    scene.cut(NEWCOMER)
    scene.wait(1)
    assert (scene.core(0).log.border, scene.latest.number) == (None, 0)
    assert scene.core(0).last_executed > 20
    scene.node(NEWCOMER).crash()
    scene.node(NEWCOMER).start()
    assert scene.core(NEWCOMER).mode is Mode.LEARNING
    scene.mend()
    assert scene.finish().number == 1
    assert scene.votes_of(NEWCOMER, 0) == []


@pytest.mark.parametrize("distance", [0, 40_000, 150_000])
def test_member_2_a_newcomer_catches_up_though_checkpoints_pass_before_it_can_ask_for_them(distance):
    class Far(Scene):
        def _arrivals(self, sender, receiver, frame):
            longer = distance if NEWCOMER in (sender, receiver) else 0
            return [arrival + longer for arrival in super()._arrivals(sender, receiver, frame)]

    scene = Far(REPLACE_3, requests=10_000, status_interval_ms=100)
    scene.until(lambda: scene.latest.number == 1, seconds=10)


def test_member_2_newcomers_that_are_ready_at_different_times_join_with_the_longest_status_interval():
    scene = Scene(MemberChange(20_000, 2, ()), status_interval_ms=LIVE_RANGES["status_interval_ms"][1])
    scene.cut(NEWCOMER)
    scene.wait(55)
    scene.mend()
    scene.until(lambda: scene.latest.number == 1, seconds=60)


GOOD = next_step(FIRST, FIRST.settings, DesiredChange((KEYS[3],), (stranger(9),)), KEYS)


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"number": 2}, "does not follow"),
        ({"previous": bytes(32)}, "does not follow"),
        ({"replicas": (*GOOD.replicas[:3], GOOD.replicas[0])}, "share a key"),
        ({"replicas": (*GOOD.replicas[:3], stranger(200))}, "a client's before"),
        ({"replicas": (*GOOD.replicas[:2], stranger(8), stranger(9))}, "at most 1 can leave"),
        ({"view": 3}, "has to be a replica that stays"),
        ({"view": 4}, "has to be a replica that stays"),
        ({"settings": {"nonsense": 1}}, "a setting is unknown"),
        ({"settings": {"batch_bytes_max": 1024}}, "at least request_bytes_max"),
        ({"settings": {"checkpoint_interval": 127}}, "too few factors"),
    ],
)
def test_member_3_a_change_is_refused(fields, reason):
    """CCF 1852: a new node led first."""
    table, clients = Members(FIRST), {grant.public_key for grant in FIRST.grants()}
    result = table.begin(encode_members(replace(GOOD, **fields)), 5, clients.__contains__, 4)
    assert isinstance(result, Refused)
    assert reason in result.reason
    assert table.encode() == b""


def test_member_3_there_is_one_change_at_a_time_and_a_fixed_border_stays():
    table, settled = Members(FIRST), encode_members(replace(GOOD, replicas=FIRST.replicas[:1] + GOOD.replicas[1:3]))
    assert [table.begin(encode_members(GOOD), at, lambda key: False, 4) for at in (5, 6)] == [Accepted(5)] * 2
    assert isinstance(table.begin(settled, 7, lambda key: False, 4), Refused)
    assert (table.cancel(5, 8), table.begin(settled, 9, lambda key: False, 4)) == (Accepted(8), Accepted(9))
    assert isinstance(table.cancel(9, 10), Refused)


@pytest.mark.parametrize(
    ("count", "working", "wish"),
    [
        (3, KEYS[:2], DesiredChange((KEYS[0],))),
        (4, KEYS[:3], DesiredChange(moving=(replace(FIRST.replicas[0], port=1, name="replica-0"),))),
        (1, KEYS[:1], DesiredChange(moving=(replace(FIRST.replicas[0], port=1, name="replica-0"),))),
    ],
    ids=["remove", "move", "move the only one"],
)
def test_a_change_that_would_stop_the_cluster_is_refused_also_when_it_is_approved(count, working, wish):
    cluster = configuration_of(count)
    with pytest.raises(ConfigurationError, match="the cluster would stop"):
        next_step(cluster, cluster.settings, wish, working)
    if count > 1:
        proposed = next_step(cluster, cluster.settings, wish, KEYS[:count])
        with pytest.raises(ConfigurationError, match="the cluster would stop"):
            check_proposed(cluster, cluster.settings, proposed, working)


def test_many_replicas_leave_in_steps():
    seven = configuration_of(7)
    keys = [member.public_key for member in seven.replicas]
    assert [len(step.replicas) for step in all_steps(seven, seven.settings, DesiredChange(tuple(keys[4:])), keys)] == [
        5,
        4,
    ]


@pytest.mark.parametrize("name", [name for name, value in asdict(FIRST.settings).items() if type(value) is int])
def test_no_setting_takes_a_value_after_which_it_could_not_be_changed_back(name):
    for value in (10**18, 10**30, *([LIVE_RANGES[name][0] - 1] if name in LIVE_RANGES else [])):
        with pytest.raises(ConfigurationError, match=name):
            next_step(FIRST, FIRST.settings, DesiredChange(settings={name: value}), KEYS)


@pytest.mark.parametrize("rules", ["python", "compiled"] if native.is_used else ["python"])
def test_exec_3_after_a_change_an_empty_request_takes_the_place_of_the_whole(rules):
    scene = Scene(MemberChange(20_000, settings={"request_bytes_max": 65536}), rules=rules)
    scene.until(lambda: all(scene.core(at).configuration.number for at in range(4)))
    scene.until(lambda: not scene.core(0).is_changing_members and scene.clients[0].is_done)
    client = scene.clients[0].authenticator
    session, timestamp = scene.clients[0]._answered
    for operations in ((), (b"whole",)):
        scene.said.clear()
        frame = client.seal(Request(client.client_id, session, timestamp + 1, operations), True)
        for replica in range(4):
            scene.transmit(scene.clients[0].address, replica, frame)
        scene.wait(0.1)
        assert {at: one.results for at, _, one in scene.said if isinstance(one, Reply)} == dict.fromkeys(range(4), ())


def test_member_4_no_window_of_a_replica_that_lags_reaches_beyond_the_border():
    for executed, old, new in product(range(1, 40), (1, 2, 3, 8), (1, 4, 6)):
        border = border_after(executed, old, new)
        assert border % old == border % new == 0
        assert all(stable + 2 * old <= border for stable in range(0, executed, old))


def test_member_4_nothing_is_ordered_above_the_border_while_the_change_waits():
    """Diem 897: without empty blocks until the change commits, there were double spends."""
    scene = Scene(REPLACE_3, requests=300)
    scene.reaches = lambda sender, receiver, message: not isinstance(message, NewConfiguration)
    scene.until(lambda: scene.core(0).last_executed >= (scene.core(0).log.border or 10**9))
    scene.wait(0.3)
    assert max(vote.sequence_number for at in range(4) for vote in scene.votes_of(at, 0)) == scene.core(0).log.border
    assert scene.core(0).view == 0
    scene.mend()
    scene.finish()


def test_member_4_a_primary_that_dies_before_the_border_is_replaced():
    """BFT-SMaRt: the removal of the leader had a shortened timer. SmartBFT 420: the next leader was a dead one."""
    scene = Scene(MemberChange(20_000, 1, (0,)))
    scene.until(lambda: scene.core(1).log.border)
    scene.cut(0)
    assert scene.finish().replicas[0].name == f"newcomer-{NEWCOMER}"


def test_member_5_nothing_signed_in_one_configuration_counts_in_the_next():
    """concord-bft 1863: CHECKPOINTs of the epoch before counted."""
    scene = Scene(MemberChange(20_000, settings={"clock_skew_ms": 1234}))
    first, keys = scene.latest, scene._keys
    second = scene.finish()
    for message in (Checkpoint(400, bytes(32), 0, 0), Commit(0, 400, bytes(32), 0)):
        frame = authenticator_of(keys[0], first).seal(message)
        assert authenticator_of(keys[1], first).open(frame).message == message
        with pytest.raises(AuthenticationFailed):
            authenticator_of(keys[1], second).open(frame)


def test_member_6_the_last_f_need_not_see_the_border_stable():
    """concord-bft 912: the last f never reached the wedge point, as no checkpoint came after it."""
    scene = Scene(REPLACE_3)
    scene.until(lambda: scene.core(2).log.border)
    border = scene.core(2).log.border

    def reaches(sender, receiver, message):
        return not (receiver == 2 and isinstance(message, Checkpoint) and message.sequence_number == border)

    scene.reaches = reaches
    scene.finish()
    assert not any(sender == 2 and isinstance(one, NewConfiguration) for sender, _, one in scene.said)
    assert scene.votes_of(2, 1)


def test_member_7_a_client_follows_only_what_a_quorum_of_the_old_members_has_signed():
    """Tendermint 1313, Fabric 5024: whose signatures count on a change. BFT-SMaRt 69: files were copied by hand."""
    scene = Scene(*(MemberChange(20_000, 1, (at,)) for at in range(4)))
    first = scene.latest
    last = scene.finish()
    assert {one.public_key for one in first.replicas}.isdisjoint(one.public_key for one in last.replicas)
    assert follow(first, last.chain).identity() == last.identity()
    assert follow(last, last.chain[:1]) is last
    real, later = (decode_members(one, Transition) for one in last.chain[:2])
    one, two, _ = real.certificate
    for forged in (
        replace(real, certificate=(one, two)),
        replace(real, certificate=(one, two, two)),
        replace(real, certificate=later.certificate),
        replace(real, checkpoint=bytes(32)),
        replace(real, border=real.border + 4),
        later,
    ):
        assert follow(first, (encode_members(forged), *last.chain[1:])) is first


def test_member_7_a_transition_counts_whatever_recoveries_its_reader_knows_of():
    """Replica 3 signs with the epoch before its recovery. A replica that has missed the recovery would follow, and sign
    no more. So the others have to follow too."""
    scene = Scene(MemberChange(1_000_000, settings={"clock_skew_ms": 1234}), requests=5)
    scene.wait(0.1)
    scene.node(3).recover(is_clean=False)
    scene.until(lambda: scene.core(3).mode is Mode.NORMAL)
    scene.reaches = lambda sender, receiver, message: not isinstance(message, NewConfiguration)
    scene.until(lambda: due_transition(scene.core(0)))
    first, transition = scene.latest, due_transition(scene.core(0))
    assert scene.core(0).tables.recoveries.epoch_of(3) > 0
    frames = [
        authenticator_of(scene._keys[at], first).seal(NewConfiguration(transition.digest(), at, 0)) for at in (1, 2, 3)
    ]
    scene._hear_of(0, first.after(replace(transition, certificate=tuple(frames))))
    scene.until(lambda: all(scene.configurations[at].number for at in range(4)))


def test_member_8_the_new_core_has_the_new_f_and_a_promotion_survives_a_restart():
    """BFT-SMaRt 118: f stayed as it was. etcd 19557: a promotion was not persisted."""
    scene = Scene(MemberChange(20_000, 3))
    scene.until(lambda: scene.votes_of(NEWCOMER, 1))
    scene.node(NEWCOMER).crash()
    scene.node(NEWCOMER).start()
    assert not scene.core(NEWCOMER).succession.has_lost_votes
    border = scene.finish().transition.border
    assert {(core.mode, core.quorums.faults) for core in map(scene.core, scene.honest)} == {(Mode.NORMAL, 2)}
    assert min(vote.sequence_number for at in scene.honest for vote in scene.votes_of(at, 1)) == border + 1


def test_member_9_a_replica_that_slept_through_a_change_fetches_the_state_and_votes_in_the_new_configuration():
    """Diem 6094: a node that had synced went on in the old epoch."""
    scene = Scene(REPLACE_3, requests=100)
    scene.cut(1)
    scene.until(lambda: scene.core(0).tables.members.number == 1 and scene.core(0).log.low_watermark > 60)
    scene.mend()
    scene.until(lambda: scene.core(1).mode is Mode.JOINING)
    assert scene.votes_of(1, 1) == []
    scene.finish()
    assert (scene.core(1).mode, scene.core(1).tables.members.number) == (Mode.NORMAL, 1)


def test_member_10_replicas_at_the_border_answer_no_read():
    scene = Scene(REPLACE_3)
    client = ClientAuthenticator(scene._keys[4], scene.latest)
    scene.reaches = lambda sender, receiver, message: not isinstance(message, NewConfiguration)

    def results(nonce):
        for replica in range(4):
            scene.transmit(4, replica, client.seal_read(Read(client.client_id, nonce, (b"read x",))))
        scene.wait(0.015)
        replies = [one for _, _, one in scene.said if isinstance(one, ReadReply) and one.nonce == nonce]
        return [answer.result for reply in replies for answer in reply.answers if answer is not None]

    assert results(10**9)
    scene.until(lambda: all(scene.core(at).is_at_border for at in range(4)))
    assert results(10**9 + 1) == []


def test_member_11_a_copy_of_a_newcomers_folder_recovers_before_it_votes():
    scene = Scene(REPLACE_3, requests=100)
    before = scene.latest
    scene.until(lambda: scene.votes_of(NEWCOMER, 1))
    node = scene.node(NEWCOMER)
    node.crash()
    node.lose_votes()
    node.has_lost_votes, scene.configurations[NEWCOMER] = False, before
    node.start()
    scene.until(lambda: scene.core(NEWCOMER).mode not in (Mode.LEARNING, Mode.ENDED, Mode.JOINING))
    assert scene.core(NEWCOMER).mode is Mode.RECOVERING
    scene.finish()


def test_member_11_newcomers_that_have_waited_through_another_change_have_lost_no_votes():
    """If several joined as recovering replicas, no quorum would be left to recover them."""

    class Early(Scene):
        def _newcomer(self):
            latest, self.latest = self.latest, self._cluster.configuration
            member = super()._newcomer()
            self.latest = latest
            return member

    scene = Early(MemberChange(20_000, 0, (), {"clock_skew_ms": 6000}), MemberChange(30_000, 3, ()))
    scene.until(lambda: scene.latest.number == 2)
    assert not any(scene.core(NEWCOMER + at).succession.has_lost_votes for at in range(3))
    scene.finish()


@pytest.mark.parametrize("is_clean", [False, True])
def test_member_11_a_newcomer_that_would_have_to_recover_is_not_ready(is_clean):
    scene = Scene(REPLACE_3)
    scene.cut(NEWCOMER)
    scene.wait(0.1)
    scene.node(NEWCOMER).recover(is_clean=is_clean)
    scene.mend()
    scene.wait(2)
    assert scene.core(NEWCOMER).last_executed > 0
    assert (scene.core(0).log.border, scene.latest.number) == (None, 0)


def test_member_11_a_new_configuration_ends_no_recovery():
    """The replica had voted in the new configuration, and comes back with the old `cluster.toml` and no disk."""
    scene = Scene(REPLACE_3, requests=100)
    before = scene.latest
    scene.until(lambda: scene.votes_of(1, 1))
    scene.node(1).crash()
    scene.configurations[1] = before
    scene.node(1).recover(is_clean=True)
    scene.until(lambda: scene.configurations[1].number and scene.core(1).mode is not Mode.JOINING)
    assert scene.core(1).mode is Mode.RECOVERING
    scene.finish()


@pytest.mark.parametrize(("address", "has_old_file"), list(product((1, NEWCOMER), (False, True))))
def test_member_11_a_replica_that_has_lost_its_session_keys_can_fetch_the_state(address, has_old_file):
    """The others use the keys of its first recovery, and the second disk took the record of them along."""
    scene = Scene(REPLACE_3, requests=100, recovery_pause_ms=100)
    before = scene.latest
    scene.until(lambda: scene.votes_of(NEWCOMER, 1))
    for _ in range(2):
        scene.node(address).crash()
        scene.node(address).lose_votes()
        scene.configurations[address] = before if has_old_file else scene.latest
        scene.node(address).start()
        scene.until(lambda: scene.core(address).mode is Mode.NORMAL)
    scene.finish()


def test_member_12_the_only_transition_is_not_lost_with_the_replica_that_leaves():
    """Replica 2 is faulty: it shows its signature to replica 3 alone, and says no more."""
    scene = Scene(REPLACE_3)
    scene.reaches = lambda sender, receiver, message: (
        message is not None and (receiver == 3 or not isinstance(message, NewConfiguration))
    )
    scene.until(lambda: scene.latest.number)
    scene.wait(0.5)
    assert [scene.configurations[at].number for at in range(4)] == [0, 0, 0, 1]
    scene.cut(2)
    scene.until(lambda: all(scene.configurations[at].number for at in (0, 1, NEWCOMER)), seconds=2)


def test_member_12_a_leaver_hands_out_a_transition_that_it_gets_late_from_a_faulty_replica():
    """Replica 2 alone collects the signatures. Later it shows the transition to replica 3, and says no more."""
    scene = Scene(REPLACE_3)
    scene.reaches = lambda sender, receiver, message: (
        message is not None and (receiver == 2 or not isinstance(message, NewConfiguration))
    )
    scene.until(lambda: scene.latest.number)
    scene._heal()  # the world now checks for its end, and must not give up on replica 3
    scene._hear_of(3, scene.latest)
    scene.wait(0.1)
    assert [scene.configurations[at].number for at in range(4)] == [0, 0, 1, 1]
    scene.cut(2)
    scene.until(lambda: all(scene.configurations[at].number for at in (0, 1, NEWCOMER)), seconds=2)


SEEDS = [(4, seed) for seed in range(40)] + [(7, seed) for seed in range(8)]


@pytest.mark.parametrize("world", long_except(SEEDS, SEEDS[:4]), ids=str)
def test_changes_beside_traitors_crashes_and_lost_disks_break_no_rule(world):
    replicas, seed = world
    assert list(world_of(draw_plan(seed, "members", replicas)).run().verdicts) == []


def test_a_large_result_is_not_lost_with_the_replicas_that_executed_it():
    """The client had the result, lacked a quorum for it, and dropped it at the border."""
    assert list(world_of(in_papers_form(draw_plan(58300294, "members")), events_max=300_000).run().verdicts) == []


def test_member_12_a_newcomer_that_has_slept_through_its_whole_membership_leaves(tmp_path):
    scene = Scene(MemberChange(20_000, 1, ()), MemberChange(30_000, 0, (4,)))
    first = scene.latest
    scene.until(lambda: scene.core(0).log.border)
    scene.cut(NEWCOMER)
    scene.until(lambda: scene.latest.number == 2, seconds=10)
    (tmp_path / "cluster.toml").write_text(render_configuration(first))
    (tmp_path / "member.toml").write_text(f'host = "a"\nport = 1\npublic_key = "{KEYS[0]}"\n')
    for key, has_left in ((key_pair(9), False), (scene._keys[NEWCOMER], True)):
        assert enter(ReplicaFolder(tmp_path, ReplicaSettings(), key, first), scene.latest).has_left is has_left


def test_a_world_ends_in_which_a_newcomer_is_removed_before_it_has_joined():
    assert list(world_of(in_papers_form(draw_plan(61000084, "members"))).run().verdicts) == []
