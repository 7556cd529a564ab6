"""What a release offered keeps working (docs/reference/public.md). Each text file here records one release."""

from __future__ import annotations

import inspect
import pkgutil
from pathlib import Path

import click
import pytest

from public.interface import cli, commands
from quorate.config import Settings

RELEASES = sorted(Path(__file__).parent.glob("*.txt"))
each_release = pytest.mark.parametrize("release", RELEASES, ids=lambda path: path.stem)


def recorded(release, *kinds):
    lines = [line.split() for line in release.read_text().splitlines()]
    found = [(name, words) for kind, name, *words in lines if kind in kinds]
    assert found
    return found


def exists(name):
    try:
        pkgutil.resolve_name(name)
    except (ImportError, AttributeError):
        return False
    return True


def takes(function, words):
    """Whether every call that fitted the recorded parameters fits *function*, and means the same."""
    signature = inspect.signature(function)
    stars = [place for place, word in enumerate(words) if word.startswith("*")]
    names = [word.rstrip("=") for word in words if not word.startswith("*")]
    positional = names[: stars[0]] if stars else names
    try:
        signature.bind(*positional, **dict.fromkeys(names[len(positional) :]))
        required = [name for name in names if name in words]
        signature.bind(*(name for name in required if name in positional), **dict.fromkeys({*required} - {*positional}))
    except TypeError:
        return False
    return list(signature.parameters)[: len(positional)] == positional


@each_release
def test_its_names_are_there(release):
    assert [name for name, _ in recorded(release, "name", "call") if not exists(name)] == []


@each_release
def test_its_calls_take_the_same_arguments(release):
    assert [name for name, words in recorded(release, "call") if not takes(pkgutil.resolve_name(name), words)] == []


@each_release
def test_its_commands_have_their_flags(release):
    for path, flags in recorded(release, "command"):
        command = cli
        for name in path.split("/")[1:]:
            command = command.get_command(click.Context(command), name)
            assert command is not None, path
        _, present = next(commands(command))
        assert set(flags) <= set(present), path


@each_release
def test_its_settings_are_there(release):
    assert {name for name, _ in recorded(release, "setting")} <= set(Settings.__struct_fields__)


@pytest.mark.parametrize(
    ("function", "is_kept"),
    [
        (lambda a, b=0, *, c=0: None, True),
        (lambda a, b=0, c=0, d=0: None, True),
        (lambda b, a=0, *, c=0: None, False),
        (lambda a, b, *, c=0: None, False),
        (lambda a, b=0: None, False),
        (lambda a, *, b=0, c=0: None, False),
        (lambda a, b=0, *, c=0, d: None, False),
    ],
)
def test_a_changed_signature_is_noticed(function, is_kept):
    assert takes(function, ["a", "b=", "*", "c="]) == is_kept
