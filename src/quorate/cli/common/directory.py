"""Cluster selection for all commands: DIRECTORY or --dir, then QUORATE_DIR, then `quorate-data`."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import ExitStack
from glob import glob
from pathlib import Path
from typing import Any, Final

import click

from quorate.folders.folder import CLUSTER_FILE
from quorate.folders.ownership import keeping_owner
from quorate.text.wording import printable

VARIABLE: Final = "QUORATE_DIR"
DEFAULT: Final = "quorate-data"
DEFAULT_HELP: Final = f"[default: ${VARIABLE}, or {DEFAULT}]"
DIR_HELP: Final = f"The cluster, in place of the argument.  {DEFAULT_HELP}"
_IS_OMITTED: Final = "quorate.directory_is_omitted"


class DirectoryArgument(click.Argument):
    """The argument of a `ClusterCommand` that names the cluster."""

    def __init__(self, names: Sequence[str], **attributes: Any) -> None:
        super().__init__(names, required=False, type=click.Path(path_type=Path), **attributes)

    def add_to_parser(self, parser: Any, ctx: click.Context) -> None:
        """Register the argument unless it was omitted, so that the other arguments get all words."""
        if not ctx.meta.get(_IS_OMITTED):
            super().add_to_parser(parser, ctx)


directory_argument: Final = click.argument("directory", cls=DirectoryArgument)


def default_directory() -> str:
    """Return the default cluster folder."""
    return os.environ.get(VARIABLE) or DEFAULT


def holds_cluster(word: str) -> bool:
    """Whether *word* names the folder of a cluster or of one of its members."""
    return bool(word) and any(glob(pattern, root_dir=word) for pattern in (CLUSTER_FILE, f"*/{CLUSTER_FILE}"))


def keys_or_default(keys: Path | None, fingerprint: str | None) -> Path | None:
    """Return --keys. Without that and --fingerprint, return the default cluster's folder if there is one."""
    if keys is None and fingerprint is None and holds_cluster(default_directory()):
        return Path(default_directory())
    return keys


class FolderCommand(click.Command):
    """A command that may write to a member's folder. When run as root, it gives new files to the folder's owner."""

    folder_parameters = ("folder", "replica")

    def invoke(self, ctx: click.Context) -> Any:
        """Run the command."""
        with ExitStack() as stack:
            for value in filter(None, map(ctx.params.get, self.folder_parameters)):
                for folder in value if isinstance(value, tuple) else [value]:
                    stack.enter_context(keeping_owner(folder))
            return super().invoke(ctx)


class ClusterCommand(FolderCommand):
    """A command with a `directory_argument`, which may be left out even if other arguments follow it.

    DIRECTORY counts as given if there are more words than the other arguments require, so a mistyped folder is an
    error. It also counts as given if the first word is a cluster's folder, so a forgotten argument never shifts the
    others.
    """

    folder_parameters = ("directory", "directories")

    def __init__(self, *arguments: Any, **attributes: Any) -> None:
        super().__init__(*arguments, **attributes)
        positional = [one for one in self.params if isinstance(one, click.Argument)]
        [self._directory] = [one for one in positional if isinstance(one, DirectoryArgument)]
        self._others = [one for one in positional if one is not self._directory]
        self._comes_first = positional[0] is self._directory
        self.params.insert(0, click.Option(["--dir"], metavar="DIRECTORY", expose_value=False, help=DIR_HELP))

    def names_directory(self, words: Sequence[str], args: Sequence[str]) -> bool:
        """Whether DIRECTORY is among *words*, the positional arguments of the command line *args*."""
        return len(words) > sum(one.required for one in self._others)

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parse twice: first the options alone, to see whether DIRECTORY was given, and then everything."""
        options: list[click.Parameter] = [one for one in self.get_params(ctx) if isinstance(one, click.Option)]
        parser = click.Command(self.name, params=options, add_help_option=False).make_parser(ctx)
        given, words, _ = parser.parse_args(list(args))
        directory = given.get("dir", default_directory())
        ctx.default_map = {str(self._directory.name): directory if self._directory.nargs == 1 else [directory]}
        ctx.meta[_IS_OMITTED] = "dir" in given or not self.names_directory(words, args)
        if "dir" in given or not words or not self._comes_first or ctx.resilient_parsing:
            return super().parse_args(ctx, args)
        if holds_cluster(words[0]):
            ctx.meta[_IS_OMITTED] = False
            try:
                return super().parse_args(ctx, args)
            except click.MissingParameter as error:
                remedy = f"{words[0]} was taken as DIRECTORY; if it is not, add --dir {directory}"
                ctx.fail(printable(f"{error.format_message()} {remedy}"))
        rest = super().parse_args(ctx, args)
        if ctx.meta[_IS_OMITTED]:  # the user may have mistyped a folder, and forgotten another argument
            click.echo(printable(f"using the cluster in {directory}"), err=True)
        elif self._has_optional_words() and holds_cluster(directory):
            remedy = f"The first argument is DIRECTORY; for the default cluster, add --dir {directory}"
            ctx.fail(printable(f"{words[0]} has no readable {CLUSTER_FILE}. {remedy}"))
        return rest

    def _has_optional_words(self) -> bool:
        return any(not one.required or one.nargs < 0 for one in self._others)


class ForwardingCommand(ClusterCommand):
    """A command that passes on the words after `--`."""

    def names_directory(self, words: Sequence[str], args: Sequence[str]) -> bool:
        """Whether DIRECTORY was given. With `--`, that means that a positional argument precedes the `--`."""
        if "--" in args:
            return len(words) > len(args[args.index("--") + 1 :])
        return super().names_directory(words, args)
