"""Decodes and authenticates incoming frames. Invalid ones are counted and dropped."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from quorate.auth.authenticator import WrongRequestMac, WrongSessionKey
from quorate.core.ports import Authenticator, Opened
from quorate.errors import AuthenticationFailed, MalformedMessage
from quorate.messages.kinds import may_send
from quorate.messages.protocol import (
    Message,
)
from quorate.messages.reasons import Code, Reason
from quorate.messages.report import Refused
from quorate.proofs.observations import is_from_sender
from quorate.runtime.ports import Link, Peer

REFUSALS_MAX: Final = 256
"""Maximum number of (peer, reason) counters. Further pairs share one."""
OTHERS: Final = "others"


class Refusals:
    """How many frames were refused, by peer and reason."""

    def __init__(self, report: Callable[[str, str, int], None]) -> None:
        self._report = report
        self._counts: dict[tuple[str, Reason], int] = {}

    def count(self, peer: str, reason: Reason, number: int = 1) -> None:
        """Count *number* refused frames, and pass the peer, reason and new total to the report callback."""
        key = (peer, reason)
        if key not in self._counts and len(self._counts) >= REFUSALS_MAX:
            key = (OTHERS, Reason(OTHERS))
        total = self._counts[key] = self._counts.get(key, 0) + number
        self._report(key[0], key[1].text, total)

    def rows(self) -> list[Refused]:
        """Return the counts as rows for `quorate status`."""
        return [Refused(peer, reason.text, count) for (peer, reason), count in sorted(self._counts.items())]

    def reasons(self) -> list[Reason]:
        """The reasons in `rows`, with their codes."""
        return [reason for _, reason in self._counts]


class Reception:
    """Verifies incoming frames, refusing any that are malformed, not authentic, or from the wrong peer."""

    def __init__(self, authenticator: Authenticator, refusals: Refusals) -> None:
        self._authenticator = authenticator
        self.refusals = refusals

    def open(self, link: Link, frame: bytes) -> Opened | None:
        """Decode and authenticate a frame. If it is refused, count that and return None."""
        try:
            opened = self._authenticator.open(frame)
        except MalformedMessage:
            self.refusals.count(link.peer.name, Reason("malformed"))
            return None
        except AuthenticationFailed as error:
            self.refusals.count(link.peer.name, _reason_of(link.peer, error))
            return None
        if not may_bring(link.peer, opened.message):
            self.refusals.count(link.peer.name, _of_another_sender(opened.message))
            return None
        return opened


def _reason_of(peer: Peer, error: AuthenticationFailed) -> Reason:
    if not isinstance(error, WrongSessionKey):
        return Reason(str(error), Code.PASSED_ON if isinstance(error, WrongRequestMac) else Code.OTHER)
    if not may_bring(peer, error.unverified):  # key rotation cannot explain a wrong sender
        return _of_another_sender(error.unverified)
    if not is_from_sender(peer.replica_id, error.unverified):
        return Reason(f"{type(error.unverified).__name__} that it passed on is not authentic", Code.PASSED_ON)
    return Reason(str(error), Code.WRONG_SESSION_KEY)


def _of_another_sender(message: Message) -> Reason:
    return Reason(f"{type(message).__name__} of another sender")


def may_bring(peer: Peer, message: Message) -> bool:
    """Whether an authentic *message* may come by the link of *peer*."""
    return may_send(peer.replica_id, peer.public_key, message)
