"""Versions of a bank, for tests of migrations."""

import re
import sys
import textwrap
from unittest.mock import patch

import pytest

from quorate.contract.service import digest_of
from quorate.core.ports import Context
from quorate.lab.sim.disk import leaves_of
from quorate.objects.code.versions import stage
from quorate.objects.declaration.builtin_methods import SWITCH
from quorate.objects.engine.inspection import READ_CATALOGUE
from quorate.objects.engine.plan import plan_upgrade
from quorate.objects.proxy.opened import call_of_service
from quorate.objects.schema.migrations import read_catalogue
from quorate.objects.wire.calls import decode_answer, encode_plain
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
    """The source after the imports of the libraries that it names."""
    named = [name for name in ("attrs", "pydantic") if f"{name}." in source]
    return "".join(f"import {name}\n" for name in named) + source


class Bank(Replica):
    """One replica's service, and the folder that it is started in."""

    def __init__(self, path, body, head=HEAD):
        super().__init__()
        self.path = path
        self.write(body, head)
        self.service = load_service(path.stem)

    def write(self, body, head=HEAD):
        self.path.write_text(head + textwrap.indent(body, "    ") + "\n")
        return stage(self.path)

    def ask(self, operation, only_reads):
        if SWITCH.encode() not in operation:
            return super().ask(operation, only_reads)
        context = Context(b"c" * 32, self.time, b"", 1, is_administrator=True, state_format=self.state_format)
        return self.service.execute(operation, context)

    def switch(self, body, head=HEAD):
        self.together(call_of_service(self, SWITCH, (self.write(body, head),)))

    def plan(self, body, head=HEAD):
        answer = decode_answer(self.ask(encode_plain([("", "", READ_CATALOGUE.name, ())]), False))
        catalogue, version = read_catalogue(answer.values[0]), self.write(body, head)
        sources = self.service.versions.sources(catalogue.version) if catalogue.version else {}
        try:
            return plan_upgrade(
                catalogue, sources, self.service.versions.class_infos(version), version, self.state_format
            )
        finally:
            self.service.try_version(version)  # returns to the modules in force

    def assert_suspect(self, match, body, head=HEAD):
        """A version gets a warning, and state format 3 refuses it."""
        plan = self.plan(body, head)
        assert re.search(match, "; ".join(plan.warnings)), plan
        assert not re.search(match, "; ".join(plan.objections)), plan
        with patch.object(self, "state_format", 3), pytest.raises(ValueError, match=match):
            self.switch(body, head)

    def restart(self):
        self.number += 1
        leaves = leaves_of(self.service, self.number, digest_of(self.service, self.number))
        self.service = load_service(self.path.stem)
        self.service.install(self.number, leaves)

    def __getitem__(self, name):
        return self.open(sys.modules[self.path.stem].Account, name)
