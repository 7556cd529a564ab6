"""Administration by k of m, on the replicated tables."""

import asyncio
from itertools import count

import pytest
from msgspec.structs import replace

from quorate.admin.standing import describe
from quorate.client.administration import Administration
from quorate.client.changes import DesiredChange, check_proposed, next_step
from quorate.config import ClientEntry, Member
from quorate.core import approvals
from quorate.core.access import AccessTable
from quorate.core.members import Members
from quorate.core.tables import ReplicatedTables, decode_snapshot, encode_snapshot
from quorate.errors import ConfigurationError
from quorate.messages.access import (
    NO_OPERATION,
    Accepted,
    AddClient,
    CancelChange,
    ChangeMembers,
    Grant,
    ListAudit,
    ListProposals,
    Mark,
    PermitVersion,
    Proposed,
    Refused,
    RequireApprovals,
    RevokeClient,
    Withdraw,
    decode_result,
    encode_access,
)
from quorate.messages.members import encode_members
from quorate.messages.protocol import Request
from support.core.group import configuration_of, key_pair

A, B, C, D, NEW = (key_pair(number).public_key for number in range(200, 205))
ADMINISTRATORS = tuple(ClientEntry(name, key.hex(), True) for name, key in zip("abcd", (A, B, C, D), strict=True))
CONFIGURATION = replace(configuration_of(4), clients=ADMINISTRATORS)
KEYS = [member.public_key for member in CONFIGURATION.replicas]
MEMBERSHIP = next_step(CONFIGURATION, CONFIGURATION.settings, DesiredChange(settings={"clock_skew_ms": 1234}), KEYS)
GOVERNED = [
    AddClient(Grant(NEW, "new", is_administrator=True)),
    RevokeClient(D),
    ChangeMembers(encode_members(MEMBERSHIP)),
    RequireApprovals(1, 60),
    PermitVersion("abc"),
]


class Cluster:
    def __init__(self, needed=3, state_format=3):
        access = AccessTable(CONFIGURATION.grants())
        self.tables = ReplicatedTables(access, 1, None, state_format, Members(CONFIGURATION), needed)
        self.numbers = count(1)

    def ask(self, client, operation):
        number = next(self.numbers)
        verdict, _ = self.tables.change_access(Request(client, 0, number, (encode_access(operation),)), number, 1 << 20)
        return decode_result(verdict.results[0])

    def governed(self):
        return self.tables.access.encode(), self.tables.members.encode(), self.tables.approvals.policy

    def open(self):
        return [(one.number, one.approvers) for one in self.ask(A, ListProposals(0)).rows]

    def log(self):
        return [(one.action, one.approvers) for one in self.ask(A, ListAudit(0)).rows]


@pytest.mark.parametrize("operation", GOVERNED, ids=lambda operation: type(operation).__name__)
def test_access_6_access_7_a_change_needs_distinct_administrators_and_is_logged_with_them(operation):
    cluster = Cluster()
    before = cluster.governed()
    assert [cluster.ask(one, operation) for one in (A, A, B)] == [Proposed(1, 1, 3)] * 2 + [Proposed(1, 2, 3)]
    assert (cluster.governed(), cluster.log()) == (before, [])

    snapshot = decode_snapshot(encode_snapshot(cluster.tables.snapshot()))
    restarted = Cluster(needed=1)
    restarted.tables.restore(snapshot)
    restarted.numbers = cluster.numbers
    assert restarted.tables.digest() == cluster.tables.digest()
    assert isinstance(restarted.ask(C, operation), Accepted)
    assert restarted.governed() != before
    assert isinstance(restarted.ask(B, operation), Accepted)
    assert (restarted.open(), [who for _, who in restarted.log()]) == ([], [(A, B, C)])


def test_access_6_one_administrator_cannot_cancel_what_three_have_decided():
    cluster, newcomer = Cluster(), replace(CONFIGURATION.replicas[0], port=1, public_key=NEW.hex(), name="new")
    change = ChangeMembers(
        encode_members(next_step(CONFIGURATION, CONFIGURATION.settings, DesiredChange((), (newcomer,)), KEYS))
    )
    *_, accepted = (cluster.ask(one, change) for one in (A, B, C))
    assert isinstance(cluster.ask(D, CancelChange(accepted.sequence_number)), Proposed)
    assert cluster.tables.members.change is not None


def test_access_6_what_is_refused_or_changes_nothing_is_no_proposal():
    cluster = Cluster(needed=4)
    for refused in (RevokeClient(D), RevokeClient(NEW), RequireApprovals(5, 60), ChangeMembers(b"?"), Withdraw(1)):
        assert isinstance(cluster.ask(A, refused), Refused)
    assert isinstance(cluster.ask(A, Mark()), Accepted)
    assert (cluster.open(), cluster.log()) == ([], [])


def test_access_6_an_approval_ends_by_withdrawal_revocation_or_time():
    cluster, wanted = Cluster(), PermitVersion("abc")
    for one in (D, A):
        cluster.ask(one, wanted)
    assert isinstance(cluster.ask(B, Withdraw(1)), Refused)
    for one in (A, B, C):
        cluster.ask(one, RevokeClient(D))
    assert cluster.ask(B, wanted) == Proposed(1, 2, 3)
    cluster.ask(A, Withdraw(1))
    assert cluster.open() == [(1, (B,))]
    cluster.tables.advance((cluster.tables.approvals.policy.lifetime + 1) * 10**6, 99, bytes(32))
    assert cluster.open() == []
    assert cluster.tables.approvals.permitted_version == ""


def test_access_6_one_administrator_cannot_use_up_the_room_of_others():
    cluster = Cluster()
    results = [cluster.ask(D, PermitVersion(str(number))) for number in range(approvals.OPEN_MAX + 1)]
    assert [type(result) for result in results] == [Proposed] * approvals.OPEN_MAX + [Refused]
    assert isinstance([cluster.ask(one, RevokeClient(D)) for one in (A, B, C)][-1], Accepted)
    assert cluster.open() == []


def test_access_7_changes_of_ordinary_clients_do_not_push_the_others_out(monkeypatch):
    monkeypatch.setattr(approvals, "LOG_MAX", 2)
    cluster = Cluster()
    for one in (A, B, C):
        cluster.ask(one, PermitVersion("abc"))
    for number in range(5):
        assert isinstance(cluster.ask(D, AddClient(Grant(bytes([number]) * 32, f"c{number}"))), Accepted)
    assert cluster.log() == [("permit-version", (A, B, C)), ("add-client", (D,)), ("add-client", (D,))]


NEWCOMER = Member("127.0.0.1", 9, NEW.hex(), "new")
REPLACEMENT = next_step(CONFIGURATION, CONFIGURATION.settings, DesiredChange((KEYS[3],), (NEWCOMER,)), KEYS)
ADMISSIONS = pytest.mark.parametrize(
    "operation", [ChangeMembers(encode_members(REPLACEMENT)), GOVERNED[0]], ids=["replica", "administrator"]
)
TAKE_KEY, TAKE_NAME = AddClient(Grant(NEW, "ordinary")), AddClient(Grant(bytes(32), "new"))


@ADMISSIONS
@pytest.mark.parametrize("moment", range(3))
@pytest.mark.parametrize("obstacle", ["key", "revoked key", "name", "both", "withdrawal", "proposals", "full table"])
def test_access_8_one_administrator_has_no_veto(operation, moment, obstacle, monkeypatch):
    monkeypatch.setattr("quorate.core.access.CLIENTS_MAX", 20)
    obstacles = {
        "key": [TAKE_KEY],
        "revoked key": [TAKE_KEY, RevokeClient(NEW)],
        "name": [TAKE_NAME],
        "both": [TAKE_KEY, TAKE_NAME],
        "withdrawal": [operation, Withdraw(1)] if moment < 2 else [Withdraw(1)],
        "proposals": [*GOVERNED[1:], *(PermitVersion(str(number)) for number in range(20))],
        "full table": [TAKE_KEY, *(AddClient(Grant(b"%032d" % number, f"c{number}")) for number in range(20))],
    }
    cluster = Cluster(state_format=4)
    for at, approver in enumerate((A, B, C)):
        for one in obstacles[obstacle] if at == moment else ():
            cluster.ask(D, one)
        before = cluster.governed()
        assert isinstance(cluster.ask(approver, operation), Accepted if approver == C else Proposed)
        assert (cluster.governed() != before) == (approver == C)
    if isinstance(operation, AddClient):
        assert cluster.tables.access.grant(NEW) == operation.grant
        assert not cluster.tables.may_use(TAKE_NAME.grant.public_key)
    else:
        assert cluster.tables.members.is_taken(NEW)
        assert not cluster.tables.may_use(NEW)


@ADMISSIONS
@pytest.mark.parametrize(("needed", "state_format"), [(1, 4), (3, 3)])
def test_access_8_needs_several_approvals_and_format_4(operation, needed, state_format):
    cluster = Cluster(needed, state_format)
    cluster.ask(D, TAKE_KEY)
    assert isinstance(cluster.ask(A, operation), Refused)


@ADMISSIONS
def test_access_8_the_key_of_a_revoked_administrator_never_comes_back(operation):
    cluster = Cluster(state_format=4)
    for change in (GOVERNED[0], RevokeClient(NEW)):
        for one in (A, B, C):
            cluster.ask(one, change)
    cluster.ask(D, TAKE_NAME)
    before = cluster.governed()
    assert isinstance(cluster.ask(A, operation), Refused)
    assert (cluster.governed(), cluster.open()) == (before, [])


def test_one_administrator_cannot_make_the_list_of_proposals_endless():
    cluster, versions = Cluster(), map(str, range(100))
    own = [cluster.ask(D, PermitVersion(next(versions))) for _ in range(approvals.OPEN_MAX)]
    wanted = cluster.ask(A, RevokeClient(D))

    class Disturbed(Administration):
        async def _execute(self, operation):
            for _ in range(approvals.PROPOSALS_LISTED):
                cluster.ask(D, Withdraw(own.pop().number))
                own.insert(0, cluster.ask(D, PermitVersion(next(versions))))
            return cluster.ask(B, operation)

    assert wanted.number in [one.number for one in asyncio.run(Disturbed(None).proposals()).rows]


def test_approvers_see_the_settings_that_a_proposal_leaves_out():
    present = replace(CONFIGURATION.settings, replica_authentication="signature", recovery_interval_ms=3_600_000)
    assert set(describe(CONFIGURATION, present, replace(MEMBERSHIP, settings={"clock_skew_ms": 1234}))) >= {
        "replica_authentication becomes mac (was signature)",
        "clock_skew_ms becomes 1234 (was 5000)",
        "recovery_interval_ms becomes 0 (was 3600000)",
    }


ZERO, ONE, TWO, THREE = MEMBERSHIP.replicas


@pytest.mark.parametrize(
    ("last", "shown"),
    [
        ((replace(THREE, name=TWO.name), replace(TWO, name=THREE.name)), "replica-3 is renamed to replica-2"),
        ((THREE, TWO), "replica-3 becomes replica 2 (was 3)"),
        ((replace(THREE, name=""),), "replica-3 is renamed to replica-2"),
        ((THREE, replace(NEWCOMER, name="")), "replica-3 joins as replica 3"),
        ((TWO, replace(NEWCOMER, public_key="00" * 32)), "no replica could run it"),
    ],
)
def test_approvers_see_and_refuse_members_that_no_command_proposes(last, shown):
    proposed = replace(MEMBERSHIP, replicas=(ZERO, ONE, *last))
    assert shown in "; ".join(describe(CONFIGURATION, CONFIGURATION.settings, proposed))
    with pytest.raises(ConfigurationError):
        check_proposed(CONFIGURATION, CONFIGURATION.settings, proposed, KEYS)


def test_approvers_see_the_key_and_address_of_a_replica_that_leaves():
    proposed = next_step(CONFIGURATION, CONFIGURATION.settings, DesiredChange((KEYS[2],)), KEYS)
    check_proposed(CONFIGURATION, CONFIGURATION.settings, proposed, KEYS)
    assert describe(CONFIGURATION, CONFIGURATION.settings, proposed) == [
        f"replica-2 leaves, at {TWO.address}, with the key {KEYS[2][:16]}…",
        "replica-3 becomes replica 2 (was 3)",
    ]


def test_older_formats_keep_their_results_and_digests():
    cluster = Cluster(needed=1, state_format=2)
    for operation in (*GOVERNED[2:], CancelChange(1), Withdraw(1), ListProposals(0), ListAudit(0)):
        assert cluster.ask(A, operation) == Refused(NO_OPERATION)
    assert isinstance(cluster.ask(A, GOVERNED[0]), Accepted)
    assert cluster.tables.snapshot().approvals == b""


@pytest.mark.parametrize("prefixes", [(), (b"x" * 500,) * 16], ids=["rows", "bytes"])
def test_access_6_one_administrator_cannot_fill_the_access_table(prefixes, monkeypatch):
    monkeypatch.setattr("quorate.core.access.CLIENTS_MAX", 200)
    cluster = Cluster(needed=2)
    additions = (AddClient(Grant(b"%032d" % number, f"c{number}", prefixes=prefixes)) for number in count())
    last = next(one for one in additions if not isinstance(cluster.ask(A, one), Accepted))
    assert cluster.open() == [(1, (A,))]
    assert isinstance(cluster.ask(B, last), Accepted)
    assert isinstance(cluster.ask(B, RevokeClient(last.grant.public_key)), Accepted)
    assert [type(cluster.ask(one, GOVERNED[0])) for one in (B, C)] == [Proposed, Accepted]
