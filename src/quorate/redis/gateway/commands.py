"""The commands that the gateway answers itself, because they concern the connection and not the data.

These answers say nothing about the cluster. PING and ECHO do not belong to them: they are sent to the cluster like
other commands, so a PONG means that the cluster answers.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice
from typing import Final, NamedTuple

from quorate.redis.engine.commands.server import REDIS_VERSION
from quorate.redis.engine.numbers import parse_integer
from quorate.redis.engine.operation import DATABASES
from quorate.redis.gateway import replies
from quorate.redis.gateway.client_command import answer_client, check_name
from quorate.redis.gateway.listening import UNSUBSCRIBING, answer_pubsub, unsubscribe
from quorate.redis.gateway.roster import Roster
from quorate.redis.gateway.scanner import Command
from quorate.redis.gateway.session import Queue, Session
from quorate.redis.gateway.tools.server_commands import SERVER_COMMANDS, answer_server_command
from quorate.redis.gateway.users import DEFAULT

_WRONG_PASSWORD: Final = replies.error(b"WRONGPASS invalid username-password pair or user is disabled.")
_NO_PASSWORD: Final = replies.error(
    b"ERR AUTH <password> called without any password configured for the default user. "
    b"Are you sure your configuration is correct?"
)
_USER_TRACKS: Final = replies.error(b"ERR quorate: send CLIENT TRACKING OFF before you change the user")
"""The error for switching users while CLIENT TRACKING is on. Replicas report only changes that the user may see."""
NOT_AUTHENTICATED: Final = replies.error(b"NOAUTH Authentication required.")
_HELLO_WITHOUT_AUTH: Final = replies.error(
    b"NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO AUTH <user> <pass> "
    b"option can be used to authenticate the client and select the RESP protocol version at the same time"
)
AUTH_INSIDE_MULTI: Final = replies.error(b"ERR AUTH inside MULTI is not allowed: send it before MULTI")
"""The error for AUTH in MULTI: one cluster client runs the whole transaction, so the user cannot change."""
NOT_INSIDE_MULTI: Final = replies.error(b"ERR quorate: a transaction cannot change what its client subscribed to")
BEFORE_AUTH: Final = frozenset({b"auth", b"hello", b"quit", b"reset"})
"""The commands that a client may send before AUTH."""
_SYNTAX_ERROR: Final = replies.error(b"ERR syntax error")
_VALUES_OF_HELLO_OPTIONS: Final = {b"AUTH": 2, b"SETNAME": 1}
_INT_MAX: Final = 2**31 - 1

Answer = Callable[[Session, Roster, list[bytes]], bytes]
"""A handler for a command that the gateway answers: (session, session registry, arguments) -> encoded reply."""


class SessionCommand(NamedTuple):
    """A command that concerns only the session, so that its reply needs no cluster."""

    arity: int
    """The number of arguments, including the name. -N means at least N."""
    answer: Answer
    is_queued: bool = True
    """Whether MULTI queues the command."""


def _answer_auth(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    """AUTH [user] password. Any password is accepted for a user that has none, except from a stranger."""
    if len(arguments) > 3:
        return _SYNTAX_ERROR
    if len(arguments) == 2 and roster.users.is_open:
        return roster.denial(session) or _NO_PASSWORD
    user = roster.users.find(arguments[1] if len(arguments) == 3 else DEFAULT, arguments[-1])
    if user is None:
        return _WRONG_PASSWORD
    if user.password is None and (denial := roster.denial(session)):
        return denial
    if session.tracking is not None and user.name != session.user.name:
        return _USER_TRACKS
    session.become(user)
    return replies.OK


def _answer_hello(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    """HELLO [protocol [AUTH user password] [SETNAME name]]. It checks everything before it changes anything."""
    protocol = session.protocol
    if len(arguments) > 1:
        match parse_integer(arguments[1]):
            case 2:
                protocol = 2
            case 3:
                protocol = 3
            case None:
                return replies.error(b"ERR Protocol version is not an integer or out of range")
            case _:
                return replies.error(b"NOPROTO unsupported protocol version")
    name, credentials = session.name, None
    options = iter(arguments[2:])
    for option in options:
        values = list(islice(options, _VALUES_OF_HELLO_OPTIONS.get(option.upper(), 0)))
        match option.upper(), values:
            case b"AUTH", [_, _]:
                credentials = values
            case b"SETNAME", [name]:
                if refusal := check_name(b"Client names", name):
                    return refusal
            case _:
                return replies.error(b"ERR Syntax error in HELLO option '%b'" % option)
    if credentials is not None:
        if (answer := _answer_auth(session, roster, [b"AUTH", *credentials])) != replies.OK:
            return answer
    elif not session.is_authenticated:
        return roster.denial(session) or _HELLO_WITHOUT_AUTH
    session.name, session.protocol = name, protocol
    return _describe_server(session, roster)


def changes_user(command: Command) -> bool:
    """Whether the command is AUTH, or HELLO with the option AUTH."""
    if command.name != b"hello":
        return command.name == b"auth"
    options = iter(command.arguments()[2:])
    for option in options:
        if option.upper() == b"AUTH":
            return True
        for _ in range(_VALUES_OF_HELLO_OPTIONS.get(option.upper(), 0)):
            next(options, None)
    return False


def _describe_server(session: Session, roster: Roster) -> bytes:
    description = {
        b"server": replies.bulk(b"redis"),
        b"version": replies.bulk(REDIS_VERSION.encode()),
        b"proto": replies.integer(session.protocol),
        b"id": replies.integer(session.number),
        b"mode": replies.bulk(b"standalone"),
        b"role": replies.bulk(b"master"),
        b"modules": replies.array([]),
    }
    return replies.mapping(description, session.protocol)


def _answer_select(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    index = parse_integer(arguments[1])
    if index is None:
        return replies.error(b"ERR value is not an integer or out of range")
    if not -_INT_MAX - 1 <= index <= _INT_MAX:
        return replies.error(b"ERR value is out of range, value must between -2147483648 and 2147483647")
    if not 0 <= index < DATABASES:
        return replies.error(b"ERR DB index is out of range")
    session.database = index
    return replies.OK


def _answer_multi(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    if session.queue is not None:
        return replies.error(b"ERR MULTI calls can not be nested")
    session.queue = Queue()
    return replies.OK


def _answer_discard(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    if session.queue is None:
        return replies.error(b"ERR DISCARD without MULTI")
    session.end_transaction()
    return replies.OK


def _answer_unwatch(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    session.unwatch()
    return replies.OK


def _answer_reset(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    session.reset()
    roster.journal.monitors.pop(session.number, None)
    roster.log_out(session)
    return replies.RESET


def _answer_unsubscribe(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    if session.queue is not None:
        return NOT_INSIDE_MULTI
    return unsubscribe(session, arguments[0].lower(), arguments[1:])


def _answer_pubsub(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    return answer_pubsub(roster.audiences_visible_to(session), arguments)


SESSION_COMMANDS: Final = {
    b"auth": SessionCommand(-2, _answer_auth),
    b"client": SessionCommand(-2, answer_client),
    b"discard": SessionCommand(1, _answer_discard, is_queued=False),
    b"hello": SessionCommand(-1, _answer_hello),
    b"multi": SessionCommand(1, _answer_multi, is_queued=False),
    b"pubsub": SessionCommand(-2, _answer_pubsub),
    b"reset": SessionCommand(1, _answer_reset, is_queued=False),
    b"select": SessionCommand(2, _answer_select),
    b"unwatch": SessionCommand(1, _answer_unwatch),
    **{name: SessionCommand(command.arity, answer_server_command) for name, command in SERVER_COMMANDS.items()},
    **dict.fromkeys(UNSUBSCRIBING, SessionCommand(-1, _answer_unsubscribe, is_queued=False)),
}
