"""`quorate check` limits its made-up calls, and says which methods it could not test."""

import json
import re

import pytest
from click.testing import CliRunner

from quorate.cli.main import cli

SOURCE = """import quorate

@quorate.replicated
class Event:
    def create(self, capacity: int) -> None:
        print(capacity)
        {}

    def cancel(self, booking: str) -> None:
        raise KeyError(booking)
"""


@pytest.mark.parametrize(
    ("statement", "limit"),
    [
        ("bytes(min(abs(capacity), 1 << 30))", "memory"),
        pytest.param("sum(range(capacity))", "CPU", marks=pytest.mark.long),
    ],
)
def test_a_call_that_exceeds_a_limit_is_printed(tmp_path, monkeypatch, statement, limit):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / f"needs_{limit}.py").write_text(SOURCE.format(statement))
    result = CliRunner().invoke(cli, ["check", f"needs_{limit}", "--json"])
    report = json.loads(result.stdout)
    assert re.match(rf"Event.create\(capacity=\d{{9,}}\).* of {limit}.*no further calls", *report["behaviour"])
    assert (result.exit_code, report["untested"]) == (1, ["Event.cancel"])
