"""MONITOR: shows an administrator what the clients of this gateway do."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from quorate.redis.gateway.session import Session

HIDDEN: Final = frozenset(
    {b"acl", b"auth", b"config", b"debug", b"hello", b"latency", b"monitor", b"shutdown", b"slowlog"}
)
"""Commands that MONITOR omits, as in Redis: administrative ones, and those that carry passwords."""
_ESCAPES: Final = {
    **{byte: b"\\x%02x" % byte for byte in range(256) if not ord(" ") <= byte <= ord("~")},
    ord("\\"): b"\\\\",
    ord('"'): b'\\"',
    ord("\n"): b"\\n",
    ord("\r"): b"\\r",
    ord("\t"): b"\\t",
    7: b"\\a",
    8: b"\\b",
}


def lines_for(session: Session, commands: Iterable[list[bytes]], now: float) -> bytes:
    """Format commands as MONITOR lines: time, database, client address and quoted arguments."""
    head = b"+%.6f [%d %b] " % (now, session.database, session.address.encode())
    return b"".join(
        head + b" ".join(map(_quoted, words)) + b"\r\n" for words in commands if words[0].lower() not in HIDDEN
    )


def _quoted(word: bytes) -> bytes:
    """Quote and escape an argument like redis-server."""
    return b'"%b"' % b"".join([_ESCAPES.get(byte) or bytes((byte,)) for byte in word])
