"""Serves blocking commands in the order in which their clients began to wait (`lines`)."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final

from quorate.redis.engine.catalogue import command_for
from quorate.redis.engine.command import Call
from quorate.redis.engine.keyspace import Keyspace
from quorate.redis.engine.operation import Turn, Waiting
from quorate.redis.engine.permission import check_command, keys_of
from quorate.redis.engine.sorted_set import SortedSet
from quorate.redis.engine.values import kind_of

_MOVING: Final = frozenset({"blmove", "brpoplpush"})
"""Blocking commands that pop only from their first key."""


def take_in_turn(call: Call, waiting: Waiting, arguments: list[bytes], run: Callable[[], bytes]) -> bytes:
    """Execute a blocking command with *run* if it is the client's turn, or else reply null. Updates the wait queues."""
    command = command_for(arguments, call.keyspace.clock.state_format)
    check_command(command, arguments, call.prefixes)
    keys = list(dict.fromkeys(keys_of(command, arguments)[: 1 if command.name in _MOVING else None]))
    lines, database = call.keyspace.lines, call.database.number
    nothing = call.dialect.null_array
    reply = run() if _has_turn(call, waiting, keys) else nothing
    if reply in (nothing, call.dialect.null):
        for key in keys:
            lines.wait(database, key, waiting.line, waiting.since)
    elif not reply.startswith(b"-"):
        for key in keys:
            lines.took(database, key, waiting.line, waiting.following)
    return reply


def _has_turn(call: Call, waiting: Waiting, keys: list[bytes]) -> bool:
    """Whether the first non-empty key has an element left after all earlier waiters."""
    found = next(((key, entry) for key in keys if (entry := call.database.find(key)) is not None), None)
    if found is None or kind_of(found[1].value) not in (deque, SortedSet):
        return True  # there is nothing, or the command fails
    line = None if waiting.following is None else waiting.line
    now = call.keyspace.clock.milliseconds
    return call.keyspace.lines.take_turn(call.database.number, found[0], line, waiting.since, len(found[1].value), now)


def answer_turn(keyspace: Keyspace, question: Turn) -> bytes:
    """Answer a `Turn` query: whether the first client of a wait queue could pop now."""
    database = keyspace.databases[question.database]
    kind = SortedSet if question.are_sorted else deque
    for key in dict.fromkeys(question.keys):
        entry = database.find(key)
        if entry is not None and kind_of(entry.value) is kind:
            turn = question.line, question.since
            is_first = keyspace.lines.has_turn(database.number, key, *turn, len(entry.value))
            return Turn.NOW if is_first else Turn.LATER
    return Turn.NOTHING
