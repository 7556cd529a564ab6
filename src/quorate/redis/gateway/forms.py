"""Validates command names and argument counts before execution, so that MULTI can reject invalid commands."""

from __future__ import annotations

from typing import Final

from quorate.redis.engine.catalogue import command_for
from quorate.redis.engine.command import is_arity_right
from quorate.redis.engine.errors import CommandError, wrong_arity
from quorate.redis.gateway.blocking import BLOCKING
from quorate.redis.gateway.client_command import check_client
from quorate.redis.gateway.commands import SESSION_COMMANDS
from quorate.redis.gateway.listening import SUBSCRIBING, UNSUBSCRIBING
from quorate.redis.gateway.scanner import Command
from quorate.redis.gateway.tools.completion import COMPLETED

_ARITIES: Final = {
    b"exec": 1,
    b"quit": -1,
    b"watch": -2,
    **COMPLETED,
    **dict.fromkeys(SUBSCRIBING, -2),
    **{name: command.arity for name, command in SESSION_COMMANDS.items()},
}
UNQUEUED: Final = frozenset({b"exec", b"watch", *SUBSCRIBING}) | {
    name for name, command in SESSION_COMMANDS.items() if not command.is_queued
}
"""The commands that MULTI does not queue."""
ATTACKS: Final = {b"host:": "HTTP", b"post": "HTTP", b"proxy": "PROXY protocol"}
"""Keywords of other protocols, which close the connection. HTTP is a cross-protocol attack from a browser, as in Redis.
With PROXY, a proxy says that it forwards somebody else's connection."""
SPECIAL_NAMES: Final = frozenset(_ARITIES).union(ATTACKS, BLOCKING)
"""The commands that the connection handles itself. All others are passed on as they are."""

COUNTING: Final = frozenset({b"info", b"latency"})
"""The commands that report command statistics."""
_LEAVING_OTHERS_ALONE: Final = BLOCKING | {
    *(b"auth", b"discard", b"echo", b"exec", b"hello", b"multi", b"ping", b"quit", b"select", b"unwatch", b"watch"),
    *(b"command", b"client|getname", b"client|id", b"client|setinfo", b"client|setname"),
    *(b"config|get", b"lastsave", b"pubsub", b"slowlog", b"wait", b"waitaof", *COUNTING),
    *SUBSCRIBING,
    *UNSUBSCRIBING,
}
"""Gateway-handled commands that neither inspect nor affect other connections."""


def concerns_others(command: Command) -> bool:
    """Whether a command may inspect or affect another connection."""
    name = command.name
    if name in (b"client", b"config") and command.argument_count > 1:
        name += b"|" + command.arguments()[1].lower()
    return command.name in SPECIAL_NAMES and name not in _LEAVING_OTHERS_ALONE


def check_form(command: Command, is_shipped_now: bool) -> bytes | None:
    """Return the error reply to an unknown command or a wrong argument count, or None.

    With *is_shipped_now*, a data command goes straight to the cluster, so its check is left to the replicas.
    """
    arity = _ARITIES.get(command.name)
    if arity is None:
        return None if is_shipped_now else _check_service_command(command)
    if not is_arity_right(arity, command.argument_count):
        return wrong_arity(command.name.decode()).reply
    return check_client(command.arguments()) if command.name == b"client" else None


def _check_service_command(command: Command) -> bytes | None:
    try:
        command_for(command.arguments())
    except CommandError as error:
        return error.reply
    return None
