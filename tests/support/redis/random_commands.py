"""Random commands for the Redis service, made from the templates in `commands.txt`. One in ten is bent: an argument too
many, one too few, or one that is nonsense."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from hypothesis import strategies as st


def _read_templates(name: str) -> dict[str, list[str]]:
    """The templates of each family, in the file *name*."""
    families: dict[str, list[str]] = {}
    for line in (Path(__file__).parent / name).read_text().splitlines():
        if line.startswith("["):
            family = families.setdefault(line.strip("[]"), [])
        elif line and not line.startswith("#"):
            family.append(line)
    return families


TEMPLATES = _read_templates("commands.txt")
NEWER_TEMPLATES = _read_templates("newer_commands.txt")
"""Families with commands that redis-server 7.0 lacks."""
ALL_TEMPLATES = TEMPLATES | NEWER_TEMPLATES

_INTEGERS = ["0", "1", "-1", "2", "3", "10", "-7", "100", "9223372036854775807", "-9223372036854775808"]
_NUMBERS = [*_INTEGERS, "007", "+1", " 1", "1.5"]
_FLOATS = [
    *["0", "1", "-1", "0.1", "1.5", "2", "-2.25", "3.0e2", "1e17", "-0", "1e-5", ".5", "3.", "0.30000000000000004"],
    *["inf", "-inf", "+inf", "nan", "1e400", "0x10", "12345678901234567890"],
]
_ARGUMENTS: dict[str, list[str]] = {
    "K": ["a", "a", "b", "b", "c"],
    "M": ["x", "y", "z", "xy", "", "1", "22"],
    "V": ["", "v", "hello world", "\x00\xff\r\n", "12", "3.5", "x" * 70],
    "N": _NUMBERS,
    "I": [*_INTEGERS, "-2", "5", "-100", "16", "x"],
    "C": ["0", "1", "2", "3", "100", "-1", "x"],
    "F": _FLOATS,
    "S": [*_FLOATS, "(1", "(0.1", "(inf", "-inf", "("],
    "L": ["-", "+", "[x", "(x", "[y", "(xy", "[", "(", "x", ""],
    "B": ["0", "1", "1", "2", "x"],
    "U": ["BYTE", "BIT", "bits"],
    "E": ["100000", "200000", "300000000", "0", "-5", "9223372036854775807", "x"],
    "X": ["4000000000", "4000000001", "5000000000", "1", "-3", "9223372036854775807"],
    "A": ["4000000000000", "4000000000500", "4000000000501", "1", "9223372036854775807"],
    "Z": ["4000000000", "5000000000", "x", "9223372036854775807"],
    "J": ["4000000000000", "4000000000501", "x", "9223372036854775807"],
    "P": ["*", "?", "a*", "[ab]", "[^a]", "[a-b]*", "x?", "\\x*", "*y*", "[", "[^", "a[", "\\", "**", "[b-a]", "x\\"],
    "W": ["BEFORE", "after", "between"],
    "D": ["LEFT", "right", "up"],
    "Y": ["string", "hash", "list", "set", "ZSET", "nonsense"],
    "G": ["SUM", "min", "MAX", "avg"],
    "Q": [*["1-1", "1-2", "2", "3-0", "3-5", "4", "5-1", "6", "7-*", "8-*"], "0-0", "0-1", "007-1", "x", "5-x", "-"],
    "R": ["-", "-", "+", "+", "1", "(1-2", "3", "(3", "5-1", "(5", "6-0", "(0-0", "(18446744073709551615", "(", "x"],
    "H": ["g", "g", "g", "h"],
    "O": ["alice", "alice", "bob"],
    "T": ["1-1", "1-2", "2-0", "3-0", "3-5", "4-0", "5-1", "0", "9"],
}
_NONSENSE = ["", "nonsense", "-1", "LIMIT", "WITHSCORES", "3.7", "99999999999999999999"]


Choose = Callable[[Sequence[Any]], Any]
"""Picks one of several things: `Random.choice`, or Hypothesis."""


def random_command(choose: Choose, family: str) -> list[str]:
    """A command of a family, or one on keys."""
    template = choose(ALL_TEMPLATES[family] + ALL_TEMPLATES["keys" if family != "algebra" else family])
    arguments = _fill(choose, template)
    bend = choose(range(30))
    if bend == 0:
        arguments.append(choose(_NONSENSE))
    elif bend == 1:
        arguments.pop()
    elif bend == 2:
        arguments[choose(range(len(arguments)))] = choose(_NONSENSE)
    return arguments or ["PING"]


@st.composite
def one_command(draw: st.DrawFn, family: str) -> list[str]:
    """The same for Hypothesis."""
    return random_command(lambda options: draw(st.sampled_from(options)), family)


def _fill(choose: Choose, template: str) -> list[str]:
    arguments: list[str] = []
    rest = template
    while rest:
        if rest[0] in "({":
            group, _, rest = rest[1:].partition(")" if rest[0] == "(" else "}")
            choices = group.split("|")
            if choices == [group] and template[len(template) - len(rest) - 1] == ")":
                repeated = [group] * choose((1, 2, 3))
            else:
                repeated = [choose(choices) for _ in range(choose((0, 1, 2)))]
            for each in repeated:
                arguments += _fill(choose, each)
        else:
            word, _, rest = rest.partition(" ")
            arguments.append(choose(_ARGUMENTS[word]) if word in _ARGUMENTS else word)
        rest = rest.lstrip(" ")
    return arguments
