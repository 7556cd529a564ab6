"""The lab page without a browser: who may ask, experiments, the list of lies, and the command."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from http.client import HTTPConnection, HTTPResponse
from pathlib import Path
from threading import Thread
from typing import Any

import pytest
from click.testing import CliRunner

from quorate.cli.main import cli
from quorate.errors import ConfigurationError
from quorate.lab.adversary.registry import CLIENT_STRATEGIES, REPLICA_STRATEGIES
from quorate.lab.page.experiment import Experiment, Injection, Stage, decode_experiment, record, run_experiment
from quorate.lab.page.lies import describe_lies
from quorate.lab.page.routes import routes_of
from quorate.lab.page.server import PageServer
from quorate.lab.sim.plan import decode_plan

STATIC = Path(__file__).parents[3] / "src/quorate/lab/page/static"


@pytest.fixture(scope="module")
def page() -> Iterator[PageServer]:
    server = PageServer(0, routes_of({"kind": "sim"}, {}))
    thread = Thread(target=server.serve_forever, daemon=True)
    thread.start()
    yield server
    server.shutdown()
    server.server_close()


def ask(
    page: PageServer, method: str, path: str, body: object = None, token: str | None = None, host: str | None = None
) -> HTTPResponse:
    connection = HTTPConnection("127.0.0.1", page.server_port, timeout=30)
    given = {"Authorization": f"Bearer {page.token if token is None else token}"}
    connection.request(method, path, json.dumps(body).encode(), given | ({} if host is None else {"Host": host}))
    return connection.getresponse()


def run(*deeds: Injection, seed: int = 1, end: int = 120_000) -> list[dict[str, Any]]:
    lines: list[bytes] = []
    run_experiment(Experiment(seed=seed, end=end, deeds=deeds), lines.append)
    return [json.loads(line) for line in lines]


def test_data_is_for_those_who_have_the_token(page: PageServer) -> None:
    assert ask(page, "POST", "/about").status == 200
    refused = ask(page, "POST", "/about", token="guessed")
    assert (refused.status, b"quorate lab" in refused.read()) == (401, True)
    assert page.token in page.link.partition("#")[2], "browsers send nothing that stands behind the #"


def test_a_foreign_name_is_refused(page: PageServer) -> None:
    """A page of another site that lets its own name point to this machine gets nothing."""
    for method, path in (("GET", "/"), ("POST", "/about")):
        assert ask(page, method, path, host=f"evil.example:{page.server_port}").status == 400
    assert ask(page, "GET", "/", host=f"localhost:{page.server_port}").status == 200


def test_it_runs_no_script_but_its_own(page: PageServer) -> None:
    answer = ask(page, "GET", "/")
    policy = answer.getheader("Content-Security-Policy") or ""
    assert "default-src 'none'" in policy
    assert "script-src 'self'" in policy
    assert "unsafe" not in policy
    assert answer.getheader("X-Content-Type-Options") == "nosniff"
    assert page.server_address[0] == "127.0.0.1"


def test_it_serves_the_files_of_the_page_alone(page: PageServer) -> None:
    assert ask(page, "GET", "/main.js").getheader("Content-Type") == "text/javascript; charset=utf-8"
    for path in ("/../server.py", "/%2e%2e/server.py", "//etc/passwd", "/static", "/nothing.js"):
        assert ask(page, "GET", path).status == 404, path


def test_users_text_is_never_taken_for_html() -> None:
    for file in STATIC.glob("*.js"):
        text = file.read_text()
        assert not [
            word for word in ("innerHTML", "outerHTML", "insertAdjacent", "document.write", "eval(") if word in text
        ]


def test_a_wrong_experiment_is_refused_with_the_reason(page: PageServer) -> None:
    for question, reason in (
        ({"replicas": 99}, b"4 to 10 replicas"),
        ({"deeds": [{"at": 1, "what": "lie", "who": 0, "how": "nonsense"}]}, b"no such lie"),
        ({"deeds": [{"at": 1, "what": "kill", "who": 4}]}, b"only lie"),
        ({"deeds": [{"at": 1, "what": "kill", "who": 9}]}, b"no node 9"),
    ):
        answer = ask(page, "POST", "/experiment", question)
        assert (answer.status, reason in answer.read()) == (400, True), question
    with pytest.raises(ConfigurationError):
        decode_experiment(b"\xff")


def test_one_liar_changes_nothing_and_two_of_four_break_the_promise() -> None:
    """What the page tells people about 3f + 1."""
    one, two = Injection(60_000, "lie", 0, how="collude"), Injection(60_000, "lie", 3, how="collude")
    assert not [line for line in run(one) if line["k"] == "verdict"]
    verdicts = [line for line in run(one, two) if line["k"] == "verdict"]
    assert verdicts[0]["rule"] == "agreement"
    assert run(one, two)[-1]["k"] == "end", "it goes on, to show what follows"


def test_whoever_is_dead_cut_off_or_stands_still_comes_back() -> None:
    for what in ("kill", "cut", "pause"):
        events = run(Injection(30_000, what, 1, 70_000), end=300_000)  # type: ignore[arg-type]
        numbers = [line["sequence_number"] for line in events if line.get("e") == "executed" and line["by"] == 1]
        assert max(numbers) >= 15, what


@pytest.mark.parametrize("how", ["silent-primary", "forge-requests", "wrong-numbers", "wrong-time", "bad-batches"])
def test_a_primary_that_was_told_to_lie_spoils_its_very_next_proposal(how: str) -> None:
    for seed in range(8):
        lines = run(Injection(30_000, "lie", 0, how=how), seed=seed, end=45_000)
        proposed = [line for line in lines if line.get("m") == "PRE-PREPARE" and line["t"] > 30_000]
        honest = next(
            line for line in run(seed=seed, end=45_000) if line.get("m") == "PRE-PREPARE" and line["t"] > 30_000
        )
        fields = ("v", "n", "r", "time", "size")
        if how == "silent-primary":
            assert proposed == [], seed
        elif how != "bad-batches":
            assert [proposed[0].get(field) for field in fields] != [honest.get(field) for field in fields], seed
        else:
            assert not [line for line in lines if line.get("e") == "prepared" and line["t"] > 30_000], seed


def test_a_replica_that_was_told_to_answer_wrongly_does_so_every_time() -> None:
    for seed in range(4):
        lines = run(Injection(30_000, "lie", 2, how="wrong-replies"), seed=seed, end=70_000)
        replies = [line for line in lines if line.get("m") == "REPLY" and line["t"] > 30_000]
        lied = [line["text"] for line in replies if line["from"] == 2]
        assert lied == [["wrong"]] * len(lied) != []


def test_a_saved_plan_says_whether_its_liars_are_eager() -> None:
    """So `quorate sim --replay` repeats a run of the page, and a plan without the field draws as a campaign does."""

    def proposals(plan: dict[str, Any]) -> int:
        lines: list[bytes] = []
        record(Stage(decode_plan(json.dumps(plan).encode())), 70_000, lines.append)
        return sum(line.get("m") == "PRE-PREPARE" and line["t"] > 30_000 for line in map(json.loads, lines))

    plan = run(Injection(30_000, "lie", 0, how="silent-primary"), end=1)[0]["plan"]
    assert proposals(plan) == 0
    del plan["eager_liars"]
    assert proposals(plan) > 0


def test_every_lie_has_a_sentence_that_anybody_understands() -> None:
    lies = describe_lies()
    evidence = "".join(file.read_text() for file in STATIC.glob("evidence-*.js"))
    assert {lie["name"] for lie in lies} == {*REPLICA_STRATEGIES, *CLIENT_STRATEGIES}
    for lie in lies:
        assert lie["does"].endswith(".")
        assert lie["known"].endswith(".")
        assert lie["signs"]
        assert all(re.search(rf"export (function|const) {sign}\b", evidence) for sign in lie["signs"]), lie["name"]
        jargon = ("PREPARE", "VIEW", "digest", "certificate", "watermark", "Byzantine", "MAC")
        assert not [word for word in jargon if word in lie["does"] + lie["known"]], lie["name"]


def test_generals_answer(page: PageServer) -> None:
    answer = json.loads(ask(page, "POST", "/generals", {"n": 4, "m": 1, "traitors": [3]}).read())
    assert answer["decisions"] == {"0": "attack", "1": "attack", "2": "attack"}
    assert ask(page, "POST", "/generals", {"n": 4, "m": 1, "traitors": [5]}).status == 400


@pytest.mark.parametrize(
    ("content", "reason"),
    [(None, "is not a run file"), ("hello\n", "is not a run file"), ('{"k":"run","v":9}\n', "has version 9")],
)
def test_the_command_says_what_it_can_show(tmp_path: Path, content: str | None, reason: str) -> None:
    file = tmp_path / "run.jsonl"
    if content is not None:
        file.write_text(content)
    result = CliRunner().invoke(cli, ["lab", str(file)])
    assert (result.exit_code, reason in result.output) == (2, True), result.output


def test_an_export_overwrites_nothing_but_an_earlier_one(tmp_path: Path) -> None:
    (tmp_path / "index.html").write_text("a teacher's own page")
    result = CliRunner().invoke(cli, ["lab", "--export", str(tmp_path)])
    assert (result.exit_code, "holds other files" in result.output) == (2, True), result.output
    assert (tmp_path / "index.html").read_text() == "a teacher's own page"
