"""What the built-in services refuse during the disk alarm."""

import errno
from datetime import timedelta

import pytest

import quorate
from quorate.files.protocol import operations as op
from quorate.objects.proxy.opened import wait_call
from quorate.redis.engine import Pipeline, RedisService, Transaction, encode_operation
from quorate.redis.engine.errors import OUT_OF_DISK, OUT_OF_ROOM
from support.files.machine import Machine
from support.objects.replica import Replica
from support.redis.subjects import AGREED_TIME, command


@quorate.replicated
class Note:
    text: str = ""

    def write(self, text: str) -> None:
        self.text = text

    def pad(self, count: int) -> int:
        self.text += " " * count
        return len(self.text)

    def pad_later(self, count: int) -> None:
        quorate.call_later(timedelta(seconds=1), self.pad, count)


@quorate.replicated
class Shelf:
    books: quorate.Map[int, str] = quorate.Map()

    def replace(self, count: int) -> None:
        self.books.clear()
        for number in range(count):
            self.books[number] = "title"


def is_refused(call, *arguments):
    with pytest.raises(OSError, match="lack room") as raised:
        call(*arguments)
    return raised.value.errno == errno.ENOSPC


def test_classes_shrink_but_do_not_grow():
    replica = Replica(Note, Shelf)
    note, shelf = replica.open(Note, "a"), replica.open(Shelf, "a")
    note.write("abc")
    shelf.replace(300)
    replica.is_disk_full = True
    assert is_refused(note.write, "abcd")
    assert is_refused(replica.open(Note, "b").write, "")
    assert is_refused(replica.together, quorate.call(note.write, ""), quorate.call(shelf.replace, 400))
    note.write("xyz")
    shelf.replace(0)
    assert replica.delete(note)
    assert replica.names(Note) == []


def test_locks_work_and_queues_drain():
    replica = Replica(quorate.Lock, quorate.Queue)
    lock, queue = replica.open(quorate.Lock, "a"), replica.open(quorate.Queue[str], "a")
    lock.release(lock.acquire(5).token)
    queue.put("job")
    replica.is_disk_full = True
    assert is_refused(queue.put, "more")
    assert is_refused(replica.open(quorate.Queue[str], "new").take, 5)
    for is_waiting in (True, False):
        assert replica.together(wait_call(lock, 1, is_waiting=is_waiting)) == [True]
    assert lock.release(lock.renew(lock.acquire(5).token, 5).token)
    assert queue.done(queue.take(5).number)


@pytest.mark.parametrize(("state_format", "refusal"), [(6, OUT_OF_DISK.encode()), (7, OUT_OF_ROOM.encode())])
def test_redis_refuses_as_at_maxmemory(state_format, refusal):
    service = RedisService()

    def run(operation, is_full=True):
        context = quorate.Context(b"c", AGREED_TIME, b"", 1, is_disk_full=is_full, state_format=state_format)
        return service.execute(encode_operation(operation), context)

    write, read, delete = command("SET", "a", 1), command("GET", "a"), command("DEL", "a")
    script = command("EVAL", "redis.pcall('SET', 'b', 1) return redis.pcall('SET', 'b', 1)", 0)
    assert run(Pipeline(protocol=2, database=0, commands=write), is_full=False) == b"+OK\r\n"
    for growing in (write, script):
        assert run(Pipeline(protocol=2, database=0, commands=growing)) == b"-%b\r\n" % refusal
    for growing in (write, command("EVAL", "#!lua\nreturn 1", 0)):
        aborted = run(Transaction(protocol=2, database=0, watched=[], commands=delete + growing))
        assert aborted == b"-EXECABORT Transaction discarded because of: %b\r\n" % refusal
    imitation = command("EVAL", "return {err = ARGV[1]}", 0, refusal)
    assert run(Transaction(protocol=2, database=0, watched=[], commands=imitation)) == b"*1\r\n-%b\r\n" % refusal
    assert run(Pipeline(protocol=2, database=0, commands=read + delete)) == b"$1\r\n1\r\n:1\r\n"


def test_files_are_changed_and_removed_but_do_not_grow():
    machine = Machine()
    inode = machine.create()
    machine.run(op.Write(inode, 0, b"abc"))
    for growing in (
        op.Write(inode, None, b"d" * 4096),
        op.Write(inode, 0, b"xyz"),  # a backup may hold the old block for hours
        op.Create(op.ROOT, b"new"),
        op.Link(inode, op.ROOT, b"new"),
        op.SetXattr(inode, b"user.a", b"b"),
    ):
        assert machine.refusal(growing, is_disk_full=True) == "ENOSPC"
    for harmless in (
        op.SetAttributes(inode, size=1, uid=7),
        op.BeginLease(5),
        op.Rename(op.ROOT, b"file", op.ROOT, b"longer name"),
        op.Unlink(op.ROOT, b"longer name"),
    ):
        machine.run(harmless, is_disk_full=True)


def test_the_first_volume_fits_the_disks_until_an_administrator_sizes_it():
    machine = Machine()
    machine.service.fit_to_disks(8000)
    assert (machine.run(op.GetSpace(op.ROOT)).bytes_max, machine.service.promised_disk_bytes()) == (3000, 6000)
    machine.run(op.SetVolume(op.DEFAULT_VOLUME, 9000, 10))
    machine.service.fit_to_disks(4000)
    assert machine.run(op.GetSpace(op.ROOT)).bytes_max == 9000


def test_a_call_beyond_the_headroom_is_refused_and_a_timer_waits():
    replica = Replica(Note)
    note, service = replica.open(Note, "a"), replica.service
    note.pad(1000)
    service.disk_headroom[0] = 10_000
    note.pad(6000)
    assert is_refused(note.pad, 6000)
    assert service.disk_headroom[0] == 4000
    note.pad_later(6000)
    for headroom, length in ((4000, 7000), (8000, 13_000)):
        service.disk_headroom[0] = headroom
        service.tick(quorate.Context(b"", service.next_deadline(), bytes(32), 9))
        assert note.pad(0) == length


@pytest.mark.parametrize(
    "line",
    [
        *("SETBIT new 80000 1", "SETRANGE new 10000 x", "BITFIELD new SET u8 80000 1", "BITOP NOT new text"),
        *("COPY text new", "COPY stream new", "SUNIONSTORE new set", "ZUNIONSTORE new 1 set"),
        *("SORT set ALPHA STORE new", "PFADD new a", "PFMERGE new", "XREADGROUP GROUP g c STREAMS stream >"),
        "EVAL redis.call('SET','new',1);redis.pcall('LPUSH','list',('x'):rep(10000)) 0",
    ],
)
def test_redis_refuses_a_small_command_that_adds_more_than_the_headroom(line):
    service = RedisService()

    def run(*lines):
        commands = b"".join(command(*each.split()) for each in lines)
        operation = encode_operation(Pipeline(protocol=2, database=0, commands=commands))
        return service.execute(operation, quorate.Context(b"c", AGREED_TIME, b"", 1))

    run("SETBIT text 80000 1", "SADD set " + "x" * 10_000, *["XADD stream * a b"] * 300, "XGROUP CREATE stream g 0")
    service.disk_headroom[0] = 5000
    assert run(line) + run("EXISTS new", "SET a b") == b"-%b\r\n:0\r\n+OK\r\n" % OUT_OF_ROOM.encode()
    assert service.disk_headroom[0] == 5000
    service.disk_headroom[0] = 15_000
    assert not run(line).startswith(b"-")
    assert 0 <= service.disk_headroom[0] < 10_000


def test_new_leases_end_at_the_headroom_and_holders_can_finish():
    replica = Replica(quorate.Lock, quorate.Queue, quorate.Election)
    lock, queue = replica.open(quorate.Lock, "a"), replica.open(quorate.Queue[str], "a")
    election, headroom = replica.open(quorate.Election, "a"), replica.service.disk_headroom
    token = lock.acquire(5).token
    election.stand("me", 5)
    queue.put("job")
    replica.is_disk_full, headroom[0] = True, 2000
    replica.open(quorate.Lock, "b").acquire(3600)
    assert is_refused(lambda: [replica.open(quorate.Lock, str(name)).acquire(3600) for name in range(100)])
    headroom[0] = -10_000
    assert is_refused(replica.together, wait_call(lock, 1, is_waiting=True))
    assert all(lock.renew(token, 5) for _ in range(300))
    assert headroom[0] > -10_100
    assert lock.release(token)
    assert election.resign("me")
    assert is_refused(election.stand, "me", 5)
    assert queue.done(queue.take(5).number)


@pytest.mark.parametrize(
    ("line", "grows"),
    [
        ("RENAME set longer", True),
        ("RENAMENX set longer", True),
        ("SMOVE set new a", True),
        ("XREADGROUP GROUP g new STREAMS stream 0", True),
        ("RENAME set new", False),
        ("XREADGROUP GROUP g c NOACK STREAMS stream >", False),
        ("XGROUP DESTROY stream g", False),
        ("SPOP set", False),
    ],
)
@pytest.mark.parametrize("script", [(), ("EVAL", "#!lua flags=allow-oom\nreturn redis.call(unpack(ARGV))", 0)])
def test_what_redis_allows_during_the_alarm_ends_at_the_headroom_if_it_grows(line, grows, script):
    service = RedisService()

    def run(*words, is_full=True):
        operation = encode_operation(Pipeline(protocol=2, database=0, commands=command(*words)))
        return service.execute(operation, quorate.Context(b"c", AGREED_TIME, b"", 1, is_disk_full=is_full))

    for each in ("SADD set a b", "XADD stream * a b", "XGROUP CREATE stream g 0", "XGROUP CREATECONSUMER stream g c"):
        run(*each.split(), is_full=False)
    service.disk_headroom[0] = 0
    if grows:
        assert run(*script, *line.split()).startswith(b"-OOM")
        service.disk_headroom[0] = 100
    assert not run(*script, *line.split()).startswith(b"-")
