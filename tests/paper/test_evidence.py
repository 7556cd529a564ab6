"""PROOF-4 to PROOF-6: what accuses a key, what never does, and what is only observed."""

import asyncio
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from quorate import InvalidProof
from quorate.auth.fingerprint import fingerprint
from quorate.auth.newcomer import authenticator_of
from quorate.client.audit import Audit
from quorate.config import Settings
from quorate.core.new_view import compute_new_view
from quorate.core.quorum import quorums_of
from quorate.folders.creation import create_cluster
from quorate.folders.folder import load_replica
from quorate.lab.sim.random_plans import draw_plan
from quorate.lab.sim.world import World
from quorate.messages.codec import decode_envelope, encode_envelope
from quorate.messages.proofs import PIECE_BYTES
from quorate.messages.protocol import Checkpoint, NewConfiguration, NewView, Outcome, PrePrepare, Reply, Request
from quorate.messages.report import Disk
from quorate.monitor import suspects
from quorate.monitor.answers import Replica
from quorate.monitor.replica_metrics import ReplicaMetrics
from quorate.net.handshake import Peer
from quorate.proofs import observations
from quorate.proofs.detector import VIEWS_KEPT, OffenceDetector
from quorate.proofs.evidence import Offence, verify
from quorate.proofs.store import EvidenceStore
from quorate.runtime.assembly import Assembly
from support.core.group import configuration_of, key_pair
from support.proofs import START, evidence_of, sealed, view_change, with_members

FIRST = configuration_of(4)
LATER = with_members(FIRST, 1, 2, 3, 4)
PREPARED = [view_change(replica, prepared=(1, 2)) for replica in range(4)]
A, B = b"a" * 32, b"b" * 32


def new_view(inner=PREPARED[:3], window=256, configuration=FIRST, **changes):
    choice = compute_new_view(inner, quorums_of(4), window)
    return replace(NewView(1, tuple(sealed(configuration, one) for one in inner), *choice, 1, 0), **changes)


RIGHT = new_view()


@pytest.mark.parametrize(
    ("messages", "offence"),
    [
        ([view_change(1), PREPARED[1]], Offence.TWO_VIEW_CHANGES),
        ([RIGHT, new_view(PREPARED[1:])], Offence.TWO_NEW_VIEWS),
        ([replace(PREPARED[1], view=0)], Offence.IMPOSSIBLE_VIEW_CHANGE),
        ([replace(PREPARED[1], checkpoints=())], Offence.IMPOSSIBLE_VIEW_CHANGE),
        ([new_view(chosen=RIGHT.chosen[:1])], Offence.WRONG_NEW_VIEW),
        ([new_view(checkpoint=replace(START, digest=A))], Offence.WRONG_NEW_VIEW),
        ([new_view(view_changes=RIGHT.view_changes[:2])], Offence.WRONG_NEW_VIEW),
        ([new_view(view_changes=RIGHT.view_changes[:1] * 3)], Offence.WRONG_NEW_VIEW),
        ([new_view(configuration=LATER)], Offence.WRONG_NEW_VIEW),
        ([new_view(view=5)], Offence.WRONG_NEW_VIEW),
        ([NewConfiguration(A, 1, 0), NewConfiguration(B, 1, 0)], Offence.TWO_CONFIGURATIONS),
    ],
)
def test_proof_4_a_detector_finds_each_offence_and_keys_of_any_time_verify_it(messages, offence):
    detector = OffenceDetector(FIRST)
    [found] = [one for message in messages for one in detector.see(message, sealed(FIRST, message))]
    for trusted in (FIRST, with_members(LATER, 5, 6, 7, 8)):
        proved = verify(found.to_bytes(), trusted)
        assert (proved.charge.offence, proved.key) == (offence, FIRST.replicas[1].public_key)


@pytest.mark.parametrize(
    "messages",
    [
        [RIGHT],
        [new_view(window=2)],
        [new_view(epoch=9)],
        [PREPARED[1]],
        [PREPARED[1], PREPARED[1]],
        [PREPARED[1], sealed(FIRST, PREPARED[1], (b"beside it",))],
        [PREPARED[1], view_change(2)],
        [PREPARED[1], view_change(1, view=2)],
        [PREPARED[1], view_change(1, epoch=9)],
        [PREPARED[1], sealed(LATER, view_change(1))],
        [PREPARED[1], sealed(replace(FIRST, incarnation="33" * 16), view_change(1))],
        [PREPARED[1], RIGHT],
        [Checkpoint(128, A, 1, 0), Checkpoint(128, B, 1, 0)],
        [PrePrepare(0, 1, A, 0), PrePrepare(0, 1, B, 0)],
        [NewConfiguration(A, 1, 0), NewConfiguration(A, 1, 9)],
        [NewConfiguration(A, 1, 0), NewConfiguration(B, 2, 0)],
    ],
)
def test_proof_4_what_a_correct_replica_signs_accuses_nobody(messages):
    with pytest.raises(InvalidProof):
        verify(evidence_of(FIRST, *messages), FIRST)


def test_proof_4_a_correct_new_view_is_not_judged_among_other_members():
    """Seven replicas go back to four in a restore. A file claims that the new incarnation has the seven."""
    seven = configuration_of(7)
    restored = replace(FIRST, incarnation="33" * 16)
    message = sealed(restored, new_view(configuration=restored))
    framed = evidence_of(replace(seven, incarnation=restored.incarnation), message)
    for anchor in (seven, fingerprint(seven), restored):
        with pytest.raises(InvalidProof):
            verify(framed, anchor)


def test_proof_4_the_judge_objects_to_evidence_against_a_correct_replica():
    world = World(draw_plan(1, "calm"))
    for message in (view_change(1), PREPARED[1]):
        world.see_signed(0, message, world.replicas[1].authenticator.seal(message))
    assert [verdict.rule for verdict in world.run().verdicts] == ["no false evidence"]


def test_proof_5_a_view_change_inside_a_new_view_is_compared_too():
    detector = OffenceDetector(FIRST)
    assert detector.see(view_change(2), sealed(FIRST, view_change(2))) == []
    [found] = detector.see(RIGHT, sealed(FIRST, RIGHT))
    assert found.charge[:2] == (Offence.TWO_VIEW_CHANGES, 2)


def test_proof_5_a_flood_leaves_one_piece_and_a_few_frames(tmp_path):
    detector, store = OffenceDetector(FIRST), EvidenceStore(tmp_path, FIRST)
    flood = [view_change(3, view, prepared) for view in range(1, 20) for prepared in ((), (1,))]
    [found] = [one for message in flood for one in detector.see(message, sealed(FIRST, message))]
    assert [len(frames) for frames in detector._frames.values()] == [VIEWS_KEPT]
    assert [store.keep(found), store.keep(found)] == [True, False]
    assert [store.verified(name).frames for name in store.names()] == [found.frames]
    assert EvidenceStore(tmp_path, replace(FIRST, incarnation="33" * 16)).names() == []


def test_proof_5_only_listed_evidence_is_served(tmp_path):
    (tmp_path / "evidence").mkdir()
    (tmp_path / "other.json").write_text("{}")
    assert EvidenceStore(tmp_path, FIRST).piece("../other", 0) == b""


def test_proof_5_false_claims_of_evidence_count_for_nothing(tmp_path):
    files = {0: evidence_of(FIRST, view_change(3), PREPARED[3]), 3: evidence_of(FIRST, PREPARED[0])}
    names = {0: verify(files[0], FIRST).name, 3: "made-up"}

    async def fetch(replica, question):
        return files[replica].ljust(PIECE_BYTES + 1)[question.offset :][:PIECE_BYTES]

    client = SimpleNamespace(configuration=FIRST, inspections=SimpleNamespace(client_id=A, fetch=fetch))
    answers = [Replica(id=at, name="", evidence=[names[at]] if at in names else []) for at in range(4)]
    gathered = asyncio.run(suspects.gather(client, tmp_path, answers, 10))
    assert ([one.charge.replica for one in gathered.evidence], gathered.unproved) == ([3], [3])


@pytest.mark.parametrize(("link_of", "is_refused"), [(1, True), (3, False)])
def test_proof_6_a_liar_cannot_spoil_a_correct_replicas_messages_for_it(tmp_path, link_of, is_refused):
    """Replica 1's CHECKPOINT comes with something beside it, by its own link or by that of replica 3."""
    assembly, [_, sender, *_] = assembled(tmp_path)
    frame = sender.seal(Checkpoint(128, A, 1, 0), (b"beside it",))
    for _ in range(observations.OBJECTIONS_USUAL + 1):
        assembly.node._take_frame(link(link_of), frame, assembly.node._clock.now(), 0)
    report = assembly.inspector.report()
    assert sum(report.incidents.values()) > observations.OBJECTIONS_USUAL
    metrics = ReplicaMetrics(assembly.folder.configuration, 0, SimpleNamespace(ask=lambda: report, standstill=0), Disk)
    [samples] = [metric.samples for metric in metrics.collect() if metric.name == "quorate_peer_refused"]
    assert {one.labels["peer"]: one.value for one in samples} == {"1": is_refused, "2": 0, "3": 0}


def test_proof_6_a_liar_cannot_have_a_correct_replica_pass_on_wrong_macs(tmp_path):
    """They may hold at replica 1 alone."""
    assembly, [*_, liar] = assembled(tmp_path)
    proposal = decode_envelope(liar.seal(PrePrepare(3, 1, A, 3)))
    request = decode_envelope(liar.seal(Request(key_pair(200).public_key, 1, 1, (b"x",))))
    for envelope in (proposal, request) * (observations.REFUSALS_USUAL + 1):
        assembly.node._take_frame(link(1), encode_envelope(replace(envelope, authentication=bytes(64))), 0, 0)
    report = assembly.inspector.report()
    assert [refused.count for refused in report.refused] == [observations.REFUSALS_USUAL + 1] * 2
    assert not observations.refuses(report, 1, False)


def assembled(folder):
    """Replica 0, and the authenticators of all."""
    settings = Settings(durability="memory", request_authentication="mac")
    cluster = create_cluster(folder / "cluster", [("127.0.0.1", 7100 + at) for at in range(4)], "counter", settings)
    folders = [load_replica(cluster.replica(at)) for at in range(4)]
    return Assembly(folders[0]), [authenticator_of(one.key_pair, one.configuration) for one in folders]


def link(replica):
    return SimpleNamespace(peer=Peer(public_key=b"", replica_id=replica, name=f"replica {replica}"), is_compiled=False)


@pytest.mark.parametrize(
    ("sayers", "key", "corroborated"), [(1, "own", []), (2, "other", [False]), (2, "own", [True])], ids=str
)
def test_proof_6_one_liar_cannot_corroborate_an_observation(sayers, key, corroborated):
    said = {"objections": {"3": 99}, "complaints": {"3": {key: 99}}}
    replicas = [Replica(id=at, name="", **(said if at < sayers else {})) for at in range(4)]
    assert [one.is_corroborated for one in suspects.outvoted(replicas, "own")] == corroborated
    assert [one[:2] for one in suspects.refused(replicas)] == [(3, sayers > 1)]


def test_proof_6_observations_are_bounded_and_forgotten():
    seen = observations.Observations(4)
    for client in range(100):
        seen.hear_complaint(bytes([client]), 3, 0)
        seen.hear_complaint(bytes([client]), 4 + client, 0)
    seen.object_to(2, 5)
    assert {peer: len(clients) for peer, clients in seen.complaints(0).items()} == {"3": observations.CLIENTS_MAX}
    assert (seen.complaints(observations.REMEMBERED), seen.objections(observations.REMEMBERED)) == ({}, {"2": 1})


@pytest.mark.parametrize(
    ("others_are_tentative", "dissent", "outvoted"),
    [
        (True, {}, {3: 1}),
        (False, {"is_tentative": False}, {3: 1}),
        (False, {}, {}),
        (True, {"view": 0}, {}),
        (True, {"outcome": Outcome.SESSION_CLOSED}, {}),
    ],
    ids=["same view", "final", "may be undone", "earlier view", "other outcome"],
)
def test_proof_6_a_reply_is_outvoted_only_if_no_correct_replica_sends_it(others_are_tentative, dissent, outvoted):
    audit = Audit(4, 0)
    audit.begin(7, 1, 0)
    replies = [Reply(1, A, 7, 1, Outcome.EXECUTED, (b"5",), at, others_are_tentative) for at in range(3)]
    wrong = replace(Reply(1, A, 7, 1, Outcome.EXECUTED, (b"6",), 3, True), **dissent)
    for reply in filter(audit.awaits, [*replies, wrong, wrong]):
        audit.receive(reply)
    assert audit.counts == outvoted
