"""The rules for the kernel's cache, against a model of Linux while another mount changes the file."""

from random import Random

from msgspec.structs import replace

from quorate.files.fuse.kernel_inode import Invalidate, KernelInode, Reply
from quorate.files.protocol.results import Attributes

FILE = Attributes(2, 1, 0o100644, 1, 0, 0, 0, 0, (0, 0), 0, 0, 1)


class Linux:
    """One inode. The contents of a version are represented by its ctime."""

    def __init__(self, random):
        self.random, self.rules, self.handles = random, KernelInode(), []
        self.file = self.cached = FILE
        self.is_valid, self.pages = True, None
        self.shown = 0
        """The newest version that a program has seen or been promised."""

    def change(self):
        size, mtime = self.random.randrange(2), self.random.choice((0, 10))
        self.file = replace(self.file, size=size, mtime=mtime, ctime=self.file.ctime + 1)

    def expire(self):
        self.is_valid = False

    def invalidate(self, parts):
        for part in parts:
            if part is Invalidate.SIZE:  # the reply to SETATTR
                self.cached = replace(self.file, mtime=self.file.mtime - 1)
            elif part is Invalidate.PAGES:
                self.pages = None
            else:
                self.expire()
            self.rules.invalidated(part, self.file.ctime)
        self.shown = self.file.ctime

    def open(self):
        self.handles.append(self.random.random() < 0.3)
        is_shared, has_writers = len(self.handles) > 1, any(self.handles)
        self.invalidate(self.rules.on_open(self.file, is_shared=is_shared, has_writers=has_writers))
        self.pages = None
        if is_shared and has_writers:  # a write can make the kernel ignore the next GETATTR reply
            assert self.cached.size == self.file.size

    def close(self):
        self.handles.pop()
        if not self.handles:
            self.rules = KernelInode()

    def lock(self):
        self.invalidate(self.rules.on_lock(self.file))
        self.fault()
        assert (self.cached.size, self.pages) == (self.file.size, self.file.ctime)

    def fault(self):
        self.pages = self.pages or self.file.ctime

    def refresh(self, is_for_read):
        if not self.is_valid:
            reply = self.rules.on_attributes(self.file, is_for_read=is_for_read)
            told = replace(self.file, mtime=self.file.mtime - (reply is Reply.WRONG_MTIME))
            if (told.size, told.mtime) != (self.cached.size, self.cached.mtime):
                self.pages = None
            self.cached, self.is_valid = told, reply is Reply.CACHED

    def stat(self):
        self.refresh(is_for_read=False)
        assert self.cached.ctime >= self.shown
        assert self.cached.mtime in (0, 10)
        self.shown = self.cached.ctime

    def read(self):
        self.refresh(is_for_read=True)
        self.fault()
        assert self.pages >= self.shown


def test_programs_see_no_older_version_than_open_a_lock_or_stat_has_shown():
    for seed in range(300):
        linux = Linux(random := Random(seed))
        for _ in range(60):
            uses = ["close", "lock", "fault", "stat", "read"] if linux.handles else []
            getattr(linux, random.choice(["change", "expire", "open", *uses]))()


def test_an_unchanged_file_keeps_its_size_and_pages():
    linux = Linux(Random(0))
    linux.open()
    linux.lock()
    assert linux.rules.on_lock(FILE) is Invalidate.ATTRIBUTES
    assert linux.rules.on_open(FILE, is_shared=True, has_writers=False) is Invalidate.NOTHING
