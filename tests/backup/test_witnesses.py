"""A folder's votes count only in the configuration in which they were cast."""

import pytest

from quorate.auth.newcomer import authenticator_of
from quorate.backup.tail import batches_above
from quorate.backup.witnesses import Log
from quorate.messages.digests import NULL_DIGEST
from quorate.messages.protocol import CheckpointClaim, NewView
from quorate.messages.records import PreparedRecord, StableRecord, ViewRecord
from support.chains import successor_of
from support.core.group import configuration_of, key_pair

FIRST = configuration_of(4)
SECOND = successor_of(FIRST, [key_pair(number) for number in (1, 2, 3)])
BORDER = SECOND.border


def view_1_of(configuration):
    """A view that began without any batch."""
    message = NewView(1, (), CheckpointClaim(0, bytes(32)), (), 1, 0)
    return ViewRecord(1, False, authenticator_of(key_pair(2), configuration).seal(message))


def prepared(number, view):
    return PreparedRecord(number, NULL_DIGEST, view, ())


@pytest.mark.parametrize(
    ("others", "batches"),
    [
        ([view_1_of(FIRST), prepared(BORDER, 1)], 1),
        ([view_1_of(SECOND), prepared(BORDER, 1)], 1),
        ([view_1_of(FIRST), prepared(BORDER + 2, 1)], 2),
        ([view_1_of(SECOND), prepared(BORDER + 2, 1)], 0),
    ],
    ids=["both old", "old claim", "old view", "both new"],
)
def test_only_a_view_of_the_same_configuration_overrules_a_claim(others, batches):
    """Views restart in each configuration, so an old one could remove the last acknowledged batch from a backup."""
    log = Log(SECOND, [prepared(BORDER + 1, 0), *others])
    assert len(list(batches_above(BORDER, log.records))) == batches


def test_a_replica_that_is_joining_is_no_witness_for_a_backup_that_ends_before_the_border():
    log = Log(SECOND, [StableRecord(128, bytes(32), ())])
    assert [log.is_covered_by(128, last) for last in (BORDER - 1, BORDER)] == [False, True]
