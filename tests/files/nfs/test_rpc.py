"""What is no valid call is refused, and reaches no replica."""

from random import Random

import pytest

from fuzz import nfs
from quorate.files.nfs.rpc import RECORD_BYTES_MAX, read_mark
from quorate.files.nfs.xdr import Malformed, opaque, words
from support.files import wire
from support.files.wire import Direct, Mount, call, credentials, export_of, reply_to
from support.samples import short_and_long

ACCEPTED, DENIED = words(1, 1, 0, 0, 0), words(1, 1, 1)
GARBAGE, BAD_CREDENTIALS = ACCEPTED + words(4), DENIED + words(1, 1)
REPLIES = {
    "NULL": (call(0), ACCEPTED + words(0)),
    "another program": (call(0, program=100021), ACCEPTED + words(1)),
    "NFS version 4": (call(0, version=4), ACCEPTED + words(2, 3, 3)),
    "another procedure": (call(22), ACCEPTED + words(3)),
    "RPC version 3": (words(1, 0, 3), DENIED + words(0, 2, 2)),
    "Kerberos": (call(0, who=words(6, 0)), BAD_CREDENTIALS),
    "17 groups": (call(0, who=credentials(0, range(17))), BAD_CREDENTIALS),
    "long credentials": (call(0, who=words(0) + opaque(bytes(404))), BAD_CREDENTIALS),
    "a long handle": (call(wire.GETATTR, opaque(bytes(68))), GARBAGE),
    "a length of 4 GB": (call(wire.GETATTR, words(2**32 - 1)), GARBAGE),
    "a long path": (call(wire.MNT, opaque(bytes(1028)), program=wire.MOUNT), GARBAGE),
}


@pytest.mark.parametrize("case", REPLIES)
def test_replies_are_those_of_rfc_5531(case):
    record, expected = REPLIES[case]

    assert reply_to(export_of(Direct()), record) == expected


@pytest.mark.parametrize("record", [b"", words(1, 1, 0, 0, 0, 0), call(0)[:20]], ids=["empty", "a reply", "cut off"])
def test_what_is_no_call_has_no_reply(record):
    with pytest.raises(Malformed):
        reply_to(export_of(Direct()), record)


def test_arguments_that_are_cut_off_anywhere_are_garbage():
    cluster = Direct()
    mount = Mount(export_of(cluster))
    samples, calls = mount.samples(), cluster.calls

    for procedure, arguments in samples.items():
        for size in range(len(arguments)):
            assert reply_to(mount.export, call(procedure, arguments[:size])) == GARBAGE
    assert cluster.calls == calls


def test_a_record_is_bounded_over_all_its_fragments():
    assert read_mark(words(1 << 31 | 4), RECORD_BYTES_MAX - 4) == (4, True)
    assert read_mark(words(4), 0) == (4, False)
    for mark, received in ((5, RECORD_BYTES_MAX - 4), (2**32 - 1, 0), (0, 0)):
        with pytest.raises(Malformed):
            read_mark(words(mark), received)


@pytest.mark.parametrize("seeds", short_and_long(20, 2000))
def test_damaged_calls_get_replies(seeds):
    outcomes = {outcome for seed in range(seeds) for outcome in nfs.calls(Random(seed).randbytes(300))}

    assert {"no call", "denied", "garbage", "refused", "done"} <= outcomes
