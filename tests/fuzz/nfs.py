"""Targets: the NFS gateway's reading of RPC, and its procedures under damaged arguments."""

from __future__ import annotations

from contextlib import suppress

from fuzz.source import Source
from quorate.files.nfs import rpc
from quorate.files.nfs.status import Status
from quorate.files.nfs.xdr import Malformed, opaque, words
from support.files.wire import MNT, MOUNT, Direct, Mount, call, export_of, reply_to

EDGES = [words(value) for value in (0, 1, 2, 3, 7, 255, 256, 10**9, 2**31 - 1, 2**31, 2**32 - 1)]


def records(data: bytes) -> None:
    """Any bytes as a mark, as a record, and as the arguments of a procedure. None has a handle, so none gets in."""
    cluster, source = Direct(), Source(data)
    export = export_of(cluster)
    with suppress(Malformed):
        assert rpc.read_mark(data[: rpc.MARK_BYTES], 0)[0] <= rpc.RECORD_BYTES_MAX
    for record in (data, call(source.below(23), data[1:]), call(source.below(7), data[2:], program=MOUNT)):
        _outcome(export, record)
    assert cluster.calls == 0


def calls(data: bytes) -> list[str]:
    """Valid calls in which some words were changed. Returns what became of them."""
    source, mount = Source(data), Mount(export_of(Direct()))
    valid = [call(procedure, arguments) for procedure, arguments in mount.samples().items()]
    valid.append(call(MNT, opaque(f"/{mount.export.name.current}/d/..".encode()), program=MOUNT))
    outcomes = []
    while not source.is_empty:
        record = bytearray(source.choose(valid))
        for _ in range(source.below(3)):
            from_end = source.below(source.choose((6, len(record) // 4)))  # most of a call is its header and a handle
            at = len(record) - 4 * (1 + from_end)
            record[at : at + 4] = source.choose(EDGES) if source.below(4) else source.piece(8)
        outcomes.append(_outcome(mount.export, bytes(record)))
    return outcomes


def _outcome(export, record: bytes) -> str:
    try:
        reply = reply_to(export, record)
    except Malformed:
        return "no call"
    assert reply[:8] == record[:4] + words(1)
    assert len(reply) % 4 == 0
    if reply[8:12] != words(0):
        return "denied"
    if reply[20:24] != words(0):
        return "garbage"
    status = Status(int.from_bytes(reply[24:28]))
    assert status is not Status.IO
    return "done" if status is Status.OK else "refused"
