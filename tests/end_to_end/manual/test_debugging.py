"""The page "Debugging", with real replicas."""

import json
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from quorate.cli.main import cli

pytestmark = [pytest.mark.processes, pytest.mark.slow]

SOURCE = """import logging, quorate
import ticket_prices

@quorate.replicated
class Event:
    buyers: quorate.Map[str, int] = quorate.Map()

    def hold(self, count: int, buyer: str = "alice") -> int:
        print("holding", count)
        logging.getLogger(__name__).info("for %s", buyer)
        self.buyers[buyer] = count
        quorate.call_later(86400, self.hold, 1)
        return ticket_prices.TOTAL // count
"""


@pytest.fixture(autouse=True)
def prices(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "ticket_shop.py").write_text(SOURCE)
    (prices := tmp_path / "ticket_prices.py").write_text("TOTAL = 10")
    return prices


def objects(directory, *words, code=0):
    result = CliRunner().invoke(cli, ["objects", *words, "--dir", str(directory), "--timeout", "120"])
    assert result.exit_code == code, result.output
    return result.output


def printed(cluster):
    return [event["text"].removeprefix("Event('gig').hold: ") for event in cluster.events if event["event"] == "output"]


def test_a_class_is_called_inspected_and_reloaded(start_cluster, prices):
    cluster = start_cluster("--service", "ticket_shop", "--reload").wait_until_up()
    shop, hold = cluster.directory, ("call", "Event", "gig", "hold")
    assert objects(shop, *hold, "2", "buyer=\x1b[2J") == "5\n"
    assert 'File "ticket_shop.py", line 13, in hold\nZeroDivisionError' in objects(shop, *hold, "0", code=1)
    assert json.loads(objects(shop, *hold, "--json", code=1))["error"]["type"] == "TypeError"
    for word, cause in (('{"n": 1', "Expecting ',' delimiter"), ('{"n": 1, "n": 50}', "the member 'n' is repeated")):
        assert f"{word} was sent as text, since it cannot be read as JSON: {cause}" in objects(
            shop, *hold, word, code=1
        )
    assert "count is given twice" in objects(shop, *hold, "count=1", "count=50", code=2)
    assert "hold(count, buyer)" in objects(shop, "list")
    assert objects(shop, "list", "Event") == "gig\n"
    assert objects(shop, "show", "Event", "gig").startswith('buyers (1 in all)\n  "\\u001b[2J": 2\ntimer 1 at ')
    assert json.loads(objects(shop, "show", "Event", "gig", "--json"))["timers"][0]["arguments"] == {"count": 1}
    refused = CliRunner().invoke(cli, ["invoke", str(shop), "Event", "gig", "hold", "--timeout", "120"])
    assert (refused.exit_code, "objects call" in refused.output) == (1, True)

    prices.write_text("TOTAL = (")
    assert "ticket_prices.py" in cluster.event("warning")["text"]
    assert objects(shop, *hold, "1") == "10\n"
    Path("ticket_shop.py").write_text(SOURCE + "    sold: int = 0\n    def upgarde(self, old): ...")
    prices.write_text("TOTAL = 300")
    cluster.line("not reloaded.*Event.upgarde looks like")
    Path("ticket_shop.py").write_text(SOURCE + "    sold: int = 0")
    cluster.event("reloaded")
    cluster.line("Event.sold: field added")
    assert objects(shop, *hold, "3", "bob") == "100\n"
    cluster.line("for bob")
    assert cluster.end() == 0
    assert printed(cluster)[::2] == [f"holding {count}" for count in (2, 0, 1, 3)]
    assert printed(cluster)[-1] == "INFO ticket_shop: for bob"


def test_an_edit_is_reported_and_a_replica_on_its_own_logs_no_replay(start_cluster, prices):
    cluster = start_cluster("--service", "ticket_shop", "--replicas", "1").wait_until_up()
    objects(cluster.directory, "call", "Event", "gig", "hold", "1")
    prices.write_text("TOTAL = 300")
    assert "older than its files" in cluster.event("warning")["text"]
    Path("ticket_shop.py").write_text(SOURCE + "    sold: int = 0\n    def upgarde(self, old): ...")
    command = [sys.executable, "-m", "quorate", "upgrade", cluster.directory, "ticket_shop", "--timeout", "120"]
    plan = json.loads(subprocess.check_output([*command, "--dry-run", "--json"]))
    assert plan["changes"] == ["Event.sold: field added (int)"]
    assert "Event.upgarde" in plan["warnings"][0]
    cluster.end_without_checkpoint()

    command = [sys.executable, "-m", "quorate", "replica", str(cluster.directory / "replica-0"), "--log-format", "json"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as replica:
        try:
            assert objects(cluster.directory, "call", "Event", "gig", "hold", "2") == "5\n"
        finally:
            replica.terminate()
        texts = [json.loads(line)["text"] for line in replica.stderr if "method-output" in line]
    assert texts == ["holding 2", "INFO ticket_shop: for alice"]
