"""Every mutant still fits the source. This runs no simulation, so a stale mutant is found at once."""

import ast

import pytest

from mutants.catalogue import MUTANTS
from mutants.matching import replace
from mutants.mutation import mutated


def test_every_mutant_applies():
    stale = {}
    for mutant in MUTANTS:
        try:
            with mutated(mutant):
                pass
        except (AssertionError, AttributeError, ImportError, SyntaxError) as error:
            stale[mutant.name] = str(error)
    assert stale == {}


@pytest.mark.parametrize(
    ("source", "old", "new", "matches", "expected"),
    [
        ("f(\n  (a >= b),  # a >= b\n)", "a >= b", "True", 1, "f(True)"),
        ("a >= b - 1", "a >= b", "True", 0, "a >= b - 1"),
        ("a + a", "a", "b", 2, "b + b"),
        ("x = a and b", "a", "", 1, "x = b"),
        ("f()\ng()", "f()", "", 1, "g()"),
        ("if a:\n    x = 1\n    f()\n    g()", "x = 1\nf()", "pass", 1, "if a:\n    pass\n    g()"),
    ],
)
def test_edits_match_syntax_and_ignore_layout(source, old, new, matches, expected):
    tree = ast.parse(source)
    assert (replace(tree, old, new), ast.unparse(tree)) == (matches, expected)
