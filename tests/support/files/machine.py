"""The file service in the test's process, with a clock that the test moves."""

import errno

from quorate.core.ports import Context
from quorate.files.client import result_of
from quorate.files.engine.service import FileService
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import Call, Caller, encode_call
from quorate.messages.tree import EMPTY
from quorate.store.layout import decode_bucket, is_leaf

SUPERUSER = Caller()
SECOND = 1_000_000


class Machine:
    def __init__(self):
        self.service, self.time, self.checkpoints = FileService(), 1_700_000_000 * SECOND, 0

    def context(self, client=b"a", prefixes=(), is_administrator=True, **more):
        return Context(client * 32, self.time, bytes(32), 1, prefixes, is_administrator=is_administrator, **more)

    def run(self, operation, caller=SUPERUSER, after=(), lease=0, token=b"", can_wait=True, **context):
        call = Call(operation, caller, tuple(after), lease, token)
        answer = self.service.query(encode_call(call), self.context(**context))
        assert (answer is not None) == call.only_reads, "no query needs ordering"
        return result_of(answer or self.service.execute(encode_call(call, can_wait=can_wait), self.context(**context)))

    def refusal(self, *arguments, **named):
        """The name of a call's errno; None if it succeeds."""
        try:
            self.run(*arguments, **named)
        except OSError as error:
            return {errno.EOPNOTSUPP: "EOPNOTSUPP"}.get(error.errno, errno.errorcode[error.errno])
        return None

    def create(self, name=b"file", caller=SUPERUSER, directory=op.ROOT):
        return self.run(op.Create(directory, name), caller).file.inode

    def wait(self, seconds):
        """Let time pass, with each tick on time. Returns how many there were."""
        end, ticks = self.time + int(seconds * SECOND), 0
        while (deadline := self.service.next_deadline()) is not None and deadline <= end:
            self.time, ticks = max(self.time + 1, deadline), ticks + 1
            self.service.tick(self.context())
        self.time = max(self.time, end)
        return ticks

    def checkpoint(self):
        self.checkpoints += 1
        return self.service.stored_tree.write_checkpoint(self.checkpoints)

    def stored(self):
        """The keys of all rows, and the number of blocks."""
        root = self.checkpoint()
        assert root != EMPTY
        leaves = [(path, data) for path, _, data in self.service.stored_tree.nodes.walk(root) if is_leaf(path)]
        keys = [key for path, data in leaves if path[0] == 0 for key in decode_bucket(data)]
        return keys, sum(path[0] == 1 for path, _ in leaves)
