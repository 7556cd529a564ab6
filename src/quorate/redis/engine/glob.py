"""Redis's glob patterns as regular expressions that take time linear in the text."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import lru_cache

from quorate.redis.engine.work import Work

Matcher = Callable[[bytes], object]

_A_BYTE = 3000
_A_CLASS = 50_000
_A_RANGE = 500_000
"""Costs of compiling a glob pattern: per byte, per character class, and per range (of up to 256 bytes)."""


def paid_matcher(pattern: bytes, work: Work) -> Matcher:
    """Like `matcher`, but charge *work* for compiling the pattern and for each match. Raises OutOfWork."""
    ranges = pattern.count(b"-", pattern.find(b"[")) if b"[" in pattern else 0
    work.spend(_A_BYTE * len(pattern) + _A_CLASS * pattern.count(b"[") + _A_RANGE * ranges)
    matches, spend, a_byte = matcher(pattern), work.spend, 2 * _attempts(pattern) + len(pattern) // 8

    def paid(text: bytes) -> object:
        spend(100 + a_byte * len(text))
        return matches(text)

    return paid


@lru_cache(maxsize=256)
def _attempts(pattern: bytes) -> int:
    """Return an upper bound on the comparisons per byte of text when matching *pattern*.

    The segment after a `*` is tried at every offset. Attempts overlap wherever its first byte can recur within it.
    """
    most = 1
    for piece in filter(None, _pieces(pattern)[1:]):
        is_open = [token.startswith((b".", b"[")) for token in piece]
        most = max(most, len(piece) if is_open[0] else piece.count(piece[0]) + sum(is_open))
    return most


@lru_cache(maxsize=256)
def matcher(pattern: bytes) -> Matcher:
    """A function that says whether a text matches *pattern* as a whole.

    The parts between two stars have a fixed length. Each part but the last is matched at the first place where it fits,
    and never again (an atomic group). This finds a match whenever there is one, and no pattern takes exponential time,
    as one can with Redis's own matcher.
    """
    first, *others = [_piece(tokens) for tokens in _pieces(pattern)]
    expression = first
    if others:
        *middle, last = others
        expression += b"".join(b"(?>.*?%b)" % piece for piece in middle) + b".*" + last
    if pattern not in (b"", b"*"):
        # Redis compares an empty text with an empty pattern only; `*` alone is taken for no pattern at all.
        expression = b"(?=.)" + expression
    return re.compile(expression, re.DOTALL).fullmatch


def _pieces(pattern: bytes) -> list[list[bytes]]:
    """Split a pattern at its stars, into lists of single-byte regular expressions."""
    pieces: list[list[bytes]] = [[]]
    place = 0
    while place < len(pattern):
        byte = pattern[place : place + 1]
        place += 1
        if byte == b"*":
            if pieces[-1] or len(pieces) == 1:
                pieces.append([])
        elif byte == b"?":
            pieces[-1].append(b".")
        elif byte == b"[":
            expression, place = _class(pattern, place)
            pieces[-1].append(expression)
        else:
            if byte == b"\\" and place < len(pattern):
                byte = pattern[place : place + 1]
                place += 1
            pieces[-1].append(re.escape(byte))
    return pieces


def _piece(tokens: list[bytes]) -> bytes:
    return b"".join(tokens)


def _class(pattern: bytes, place: int) -> tuple[bytes, int]:
    """Translate the character class that starts at *place*, and return (regex, next index). The closing bracket may be
    missing."""
    negated = pattern[place : place + 1] == b"^"
    place += negated
    members: set[int] = set()
    while place < len(pattern) and pattern[place : place + 1] != b"]":
        if pattern[place : place + 1] == b"\\" and place + 1 < len(pattern):
            members.add(pattern[place + 1])
            place += 2
        elif pattern[place + 1 : place + 2] == b"-" and place + 2 < len(pattern):
            low, high = sorted((pattern[place], pattern[place + 2]))
            members.update(range(low, high + 1))
            place += 3
        else:
            members.add(pattern[place])
            place += 1
    if not members:
        return b"." if negated else b"(?!)", place + 1
    return b"[%b%b]" % (b"^" * negated, b"".join(b"\\x%02x" % byte for byte in sorted(members))), place + 1
