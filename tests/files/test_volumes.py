"""Removing volumes, and listing who holds what."""

from collections import Counter

import msgspec
import pytest

from quorate.files.engine.removal import FILES_A_SLICE
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import Call, Caller, encode_call
from quorate.files.protocol.errors import Errno
from quorate.files.protocol.limits import CLAIMS_LISTED_MAX
from support.files.machine import Machine

REMOVE = op.RemoveVolume(b"photos")


@pytest.fixture
def machine():
    return Machine()


def add_volume(machine):
    machine.run(op.SetVolume(b"photos", 1 << 30, 1 << 20))
    return machine.run(op.GetRoot(b"photos")).inode


def stored(machine):
    """The number of rows in each table, and of blocks, apart from the bookkeeping of free numbers."""
    keys, blocks = machine.stored()
    tables = (msgspec.msgpack.decode(key)[0] for key in keys)
    return Counter(table for table in tables if table not in ("counter", "free", "free page")), blocks


def test_a_volume_is_deleted_in_slices_and_leaves_nothing(machine):
    machine.run(op.Write(kept := machine.create(), 0, b"kept"))
    before, root = stored(machine), add_volume(machine)
    machine.run(op.SetQuota(root, 7, 1 << 20, None))
    file = machine.create(b"large", Caller(7), root)
    machine.run(op.Write(file, 1 << 40, b"x" * 100_000))
    machine.run(op.SetXattr(file, b"user.note", b"x"))
    deep = root
    for number in range(3 * FILES_A_SLICE):
        machine.run(op.MakeSymlink(root, b"%d" % number, b"large"))
        deep = machine.run(op.MakeDirectory(deep, b"deeper")).file.inode
    machine.run(op.Link(file, deep, b"link"))
    machine.run(op.SetVolume(b"photos", 0, 0))

    machine.run(REMOVE, is_disk_full=True)

    left = stored(machine)[0]["inode"]
    while machine.wait(0.01):
        assert left - (left := stored(machine)[0]["inode"]) <= 4 * FILES_A_SLICE
    assert stored(machine) == before
    assert machine.run(op.Read(kept)).data == b"kept"


def test_a_removed_volume_is_unreachable_at_once_and_its_name_is_free(machine):
    root = add_volume(machine)
    file = machine.create(directory=root)
    machine.run(REMOVE)

    assert machine.refusal(REMOVE) == "ENOENT"
    new = machine.create(directory=add_volume(machine))
    for operation in (op.Read(file), op.Create(root, b"late")):
        assert machine.refusal(operation) == machine.refusal(operation, prefixes=(b"photos",)) == "ESTALE"
    machine.wait(1)
    assert machine.run(op.GetSpace(new)).files_used == 2


def test_held_files_of_a_removed_volume_go_with_their_lease(machine):
    before, root = stored(machine), add_volume(machine)
    lease = machine.run(op.BeginLease()).number
    for inode in (root, machine.create(b"named", directory=root), machine.create(b"unlinked", directory=root)):
        machine.run(op.Hold(inode), lease=lease)
    machine.run(op.Unlink(root, b"unlinked"))
    machine.run(REMOVE)

    machine.wait(1)
    assert [claim.volume for claim in machine.run(op.ListClaims(lease)).claims] == [None] * 3
    machine.wait(60)
    assert stored(machine) == before


def test_one_limit_of_a_quota_needs_an_administrator_and_format_4(machine):
    operation = op.SetQuotaLimit(op.ROOT, 7, "files_max", 5)
    assert machine.refusal(operation, is_administrator=False) == "EPERM"
    assert machine.refusal(operation, state_format=3) == "EINVAL"
    assert machine.run(operation).files_max == 5


def test_refusals_change_nothing(machine):
    add_volume(machine)
    before = machine.checkpoint()
    for operation in (REMOVE, op.ListLeases(), op.ListClaims(1)):
        call, ordinary = encode_call(Call(operation)), machine.context(is_administrator=False)
        assert machine.service.query(call, ordinary) is None
        assert machine.service.execute(call, ordinary) == bytes([Errno.EPERM])
        assert machine.refusal(operation, state_format=3) == "EINVAL"
    assert machine.refusal(REMOVE, prefixes=(b"other",)) == "EACCES"
    assert machine.refusal(op.RemoveVolume(op.DEFAULT_VOLUME)) == "EINVAL"
    assert machine.checkpoint() == before


def test_a_lease_lists_its_own_claims_in_pages(machine):
    own, other = (machine.run(op.BeginLease()).number for _ in range(2))
    files = [machine.create(b"%d" % number) for number in range(CLAIMS_LISTED_MAX + 1)]
    for file in reversed(files):
        machine.run(op.Hold(file), lease=own)
    for lease in (own, other):
        machine.run(op.SetLock(files[-1], op.LockRange(1, op.LockKind.SHARED)), lease=lease)
    machine.run(op.EndLease(), lease=other)

    first = machine.run(op.ListClaims(own))
    last = machine.run(op.ListClaims(own, first.next))
    assert [claim.inode for claim in first.claims + last.claims] == files
    assert ([lock.lease for lock in last.claims[0].locks], last.next) == ([own], None)
    assert machine.run(op.ListClaims(own), prefixes=(b"other",)).claims == []
    assert [(one.number, one.client) for one in machine.run(op.ListLeases()).leases] == [(own, b"a" * 32)]


@pytest.mark.parametrize(
    ("prefixes", "names"),
    [
        ([b"photos"], [b"photos"]),
        ([b"photos-"], [b"photos-2", b"photos-20"]),
        ([b"photos-2", b"photos:"], [b"photos-2", b"photos:old"]),
        ([b"photo"], []),
    ],
)
def test_a_prefix_is_a_whole_name_unless_it_ends_in_punctuation(machine, prefixes, names):
    volumes = [b"photos", b"photos-2", b"photos-20", b"photos:old", b"photoshop"]
    for name in volumes:
        machine.run(op.SetVolume(name, 1 << 20, 10))
        root, is_open = machine.run(op.GetRoot(name)).inode, name in names
        assert machine.refusal(op.GetRoot(name), prefixes=tuple(prefixes)) == (None if is_open else "EACCES")
        assert machine.refusal(op.Create(root, b"a"), prefixes=tuple(prefixes)) == (None if is_open else "ESTALE")
    assert machine.run(op.ListVolumes(), prefixes=tuple(prefixes)).names == names
    assert machine.run(op.ListVolumes(), prefixes=(b"photo",), state_format=6).names == volumes
