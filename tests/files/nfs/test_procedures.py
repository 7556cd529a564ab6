"""The procedures of RFC 1813, where a client that works does not show whether they are right."""

import pytest

from quorate.errors import OperationFailed, PermissionDenied
from quorate.files.client import result_of
from quorate.files.nfs.status import Status, status_of
from quorate.files.nfs.xdr import hypers, opaque, words
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import encode_answer
from quorate.files.protocol.errors import Errno
from quorate.messages.reads import READ_BYTES_MAX
from support.files import wire
from support.files.wire import EXCLUSIVE, GUARDED, UNCHECKED, Direct, Mount, credentials, export_of, sattr

ALICE, BOB = credentials(1000), credentials(1001)


@pytest.fixture
def cluster():
    return Direct()


@pytest.fixture
def mount(cluster):
    return Mount(export_of(cluster))


def page(mount, procedure, directory, cookie, room, **header):
    """The names with their cookies and handles, and whether they are the last."""
    rooms = words(room, room) if procedure == wire.READDIRPLUS else words(room)
    reply = mount.ok(procedure, directory, hypers(cookie, 0), rooms, **header)
    assert len(reply.data) - 4 <= room
    _, verifier, entries = reply.post_op(), reply.hyper(), []
    assert verifier == 0
    while reply.word():
        _, name, cookie = reply.hyper(), reply.opaque(), reply.hyper()
        _, handle = (reply.post_op(), reply.optional(reply.opaque)) if procedure == wire.READDIRPLUS else (None, None)
        entries.append((name, cookie, handle))
    return entries, reply.word()


def test_every_procedure_has_the_reply_of_its_size(mount):
    post_op, wcc, handle = 88, 116, 36
    made = 4 + handle + post_op + wcc
    expected = {
        wire.GETATTR: 84,
        wire.SETATTR: wcc,
        wire.LOOKUP: handle + 2 * post_op,
        wire.ACCESS: post_op + 4,
        wire.READLINK: post_op + 8,
        wire.READ: post_op + 20,
        wire.WRITE: wcc + 16,
        wire.CREATE: made - wcc + 8,
        wire.MKDIR: made,
        wire.SYMLINK: made,
        wire.MKNOD: made,
        wire.REMOVE: wcc,
        wire.RMDIR: wcc,
        wire.RENAME: 2 * wcc,
        wire.LINK: post_op + wcc,
        wire.READDIR: post_op + 16 + 7 * 28,
        wire.READDIRPLUS: post_op + 16 + 7 * (32 + post_op + handle),
        wire.FSSTAT: 56,
        wire.FSINFO: post_op + 48,
        wire.PATHCONF: post_op + 24,
        wire.COMMIT: 4 + post_op + 8,
    }

    sizes = {number: len(mount.ok(number, arguments).data) - 4 for number, arguments in mount.samples().items()}

    assert sizes == expected


def test_a_failure_has_its_absent_attributes(mount):
    samples = mount.samples()
    mount.export = export_of(Direct(), key=b"another")

    replies = [mount.send(number, arguments).data for number, arguments in samples.items()]

    absent = [0, 2, 1, 1, 1, 1, 2, 2, 2, 2, 2, 2, 2, 4, 3, 1, 1, 1, 1, 1, 2]
    assert replies == [words(70) + bytes(4 * count) for count in absent]


def test_every_refusal_that_nfs_can_meet_has_a_status():
    def status(refusal):
        with pytest.raises(OSError) as raised:
            result_of(encode_answer(refusal))
        return status_of(raised.value)

    of_locks_and_xattrs = {Errno.EAGAIN, Errno.ENOLCK, Errno.ETIME, Errno.ERANGE, Errno.ENODATA}
    raised = set(Errno) - {Errno.EINPROGRESS}  # the client repeats such a call
    assert {refusal for refusal in raised if status(refusal) is Status.IO} == of_locks_and_xattrs


def test_a_change_waits_for_the_recall_of_a_delegation(cluster, mount, monkeypatch):
    async def return_it(seconds):
        cluster.machine.run(op.ReturnDelegation(op.ROOT), lease=lease)

    cluster.machine.run(op.Delegate(op.ROOT), lease=(lease := cluster.machine.run(op.BeginLease()).number))
    monkeypatch.setattr("asyncio.sleep", return_it)

    mount.ok(wire.MKDIR, mount.root, opaque(b"d"), sattr())

    assert not cluster.machine.run(op.GetDelegations(op.ROOT)).holders


@pytest.mark.parametrize(("failure", "status"), [(PermissionDenied(), 13), (OperationFailed(), 5)])
def test_a_failure_of_the_cluster_that_would_come_again_is_a_status(cluster, mount, failure, status):
    cluster.failure = failure

    assert mount.status(wire.MKDIR, mount.root, opaque(b"d"), sattr()) == status


def test_a_repeated_call_gets_its_first_reply_even_from_a_new_gateway(cluster, mount):
    for number, arguments in mount.samples().items():
        first = mount.ok(number, arguments, xid=1000 + number).data
        verifier, mount.export = mount.export.write_verifier, export_of(cluster)

        again = mount.ok(number, arguments, xid=1000 + number).data

        assert again == first.replace(verifier, mount.export.write_verifier), number


def test_a_late_copy_of_a_write_undoes_no_later_one(mount):
    file = mount.create()
    for data, xid in ((b"old", 70), (b"new", 71), (b"old", 70)):
        mount.write(file, data, xid=xid)

    assert mount.read(file) == (b"new", True)


def test_equal_calls_of_two_mounts_are_two_calls(mount):
    other = Mount(mount.export)

    statuses = [one.status(wire.MKDIR, one.root, opaque(b"lock"), sattr(), xid=7) for one in (mount, other)]

    assert statuses == [Status.OK, Status.EXIST]


def test_a_handle_outlasts_a_rename_but_not_its_file(mount):
    file = mount.create(b"a")
    mount.ok(wire.RENAME, mount.root, opaque(b"a"), mount.root, opaque(b"b"))
    assert opaque(mount.ok(wire.LOOKUP, mount.root, opaque(b"b")).opaque()) == file

    mount.ok(wire.REMOVE, mount.root, opaque(b"b"))
    mount.create(b"b")

    assert mount.status(wire.GETATTR, file) == Status.STALE


def test_writes_are_file_sync_and_the_verifier_is_that_of_the_start(cluster, mount):
    file = mount.create()
    written, committed = mount.write(file, b"abc"), mount.ok(wire.COMMIT, file, hypers(0), words(0))
    (before, after), _ = written.wcc(), committed.wcc()
    mount.export = export_of(cluster)

    assert (before[0], after.size, written.words(2)) == (0, 3, (3, 2))
    assert written.fixed(8) == committed.fixed(8) != mount.write(file, b"abc").data[-8:]


def test_transfers_are_cut_to_what_fsinfo_says(cluster):
    mount = Mount(export_of(cluster, write_bytes_max=4096))
    file, info = mount.create(), mount.ok(wire.FSINFO, mount.root)
    _, (read_max, _, _, write_max) = info.post_op(), info.words(4)

    written = mount.write(file, bytes(5000), offset=1 << 20)

    assert (written.wcc()[1].size, written.word()) == ((1 << 20) + write_max, write_max)
    assert mount.read(file, count=2**32 - 1) == (bytes(read_max), False)
    assert read_max < READ_BYTES_MAX, "or it would be ordered"


@pytest.mark.parametrize(
    ("offset", "count", "expected"),
    [(0, 2, (b"ab", False)), (1, 2, (b"bc", True)), (3, 2, (b"", True)), (2**64 - 1, 2, (b"", True))],
)
def test_a_read_says_whether_the_file_ends(mount, offset, count, expected):
    file = mount.create()
    mount.write(file, b"abc")

    assert mount.read(file, offset, count) == expected


def test_values_out_of_range_have_their_statuses(mount):
    root, file = mount.root, mount.create()

    assert mount.status(wire.WRITE, file, hypers(2**63), words(1, 0), opaque(b"x")) == Status.FBIG
    assert mount.status(wire.WRITE, file, hypers(0), words(2, 0), opaque(b"x")) == Status.INVAL
    assert mount.status(wire.SETATTR, file, sattr(size=2**63), words(0)) == Status.FBIG
    assert mount.status(wire.SETATTR, file, sattr(mtime=(0, 10**9)), words(0)) == Status.INVAL
    assert mount.status(wire.LOOKUP, root, opaque(b"n" * 100_000)) == Status.NAMETOOLONG
    assert mount.status(wire.SYMLINK, root, opaque(b"s"), sattr(), opaque(b"n" * 4096)) == Status.NAMETOOLONG
    assert mount.status(wire.MKNOD, root, opaque(b"n"), words(1)) == Status.BADTYPE
    assert mount.status(wire.READDIR, root, hypers(2**63, 0), words(4096)) == Status.BAD_COOKIE
    assert mount.status(wire.READDIR, root, hypers(0, 0), words(131)) == Status.TOOSMALL


def test_the_guard_of_setattr_is_the_ctime(mount):
    file = mount.create()
    guard = words(1, *mount.stat(file).ctime)

    assert mount.status(wire.SETATTR, file, sattr(0o600), guard) == Status.OK
    assert mount.status(wire.SETATTR, file, sattr(0o666), guard) == Status.NOT_SYNC
    assert mount.stat(file).mode == 0o600


def test_times_that_nfs_does_not_have_are_shown_as_the_nearest(cluster, mount):
    file = mount.create()
    cluster.machine.run(op.SetAttributes(mount.stat(file).inode, atime=-1, mtime=2**63 - 1))

    assert (mount.stat(file).atime, mount.stat(file).mtime) == ((0, 0), (2**32 - 1, 10**9 - 1))


def test_an_unchecked_creation_only_truncates_a_file_that_is_there(mount):
    file = mount.create(b"f", 0o640)
    mount.write(file, b"abc")

    assert mount.status(wire.CREATE, mount.root, opaque(b"f"), GUARDED, sattr()) == Status.EXIST
    assert mount.make(wire.CREATE, b"f", UNCHECKED, sattr(0o666, uid=5)) == file
    assert mount.stat(file).size == 3
    mount.make(wire.CREATE, b"f", UNCHECKED, sattr(0o666, uid=5, size=0))
    assert mount.stat(file)[1:6] == (0o640, 1, 0, 0, 0)


def test_an_exclusive_creation_succeeds_again_only_with_its_verifier(mount):
    file = mount.make(wire.CREATE, b"f", EXCLUSIVE, bytes(8))

    assert mount.make(wire.CREATE, b"f", EXCLUSIVE, bytes(8)) == file
    assert mount.status(wire.CREATE, mount.root, opaque(b"f"), EXCLUSIVE, b"12345678") == Status.EXIST


def test_a_file_is_made_with_all_its_attributes_or_not_at_all(mount):
    made = mount.stat(mount.make(wire.MKDIR, b"d", sattr(0o40750, uid=5, gid=6, size=9, mtime=(7, 8))))

    assert (made.type, made.mode, made.uid, made.gid, made.mtime) == (2, 0o750, 5, 6, (7, 8))
    assert mount.status(wire.MKDIR, mount.root, opaque(b"e"), sattr(uid=5), who=ALICE) == Status.PERM
    assert mount.status(wire.LOOKUP, mount.root, opaque(b"e")) == Status.NOENT


def test_only_the_owner_writes_to_a_read_only_file_that_may_be_open(mount):
    file = mount.create(mode=0o400, who=ALICE)
    mount.write(file, b"abc", who=ALICE)
    mount.ok(wire.SETATTR, file, sattr(size=2), words(0), who=ALICE)

    assert mount.read(file, who=ALICE) == (b"ab", True)
    assert mount.status(wire.READ, file, hypers(0), words(1), who=BOB) == Status.ACCES


@pytest.mark.parametrize(
    ("who", "to_file", "to_directory"),
    [(ALICE, 0x2D, 0x1F), (credentials(7, [8, 1000]), 0x21, 0x03), (BOB, 0, 0), (words(0, 0), 0, 0)],
    ids=["owner", "group", "other", "no credentials"],
)
def test_access_follows_the_credentials(mount, who, to_file, to_directory):
    handles = mount.create(mode=0o750, who=ALICE), mount.make(wire.MKDIR, b"d", sattr(0o750), who=ALICE)

    granted = [mount.ok(wire.ACCESS, handle, words(0x3F), who=who).data[-4:] for handle in handles]

    assert granted == [words(to_file), words(to_directory)]


@pytest.mark.parametrize(("procedure", "room"), [(wire.READDIR, 400), (wire.READDIRPLUS, 1000)])
def test_a_listing_neither_repeats_nor_skips_while_its_names_are_removed(mount, procedure, room):
    names = [b"\xff%d" % number + b"n" * number for number in range(80)]
    for name in names:
        mount.create(name)
    seen, cookie, is_at_end = [], 2, False

    while not is_at_end:
        entries, is_at_end = page(mount, procedure, mount.root, cookie, room)
        cookie = entries[-1][1]
        for name, _, _ in entries:
            seen.append(name)
            mount.ok(wire.REMOVE, mount.root, opaque(name))

    assert seen == names


def test_a_listing_has_handles_only_for_those_who_may_search(mount):
    directory = mount.make(wire.MKDIR, b"d", sattr(0o744), who=ALICE)
    file = mount.create(directory=directory)

    of_alice, of_bob = (page(mount, wire.READDIRPLUS, directory, 2, 999, who=who) for who in (ALICE, BOB))

    assert of_alice == ([(b"file", 3, file[4:])], True)
    assert of_bob == ([(b"file", 3, None)], True)


def test_a_volume_is_exported_with_its_own_space(cluster):
    cluster.machine.run(op.SetVolume(b"small", 8192 + 4096, 10))
    mount = Mount(export_of(cluster, volume=b"small"))
    file = mount.create()
    mount.write(file, bytes(8192))
    cluster.machine.run(op.SetVolume(b"small", 4096, 10))

    assert mount.status(wire.WRITE, file, hypers(8192), words(1, 0), opaque(b"x")) == Status.NOSPC
    assert mount.ok(wire.FSSTAT, mount.root).data[8:56] == hypers(4096, 0, 0, 10, 8, 8)
    assert opaque(mount.ok(wire.LOOKUP, mount.root, opaque(b"..")).opaque()) == mount.root


def test_an_owner_of_minus_one_changes_nothing(mount):
    file = mount.create()
    before = mount.stat(file)

    assert mount.status(wire.SETATTR, file, sattr(uid=2**32 - 1, gid=2**32 - 1), words(0)) == Status.OK
    assert (mount.stat(file).uid, mount.stat(file).gid) == (before.uid, before.gid)
