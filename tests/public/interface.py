"""What a release offers, as lines of text (docs/reference/public.md).

`python tests/public/interface.py > tests/public/COMMIT.txt` records the Quorate that this Python imports.
"""

from __future__ import annotations

import inspect
import pkgutil
from importlib import import_module

import click

import quorate
from quorate.cli.main import cli
from quorate.config import Settings

IN_THE_MANUAL = {"quorate.services.redis.operation": ["Pipeline", "encode_operation"]}
"""The names that a manual showed, and that are in no `__all__`."""


def parameters(function):
    """The parameters as words: `name`, `name=` if optional, `*name`, `**name`, and `*` before keyword-only ones."""
    try:
        signature = inspect.signature(function)
    except (TypeError, ValueError):  # not callable, or written in C
        return []
    words = []
    for each in signature.parameters.values():
        if each.kind is each.KEYWORD_ONLY and not any(word.startswith("*") for word in words):
            words.append("*")
        stars = {each.VAR_POSITIONAL: "*", each.VAR_KEYWORD: "**"}.get(each.kind, "")
        words.append(stars + each.name + ("" if each.default is each.empty else "="))
    return words


def names_of(module):
    for name in [*getattr(module, "__all__", ()), *IN_THE_MANUAL.get(module.__name__, ())]:
        value = getattr(module, name)
        yield f"{module.__name__}:{name}", value
        if inspect.isclass(value):
            own = [base for base in value.__mro__ if base.__module__.startswith("quorate")]
            for member in sorted({member for base in own for member in vars(base) if not member.startswith("_")}):
                yield f"{module.__name__}:{name}.{member}", getattr(value, member)


def is_ours(value):
    """Whether its signature is Quorate's to keep. Python's own differ between its versions."""
    function = (value.__init__ if "__struct_fields__" not in dir(value) else value) if inspect.isclass(value) else value
    return callable(value) and str(getattr(function, "__module__", "")).startswith("quorate")


def commands(command=cli, path="quorate"):
    """Each command, with its flags."""
    options = [each for each in command.params if isinstance(each, click.Option)]
    yield path, sorted(flag for each in options for flag in (*each.opts, *each.secondary_opts))
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from commands(command.get_command(context, name), f"{path}/{name}")


def lines():
    found = [each.name for each in pkgutil.walk_packages(quorate.__path__, "quorate.")]
    for module in ["quorate", *sorted(name for name in found if not name.endswith("__main__"))]:
        yield ["module", module]
        for name, value in names_of(import_module(module)):
            yield ["call", name, *parameters(value)] if is_ours(value) else ["name", name]
    for path, flags in commands():
        yield ["command", path, *flags]
    for setting in Settings.__struct_fields__:
        yield ["setting", setting]


if __name__ == "__main__":
    for line in lines():
        print(*line)
