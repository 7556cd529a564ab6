"""Benchmark and simulation workloads for the file service, and the example commands of `quorate up`."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import cycle
from random import Random
from typing import Final

from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import AnyOperation, Call, Caller, encode_call
from quorate.files.protocol.operations import FOUND, ROOT

_NAMES: Final = (b"a", b"b", b"c", b"\xff")
_OFFSETS: Final = (0, 5, 300, 1 << 16, 1 << 22, 1 << 40)
"""Sample offsets. Some deepen a file's tree; all are near a block's start, to keep the state small."""


def examples(quorate: str, client: str) -> list[str]:
    """Return an example FUSE mount command. The gateway prints the NFS one, as only it knows the export name."""
    return [f"{quorate} mount {client} FOLDER    # with FUSE, locks and appends work across mounts"]


def load(only_reads: bool) -> Iterator[bytes]:
    """Return an endless benchmark workload: 4 KiB writes to 100 files, or `stat` of the root, which always exists."""
    if only_reads:
        return cycle([encode_call(Call(op.GetAttributes(ROOT)))])
    write = op.Write(FOUND, 0, b"x" * 4096)
    creations = (op.Create(ROOT, b"quorate-bench-%d" % number) for number in range(100))
    return cycle([encode_call(Call(write, after=(creation,))) for creation in creations])


def sample_operation(random: Random) -> bytes:
    """Return a random call, on few names so that calls conflict. Occasionally it is truncated."""
    name = random.choice(_NAMES)
    caller = Caller(random.choice((0, 0, 0, 1000)))
    draw = random.random()
    if draw < 0.35:
        call = Call(_on_names(random, name), caller, token=random.choice((b"", b"1", b"2")))
    elif draw < 0.8:
        first = random.choice((op.Create(ROOT, name), op.Lookup(ROOT, name)))
        call = Call(_on_a_file(random), caller, (first,))
    elif draw < 0.88:
        call = Call(op.BeginLease(1))
    else:
        call = Call(_under_a_lease(random), caller, (op.Create(ROOT, name),), lease=random.randint(1, 3))
    data = encode_call(call)
    return data[: random.randrange(1, len(data))] if random.random() < 0.03 else data


def _on_names(random: Random, name: bytes) -> AnyOperation:
    other = random.choice(_NAMES)
    choices: tuple[AnyOperation, ...] = (
        op.MakeDirectory(ROOT, name),
        op.MakeSymlink(ROOT, name, other),
        op.Unlink(ROOT, name),
        op.Unlink(ROOT, other),
        op.RemoveDirectory(ROOT, name),
        op.Rename(ROOT, name, ROOT, other, random.choice(list(op.RenameFlag))),
        op.ReadDirectory(ROOT, with_attributes=True),
        op.GetSpace(ROOT),
    )
    return random.choice(choices)


def _on_a_file(random: Random) -> AnyOperation:
    offset, data = random.choice(_OFFSETS), random.randbytes(random.randint(1, 20))
    choices: tuple[AnyOperation, ...] = (
        op.Write(FOUND, offset, data),
        op.Write(FOUND, None, data),
        op.Read(FOUND, offset, 40),
        op.SetAttributes(FOUND, size=offset),
        op.SetAttributes(FOUND, mode=random.choice((0o600, 0o666))),
        op.SetXattr(FOUND, b"user.note", data),
        op.Link(FOUND, ROOT, random.choice(_NAMES)),
    )
    return random.choice(choices)


def _under_a_lease(random: Random) -> AnyOperation:
    lock = op.LockRange(random.randrange(2), random.choice(list(op.LockKind)), random.randrange(9))
    choices: tuple[AnyOperation, ...] = (
        op.Hold(FOUND) if lock.owner else op.Delegate(FOUND),
        op.SetLock(FOUND, lock),
        op.WaitForLock(FOUND, lock),
        op.RenewLease(1),
        op.EndLease(),
    )
    return random.choice(choices)
