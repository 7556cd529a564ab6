"""TIME-4 on the replicated tables."""

from itertools import count

from quorate.core.access import AccessTable
from quorate.core.members import Members
from quorate.core.tables import ReplicatedTables
from quorate.messages import access
from quorate.messages.protocol import Request
from support.core.group import configuration_of

A, B = b"a" * 32, b"b" * 32
NOW, HOUR = 1_800_000_000_000_000, 3_600_000_000
NUMBERS = count(1)


def after_wrong_clocks(state_format):
    grants = [access.Grant(key, key.decode(), is_administrator=True) for key in (A, B)]
    tables = ReplicatedTables(AccessTable(grants), 1, None, state_format, Members(configuration_of(4)), 2)
    for proposed in (NOW + HOUR, NOW):
        tables.advance(proposed, next(NUMBERS), b"d" * 32)
    return tables


def ask(tables, client, operation):
    number = next(NUMBERS)
    verdict, _ = tables.change_access(Request(client, 0, number, (access.encode_access(operation),)), number, 1 << 20)
    return access.decode_result(verdict.results[0])


def test_time_4_enough_administrators_set_the_time_back_and_proposals_keep_their_lifetime():
    tables = after_wrong_clocks(4)
    ask(tables, A, access.PermitVersion("abc"))
    assert isinstance(ask(tables, A, access.ResetTime()), access.Proposed)
    assert tables.time > NOW + HOUR
    for client in (B, A):  # the second has nothing to do
        assert isinstance(ask(tables, client, access.ResetTime()), access.Accepted)
        assert tables.time == NOW
    proposals = ask(tables, A, access.ListProposals(0))
    assert [one.expires for one in proposals.rows] == [NOW + proposals.lifetime * 1_000_000]
    [entry] = ask(tables, A, access.ListAudit(0)).rows
    assert (entry.action, entry.subject, entry.approvers) == ("reset-time", "back by 3600 seconds", (A, B))


def test_time_4_format_3_answers_as_older_replicas_do():
    assert ask(after_wrong_clocks(3), A, access.ResetTime()) == access.Refused(access.NO_OPERATION)
