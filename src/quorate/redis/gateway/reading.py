"""Detects read-only pipelines, which the cluster can answer without ordering them (RO-1 to RO-8).

A pipeline is classified as a whole. A connection has only one operation in progress, so its reads and writes are never
reordered. The replicas check again, so a mistake here only costs time.
"""

from __future__ import annotations

import re
from typing import Final

from quorate.redis.engine.catalogue import COMMANDS
from quorate.redis.engine.command import Kind
from quorate.redis.gateway.plain import PIPELINE_BYTES, compile_run_of
from quorate.redis.gateway.scanner import end_of_command, name_of_command, split_commands

QUERIES: Final = frozenset(
    command.name.encode() for command in COMMANDS.values() if command.is_query and command.subcommands is None
)
"""The commands that change nothing, and whose answers do not depend on the time or on chance. CONFIG and FUNCTION are
not among them, as some of their subcommands write."""

_head: Final = re.compile(rb"\*[0-9]+\r\n\$[0-9]+\r\n([^\r]*)\r\n").match


def only_reads(commands: bytes) -> bool:
    """Whether all *commands* can be answered without ordering. They must be canonical RESP, as from `Scanner`."""
    match_short = compile_run_of(QUERIES).match if len(commands) >= PIPELINE_BYTES else None
    position = 0
    while True:
        if match_short is not None and (short := match_short(commands, position)):
            position = short.end()
        if position == len(commands):
            return True
        head = _head(commands, position)
        if head is None or head[1].lower() not in QUERIES:
            return False
        position = end_of_command(commands, position)


def first_that_writes(commands: bytes) -> str:
    """Return the name of the first write among the RESP-encoded *commands*, or "" if there is none."""
    names = map(name_of_command, split_commands(commands))
    return next((name for name in names if name in COMMANDS and Kind.WRITE in COMMANDS[name].kind), "")
