"""Server commands that the gateway answers alone: WAIT, BGSAVE, MONITOR, DEBUG, LOLWUT and others.

Commands that are harmful or meaningless in a cluster are refused with an explanation.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from quorate.redis.engine.arguments import integer_argument, positive_argument, range_argument
from quorate.redis.engine.command import subcommand_of
from quorate.redis.engine.commands.server import REDIS_VERSION
from quorate.redis.engine.errors import CommandError, no_permission_for
from quorate.redis.gateway import replies
from quorate.redis.gateway.roster import Roster
from quorate.redis.gateway.session import Session
from quorate.redis.gateway.tools.acl import answer_acl
from quorate.redis.gateway.tools.latency import answer_latency

_PICTURE: Final = rb"""
      attack at dawn
   o ----------------- o
   |  \             /  |
   |     \       /     |
   |        \ /        |
   |     /       \     |
   |  /             \  |
   o ----------------- x   "retreat!"

Three loyal generals need not believe the fourth.
"""
_SUPPORT_DISABLED: Final = b"ERR This instance has cluster support disabled"
_REFUSED: Final = {
    b"failover": b"the replicas elect a new primary by themselves when one is needed",
    b"migrate": b"use `quorate backup` and `quorate restore` to move a cluster",
    b"psync": b"no Redis server can be a replica of a cluster",
    b"replconf": b"no Redis server can be a replica of a cluster",
    b"shutdown": b"stop the gateway or the replicas where they run",
    b"sync": b"no Redis server can be a replica of a cluster",
}
"""Commands that are refused, and why."""
_DEBUG_HELP: Final = (
    b"DEBUG <subcommand> [<arg> [value]]. Subcommands are:",
    b"ERROR <string>",
    b"    Return a Redis protocol error with <string> as message.",
    b"HELP",
    b"    Prints this help.",
)


class ServerCommand(NamedTuple):
    """A command about the server."""

    arity: int
    answer: Callable[[Session, Roster, list[bytes]], bytes]
    is_for_administrators: bool = False
    """Whether only administrators may use it, since it could reveal other users' activity."""


def answer_server_command(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    """The reply to one of `SERVER_COMMANDS`."""
    name = arguments[0].lower()
    command = SERVER_COMMANDS[name]
    try:
        if command.is_for_administrators and not roster.is_administrator(session):
            raise no_permission_for(name.decode())
        return command.answer(session, roster, arguments)
    except CommandError as error:
        return error.reply


def _wait(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    """WAIT numreplicas timeout: reply at once, as acknowledged writes have already reached a quorum.

    The reply is the quorum size minus one, because Redis does not count the master.
    """
    integer_argument(arguments[1])
    _check_timeout(arguments[2])
    return replies.integer(roster.cluster.quorum - 1)


def _waitaof(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    """WAITAOF numlocal numreplicas timeout: like WAIT, but a replica counts only if it syncs before it replies."""
    wants_local = range_argument(arguments[1], 0, 1)
    positive_argument(arguments[2])
    _check_timeout(arguments[3])
    synced = roster.cluster.quorum if roster.cluster.durability == "sync" else 0
    if wants_local and not synced:
        raise CommandError('ERR WAITAOF cannot be used when numlocal is set but durability is not "sync".')
    return replies.array([replies.integer(min(synced, 1)), replies.integer(max(synced - 1, 0))])


def _check_timeout(text: bytes) -> None:
    if integer_argument(text, "ERR timeout is not an integer or out of range") < 0:
        raise CommandError("ERR timeout is negative")


def _slowlog(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    return roster.journal.slow_log.answer(arguments)


def _monitor(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    """MONITOR: from now on the client gets a line for each command that a client of this gateway has sent."""
    if session.queue is not None:
        raise CommandError("ERR quorate: MONITOR is not allowed in transactions")
    roster.journal.monitors[session.number] = roster.peers[session.number].push
    return replies.OK


def _lastsave(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    return replies.integer(roster.last_save())


def _save(reply: bytes) -> Callable[[Session, Roster, list[bytes]], bytes]:
    def save(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
        """SAVE, BGSAVE and BGREWRITEAOF. The replicas store everything before they answer, so nothing remains to do."""
        if not roster.cluster.is_stored:
            raise CommandError('ERR quorate: this cluster keeps its data in memory only (durability = "memory")')
        return reply

    return save


def _lolwut(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    return replies.verbatim(_PICTURE + b"\nRedis ver. %b\n" % REDIS_VERSION.encode(), session.protocol)


def _module(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    """MODULE LIST. There are no modules."""
    if subcommand_of(arguments, {b"list": 2, b"load": -3, b"loadex": -3, b"unload": 3}) == b"list":
        return replies.array([])
    raise CommandError("ERR quorate: there are no modules: replicas run only what all of them run")


def _debug(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    """DEBUG ERROR and HELP. Subcommands that stop or modify the server are not supported."""
    if subcommand_of(arguments, {b"error": 3, b"help": 2}) == b"error":
        return replies.error(arguments[2])
    return replies.lines(_DEBUG_HELP)


def _replicaof(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    """Accept REPLICAOF NO ONE as a no-op, and refuse any other target."""
    if [word.lower() for word in arguments[1:]] != [b"no", b"one"]:
        raise CommandError("ERR quorate: a cluster cannot be the replica of a Redis server")
    return replies.OK


def _refuse(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    name = arguments[0].lower()
    raise CommandError(b"ERR quorate: %b is not possible here: %b" % (name.upper(), _REFUSED[name]))


def _refuse_cluster(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    raise CommandError(_SUPPORT_DISABLED)


SERVER_COMMANDS: Final = {
    b"acl": ServerCommand(-2, answer_acl),
    b"asking": ServerCommand(1, _refuse_cluster),
    b"bgrewriteaof": ServerCommand(1, _save(b"+Background append only file rewriting started\r\n"), True),
    b"bgsave": ServerCommand(-1, _save(b"+Background saving started\r\n"), True),
    b"cluster": ServerCommand(-2, _refuse_cluster),
    b"debug": ServerCommand(-2, _debug, True),
    b"lastsave": ServerCommand(1, _lastsave),
    b"latency": ServerCommand(-2, answer_latency, True),
    b"lolwut": ServerCommand(-1, _lolwut),
    b"module": ServerCommand(-2, _module, True),
    b"monitor": ServerCommand(1, _monitor, True),
    b"readonly": ServerCommand(1, _refuse_cluster),
    b"readwrite": ServerCommand(1, _refuse_cluster),
    b"replicaof": ServerCommand(3, _replicaof, True),
    b"save": ServerCommand(1, _save(replies.OK), True),
    b"slaveof": ServerCommand(3, _replicaof, True),
    b"slowlog": ServerCommand(-2, _slowlog, True),
    b"wait": ServerCommand(3, _wait),
    b"waitaof": ServerCommand(4, _waitaof),
    **dict.fromkeys(_REFUSED, ServerCommand(-1, _refuse, True)),
}
