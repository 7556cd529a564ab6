"""PROOF-1 to PROOF-3: what replicas sign for a receipt, and what a client makes of it."""

import asyncio

import msgspec
import pytest
from msgspec.structs import replace

import quorate
from quorate.client.receipts import Receipts
from quorate.core.state import Mode
from quorate.messages.digests import NULL_DIGEST
from quorate.messages.proofs import Attest, Attestation, Declined
from quorate.messages.protocol import Chosen, Commit, Decided, Inspection, Prepare, PrePrepare, Request
from quorate.proofs import signer
from quorate.proofs.verification import verify
from support.core.compiled import BOTH_RULES
from support.core.group import Group, key_pair
from support.proofs import with_members


def is_vote_in_view_0(message):
    return isinstance(message, Prepare | Commit) and message.view == 0


class Office:
    """A group with its signers, after `add 5`."""

    def __init__(self, reaches=None, **options):
        group = self.group = Group(**options)
        self.session = group.open_session()
        group.reaches = reaches or group.reaches
        group.submit(group.request((b"add 5",), self.session, 1))
        self.client_id = group.clients[0].client_id
        self.enter(group.configuration)
        self.change = lambda replica, answer: answer

    def enter(self, configuration):
        replicas = enumerate(self.group.replicas)
        self.signers = [signer.ReceiptSigner(key_pair(at + 1), configuration, one) for at, one in replicas]

    def ask(self, replica=0, timestamp=1, session=None, nonce=1):
        question = Attest(self.client_id, nonce, session or self.session, timestamp)
        return self.signers[replica].ask("link", question, self.group.now)

    def send(self, replica, question):
        """In the place of the links."""
        answer = self.change(replica, self.signers[replica].ask("link", question, self.group.now))
        if answer is not None:
            self.receipts.receive(Inspection(question.nonce, msgspec.msgpack.encode(answer), replica))

    def collect(self, operation=b"add 5", last_signers=()):
        async def run():
            self.receipts = Receipts(self.group.configuration, None, self, None, None)
            self.receipts._last_signers = set(last_signers)
            return await self.receipts.collect(Request(self.client_id, self.session, 1, (operation,)), b"5", 0)

        return verify(asyncio.run(run()).to_bytes(), self.group.configuration)


@BOTH_RULES
def test_proof_1_a_tentative_execution_is_signed_once_it_commits(rules):
    office = Office(holds_commits=True, rules=rules)
    group = office.group
    assert all(group.core(one).tentative for one in range(4))
    assert [office.ask(one) for one in range(4)] == [None] * 4
    assert office.signers[0].settle(group.now) == []
    for one in range(4):
        group.settle(one)
    group.run()  # no time has passed: the questions have released the COMMITs
    [(asker, _, answer)] = office.signers[0].settle(group.now)
    assert (asker, answer.sequence_number, answer.time) == ("link", 2, group.core(0).tables.time)
    assert not office.signers[0].is_waiting


def test_proof_1_what_does_not_commit_is_never_signed():
    office = Office(reaches=lambda sender, receiver, message: not isinstance(message, Commit))
    assert office.ask() is None
    assert [answer for *_, answer in office.signers[0].settle(office.group.now + signer.PATIENCE)] == [Declined.LATER]


@BOTH_RULES
def test_proof_1_what_a_new_view_has_undone_is_never_signed(rules):
    """The request prepares at replica 3 alone. The next view gives its number to another batch."""
    office = Office(
        reaches=lambda sender, receiver, message: isinstance(message, PrePrepare) or receiver == 3, rules=rules
    )
    group = office.group
    assert office.ask(3) is None
    group.reaches = lambda sender, receiver, message: 3 not in (sender, receiver) and not is_vote_in_view_0(message)
    group.advance(5000)
    group.reaches = lambda sender, receiver, message: True
    group.advance(3000)
    assert "tentative-undone" in [trace.event for trace in group.traces[3]]
    assert group.replicas[3].last_executed >= 2
    assert [answer for *_, answer in office.signers[3].settle(group.now)] == [Declined.LATER]
    assert office.ask(3).time == office.ask(1).time


def test_proof_1_a_result_of_an_undone_chain_is_never_signed():
    """Its batch keeps its number and time, and the next view drops only the batch before it."""
    group = Group(4)
    sessions = [group.open_session(client, 1 + client) for client in range(2)]
    group.reaches = lambda sender, receiver, message: isinstance(message, PrePrepare) or receiver == 3
    for client, operation in enumerate((b"add 100", b"add 1")):
        group.wall += 1000
        group.submit(group.request((operation,), sessions[client], 1, client), 0)
    question = Attest(group.clients[1].client_id, 1, sessions[1], 1)
    found = group.replicas[3].look_up(question)
    chosen = Chosen(3, NULL_DIGEST), Chosen(4, group.core(3).log.slots[4].digest)
    for sender in (1, 2):
        group.say(sender, Decided(chosen, sender), 3)

    assert group.replicas[3].look_up(question)[:3] == found[:3]
    assert not group.replicas[3].stands(question, found)


def test_proof_1_only_the_last_request_of_an_open_session_is_signed():
    office = Office()
    assert isinstance(office.ask(), Attestation)
    assert office.ask(timestamp=2) == office.ask(session=99 * 1024) == Declined.LATER
    assert office.ask(timestamp=0) == office.ask(session=office.session + 1) == Declined.GONE
    assert Office(state_format=3).ask() == Declined.GONE


@pytest.mark.parametrize(
    ("field", "value"), [("mode", Mode.RECOVERING), ("mode", Mode.JOINING), ("transfer", object()), ("diverged_at", 0)]
)
def test_proof_1_a_replica_that_doubts_its_state_signs_nothing(field, value):
    office = Office()
    setattr(office.group.core(0), field, value)
    assert office.ask() == Declined.LATER


def test_proof_1_another_request_with_the_same_timestamp_gets_no_receipt():
    """It does get the first one's reply (REQ-2)."""
    with pytest.raises(quorate.NoReceipt):
        Office().collect(b"add 500")


def test_proof_1_a_restarted_replica_signs_the_same():
    office = Office()
    before = office.ask()
    office.group.restart(0)
    office.group.advance(500)
    office.enter(office.group.configuration)
    assert office.ask() == before


def test_proof_2_signatures_have_a_rate_limit():
    office = Office()
    answers = [office.ask() for _ in range(signer.QUESTIONS_BURST + 5)]
    assert answers.count(Declined.LATER) == 5
    office.group.now += 1_000_000 // signer.QUESTIONS_PER_SECOND
    assert [type(office.ask()), office.ask()] == [Attestation, Declined.LATER]


def test_proof_2_few_questions_wait(monkeypatch):
    monkeypatch.setattr(signer, "QUESTIONS_MAX", 2)
    office = Office(reaches=lambda sender, receiver, message: not isinstance(message, Commit))
    assert [office.ask(nonce=nonce) for nonce in range(3)] == [None, None, Declined.LATER]


@pytest.mark.parametrize(
    "lie",
    [
        lambda answer: None,
        lambda answer: Declined.GONE,
        lambda answer: "nonsense",
        lambda answer: replace(answer, time=answer.time + 1),
        lambda answer: replace(answer, signature=bytes(64)),
    ],
    ids=["silent", "gone", "nonsense", "time", "signature"],
)
def test_proof_3_f_liars_do_not_prevent_a_receipt(lie):
    office = Office()
    office.change = lambda replica, answer: lie(answer) if replica == 0 else answer
    proved = office.collect(last_signers=(0, 1, 2))
    assert (proved.call, proved.result) == ("add 5", "5")
    assert set(proved.signers) == {key_pair(number).public_key.hex() for number in (2, 3, 4)}


def test_proof_3_without_a_quorum_the_error_has_the_result():
    office = Office()
    office.change = lambda replica, true: Declined.GONE if replica < 2 else true
    with pytest.raises(quorate.NoReceipt, match=r"was executed.*session was closed") as raised:
        office.collect()
    assert raised.value.result == b"5"


def test_proof_3_at_a_border_the_next_configuration_signs():
    office = Office()
    following = with_members(office.group.configuration, 1, 2, 3, 4)

    def cross(replica, answer):
        if replica == 1:
            office.change = lambda replica, answer: answer
            office.enter(following)
            office.receipts.follow(following)
        return answer

    office.change = cross
    assert office.collect().configuration == 1
