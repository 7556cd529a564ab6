"""Versions of a bank, for tests of migrations."""

import sys
import textwrap

import pytest

from quorate.core.ports import Context
from quorate.lab.sim.disk import leaves_of
from quorate.objects.classes import SWITCH
from quorate.objects.code.versions import stage
from quorate.objects.opened import call_of_service
from quorate.services.loading import load_service
from support.objects.replica import Replica

HEAD = """
import functools, operator, quorate
from dataclasses import dataclass, field
from decimal import Decimal
from collections import Counter, defaultdict, deque
from enum import Enum
from uuid import UUID, uuid4

Colour = Enum("Colour", {"RED": "red", "BLUE": "blue"})

@dataclass
class Entry:
    text: str

@quorate.replicated
class Account:
    def do(self, code: str) -> None:
        exec(code)

    @quorate.reads
    def show(self, code: str) -> str:
        return repr(eval(code))
"""
EUROS = 'euros: int = 0\nowner: str = ""'


def with_libraries(source):
    """The source after the imports of the optional libraries that it names. The test is skipped without them."""
    named = [pytest.importorskip(name).__name__ for name in ("attrs", "pydantic") if f"{name}." in source]
    return "".join(f"import {name}\n" for name in named) + source


class Bank(Replica):
    """One replica's service, and the folder that it is started in."""

    def __init__(self, path, body):
        super().__init__()
        self.path = path
        self.write(body)
        self.service = load_service(path.stem)

    def write(self, body, head=HEAD):
        self.path.write_text(head + textwrap.indent(body, "    ") + "\n")
        return stage(self.path)

    def ask(self, operation, only_reads):
        if SWITCH.encode() not in operation:
            return super().ask(operation, only_reads)
        return self.service.execute(operation, Context(b"c" * 32, self.time, b"", 1, is_administrator=True))

    def switch(self, body, head=HEAD):
        self.together(call_of_service(self, SWITCH, (self.write(body, head),)))

    def restart(self):
        self.number += 1
        leaves = leaves_of(self.service, self.number, self.service.checkpoint(self.number))
        self.service = load_service(self.path.stem)
        self.service.install(self.number, leaves)

    def __getitem__(self, name):
        return self.open(sys.modules[self.path.stem].Account, name)
