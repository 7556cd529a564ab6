"""INFO, CONFIG and COMMAND: the replicas answer a part, and the gateway the rest."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from quorate.redis.engine.command import subcommand_of
from quorate.redis.engine.errors import CommandError, no_permission_for, wrong_arity
from quorate.redis.engine.operation import encode_command
from quorate.redis.gateway import replies
from quorate.redis.gateway.roster import Roster
from quorate.redis.gateway.session import Session
from quorate.redis.gateway.tools.command_command import answer_command
from quorate.redis.gateway.tools.information import with_gateway_facts
from quorate.redis.gateway.tools.settings import with_settings

COMPLETED: Final = {b"command": -1, b"config": -2, b"info": -1}
"""The commands that the gateway and the replicas answer together, with their arities."""
_ARITIES: Final = {b"get": -3, b"help": 2, b"resetstat": 2, b"rewrite": 2, b"set": -4}
_HELP: Final = (
    b"CONFIG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    b"GET <pattern>",
    b"    Return parameters matching the glob-like <pattern> and their values.",
    b"SET <directive> <value>",
    b"    Set the configuration <directive> to <value>.",
    b"RESETSTAT",
    b"    Reset statistics reported by the INFO command.",
    b"HELP",
    b"    Prints this help.",
)
NOT_INSIDE_MULTI: Final = replies.error(b"ERR quorate: in a transaction CONFIG can only GET")


class Completion(NamedTuple):
    """The plan for a command that the gateway and the replicas answer together."""

    shipped: bytes
    """The command for the replicas. Empty: the gateway can answer alone."""
    finish: Callable[[bytes], bytes]
    """Builds the client's reply from the replicas' reply."""


def complete(session: Session, roster: Roster, arguments: list[bytes]) -> Completion:
    """Return the plan for answering INFO, CONFIG or COMMAND. Raises CommandError."""
    if arguments[0].lower() == b"info":
        finish = partial(with_gateway_facts, roster=roster, asked=arguments[1:], protocol=session.protocol)
        return Completion(encode_command(arguments), finish)
    if arguments[0].lower() == b"command":
        if len(arguments) > 1 and arguments[1].lower() == b"docs":
            return Completion(encode_command(arguments), lambda reply: reply)
        return _alone(answer_command(session.protocol, arguments))
    subcommand = subcommand_of(arguments, _ARITIES)
    if subcommand == b"get":
        own = roster.settings.matching(arguments[2:])
        return Completion(encode_command(arguments), partial(with_settings, own=own, protocol=session.protocol))
    if subcommand == b"help":
        return _alone(replies.lines(_HELP))
    if not roster.is_administrator(session):
        raise no_permission_for("config|" + subcommand.decode())
    if subcommand == b"resetstat":
        roster.journal.statistics.reset()
        return _alone(replies.OK)
    if subcommand == b"rewrite":
        raise CommandError("ERR The server is running without a config file")
    return _set(roster, arguments[2:])


def finish_item(session: Session, roster: Roster, arguments: list[bytes], reply: bytes) -> bytes:
    """Add the gateway's part to the replicas' reply to an INFO, CONFIG or COMMAND inside a transaction."""
    try:
        return complete(session, roster, arguments).finish(reply)
    except CommandError as error:
        return error.reply


def _set(roster: Roster, words: list[bytes]) -> Completion:
    """CONFIG SET. Gateway settings change only if the replicas accept the replicated ones."""
    if len(words) % 2:
        raise wrong_arity("config|set")
    pairs = list(zip(words[::2], words[1::2], strict=True))
    own, others = roster.settings.take(pairs)

    def finish(reply: bytes) -> bytes:
        if not reply.startswith(b"-"):
            roster.settings.change(own)
        return reply

    if not others:
        return Completion(b"", lambda _: finish(replies.OK))
    return Completion(encode_command([b"CONFIG", b"SET", *(word for pair in others for word in pair)]), finish)


def _alone(reply: bytes) -> Completion:
    return Completion(b"", lambda _: reply)


def is_refused_inside_multi(arguments: list[bytes]) -> bool:
    """Whether this is a CONFIG that makes changes. The gateway cannot apply its part atomically with a transaction."""
    return arguments[0].lower() == b"config" and len(arguments) > 1 and arguments[1].lower() not in (b"get", b"help")
