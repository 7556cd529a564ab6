"""The native commands and the native table give Python's answers for numbers at the ends of 32 and 64 bits."""

from __future__ import annotations

import re
from itertools import product
from pathlib import Path

import pytest

from quorate import state
from quorate.core.ports import Context
from quorate.redis.engine.operation import Pipeline, encode_command, encode_operation
from quorate.redis.engine.service import RedisService
from quorate.state import table
from support.needs import needs_native
from support.redis.kinds import python_service

pytestmark = needs_native

NOW = 1_800_000_000_000_000
LAST_MILLISECOND = (1 << 63) - 1 - NOW // 1000
POWERS = [sign * (1 << bits) + step for bits in (0, 32, 63, 64) for sign in (1, -1) for step in (-1, 0)]
EDGES = [*POWERS, 9_999_999_999_999, *(LAST_MILLISECOND // unit + step for unit in (1, 1000) for step in (0, 1))]
SOURCE = (Path(__file__).parents[3] / "native" / "src" / "redis" / "commands.rs").read_text()
COMMANDS = [name for arm in re.findall(r'\((b"\w+"(?: \| b"\w+")*), ', SOURCE) for name in re.findall(r'"(\w+)"', arm)]
FORMS = ["k N", "k N v", "k v N", *(f"k v {option} N" for option in ("EX", "PX", "EXAT", "PXAT")), "k"]


def run(service, *commands):
    context = Context(b"c" * 32, NOW, bytes(32), 1, (), 2)
    encoded = b"".join(encode_command(command.encode().split()) for command in commands)
    return service.execute(encode_operation(Pipeline(0, 2, encoded)), context), service.next_deadline()


@pytest.mark.parametrize("name", sorted(set(COMMANDS)))
def test_each_native_command(name):
    compiled, python = RedisService(), python_service()
    assert (compiled.compiled is not None, python.compiled) == (True, None)
    for number, form, first in product(EDGES, FORMS, ("SET k N", "HSET k f 1")):
        story = ("DEL k", first, "PEXPIREAT k N", f"{name} {form}", "EXISTS k", "PEXPIRETIME k")
        for command in story:
            command = command.replace(" N", f" {number}")
            assert run(compiled, command) == run(python, command), story


def test_a_service_may_scan_a_table_with_any_numbers():
    compiled, python = state.Table(state.PlainCodec()), table.Table(state.PlainCodec())
    for one, number in product((compiled, python), range(20)):
        one.put(b"%d" % number, number)
    for place, count in product(POWERS, POWERS):
        assert compiled.scan(place, count) == python.scan(place, count)
        assert compiled.sample(place, count) == python.sample(place, count)
