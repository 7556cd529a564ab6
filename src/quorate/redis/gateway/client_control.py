"""CLIENT KILL, PAUSE, UNPAUSE and UNBLOCK: commands that control other clients of this gateway."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from quorate.redis.engine.errors import SYNTAX, CommandError, no_permission_for
from quorate.redis.engine.numbers import parse_integer
from quorate.redis.gateway import replies
from quorate.redis.gateway.roster import Roster
from quorate.redis.gateway.session import Session

CLIENT_TYPES: Final = frozenset({b"normal", b"master", b"replica", b"slave", b"pubsub"})
_UNBLOCKED: Final = replies.error(b"UNBLOCKED client unblocked via CLIENT UNBLOCK")
_Test = Callable[["Session"], bool]


def answer_kill(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    """CLIENT KILL address, or CLIENT KILL option value [option value ...]."""
    if len(arguments) == 3:
        address = arguments[2].decode(errors="replace")
        found = [each for each in roster.visible_to(session) if each.address == address]
        if not found:
            raise CommandError("ERR No such client")
        end_sessions(found, session, roster)
        return replies.OK
    tests, skips_itself = _tests_in(arguments[2:], roster.clock())
    found = [each for each in roster.visible_to(session) if all(test(each) for test in tests)]
    if skips_itself:
        found = [each for each in found if each is not session]
    end_sessions(found, session, roster)
    return replies.integer(len(found))


def end_sessions(sessions: list[Session], killer: Session, roster: Roster) -> None:
    """Close the connections of *sessions*. If *killer* is among them, it gets its reply first."""
    for session in sessions:
        peer = roster.peers[session.number]
        if session is killer:
            peer.close_after_reply()
        else:
            peer.abort()


def _tests_in(words: list[bytes], now: float) -> tuple[list[_Test], bool]:
    """Parse the filters of CLIENT KILL. Return the predicates, and whether to skip the caller."""
    if len(words) % 2:
        raise CommandError(SYNTAX)
    tests, skips_itself = [], True
    for option, value in zip(words[::2], words[1::2], strict=True):
        if option.upper() == b"SKIPME" and value.lower() in (b"yes", b"no"):
            skips_itself = value.lower() == b"yes"
        else:
            tests.append(_test_of(option.upper(), value, now))
    return tests, skips_itself


def _test_of(option: bytes, value: bytes, now: float) -> _Test:
    text = value.decode(errors="replace")
    match option:
        case b"ID":
            number = parse_integer(value)
            if number is None or number < 1:
                raise CommandError("ERR client-id should be greater than 0")
            return lambda session: session.number == number
        case b"MAXAGE":
            age = parse_integer(value)
            if age is None or age < 1:
                raise CommandError("ERR maxage should be greater than 0")
            return lambda session: now - session.opened_at >= age
        case b"ADDR":
            return lambda session: session.address == text
        case b"LADDR":
            return lambda session: session.local_address == text
        case b"USER":
            return lambda session: session.user.name == value
        case b"TYPE":
            return type_test(value)
    raise CommandError(SYNTAX)


def type_test(value: bytes) -> _Test:
    """Return a predicate for a TYPE filter. A session is `pubsub` if it has subscriptions, and otherwise `normal`."""
    if value.lower() not in CLIENT_TYPES:
        raise CommandError(b"ERR Unknown client type '%b'" % value)
    wanted = {b"normal": False, b"pubsub": True}.get(value.lower())
    return lambda session: bool(session.topics) is wanted


def answer_unblock(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    """CLIENT UNBLOCK client-id [TIMEOUT | ERROR]"""
    number = parse_integer(arguments[2])
    if number is None:
        raise CommandError("ERR value is not an integer or out of range")
    how = arguments[3].upper() if len(arguments) == 4 else b"TIMEOUT"
    if how not in (b"TIMEOUT", b"ERROR") or len(arguments) > 4:
        raise CommandError("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
    if not any(each.number == number for each in roster.visible_to(session)):
        return replies.integer(0)
    reply = _UNBLOCKED if how == b"ERROR" else replies.null_array(2)
    return replies.integer(roster.peers[number].unblock(reply))


def answer_pause(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    """CLIENT PAUSE timeout [WRITE | ALL]"""
    _check_administrator(session, roster, "pause")
    milliseconds = parse_integer(arguments[2])
    if milliseconds is None:
        raise CommandError("ERR timeout is not an integer or out of range")
    if milliseconds < 0:
        raise CommandError("ERR timeout is negative")
    mode = arguments[3].upper() if len(arguments) == 4 else b"ALL"
    if mode not in (b"WRITE", b"ALL") or len(arguments) > 4:
        raise CommandError("ERR CLIENT PAUSE mode must be WRITE or ALL")
    roster.pause.begin(milliseconds / 1000, is_for_reads=mode == b"ALL")
    return replies.OK


def answer_unpause(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    """CLIENT UNPAUSE"""
    _check_administrator(session, roster, "unpause")
    roster.pause.end()
    return replies.OK


def _check_administrator(session: Session, roster: Roster, subcommand: str) -> None:
    if not roster.is_administrator(session):
        raise no_permission_for(f"client|{subcommand}")
