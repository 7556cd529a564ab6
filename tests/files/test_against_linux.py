"""Random operations have the results and errors that Linux gives them, across reverts, restarts and transfers.

Only root can act for other users, so without root the permissions of one owner are all that is compared.
"""

import errno
import os
import stat
from random import Random

import msgspec
import pytest

from files.linux import Linux, acting_for
from quorate.files.engine.service import FileService
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import Caller
from quorate.files.tools import sample_operation
from quorate.store.lmdb_engine import LmdbEngine
from support.files.machine import Machine

ME = Caller(os.geteuid(), os.getegid(), tuple(os.getgroups()))
OTHERS = [Caller(uid, gid, ME.groups) for uid, gid in ((1001, 2001), (1002, 2001), (1003, 2002))] if ME.uid == 0 else []
NAMES = [b"a", b"b", b"c", b"d", b"\xff\n *", b"n" * 255] * 6 + [b"n" * 256]
MODES = [0o777] * 6 + [0o755, 0o770, 0o700, 0o666, 0o444, 0o333, 0o070, 0o1777, 0o2777, 0o4777, 0o6775]
PLACES = [0, 0, 0, 1 << 16, 2 << 16, 63 << 16, 64 << 16, 1 << 28, 1 << 36]


class Comparison:
    def __init__(self, seed, folder):
        self.random, self.folder, self.machine = Random(seed), folder, Machine()
        self.linux = Linux(folder / "judge")
        self.kinds = {op.ROOT: stat.S_IFDIR}
        self.engine = self.new_engine()
        self.machine.service.stored_tree.open(self.engine)
        self.machine.run(op.SetAttributes(op.ROOT, uid=ME.uid, gid=self.linux.stat(op.ROOT).st_gid))

    def new_engine(self):
        place = self.folder / f"store-{self.machine.checkpoints}"
        place.mkdir()
        return LmdbEngine(place)

    def pick(self, *kinds):
        found = [inode for inode, kind in self.kinds.items() if kind in kinds]
        return self.random.choice(found) if found else None

    def place(self):
        return max(0, self.random.choice(PLACES) + self.random.choice((0, self.random.randint(-70_000, 70_000))))

    def draw(self):
        choice, random = self.random.choice, self.random
        folder, other, file = self.pick(stat.S_IFDIR), self.pick(stat.S_IFDIR), self.pick(stat.S_IFREG)
        node, link = self.pick(stat.S_IFDIR, stat.S_IFREG, stat.S_IFIFO), self.pick(stat.S_IFLNK)
        name, mode, xattr = choice(NAMES), choice(MODES), choice((b"user.a", b"user.\xff"))
        owner = choice([ME, *OTHERS])
        operations = [
            op.Lookup(node, name),
            op.ReadDirectory(folder),
            op.Create(folder, name, mode, is_exclusive=True),
            op.MakeDirectory(folder, name, mode),
            choice((op.MakeSymlink(folder, name, b"../\xfe"), op.MakeSpecial(folder, name, stat.S_IFIFO, mode))),
            op.Link(node, folder, name),
            op.Unlink(folder, name),
            op.RemoveDirectory(folder, choice((name, name, name, b"."))),
            *[op.Rename(folder, name, choice((folder, other)), choice(NAMES), flag) for flag in op.RenameFlag] * 2,
            op.SetAttributes(node, mode=mode),
            op.SetAttributes(node, **choice(({"uid": owner.uid}, {"gid": owner.gid}))),
            op.SetAttributes(node, atime=(time := choice((op.NOW, 10**18))), mtime=time),
            op.GetXattr(node, xattr),
            choice((op.SetXattr(node, xattr, name, choice((None, True, False))), op.RemoveXattr(node, xattr))),
        ]
        if link:
            operations.append(op.ReadLink(link))
        if file:
            data = random.randbytes(choice((1, 300, 1 << 16, 150_000)))
            operations += [op.Read(file, self.place(), 200_000), op.Write(file, self.place(), data)] * 2
            operations += [op.Write(file, None, data), op.SetAttributes(file, size=self.place())]
            operations.append(op.PunchHole(file, self.place(), self.place() + 1))
            operations.append(op.Allocate(file, self.place(), 1 + self.place() % (1 << 16)))
        return choice(operations)

    def compare(self, operation, caller):
        refusal = None
        try:
            with acting_for(caller):
                expected = self.linux.run(operation)
        except OSError as error:
            refusal = errno.errorcode[error.errno]
        if refusal:
            assert self.machine.refusal(operation, caller) == refusal, (repr(operation)[:200], caller)
            return
        result = self.machine.run(operation, caller)
        match operation:
            case op.Lookup():
                assert self.linux.stat(result.file.inode).st_ino == expected
            case op.ReadDirectory():
                assert sorted(entry.name for entry in result.entries) == expected
            case op.Query():
                assert result.data == expected, operation
            case op.Create() | op.MakeDirectory() | op.MakeSymlink() | op.MakeSpecial():
                self.linux.learn(result.file.inode, operation.directory, operation.name)
                self.kinds[result.file.inode] = stat.S_IFMT(result.file.mode)

    def compare_inodes(self, why):
        for inode in list(self.kinds):
            if self.linux.stat(inode).st_nlink == 0:
                assert self.machine.refusal(op.GetAttributes(inode)) == "ESTALE", why
                del self.kinds[inode]
                continue
            found = self.machine.run(op.GetAttributes(inode))
            counts = () if stat.S_ISDIR(found.mode) else (found.links, found.size)
            assert (oct(found.mode), found.uid, found.gid, *counts) == self.linux.summary(inode), why

    def step(self):
        operation = self.draw()
        # Whether others may link to a file is a setting of the kernel.
        caller = ME if isinstance(operation, op.Link) else self.random.choice([ME, *OTHERS])
        self.compare(operation, caller)
        if not isinstance(operation, op.Query):
            self.compare_inodes((repr(operation)[:200], caller))
        self.machine.wait(0.001)

    def revert(self):
        self.machine.checkpoint()
        for _ in range(20):
            self.machine.service.execute(sample_operation(self.random), self.machine.context())
            self.machine.refusal(self.draw())
        self.machine.service.revert()

    def restart(self):
        root = self.machine.checkpoint()
        self.engine.close()
        self.engine, self.machine.service = LmdbEngine(self.engine.path.parent), FileService()
        self.machine.service.stored_tree.open(self.engine, self.machine.checkpoints, root)

    def transfer(self):
        root, number = self.machine.checkpoint(), self.machine.checkpoints
        engine, service = self.new_engine(), FileService()
        tree = service.stored_tree
        tree.open(engine)
        tree.gather(root)
        while not tree.is_gathered():
            for path, digest in (tree.find_lacking() or {}).items():
                tree.stage(path, digest, self.machine.service.fetch(number, path))
        tree.adopt(number)
        self.engine.close()
        self.engine, self.machine.service = engine, service

    def empty(self, directory):
        """Remove everything, and check what only a walk shows."""
        listing = self.machine.run(op.ReadDirectory(directory))
        entries = listing.entries[2:]
        assert listing.directory.links == 2 + sum(entry.kind == stat.S_IFDIR for entry in entries)
        assert listing.directory.size == len(entries)
        for entry in entries:
            if entry.kind == stat.S_IFDIR:
                assert self.machine.run(op.Lookup(entry.inode, b"..")).file.inode == directory
                self.empty(entry.inode)
            removal = op.RemoveDirectory if entry.kind == stat.S_IFDIR else op.Unlink
            self.machine.run(removal(directory, entry.name))


@pytest.mark.parametrize("seed", [*range(4), *(pytest.param(seed, marks=pytest.mark.long) for seed in range(4, 60))])
def test_it_behaves_as_linux_and_leaks_nothing(seed, tmp_path):
    comparison = Comparison(seed, tmp_path)
    machine = comparison.machine
    try:
        for trouble in (comparison.revert, comparison.restart, comparison.transfer) * 2:
            for _ in range(120):
                comparison.step()
            trouble()
        comparison.compare_inodes("at the end")
        comparison.empty(op.ROOT)
        machine.wait(10)

        space, (keys, blocks) = machine.run(op.GetSpace(op.ROOT)), machine.stored()
        assert (space.bytes_used, space.files_used) == (machine.run(op.GetAttributes(op.ROOT)).used, 1)
        assert blocks == 0
        tables = [msgspec.msgpack.decode(key)[0] for key in keys]
        assert not {"node", "name", "discarded", "schedule"} & set(tables)
        assert (tables.count("inode"), tables.count("user account")) == (1, 1)
    finally:
        comparison.linux.close()
        comparison.engine.close()
