"""The NFS and MOUNT procedure tables, and RPC dispatch."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple

from quorate.errors import OperationFailed, PermissionDenied
from quorate.files.nfs import contents, listings, mounting, names, rpc
from quorate.files.nfs.attributes import NO_CHANGE
from quorate.files.nfs.request import Export, Request
from quorate.files.nfs.rpc import Outcome
from quorate.files.nfs.status import Failed, Status, status_of
from quorate.files.nfs.xdr import FALSE, Malformed, words

NFS: Final = 100003
MOUNT: Final = 100005
VERSION: Final = 3

_NO_ATTRIBUTES: Final = FALSE
_log: Final = logging.getLogger("quorate")


class Procedure(NamedTuple):
    """An RPC procedure's handler, and the body of its error replies."""

    run: Callable[[Export, rpc.Call], Awaitable[bytes]]
    after_failure: bytes = b""
    """The reply body for a status other than OK."""


def _on_a_file(procedure: Callable[[Request], Awaitable[bytes]], after_failure: bytes) -> Procedure:
    async def run(export: Export, call: rpc.Call) -> bytes:
        return words(Status.OK) + await procedure(Request(export, call))

    return Procedure(run, after_failure)


async def _nothing(export: Export, call: rpc.Call) -> bytes:
    return b""


PROGRAMS: Final = {
    NFS: {
        0: Procedure(_nothing),
        1: _on_a_file(contents.get_attributes, b""),
        2: _on_a_file(contents.set_attributes, NO_CHANGE),
        3: _on_a_file(names.lookup, _NO_ATTRIBUTES),
        4: _on_a_file(contents.access, _NO_ATTRIBUTES),
        5: _on_a_file(contents.read_link, _NO_ATTRIBUTES),
        6: _on_a_file(contents.read, _NO_ATTRIBUTES),
        7: _on_a_file(contents.write, NO_CHANGE),
        8: _on_a_file(names.create, NO_CHANGE),
        9: _on_a_file(names.make_directory, NO_CHANGE),
        10: _on_a_file(names.make_symlink, NO_CHANGE),
        11: _on_a_file(names.make_special, NO_CHANGE),
        12: _on_a_file(names.remove, NO_CHANGE),
        13: _on_a_file(names.remove_directory, NO_CHANGE),
        14: _on_a_file(names.rename, NO_CHANGE + NO_CHANGE),
        15: _on_a_file(names.link, _NO_ATTRIBUTES + NO_CHANGE),
        16: _on_a_file(listings.read_directory, _NO_ATTRIBUTES),
        17: _on_a_file(listings.read_directory_plus, _NO_ATTRIBUTES),
        18: _on_a_file(contents.space, _NO_ATTRIBUTES),
        19: _on_a_file(contents.capabilities, _NO_ATTRIBUTES),
        20: _on_a_file(contents.path_limits, _NO_ATTRIBUTES),
        21: _on_a_file(contents.commit, NO_CHANGE),
    },
    MOUNT: {
        0: Procedure(_nothing),
        1: Procedure(mounting.mount),
        2: Procedure(mounting.empty_list),
        3: Procedure(mounting.unmount),
        4: Procedure(_nothing),  # UMNTALL
        5: Procedure(mounting.empty_list),
    },
}


async def answer(export: Export, record: bytes) -> bytes:
    """Dispatch an RPC record and return the reply.

    Raises Malformed if it is not a call, and RequestFailed if its outcome in the cluster is unknown.
    """
    try:
        call = rpc.read_call(record)
    except rpc.Denied as denial:
        return denial.reply
    if call.program not in PROGRAMS:
        return rpc.reply(call, Outcome.PROG_UNAVAIL)
    if call.version != VERSION:
        return rpc.reply(call, Outcome.PROG_MISMATCH, words(VERSION, VERSION))
    procedure = PROGRAMS[call.program].get(call.procedure)
    if procedure is None:
        return rpc.reply(call, Outcome.PROC_UNAVAIL)
    try:
        return rpc.reply(call, Outcome.SUCCESS, await _result(procedure, export, call))
    except Malformed:
        return rpc.reply(call, Outcome.GARBAGE_ARGS)


async def _result(procedure: Procedure, export: Export, call: rpc.Call) -> bytes:
    try:
        return await procedure.run(export, call)
    except Failed as failure:
        status = failure.status
    except OSError as refusal:
        status = status_of(refusal)
    except PermissionDenied:  # the gateway's key may only read, or was revoked
        status = Status.ROFS if export.is_read_only else Status.ACCES
    except OperationFailed as error:
        _log.error("nfs-call-failed", extra={"fields": {"procedure": call.procedure, "reason": str(error)}})
        status = Status.IO
    return words(status) + procedure.after_failure
