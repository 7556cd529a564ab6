"""An export of a file service in the test's process, and a client that speaks to it with the numbers of RFC 1813."""

from itertools import count
from typing import NamedTuple

from quorate.files.client import AsyncFiles
from quorate.files.nfs.admission import ExportName, Handles
from quorate.files.nfs.programs import answer
from quorate.files.nfs.request import Export
from quorate.files.nfs.xdr import Reader, hypers, opaque, words
from support.files.machine import Machine

NFS, MOUNT = 100003, 100005
MNT, DUMP, UMNT, UMNTALL, EXPORT = range(1, 6)
GETATTR, SETATTR, LOOKUP, ACCESS, READLINK, READ, WRITE, CREATE, MKDIR, SYMLINK, MKNOD = range(1, 12)
REMOVE, RMDIR, RENAME, LINK, READDIR, READDIRPLUS, FSSTAT, FSINFO, PATHCONF, COMMIT = range(12, 22)
UNCHECKED, GUARDED, EXCLUSIVE = words(0), words(1), words(2)


class Direct:
    """In place of a client of the cluster."""

    connected = ()

    def __init__(self):
        self.machine, self.calls, self.failure = Machine(), 0, None

    def bulk(self):
        return self

    async def invoke(self, operation, timeout):
        self.calls += 1
        if self.failure:
            raise self.failure
        return self.machine.service.execute(operation, self.machine.context())

    query = invoke


def export_of(cluster, key=b"key", announce=lambda name: None, **settings):
    return Export(AsyncFiles(cluster), Handles(key), ExportName(announce), **settings)


def reply_to(export, record):
    """Nothing waits here, so it needs no event loop."""
    try:
        answer(export, record).send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("it waits")


def credentials(uid=0, groups=()):
    return words(1) + opaque(words(0) + opaque(b"host") + words(uid, uid, len(groups), *groups))


def call(procedure, arguments=b"", xid=1, program=NFS, version=3, who=None):
    return words(xid, 0, 2, program, version, procedure) + (who or credentials()) + words(0, 0) + arguments


def sattr(mode=None, uid=None, gid=None, size=None, mtime=None):
    ids = b"".join(words(0) if value is None else words(1, value) for value in (mode, uid, gid))
    times = words(0) + (words(0) if mtime is None else words(2, *mtime))
    return ids + (words(0) if size is None else words(1) + hypers(size)) + times


class Fattr(NamedTuple):
    type: int
    mode: int
    links: int
    uid: int
    gid: int
    size: int
    used: int
    device: tuple
    fsid: int
    inode: int
    atime: tuple
    mtime: tuple
    ctime: tuple


class Reply(Reader):
    def __init__(self, data):
        super().__init__(data)
        self.data = data

    def words(self, count):
        return tuple(self.word() for _ in range(count))

    def fattr(self):
        first = (*self.words(5), self.hyper(), self.hyper(), self.words(2), self.hyper(), self.hyper())
        return Fattr(*first, self.words(2), self.words(2), self.words(2))

    def post_op(self):
        return self.optional(self.fattr)

    def wcc(self):
        return self.optional(lambda: (self.hyper(), self.words(2), self.words(2))), self.post_op()


class Mount:
    """Handles are kept with their length, as calls have them."""

    def __init__(self, export):
        self.export, self._xids = export, count(1)
        self.root = opaque(self.ok(MNT, opaque(f"/{export.name.current}".encode()), program=MOUNT).opaque())

    def send(self, procedure, *arguments, xid=None, **header):
        """What follows the header of a reply to a call that was run."""
        xid = xid or next(self._xids)
        reply = reply_to(self.export, call(procedure, b"".join(arguments), xid, **header))
        assert reply[:24] == words(xid, 1, 0, 0, 0, 0)
        return Reply(reply[24:])

    def status(self, *arguments, **header):
        return self.send(*arguments, **header).word()

    def ok(self, *arguments, **header):
        reply = self.send(*arguments, **header)
        assert reply.word() == 0
        return reply

    def make(self, procedure, name, *arguments, directory=None, **header):
        reply = self.ok(procedure, directory or self.root, opaque(name), *arguments, **header)
        return opaque(reply.optional(reply.opaque))

    def create(self, name=b"file", mode=0o644, **others):
        return self.make(CREATE, name, GUARDED, sattr(mode), **others)

    def stat(self, handle):
        return self.ok(GETATTR, handle).fattr()

    def write(self, handle, data, offset=0, **header):
        return self.ok(WRITE, handle, hypers(offset), words(len(data), 0), opaque(data), **header)

    def read(self, handle, offset=0, count=1000, **header):
        """The data, and whether the file ends there."""
        reply = self.ok(READ, handle, hypers(offset), words(count), **header)
        _, (size, is_at_end), data = reply.post_op(), reply.words(2), reply.opaque()
        assert size == len(data)
        return data, bool(is_at_end)

    def samples(self):
        """Valid arguments for each procedure, in an order in which all succeed."""
        root, file, link = self.root, self.create(b"f"), self.make(SYMLINK, b"l", sattr(), opaque(b"f"))
        return {
            GETATTR: file,
            SETATTR: file + sattr(0o600, 1, 1, 5, (1, 2)) + words(0),
            LOOKUP: root + opaque(b"f"),
            ACCESS: file + words(63),
            READLINK: link,
            READ: file + hypers(0) + words(9),
            WRITE: file + hypers(0) + words(3, 1) + opaque(b"abc"),
            CREATE: root + opaque(b"c") + UNCHECKED + sattr(0o644, size=0),
            MKDIR: root + opaque(b"d") + sattr(0o755),
            SYMLINK: root + opaque(b"s") + sattr() + opaque(b"target"),
            MKNOD: root + opaque(b"n") + words(4) + sattr(0o600) + words(1, 3),
            REMOVE: root + opaque(b"c"),
            RMDIR: root + opaque(b"d"),
            RENAME: root + opaque(b"s") + root + opaque(b"t"),
            LINK: file + root + opaque(b"g"),
            READDIR: root + hypers(0, 0) + words(4096),
            READDIRPLUS: root + hypers(0, 0) + words(512, 4096),
            FSSTAT: root,
            FSINFO: root,
            PATHCONF: root,
            COMMIT: file + hypers(0) + words(0),
        }
