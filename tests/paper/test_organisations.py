"""Organisations, auditors and permits, on the replicated tables."""

from itertools import count

import msgspec
import pytest
from msgspec.structs import replace

from quorate.core import access
from quorate.core.members import Members
from quorate.core.tables import ReplicatedTables, decode_snapshot, encode_snapshot
from quorate.messages import access as op
from quorate.messages.access import Accepted, AddClient, AssignOwner, Grant, Proposed, Refused, RevokeClient
from quorate.messages.approvals import PROPOSAL_SECONDS
from quorate.messages.protocol import Request
from support.core.group import configuration_of

A, B, C, D, NEW, OTHER = (bytes([letter]) * 32 for letter in b"abcdno")


class Cluster:
    """Reloads its tables from a checkpoint before each operation."""

    def __init__(self, *, has_owners=True, state_format=5):
        grants = [Grant(key, chr(key[0]), True, owner=chr(key[0]) * has_owners) for key in (A, B, C, D)]
        self.tables = ReplicatedTables(
            access.AccessTable(grants), 1, None, state_format, Members(configuration_of(4)), 3
        )
        self.tables.govern(None, is_multi_party=state_format >= 5)
        self.numbers = count(1)

    def ask(self, client, operation):
        self.tables.restore(decode_snapshot(encode_snapshot(self.tables.snapshot())))
        number, encoded = next(self.numbers), operation if type(operation) is bytes else op.encode_access(operation)
        verdict, _ = self.tables.change_access(Request(client, 0, number, (encoded,)), number, 1 << 20)
        return op.decode_result(verdict.results[0])

    def approve(self, operation):
        assert [type(self.ask(one, operation)) for one in (A, B, C)] == [Proposed, Proposed, Accepted]


def test_access_9_an_administrator_alone_changes_only_its_own_clients():
    cluster, shop = Cluster(), Grant(NEW, "shop", owner="d")
    assert cluster.ask(A, AddClient(shop)) == Proposed(1, 1, 3)
    assert isinstance(cluster.ask(D, AddClient(shop)), Accepted)
    assert cluster.ask(A, op.ListProposals(0)).rows == ()
    assert isinstance(cluster.ask(D, AddClient(Grant(OTHER, "stray"))), Proposed)
    assert isinstance(cluster.ask(A, AssignOwner((NEW,), "a")), Proposed)
    cluster.approve(RevokeClient(NEW))


def test_access_9_the_administrators_of_one_organisation_count_once():
    cluster = Cluster()
    assert "--owner" in cluster.ask(A, AddClient(Grant(NEW, "a-2", True))).reason
    cluster.approve(AddClient(Grant(NEW, "a-2", True, owner="a")))
    assert [cluster.ask(one, op.PermitVersion("v")).approvals for one in (A, NEW, B)] == [1, 1, 2]
    cluster.approve(RevokeClient(D))
    for deadlock in (RevokeClient(C), AssignOwner((C,), "a"), op.RequireApprovals(4, 60)):
        assert "as many organisations" in cluster.ask(A, deadlock).reason
    cluster.approve(RevokeClient(A))
    assert isinstance(cluster.ask(NEW, AddClient(Grant(OTHER, "shop", owner="a"))), Accepted)


@pytest.mark.parametrize("prefixes", [(), (b"p" * 512,) * 16], ids=["rows", "bytes"])
def test_access_9_one_organisation_fills_only_its_share(monkeypatch, prefixes):
    monkeypatch.setattr(access, "CLIENTS_MAX", 160)
    cluster = Cluster()
    grants = [Grant(b"%32d" % at, f"d-{at}", prefixes=prefixes, owner="d") for at in range(25)]
    assert sum(isinstance(cluster.ask(D, AddClient(one)), Accepted) for one in grants) == (8 if prefixes else 19)
    assert isinstance(cluster.ask(A, AddClient(Grant(NEW, "shop", owner="a"))), Accepted)


@pytest.mark.parametrize("owner", ["b", "c", "e"])
def test_access_9_taking_its_name_or_key_does_not_block_an_approved_client(owner):
    cluster, wanted = Cluster(), Grant(NEW, "partner", owner=owner)
    for squatter in (Grant(OTHER, "partner", owner="d"), Grant(NEW, "mine", owner="d")):
        assert isinstance(cluster.ask(D, AddClient(squatter)), Accepted)
    assert isinstance(cluster.ask(B, AddClient(replace(wanted, owner="b"))), Refused), "a clash proposes nothing"
    cluster.approve(AddClient(wanted))
    assert cluster.tables.access.grant(NEW) == wanted


def test_access_9_keys_of_format_4_keep_their_bytes_until_they_get_owners():
    cluster = Cluster(has_owners=False, state_format=4)
    spelled_out = msgspec.msgpack.encode(AddClient(Grant(NEW, "shop")))
    for newer in (AssignOwner((A,), "a"), op.PermitAction(A, "x"), AddClient(Grant(NEW, "x", owner="a")), spelled_out):
        assert cluster.ask(A, newer) == Refused(op.NO_OPERATION)
    cluster.approve(op.RaiseStateFormat(5))
    assert msgspec.msgpack.decode(cluster.tables.access.encode())[0] == [[A, "a", True, False, []], 0]
    assert msgspec.msgpack.decode(cluster.tables.approvals.encode())[0] == [3, PROPOSAL_SECONDS, ""]
    cluster.tables.govern(None, is_multi_party=True)
    cluster.approve(AddClient(Grant(NEW, "shop")))
    cluster.approve(AssignOwner((D, NEW), "d"))
    assert isinstance(cluster.ask(D, RevokeClient(NEW)), Accepted)


def test_access_12_one_proposal_revokes_the_keys_that_an_organisation_has_in_the_end():
    cluster, expel = Cluster(state_format=6), op.RevokeOwner("d")
    cluster.ask(D, AddClient(Grant(NEW, "shop", owner="d")))
    cluster.ask(D, op.PermitVersion("v"))
    assert [cluster.ask(one, expel).approvals for one in (A, B)] == [1, 2]
    cluster.ask(D, AddClient(Grant(OTHER, "late", is_read_only=True, owner="d", is_auditor=True)))
    assert not cluster.tables.access.revoked()

    done = cluster.ask(C, expel)

    assert cluster.ask(A, expel) == done, "a repetition proposes nothing"
    assert cluster.tables.access.revoked() == {D, NEW, OTHER}
    assert cluster.ask(A, op.ListProposals(0)).rows == ()
    entry = cluster.ask(A, op.ListAudit(0)).rows[-1]
    assert (entry.approvers, entry.action, entry.subject) == ((A, B, C), "revoke-owner", "d: d late shop")
    assert entry.sequence_number == done.sequence_number == cluster.tables.access.revoked_at(OTHER)


def test_access_12_enough_organisations_must_remain():
    cluster = Cluster(state_format=6)
    assert "no key belongs" in cluster.ask(A, op.RevokeOwner("e")).reason
    cluster.approve(op.RevokeOwner("d"))
    assert "as many organisations" in cluster.ask(A, op.RevokeOwner("c")).reason
    cluster.approve(op.RequireApprovals(1, 60))
    assert [type(cluster.ask(A, op.RevokeOwner(owner))) for owner in "bc"] == [Accepted, Accepted]
    assert "last administrator" in cluster.ask(A, op.RevokeOwner("a")).reason
    assert cluster.tables.access.administrators() == {A}


def test_access_12_is_no_operation_in_format_5():
    cluster = Cluster()
    assert cluster.ask(A, op.RevokeOwner("d")) == Refused(op.NO_OPERATION)
    cluster.approve(op.RaiseStateFormat(6))
    cluster.approve(op.RevokeOwner("d"))


def test_access_10_an_auditor_reads_the_tables_and_changes_nothing():
    cluster, auditor = Cluster(), Grant(NEW, "auditor", is_read_only=True, owner="a", is_auditor=True)
    assert isinstance(cluster.ask(A, AddClient(replace(auditor, is_read_only=False))), Refused)
    cluster.ask(A, AddClient(auditor))
    for change in (AddClient(Grant(OTHER, "x", owner="a")), RevokeClient(NEW), op.PermitVersion("v"), op.Withdraw(1)):
        assert "auditor changes nothing" in cluster.ask(NEW, change).reason
    lists = (op.ListClients(b""), op.ListAudit(0), op.ListProposals(0))
    assert [len(cluster.ask(NEW, one).rows) for one in lists] == [5, 1, 0]


def test_access_11_a_permit_is_for_one_use_by_one_client_and_expires():
    cluster = Cluster()
    cluster.approve(op.PermitAction(D, "FLUSHDB 1"))
    assert isinstance(cluster.ask(D, op.PermitAction(D, "FLUSHDB 1")), Accepted)
    use = cluster.tables.approvals.use_permit
    assert not any([use(A, "FLUSHDB 1", 0), use(D, "FLUSHDB 0", 0), use(D, "FLUSHDB 1", PROPOSAL_SECONDS * 10**6)])
    assert [use(D, "FLUSHDB 1", 0) for _ in range(2)] == [True, False]
