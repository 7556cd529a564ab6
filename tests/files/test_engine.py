"""What a local file system cannot judge: volumes, quotas, cookies, leases, remembered answers and bad input."""

import stat
from hashlib import sha256
from random import Random

import msgspec
import pytest

from quorate.errors import ConfigurationError, OperationFailed
from quorate.files import DESCRIPTION
from quorate.files.client import result_of
from quorate.files.engine import answers
from quorate.files.engine.service import HANDLERS
from quorate.files.engine.transaction import SHARED_ROWS_MAX
from quorate.files.protocol import limits
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import OPERATIONS, Call, Caller, encode_call
from quorate.files.protocol.errors import Errno
from quorate.files.protocol.operations import FOUND, ROOT, LockKind, LockRange, Opened
from quorate.files.tools import sample_operation
from support.files.machine import SECOND, Machine

ALICE, BOB = Caller(1000, 1000), Caller(1001, 1001, (1000,))
BLOCK = 1 << 16


@pytest.fixture
def machine():
    return Machine()


def test_every_operation_has_a_handler():
    assert set(HANDLERS) == set(OPERATIONS)


@pytest.mark.parametrize(
    "operation",
    [
        op.Read(ROOT, -1),
        op.Write(2, 0, bytes(limits.TRANSFER_BYTES_MAX + 1)),
        op.Create(ROOT, b"a/b"),
        op.Create(ROOT, b"a\0"),
        op.Create(ROOT, b"a", mode=stat.S_IFDIR),
        op.Create(ROOT, "text"),
        op.MakeSpecial(ROOT, b"a", stat.S_IFDIR),
        op.Rename(ROOT, b".", ROOT, b"b"),
        op.BeginLease(0),
    ],
    ids=lambda operation: type(operation).__name__,
)
def test_nonsense_is_invalid(machine, operation):
    assert machine.service.execute(encode_call(Call(operation)), machine.context()) == bytes([Errno.EINVAL])


def test_damaged_calls_get_answers_and_refusals_change_nothing(machine):
    random, store = Random(1), machine.service.store
    for _ in range(3000):
        data = bytearray(sample_operation(random))
        for _ in range(random.randrange(3)):
            data[random.randrange(len(data))] = random.choice((0, 1, 0x7F, 0xC0, 0xFF, random.randrange(256)))
        before = store.checksums[0]
        answer = machine.service.execute(bytes(data), machine.context())
        has_token = data[-2:] != b"\xc4\0"
        if machine.service.only_reads(bytes(data)) or (DESCRIPTION.is_error(answer) and not has_token):
            assert store.checksums[0] == before
        machine.wait(0.01)


def test_the_steps_of_a_call_happen_together_or_not_at_all(machine):
    steps = [op.Create(ROOT, b"a"), op.Write(FOUND, 0, b"text")]
    assert machine.refusal(op.MakeDirectory(ROOT, b"a"), after=steps) == "EEXIST"
    assert machine.refusal(op.Lookup(ROOT, b"a")) == "ENOENT"
    assert machine.run(op.Read(FOUND), after=steps).data == b"text"
    assert machine.refusal(op.Read(FOUND)) == "ESTALE"


def test_every_change_has_a_later_ctime_and_tells_what_was_before(machine):
    file = machine.create()
    first, second = (machine.run(op.Write(file, None, b"abc")) for _ in range(2))
    assert (first.offset, second.offset) == (0, 3)
    assert first.file.after == second.file.before
    assert first.file.before.ctime < first.file.after.ctime < second.file.after.ctime
    assert machine.refusal(op.SetAttributes(file, size=0, if_ctime=first.file.after.ctime)) == "ECANCELED"
    after = machine.run(op.SetAttributes(file, atime=-5, mtime=7, if_ctime=second.file.after.ctime)).after
    assert (after.atime, after.mtime, after.size) == (-5, 7, 6)


def test_permissions_of_open_files_groups_and_devices(machine):
    file = machine.run(op.Create(ROOT, b"a", 0o010), ALICE).file.inode
    writes = [machine.refusal(op.Write(file, 0, b"x", how), who) for who in (ALICE, BOB) for how in Opened]
    assert writes == ["EACCES", None, None, "EACCES", "EACCES", None]
    assert [machine.refusal(op.Read(file, opened=how), BOB) for how in Opened] == ["EACCES", None, None]
    assert [machine.run(op.Access(file), who).granted for who in (ALICE, BOB, Caller())] == [0, 1, 7]
    device = op.MakeSpecial(ROOT, b"null", stat.S_IFCHR, device=(1, 3))
    assert machine.refusal(device, ALICE) == "EPERM"
    assert machine.run(device).file.device == (1, 3)


def test_an_exclusive_creation_succeeds_again_with_its_verifier(machine):
    create = op.Create(ROOT, b"a", is_exclusive=True, verifier=b"12345678")
    assert machine.run(create).file == machine.run(create).file
    assert machine.refusal(op.Create(ROOT, b"a", is_exclusive=True, verifier=b"other")) == "EEXIST"


def test_the_largest_file(machine):
    file, last = machine.create(), limits.FILE_BYTES_MAX - 1
    assert machine.run(op.Write(file, last, b"z")).file.after.used == BLOCK
    assert machine.run(op.Read(file, last - 2)).data == b"\0\0z"
    assert machine.refusal(op.Write(file, None, b"z")) == "EFBIG"
    assert machine.run(op.SetAttributes(file, size=1)).after.used == 0


def test_extended_attributes_are_bounded_and_trusted_ones_are_for_root(machine):
    file = machine.create(caller=ALICE)
    machine.run(op.SetXattr(file, b"trusted.a", b""))
    for number in range(limits.XATTRS_MAX - 1):
        machine.run(op.SetXattr(file, b"user.%03d" % number, bytes(232)), ALICE)
    assert machine.refusal(op.SetXattr(file, b"user.more", b"")) == "ENOSPC"
    assert machine.refusal(op.SetXattr(file, b"user.000", bytes(1000))) == "ENOSPC"
    assert machine.refusal(op.SetXattr(file, b"system.posix_acl_access", b"")) == "EOPNOTSUPP"
    assert machine.refusal(op.GetXattr(file, b"trusted.a"), ALICE) == "ENODATA"
    assert machine.run(op.ListXattrs(file)).names == [b"trusted.a", *machine.run(op.ListXattrs(file), ALICE).names]


def test_a_listing_neither_repeats_nor_skips_names_that_stay(machine):
    names = [b"%d" % number for number in range(300)]
    for name in names:
        machine.create(name)
    first = machine.run(op.ReadDirectory(ROOT, count=52, with_attributes=True))
    assert not first.is_complete
    assert all(entry.file.inode == entry.inode for entry in first.entries)
    for name in names[40:200]:
        machine.run(op.Unlink(ROOT, name))
    machine.run(op.Rename(ROOT, b"299", ROOT, b"0"))

    rest = machine.run(op.ReadDirectory(ROOT, first.entries[-1].cookie))
    assert [entry.name for entry in first.entries + rest.entries] == [b".", b"..", *names[:50], *names[200:299]]
    assert rest.is_complete


def test_a_key_with_prefixes_reaches_only_its_volumes(machine):
    limited = {"prefixes": (b"team-",), "is_administrator": False}
    machine.run(op.SetVolume(b"team-a", 1 << 20, 10))
    outside, root = machine.create(), machine.run(op.GetRoot(b"team-a"), **limited).inode

    assert machine.run(op.ListVolumes(), **limited).names == [b"team-a"]
    assert machine.run(op.Lookup(root, b".."), **limited).file.inode == root
    assert machine.refusal(op.Create(root, b"a"), **limited) is None
    assert machine.refusal(op.GetRoot(), **limited) == "EACCES"
    for operation in (op.Read(outside), op.Link(outside, root, b"b"), op.Rename(root, b"a", ROOT, b"b")):
        assert machine.refusal(operation, **limited) == "ESTALE"
    for operation in (op.SetVolume(b"team-a", 1 << 30, 10), op.SetQuota(root, 0, None, None)):
        assert machine.refusal(operation, **limited) == "EPERM"
    for operation in (op.Link(outside, root, b"b"), op.Rename(root, b"a", ROOT, b"b")):
        assert machine.refusal(operation) == "EXDEV"


def test_a_full_volume_refuses_growth_and_loses_nothing(machine):
    file = machine.create()
    machine.run(op.SetVolume(b"default", 2 * BLOCK + 4096, 2))
    machine.run(op.Write(file, 0, b"a" * 2 * BLOCK))

    assert machine.refusal(op.Write(file, BLOCK, b"b" * (BLOCK + 1))) == "ENOSPC"
    assert machine.refusal(op.Create(ROOT, b"more")) == machine.refusal(op.Link(file, ROOT, b"more")) == "ENOSPC"
    assert machine.refusal(op.Allocate(file, 2 * BLOCK, 1)) == "ENOSPC"
    assert machine.refusal(op.Allocate(file, 5, BLOCK)) is None
    assert machine.run(op.Read(file)).data == b"a" * 2 * BLOCK
    machine.run(op.SetVolume(b"default", 0, 0))
    for operation in (op.Write(file, 5, b"c"), op.PunchHole(file, 9, 9), op.Rename(ROOT, b"file", ROOT, b"new")):
        assert machine.refusal(operation) is None
    machine.run(op.Unlink(ROOT, b"new"))
    assert machine.run(op.GetSpace(ROOT)).bytes_used == 0


def test_a_quota_counts_what_a_user_owns(machine):
    hers, his = machine.create(b"hers", ALICE), machine.create(b"his", BOB)
    machine.run(op.Write(hers, 0, b"a"), ALICE)
    assert machine.run(op.SetQuota(ROOT, ALICE.uid, 8192, None)).bytes_used == 4096
    machine.run(op.Write(his, 0, bytes(8192)), BOB)

    assert machine.refusal(op.Write(hers, 8192, b"a"), ALICE) == "EDQUOT"
    assert machine.refusal(op.SetAttributes(his, uid=ALICE.uid)) == "EDQUOT"
    machine.run(op.SetAttributes(hers, uid=BOB.uid))
    assert [machine.run(op.GetSpace(ROOT, who.uid)).bytes_used for who in (ALICE, BOB)] == [0, 12288]


def test_a_large_file_is_freed_in_slices_and_its_old_bytes_never_return(machine):
    file = machine.create()
    for number in range(40):
        machine.run(op.Write(file, number * 64 * BLOCK, b"old"))
    assert machine.run(op.SetAttributes(file, size=1)).after.used == 4096
    assert machine.stored()[1] > 30

    machine.run(op.Write(file, 64 * BLOCK + 3, b"new"))
    assert machine.wait(1) > 5
    assert machine.stored()[1] == 3
    assert machine.run(op.Read(file, 64 * BLOCK)).data == b"\0\0\0new"
    assert machine.run(op.Read(file, 0, 3)).data == b"o\0\0"
    assert machine.service.next_deadline() is None


def test_a_repeated_call_gets_its_first_answer(machine):
    make = op.MakeDirectory(ROOT, b"a")
    assert machine.run(make, token=b"1") == machine.run(make, token=b"1")
    assert machine.refusal(make, token=b"2") == machine.refusal(make, token=b"1", client=b"b") == "EEXIST"
    assert machine.run(op.MakeDirectory(ROOT, b"b"), token=b"1").directory.after.size == 2
    assert machine.refusal(op.Read(FOUND), after=[op.Create(ROOT, b"c")], token=b"3") == "EINVAL"


@pytest.mark.parametrize("state_format", [3, 4])
def test_a_write_is_repeated_only_with_another_token_or_other_bytes(machine, state_format):
    file = machine.create()
    for data, token, stored in ((b"a", b"1", b"a"), (b"b", b"1", b"b"), (b"a", b"1", b"b"), (b"a", b"2", b"a")):
        machine.run(op.Write(file, 0, data), token=token, state_format=state_format)
        assert machine.run(op.Read(file)).data == stored


def test_a_write_is_not_hashed_for_its_token_from_format_4_on(machine, monkeypatch):
    hashed, write = [], op.Write(machine.create(), 0, bytes(BLOCK))
    monkeypatch.setattr(answers, "sha256", lambda data: hashed.append(len(data)) or sha256(data))
    for state_format in (3, 4):
        machine.run(write, token=b"1", state_format=state_format)
    assert [size > BLOCK for size in hashed] == [True, False]


def test_an_append_runs_once_across_the_switch_of_the_format(machine):
    append = op.Write(machine.create(), None, b"x")
    assert [machine.run(append, token=b"1", state_format=one).offset for one in (3, 4)] == [0, 0]


def test_the_oldest_answers_are_forgotten(machine, monkeypatch):
    monkeypatch.setattr(answers, "BUCKETS", 1)
    append = op.Write(machine.create(), None, b"x")
    for token in range(answers.ANSWERS_A_BUCKET + 1):
        machine.run(append, token=b"%d" % token)
    assert [machine.run(append, token=token).offset for token in (b"1", b"0")] == [1, answers.ANSWERS_A_BUCKET + 1]


@pytest.mark.parametrize("end", ["release", "end", "expire"])
def test_a_held_file_outlives_its_name(machine, end):
    file, lease = machine.create(), machine.run(op.BeginLease(10)).number
    machine.run(op.Hold(file), lease=lease)
    assert machine.run(op.Unlink(ROOT, b"file")).file.links == 0
    for _ in range(3):
        machine.wait(9)
        machine.run(op.RenewLease(10), lease=lease)
    assert machine.run(op.Read(file), after=[op.Write(file, 0, b"kept")], lease=lease).data == b"kept"
    assert machine.refusal(op.Link(file, ROOT, b"again")) == "ENOENT"

    if end != "expire":
        machine.run(op.Release(file) if end == "release" else op.EndLease(), lease=lease)
    machine.wait(11 if end == "expire" else 1)
    assert machine.refusal(op.Read(file)) == "ESTALE"
    assert machine.run(op.GetSpace(ROOT)).bytes_used == 0


def test_a_lease_that_has_ended_locks_nothing_and_writes_nothing(machine):
    files = [machine.create(b"%d" % number) for number in range(150)]
    frozen, other = (machine.run(op.BeginLease(seconds)).number for seconds in (5, 60))
    lock = LockRange(1, LockKind.EXCLUSIVE)
    for file in files:
        machine.run(op.SetLock(file, lock), lease=frozen)
    assert machine.refusal(op.SetLock(files[-1], lock), lease=other) == "EAGAIN"
    assert machine.refusal(op.EndLease(), lease=frozen, client=b"b") == "ETIME"

    assert machine.wait(5) == 1
    assert machine.refusal(op.SetLock(files[-1], lock), lease=other) is None
    assert machine.refusal(op.Write(files[-1], 0, b"late"), lease=frozen) == "ETIME"
    assert machine.refusal(op.Read(files[-1]), lease=frozen) == "ETIME"
    assert machine.wait(1) == 2
    assert sum(msgspec.msgpack.decode(key)[0] == "claims" for key in machine.stored()[0]) == 1


def test_renewals_do_not_put_off_the_end_of_another_lease(machine):
    file, (ended, busy) = machine.create(), (machine.run(op.BeginLease()).number for _ in range(2))
    machine.run(op.EndLease(), after=[op.Hold(file), op.Unlink(ROOT, b"file")], lease=ended)
    for _ in range(50):
        machine.run(op.RenewLease(), lease=busy)
        machine.wait(0.001)
    assert machine.refusal(op.Read(file)) == "ESTALE"


def test_a_lease_survives_one_outage_of_the_cluster(machine):
    renewed, silent = (machine.run(op.BeginLease(10)).number for _ in range(2))
    for _ in range(2):
        machine.time += 3600 * SECOND
        machine.wait(1)
        assert machine.refusal(op.RenewLease(10), lease=renewed) is None
    assert machine.refusal(op.RenewLease(10), lease=silent) == "ETIME"


@pytest.mark.parametrize("seconds", range(1, 60, 2))
def test_after_an_outage_of_any_length_there_is_time_to_renew(machine, seconds):
    lease = machine.run(op.BeginLease(30)).number
    machine.wait(5)
    machine.time += seconds * SECOND
    for _ in range(10):
        machine.wait(1)
    assert machine.refusal(op.RenewLease(30), lease=lease) is None


def test_locks_agree_with_a_table_of_every_byte(machine):
    random, file, table = Random(2), machine.create(), {}
    leases = [machine.run(op.BeginLease()).number for _ in range(2)]
    for _ in range(1500):
        holder = (random.choice(leases), random.randrange(2), random.random() < 0.2)
        kind, places = random.choice([*LockKind, LockKind.UNLOCK]), range(first := random.randrange(20), first + 6)
        rivals = [held for (who, at), held in table.items() if who != holder and who[2] == holder[2] and at in places]
        rivals = [held for held in rivals if held is not LockKind.UNLOCK]
        is_free = kind is LockKind.UNLOCK or not rivals or LockKind.EXCLUSIVE not in (kind, *rivals)
        lock = LockRange(holder[1], kind, places[0], places[-1], is_flock=holder[2])

        if kind is not LockKind.UNLOCK:
            assert (machine.run(op.GetLock(file, lock), lease=holder[0]).lock is None) == is_free
        assert machine.refusal(op.SetLock(file, lock), lease=holder[0]) == (None if is_free else "EAGAIN")
        if is_free:
            table.update({(holder, at): kind for at in places})


def test_the_tables_of_one_row_fit_when_they_are_full(machine):
    for number in range(limits.VOLUMES_MAX - 1):
        machine.run(op.SetVolume(b"%064d" % number, 0, 0))
    assert machine.refusal(op.SetVolume(b"more", 0, 0)) == "ENOSPC"
    begin = op.BeginLease()
    for client in (b"a", b"b", b"c", b"d"):
        for _ in range(limits.LEASES_OF_A_CLIENT_MAX // 16):
            machine.run(begin, after=[begin] * 15, client=client)
        assert machine.refusal(begin, client=client) == "ENOLCK"
    assert machine.refusal(begin, client=b"e") == "ENOLCK"


def test_locks_and_claims_are_bounded(machine, monkeypatch):
    monkeypatch.setattr(limits, "CLAIMS_OF_A_LEASE_MAX", 2)
    file, lease = machine.create(), machine.run(op.BeginLease()).number
    locks = [op.SetLock(file, LockRange(1, LockKind.SHARED, at, at)) for at in (0, 2, 4, 1, 4)]
    assert [machine.refusal(lock, lease=lease) for lock in locks] == [None, None, "ENOLCK", None, None]


def test_the_words_of_invoke(machine):
    def say(line):
        return DESCRIPTION.for_people(machine.service.execute(DESCRIPTION.encode(line.split()), machine.context()))

    assert say(b"volume photos 2M 1K") == say(b"df photos") == "0 of 2097152 bytes, 1 of 1024 files"
    assert say(b"quota photos 7 1K none") == say(b"df photos 7") == "0 of 1024 bytes, 0 of 1024 files"
    assert say(b"volumes") == "default\nphotos"
    assert say(b"df films") == "ENOENT: there is no such volume"
    for line in (b"ls", b"volume a 99999999999T 1", b"df default me"):
        with pytest.raises(ConfigurationError, match="the file service takes"):
            say(line)


@pytest.mark.parametrize("answer", [b"", b"-ERR unknown command\r\n", b"\0\xc1", b"\xfe"])
def test_the_answer_of_another_service_is_no_errno(answer):
    with pytest.raises(OperationFailed, match="not from the service"):
        result_of(answer)


def test_queries_share_rows_only_until_the_state_changes(machine):
    def names():
        return [entry.name for entry in machine.run(op.ReadDirectory(ROOT)).entries[2:]]

    def size():
        return machine.run(op.GetAttributes(FOUND), after=[op.Lookup(ROOT, b"file")]).size

    assert machine.refusal(op.Lookup(ROOT, b"file")) == "ENOENT"
    file = machine.create()
    assert (names(), size()) == ([b"file"], 0)
    machine.checkpoint()
    machine.run(op.Write(file, 0, b"new"))
    assert size() == 3
    machine.service.revert()
    assert size() == 0
    machine.service.install(9, {(): b""})
    assert machine.refusal(op.GetAttributes(file)) == "ESTALE"


def test_shared_rows_hide_no_read_from_a_watch_or_from_the_budget(machine):
    def cost(run):
        before = store.budget[0]
        run(call, machine.context())
        return before - store.budget[0]

    def dependencies():
        store.tracker.start()
        machine.service.query(call, machine.context())
        return set(store.tracker.stop())

    machine.create()
    store, call = machine.service.store, encode_call(Call(op.Lookup(ROOT, b"file")))
    first = cost(machine.service.execute), dependencies()
    assert cost(machine.service.query) > cost(machine.service.query)
    assert (cost(machine.service.execute), dependencies()) == first


def test_shared_rows_are_bounded(machine):
    for number in range(2 * SHARED_ROWS_MAX):
        machine.refusal(op.Lookup(ROOT, b"%d" % number))
    assert len(machine.service.stored_tree.memo) <= SHARED_ROWS_MAX + 2
