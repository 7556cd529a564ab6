"""FORMAT-1: all replicas switch to a newer format of the replicated state at the same request."""

from __future__ import annotations

import pytest

from quorate.core.access import AccessTable
from quorate.core.members import Members
from quorate.core.tables import ReplicatedTables, TablesSnapshot, decode_snapshot, encode_snapshot
from quorate.errors import UnknownStateFormat
from quorate.messages.access import (
    STATE_FORMAT,
    Accepted,
    Grant,
    RaiseStateFormat,
    Refused,
    decode_result,
    encode_access,
)
from quorate.messages.protocol import Request
from support.core.group import configuration_of

ADMINISTRATOR = b"a" * 32
OLD_DIGEST = "e7b3b28b84c0030c87d2f2b1a82a4c7c51685db3de301212879a82f03be8140d"


def tables(state_format: int = 1) -> ReplicatedTables:
    access = AccessTable((Grant(ADMINISTRATOR, "admin", is_administrator=True),))
    return ReplicatedTables(access, 4, state_format=state_format, members=Members(configuration_of(4)))


def raised(copy: ReplicatedTables, state_format: int, timestamp: int) -> object:
    request = Request(ADMINISTRATOR, 0, timestamp, (encode_access(RaiseStateFormat(state_format)),))
    verdict, _ = copy.change_access(request, 7, 1000)
    return decode_result(verdict.results[0] or b"")


def test_format_1_a_cluster_of_the_first_format_goes_on_with_the_newest() -> None:
    """An administrator raises the format, once: repeating the request changes nothing."""
    copy = tables()
    assert raised(copy, STATE_FORMAT, 1) == Accepted(7)
    assert copy.state_format == STATE_FORMAT
    assert raised(copy, STATE_FORMAT, 2) == Accepted(7)


@pytest.mark.parametrize("wanted", [STATE_FORMAT + 1, 1])
def test_format_1_there_is_no_way_back_and_none_to_what_nobody_knows(wanted: int) -> None:
    copy = tables(STATE_FORMAT)
    assert isinstance(raised(copy, wanted, 1), Refused)
    assert copy.state_format == STATE_FORMAT


def test_format_1_a_checkpoint_says_its_format() -> None:
    """Replicas with different formats never take each other's checkpoints for equal."""
    one, two = tables(1), tables(STATE_FORMAT)
    assert one.snapshot().digest() != two.snapshot().digest()
    one.restore(decode_snapshot(encode_snapshot(two.snapshot())))
    assert one.state_format == STATE_FORMAT
    assert one.digest() == two.digest()


def test_a_newer_format_is_refused_with_the_remedy() -> None:
    snapshot = TablesSnapshot(1, bytes(32), {}, b"\x90", b"", STATE_FORMAT + 1)
    with pytest.raises(UnknownStateFormat, match="install the version that the other replicas run"):
        tables().restore(snapshot)


def test_the_first_format_has_the_digests_of_quorates_first_clusters() -> None:
    """Their checkpoints and backups are certified by these digests: a changed digest would make them worthless."""
    assert tables().snapshot().digest().hex() == OLD_DIGEST
