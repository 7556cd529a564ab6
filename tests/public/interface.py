"""What a release offers, as lines of text (docs/reference/public.md).

`python tests/public/interface.py > tests/public/COMMIT.txt` records the Quorate that this Python imports. Set
`QUORATE_NATIVE=0`, as the parameters of the extension's classes would not be recorded.
"""

from __future__ import annotations

import inspect
import pkgutil
from importlib import import_module

import click

from quorate.cli.main import cli
from quorate.config import Settings

WITH_ALL = """
    quorate quorate.generals quorate.http quorate.net.links quorate.redis.engine quorate.redis.gateway quorate.redis.rdb
    quorate.services quorate.services.conformance quorate.state quorate.store quorate.testing
"""
"""The modules whose `__all__` is public."""
IN_THE_MANUAL = {
    "quorate.admin.members": "change_members change_settings move_member",
    "quorate.admin.watching": "Options",
    "quorate.batteries": "Grant Leader Taken",
    "quorate.batteries.blocking": "Held.check Leased.hold",
    "quorate.files.client": "AsyncFiles AsyncFiles.bulk AsyncFiles.next_result AsyncFiles.run Files Files.run",
    "quorate.files.protocol.calls": "Call decode_answer encode_call",
    "quorate.files.protocol.operations": """
        FOUND ROOT Access Allocate BeginLease CheckDelegation CheckSize Create Delegate DelegateLocks EndLease
        GetAttributes GetDelegations GetDigests GetLock GetRoot GetSpace GetXattr Hold Link ListClaims ListLeases
        ListVolumes ListXattrs Lookup MakeDirectory MakeSpecial MakeSymlink PunchHole Read ReadBlocks ReadDirectory
        ReadLink Release RemoveDirectory RemoveVolume RemoveXattr Rename RenewLease ReturnDelegation ReturnLocks
        SetAttributes SetDelegations SetLock SetQuota SetQuotaLimit SetVolume SetXattr Unlink Write
    """,
    "quorate.redis.tools": "redis_operation",
}
"""The names that the manual shows, and that are in no `__all__`."""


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


def public_names():
    """Each public name as `module:name`. A name in an `__all__` brings its members with it."""
    for module in map(import_module, WITH_ALL.split()):
        for name in module.__all__:
            yield f"{module.__name__}:{name}"
            yield from (f"{module.__name__}:{name}.{member}" for member in members_of(getattr(module, name)))
    for module, names in IN_THE_MANUAL.items():
        yield from (f"{module}:{name}" for name in names.split())


def members_of(value):
    bases = [base for base in value.__mro__ if base.__module__.startswith("quorate")] if inspect.isclass(value) else []
    return sorted({member for base in bases for member in vars(base) if not member.startswith("_")})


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
    for name in public_names():
        value = pkgutil.resolve_name(name)
        yield ["call", name, *parameters(value)] if is_ours(value) else ["name", name]
    for path, flags in commands():
        yield ["command", path, *flags]
    for setting in Settings.__struct_fields__:
        yield ["setting", setting]


if __name__ == "__main__":
    for line in lines():
        print(*line)
