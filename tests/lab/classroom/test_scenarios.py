"""The plays of `quorate play`: each file says what is seen of it. `pytest tests/lab/classroom --rewrite` writes that
again; the difference is to be read."""

from __future__ import annotations

import json
import re
from pathlib import Path
from xml.etree import ElementTree

import pytest
from click.testing import CliRunner, Result

from quorate.cli.main import cli
from quorate.lab.classroom import plays
from quorate.lab.classroom.script import run_script
from quorate.lab.small_worlds.weakened import WEAKENED

FOLDER = Path(plays.__file__).parent


def play(*arguments: str, said: str = "") -> Result:
    return CliRunner().invoke(cli, ["play", *arguments], input=said)


@pytest.mark.parametrize("name", plays.ORDER)
def test_a_play_goes_as_its_file_says(name: str, request: pytest.FixtureRequest) -> None:
    expected = plays.script_of(name)
    seen = run_script(expected)
    if request.config.getoption("--rewrite", default=False):
        (FOLDER / f"{name}.txt").write_text(seen)
        return
    assert seen == expected
    assert ("BROKEN" in seen) == (name == "two-traitors")


def test_every_file_is_listed() -> None:
    assert {file.stem for file in FOLDER.glob("*.txt")} == set(plays.ORDER)
    assert [line.split()[0] for line in play("--list").output.splitlines()[1:]] == list(plays.ORDER)


FIGURE_1 = """\
> crash 3
     0.0  3            crashes
> ask a write x 1
     0.0  a            asks write x 1
> run 30
     4.0  *            number 1 opens a session for a
     6.0  a -> 0       REQUEST session=1024 timestamp=1 [write x 1]
     7.0  0 -> 1 2 3   PRE-PREPARE view=0 number=2 digest=d2
     8.0  1 -> 0 2 3   PREPARE view=0 number=2 digest=d2
     8.0  2 -> 0 1 3   PREPARE view=0 number=2 digest=d2
     9.0  0 -> 1 2 3   COMMIT view=0 number=2 digest=d2
     9.0  2 -> 0 1 3   COMMIT view=0 number=2 digest=d2
     9.0  1 -> 0 2 3   COMMIT view=0 number=2 digest=d2
     9.0  1            * executed: sequence_number=2
     9.0  2            * executed: sequence_number=2
     9.0  0            * executed: sequence_number=2
    10.0  1 -> a       REPLY view=0 timestamp=1 outcome=0 [ok]
    10.0  2 -> a       REPLY view=0 timestamp=1 outcome=0 [ok]
    10.0  a            gets ok
    10.0  0 -> a       REPLY view=0 timestamp=1 outcome=0 [ok]
"""


def test_the_papers_figure_and_its_picture(tmp_path: Path) -> None:
    """The picture has an arrow for each message to each receiver, and a cross where replica 3 dies."""
    picture = tmp_path / "figure-1.svg"
    result = play("figure-1", "--textbook", "--svg", str(picture))

    assert result.exit_code == 0
    assert result.output.endswith(FIGURE_1)
    elements = [element.tag.rpartition("}")[2] for element in ElementTree.parse(picture).iter()]
    assert elements.count("polygon") == 1 + 3 + 2 * 3 + 3 * 3 + 3
    assert elements.count("path") == 1


def test_a_broken_rule_is_exit_code_1_and_in_the_document() -> None:
    result = play("two-traitors", "--json")
    document = json.loads(result.output)
    assert result.exit_code == 1
    assert document["title"] == "Two traitors of four are one too many"
    assert document["steps"][-1]["command"] == "run 20"
    assert document["steps"][-1]["seen"][0] == {
        "ms": 23.0,
        "from": "a",
        "to": ["0"],
        "type": "REQUEST",
        "text": "REQUEST session=1024 timestamp=2 [append x 1]",
    }
    assert document["steps"][-1]["broken"][1] == "BROKEN agreement: at 3 replica 1 committed d4, another replica d3"


def test_what_is_said_without_a_name_is_played() -> None:
    said = "cluster textbook\nask a add x 1\nrun 12\nask a add x 1\nrun 12\n\nregisters x\nquit\nask a add x 1\n"
    result = play(said=said)
    assert result.exit_code == 0
    assert result.output.endswith("".join(f"    24.0  {replica}            x = 2\n" for replica in range(4)))


@pytest.mark.parametrize(
    ("command", "hint"),
    [
        ("fly 1 2", "fly: there is no such command; there are cluster, traitor, ask"),
        ("cluster replicas=3", "a play has 4 to 13 replicas"),
        ("cluster speed=3", "cluster speed=3: there is no such option; there are replicas=4"),
        ("traitor 1", "something is missing; say traitor 0 equivocate double-vote"),
        ("traitor 1 lie", "replicas cannot lie so; they can amnesia, "),
        ("ask 1 read x", "ask 1: only clients ask; they are a, b, c"),
        ("ask a hello", "hello: registers know read KEY"),
        ("ask a read x\nask a read x", "line 2: client a still waits for an answer"),
        ("run now", "run now: expected a number from 1 to 10,000"),
        ("crash 4", "replica 4: expected a number from 0 to 3"),
        ("crash 1\ncrash 1", "line 2: crash 1: the replica is down already"),
        ("restart 1", "restart 1: the replica runs"),
        ("cut 0 1 2", "say who is on which side, as in cut 0 1 | 2 3 a"),
        ("lose LETTER 0 1", "lose LETTER: there is no such message; there are REQUEST, "),
        ("lose PREPARE 1 d", "d: there is no such node; replicas are 0 to 3, and clients a, b, c"),
    ],
)
def test_what_cannot_be_done_is_explained(command: str, hint: str) -> None:
    result = play(said=command)
    assert result.exit_code == 2
    assert hint in result.output


def test_a_play_may_be_saved_on_windows(tmp_path: Path) -> None:
    script, file = "# Mine\nask a write x 1\nrun 20\n", tmp_path / "mine.txt"
    file.write_text(script)
    clean = play(str(file)).output
    file.write_text(script + "\n", "utf-8-sig", newline="\r\n")
    assert play(str(file)).output == clean
    assert play(said="\ufeffrun 1").exit_code == 0


def test_a_file_is_named_with_the_line_that_is_wrong(tmp_path: Path) -> None:
    file = tmp_path / "mine.txt"
    file.write_text("# Mine\n\ncrash 1\nrun\n")
    assert f"{file}, line 4: run: something is missing; say run 20" in play(str(file)).output
    assert "did you mean figure-1?" in play("figure1").output
    file.write_bytes(b"\xff\xfe")
    assert "as UTF-8" in play(str(file)).output
    assert play("figure-1", "--svg", str(tmp_path / "none" / "a.svg")).exit_code == 2


PAGE = (Path(__file__).parents[3] / "docs" / "concepts" / "lessons.md").read_text()


def test_the_page_for_teachers_names_every_play_and_shows_a_real_one() -> None:
    assert set(re.findall(r"quorate play ([a-z][a-z0-9-]+)", PAGE)) == set(plays.ORDER)
    assert set(re.findall(r"--weaken ([a-z0-9+-]+)", PAGE)) <= set(WEAKENED)
    (shown,) = re.findall(r"--textbook\n\.\.\.\n(.*?)```", PAGE, re.DOTALL)
    assert FIGURE_1.endswith(shown)
