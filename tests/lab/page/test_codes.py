"""The page's table of codes matches the texts that the core and the simulator write into run files."""

from __future__ import annotations

import ast
import inspect
import re
from importlib.resources import files

import pytest

from quorate.core import admission, recoveries, view_change
from quorate.core.suspicion import timers
from quorate.lab.attack import sampler
from quorate.lab.run_file import recorder
from quorate.lab.sim import workload

STATIC = files("quorate.lab.page") / "static"
CODES = dict(re.findall(r'^  \["(.+)", "(.+)"\],$', (STATIC / "codes.js").read_text("utf-8"), re.MULTILINE))
WRITERS = {
    workload: {"request", "result", "error"},
    recorder: {"not-authentic"},
    sampler: {"not-authentic", "wrong-sender"},
    admission: {"above-watermark", "past-view", "bad-view-changes"},
    recoveries: {"not-a-client"},
    view_change: {"bad-view-changes", "bad-new-view", "joined"},
    timers: {"request-timeout", "new-view-timeout", "slow-primary", "equivocation"},
}


def entries_in(module):
    """The entries of the table that match a string literal of this module."""
    nodes = ast.walk(ast.parse(inspect.getsource(module)))
    texts = {node.value for node in nodes if isinstance(node, ast.Constant) and isinstance(node.value, str)}
    return texts & CODES.keys()


@pytest.mark.parametrize("module", WRITERS, ids=lambda module: module.__name__)
def test_a_module_writes_the_texts_of_its_codes(module):
    assert {CODES[text] for text in entries_in(module)} >= WRITERS[module]


def test_every_text_of_the_table_is_written():
    assert {text for module in WRITERS for text in entries_in(module)} == set(CODES)


def test_the_page_compares_only_with_codes_of_the_table():
    scripts = "".join(file.read_text("utf-8") for file in STATIC.iterdir() if file.name.endswith(".js"))
    compared = set(re.findall(r'\b(?:code|flaw) [!=]== "(.+?)"', scripts))
    assert compared
    assert compared <= set(CODES.values())
