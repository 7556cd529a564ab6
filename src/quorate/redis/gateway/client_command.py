"""CLIENT and its subcommands, which describe and configure connections."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from typing import Final, NamedTuple

from quorate.redis.engine.command import is_arity_right
from quorate.redis.engine.errors import CommandError, unknown_subcommand, wrong_arity
from quorate.redis.engine.numbers import parse_integer
from quorate.redis.gateway import replies
from quorate.redis.gateway.client_control import answer_kill, answer_pause, answer_unblock, answer_unpause, type_test
from quorate.redis.gateway.listening import CHANNEL, PATTERN, SHARDED
from quorate.redis.gateway.roster import Roster
from quorate.redis.gateway.session import Session
from quorate.redis.gateway.tracking_command import (
    answer_caching,
    answer_getredir,
    answer_tracking,
    answer_trackinginfo,
)

_SYNTAX_ERROR: Final = replies.error(b"ERR syntax error")


class _Subcommand(NamedTuple):
    arity: int
    """The number of arguments, including CLIENT and the subcommand. -N means at least N."""
    answer: Callable[[Session, Roster, list[bytes]], bytes]
    help: tuple[bytes, ...] = ()


def answer_client(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    """The reply to CLIENT <subcommand> ..."""
    if refusal := check_client(arguments):
        return refusal
    try:
        return _SUBCOMMANDS[arguments[1].lower()].answer(session, roster, arguments)
    except CommandError as error:
        return error.reply


def check_client(arguments: list[bytes]) -> bytes | None:
    """Return the error reply for an unknown subcommand or a wrong argument count, or None."""
    subcommand = _SUBCOMMANDS.get(arguments[1].lower())
    if subcommand is None:
        return unknown_subcommand("client", arguments[1]).reply
    if is_arity_right(subcommand.arity, len(arguments)):
        return None
    return wrong_arity("client|" + arguments[1].lower().decode()).reply


def check_name(what: bytes, name: bytes) -> bytes | None:
    """Return an error reply if *name* has characters that would corrupt CLIENT LIST, or None."""
    if all(ord("!") <= byte <= ord("~") for byte in name):
        return None
    return replies.error(b"ERR %b cannot contain spaces, newlines or special characters." % what)


def _answer_id(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    return replies.integer(session.number)


def _answer_getname(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    return replies.bulk(session.name) if session.name else replies.null(session.protocol)


def _answer_setname(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    if refusal := check_name(b"Client names", arguments[2]):
        return refusal
    session.name = arguments[2]
    return replies.OK


def _answer_setinfo(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    """Handle CLIENT SETINFO. It is from Redis 7.2, but client libraries send it to any server."""
    attribute, value = arguments[2].lower(), arguments[3]
    if attribute not in (b"lib-name", b"lib-ver"):
        return replies.error(b"ERR Unrecognized option '%b'" % arguments[2])
    if refusal := check_name(attribute, value):
        return refusal
    if attribute == b"lib-name":
        session.library_name = value
    else:
        session.library_version = value
    return replies.OK


def _answer_info(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    return replies.verbatim(_describe([session], roster), session.protocol)


def _answer_list(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    """CLIENT LIST [TYPE type | ID id ...]"""
    visible = {each.number: each for each in roster.visible_to(session)}
    option = arguments[2].lower() if len(arguments) > 2 else b""
    shown: Iterable[Session] = visible.values()
    if option == b"type" and len(arguments) == 4:
        shown = filter(type_test(arguments[3]), shown)
    elif option == b"id" and len(arguments) > 3:
        numbers = [parse_integer(argument) for argument in arguments[3:]]
        if None in numbers:
            return replies.error(b"ERR Invalid client ID")
        shown = [visible[number] for number in numbers if number in visible]
    elif option:
        return _SYNTAX_ERROR
    return replies.verbatim(_describe(shown, roster), session.protocol)


def _describe(sessions: Iterable[Session], roster: Roster) -> bytes:
    """Format sessions like CLIENT LIST in Redis, omitting the fields that a gateway does not track."""
    now = roster.clock()
    lines = []
    for session in sessions:
        queue = session.queue
        kinds = Counter(topic.kind for topic in session.topics)
        fields = {
            "id": session.number,
            "addr": session.address,
            "laddr": session.local_address,
            "name": session.name.decode(),
            "age": int(now - session.opened_at),
            "idle": int(now - session.active_at),
            "flags": "".join(flag for flag, is_on in _flags(session, roster) if is_on) or "N",
            "db": session.database,
            "sub": kinds[CHANNEL],
            "psub": kinds[PATTERN],
            "ssub": kinds[SHARDED],
            "multi": -1 if queue is None else len(queue.commands),
            "cmd": roster.journal.statistics.known_name(session.last_command).decode() or "NULL",
            "user": session.user.name.decode(errors="backslashreplace"),
            "redir": -1 if session.tracking is None else session.tracking.redirect,
            "resp": session.protocol,
            "lib-name": session.library_name.decode(),
            "lib-ver": session.library_version.decode(),
        }
        lines.append(" ".join(f"{name}={value}" for name, value in fields.items()) + "\n")
    return "".join(lines).encode()


def _flags(session: Session, roster: Roster) -> Iterator[tuple[str, bool]]:
    peer = roster.peers.get(session.number)
    yield "O", session.number in roster.journal.monitors
    yield "P", bool(session.topics)
    yield "x", session.queue is not None
    yield "t", session.tracking is not None
    yield "R", session.tracking is not None and session.tracking.is_redirect_broken
    yield "B", session.tracking is not None and session.tracking.is_broadcast
    yield "b", peer is not None and peer.is_blocked


def _answer_reply(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    """CLIENT REPLY ON | OFF | SKIP. Only ON has a reply."""
    match arguments[2].upper():
        case b"ON":
            session.are_replies_off = session.is_reply_skipped = False
            return replies.OK
        case b"OFF":
            session.are_replies_off = True
        case b"SKIP":
            session.is_next_skipped |= not session.are_replies_off
        case _:
            return _SYNTAX_ERROR
    return b""


def _accept_switch(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    """Accept CLIENT NO-EVICT or NO-TOUCH as a no-op: the gateway never evicts clients or records access times."""
    return replies.OK if arguments[2].lower() in (b"on", b"off") else _SYNTAX_ERROR


def _answer_help(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    lines = [b"CLIENT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"]
    for subcommand in _SUBCOMMANDS.values():
        lines += subcommand.help
    return replies.lines(lines)


_SUBCOMMANDS: Final = {
    b"caching": _Subcommand(
        3,
        answer_caching,
        (
            b"CACHING (YES|NO)",
            b"    Enable/disable tracking of the keys for next command in OPTIN/OPTOUT modes.",
        ),
    ),
    b"getname": _Subcommand(2, _answer_getname, (b"GETNAME", b"    Return the name of the current connection.")),
    b"getredir": _Subcommand(
        2, answer_getredir, (b"GETREDIR", b"    Return the client ID we are redirecting to when tracking is enabled.")
    ),
    b"id": _Subcommand(2, _answer_id, (b"ID", b"    Return the ID of the current connection.")),
    b"info": _Subcommand(2, _answer_info, (b"INFO", b"    Return information about the current client connection.")),
    b"kill": _Subcommand(
        -3,
        answer_kill,
        (
            b"KILL <option> ...",
            b"    Kill connections. Options are:",
            b"    * ADDR (<ip:port>|<unixsocket>:0)",
            b"      Kill connections made from the specified address",
            b"    * LADDR (<ip:port>|<unixsocket>:0)",
            b"      Kill connections made to specified local address",
            b"    * TYPE (NORMAL|MASTER|REPLICA|PUBSUB)",
            b"      Kill connections by type.",
            b"    * USER <username>",
            b"      Kill connections authenticated by <username>.",
            b"    * SKIPME (YES|NO)",
            b"      Skip killing current connection (default: yes).",
            b"    * ID <client-id>, MAXAGE <seconds>",
            b"      Kill one connection, or those that are older.",
        ),
    ),
    b"list": _Subcommand(
        -2,
        _answer_list,
        (
            b"LIST [options ...]",
            b"    Return information about the client connections of this gateway. Options:",
            b"    * TYPE (NORMAL|MASTER|REPLICA|PUBSUB)",
            b"      Return clients of specified type.",
            b"    * ID <id> [<id> ...]",
            b"      Return clients of specified IDs.",
        ),
    ),
    b"no-evict": _Subcommand(3, _accept_switch, (b"NO-EVICT (ON|OFF)", b"    No effect: nobody is evicted.")),
    b"no-touch": _Subcommand(
        3, _accept_switch, (b"NO-TOUCH (ON|OFF)", b"    No effect: times of access are not kept.")
    ),
    b"pause": _Subcommand(
        -3,
        answer_pause,
        (
            b"PAUSE <timeout> [WRITE|ALL]",
            b"    Suspend all, or just write, clients of this gateway for <timeout> milliseconds.",
        ),
    ),
    b"reply": _Subcommand(
        3,
        _answer_reply,
        (b"REPLY (ON|OFF|SKIP)", b"    Control the replies sent to the current connection."),
    ),
    b"setinfo": _Subcommand(
        4, _answer_setinfo, (b"SETINFO (LIB-NAME|LIB-VER) <value>", b"    Say which library this client uses.")
    ),
    b"setname": _Subcommand(
        3,
        _answer_setname,
        (b"SETNAME <name>", b"    Assign the name <name> to the current connection."),
    ),
    b"tracking": _Subcommand(
        -3,
        answer_tracking,
        (
            b"TRACKING (ON|OFF) [REDIRECT <id>] [BCAST] [PREFIX <prefix> [...]]",
            b"         [OPTIN] [OPTOUT] [NOLOOP]",
            b"    Control server assisted client side caching.",
        ),
    ),
    b"trackinginfo": _Subcommand(
        2, answer_trackinginfo, (b"TRACKINGINFO", b"    Report tracking status for the current connection.")
    ),
    b"unblock": _Subcommand(
        -3,
        answer_unblock,
        (
            b"UNBLOCK <clientid> [TIMEOUT|ERROR]",
            b"    Unblock the specified blocked client.",
        ),
    ),
    b"unpause": _Subcommand(2, answer_unpause, (b"UNPAUSE", b"    Stop the current client pause.")),
    b"help": _Subcommand(2, _answer_help, (b"HELP", b"    Prints this help.")),
}
