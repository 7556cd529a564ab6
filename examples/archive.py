from quorate import Store, StoreService


class Archive(StoreService):
    """Documents of any total size: `put NAME CONTENTS`, `get NAME`."""

    def execute(self, operation, context):
        match operation.split(b" ", 2):
            case [b"put", name, contents] if len(name) <= 255 and len(contents) <= Store.BLOCK_BYTES:
                block = self.store.get(b"name " + name)
                if block is None:
                    block = self.store.get(b"next block") or b"0"
                    self.store.put(b"next block", b"%d" % (int(block) + 1))
                    self.store.put(b"name " + name, block)
                self.store.write_block(int(block), contents)
                return b"ok"
            case [b"get", name] if len(name) <= 255:
                block = self.store.get(b"name " + name)
                return b"error: no such document" if block is None else self.store.read_block(int(block))
        return b"error: the operations are `put NAME CONTENTS`, with up to 64 KiB, and `get NAME`"

    def only_reads(self, operation):
        return operation.startswith(b"get ")

    def sample_operation(self, random):
        name = b"%d" % random.randrange(12)
        return random.choice((b"get " + name, b"put " + name + b" " + random.randbytes(random.randrange(20))))
