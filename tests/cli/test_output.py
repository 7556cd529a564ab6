"""Tables in terminals that are too narrow for them."""

from __future__ import annotations

import json

import pytest

from quorate.cli.common import output


@pytest.mark.parametrize(
    ("room", "tables"),
    [
        (None, [[0, 1, 2, 3]]),
        (26, [[0, 1, 2, 3]]),
        (25, [[0, 1, 2], [0, 3]]),
        (14, [[0, 1], [0, 2], [0, 3]]),
        (1, [[0, 1], [0, 2], [0, 3]]),
    ],
)
def test_columns_are_divided_among_tables_that_fit(room: int | None, tables: list[list[int]]) -> None:
    assert output.split_columns([2, 5, 6, 7], room) == tables


def test_no_cell_is_lost_and_no_line_is_broken(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(output, "terminal_width", lambda: 20)

    output.print_table(["id", "first\ncolumn", "second"], [["0", "abcdefghij", "klmnopqrst"]], frozenset({"id"}))

    lines = [line.rstrip() for line in capsys.readouterr().out.splitlines()]
    assert lines == ["    first", "id  column", " 0  abcdefghij", "", "id  second", " 0  klmnopqrst"]


def test_no_line_of_a_table_ends_with_spaces(capsys: pytest.CaptureFixture[str]) -> None:
    output.print_table(["name", "two\nlines", "x"], [["a", "b", ""], ["longer", "1", "long"]], frozenset({"x"}))

    lines = capsys.readouterr().out.split("\n")
    assert lines == [line.rstrip() for line in lines]
    assert lines[-2] == "longer  1      long"


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("replica 0 is fine, für 訂單", "replica 0 is fine, für 訂單"),
        ("\x1b[31mred\x1b]0;title\a", r"\x1b[31mred\x1b]0;title\x07"),
        ("x\nreplica 0 is fine", r"x\nreplica 0 is fine"),
        ("\u202ebackwards \x9b2J", r"\u202ebackwards \x9b2J"),
        ("\udcff=shop", r"\udcff=shop"),
    ],
)
def test_what_others_wrote_can_neither_command_a_terminal_nor_make_lines(text: str, shown: str) -> None:
    assert output.printable(text) == shown


def test_no_line_and_no_document_commands_a_terminal(capsys: pytest.CaptureFixture[str]) -> None:
    hostile = "a\x1b[2J\x9b\u202e\udcff"
    output.say(f"one {hostile}\ntwo")
    output.print_table(["name"], [[hostile]])
    output.print_json({hostile: [hostile, "ü"]})

    printed = capsys.readouterr().out
    assert all(line.isprintable() for line in printed.splitlines())
    assert json.loads(printed[printed.index("{") :]) == {hostile: [hostile, "ü"]}


def test_wide_letters_leave_the_other_columns_whole(capsys: pytest.CaptureFixture[str]) -> None:
    """A Chinese letter takes the room of two."""
    output.print_table(["client", "key", "may"], [["shop", "a1b2c3d4e5f6a7b8", "read " + "訂單" * 40]])

    assert "shop    a1b2c3d4e5f6a7b8  read 訂單" in capsys.readouterr().out
