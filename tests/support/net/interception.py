"""Somebody on the path between members, who records their bytes and may change them."""

import asyncio
import threading
from contextlib import contextmanager, suppress

from quorate.lab.relay import Relay
from quorate.net.handshake import HELLO_BYTES, PROOF_BYTES

OFFER = slice(72, 80)
"""Its place in a HELLO."""


def without_offer(hello):
    """The HELLO as release 0.6 might have sent it."""
    return hello[: OFFER.start] + bytes(OFFER.stop - OFFER.start) + hello[OFFER.stop :]


def _flipped(record, at):
    changed = bytearray(record)
    changed[at] ^= 1
    return bytes(changed)


EDITS = {
    "changed": lambda first, second: _flipped(first, 4) + second,
    "changed tag": lambda first, second: _flipped(first, -1) + second,
    "changed length": lambda first, second: _flipped(first, 0) + second,
    "repeated": lambda first, second: first + first + second,
    "dropped": lambda first, second: second,
    "reordered": lambda first, second: second + first,
}
"""What is passed on in the place of two records."""


class Interceptor(Relay):
    """Records each stream. A stream that begins while `edits` or `offers_to_remove` has something left uses that up."""

    def __init__(self):
        super().__init__({})
        self.streams = []
        self.edits = {}
        """By path, the name of an edit for the first two records of its next stream."""
        self.offers_to_remove = set()
        """The paths whose next HELLO loses its offer."""

    def has_seen(self, text):
        return any(text in stream for stream in self.streams)

    async def _take_in(self, path, reader, chunks):
        self.streams.append(stream := bytearray())

        async def record():
            prefix = await reader.readexactly(4)
            return prefix + await reader.readexactly(int.from_bytes(prefix))

        async def pass_on(data):
            stream.extend(data)
            await chunks.put((0, data))

        with suppress(OSError, asyncio.IncompleteReadError):
            if path in self.offers_to_remove:
                await pass_on(without_offer(await reader.readexactly(HELLO_BYTES)))
                self.offers_to_remove.discard(path)
            elif path in self.edits:
                for size in HELLO_BYTES, PROOF_BYTES:
                    await pass_on(await reader.readexactly(size))
                records = await record(), await record()
                await pass_on(EDITS[self.edits.pop(path)](*records))
            while data := await reader.read(1 << 16):
                await pass_on(data)
        await chunks.put((0, b""))


@contextmanager
def intercepting(configuration, folders):
    """An interceptor in its own thread, between the members that start from these folders."""
    interceptor, loop = Interceptor(), asyncio.new_event_loop()
    loop.run_until_complete(interceptor.stand_between(configuration, folders))
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    try:
        yield interceptor
    finally:
        asyncio.run_coroutine_threadsafe(interceptor.close(), loop).result()
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()
