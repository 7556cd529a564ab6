"""The one-time warning that the native extension is missing, with installation advice."""

from __future__ import annotations

import json
import logging
import os
import shlex
import sys
from typing import Final
from urllib.parse import unquote, urlsplit

import click

from quorate import native

TOLD: Final = "QUORATE_NATIVE_TOLD"
"""Environment variable that keeps child processes from repeating the warning."""


def tell_if_native_is_missing() -> None:
    """Warn once on standard error if the native extension is missing."""
    if _is_due():
        click.echo(
            f"warning: Quorate runs without its native extension, several times slower: {native.why_not}.\n"
            "  With Rust 1.85 or later and a C compiler, this adds it (QUORATE_NATIVE=0 silences the warning):\n"
            f"  {install_command(_origin())}",
            err=True,
        )


def log_if_native_is_missing() -> None:
    """Log the warning instead of printing it, for processes whose standard error is a log."""
    if _is_due():
        fields = {"reason": native.why_not, "effect": "several times slower", "install": install_command(_origin())}
        logging.getLogger("quorate").warning("native-extension-missing", extra={"fields": fields})


def install_command(origin: str | None) -> str:
    """Return the pip command that installs Quorate again from the same source, which builds the extension.

    *origin* is the content of Quorate's `direct_url.json` (PEP 610). The command never uses a package index, where
    anybody could publish a package with Quorate's name.
    """
    match json.loads(origin or "null"):
        case {"url": url, "vcs_info": {"vcs": vcs, "commit_id": commit}}:
            wanted = ["--no-cache-dir", f"{vcs}+{url}@{commit}"]  # pip has kept the wheel that lacks the extension
        case {"url": url, "dir_info": folder}:
            wanted = [*["--editable"] * folder.get("editable", False), unquote(urlsplit(url).path)]
        case _:  # a wheel cannot be built again
            wanted = ["/PATH/OF/A/CLONE"]
    return shlex.join([sys.executable, "-m", "pip", "install", "--force-reinstall", "--no-deps", *wanted])


def _is_due() -> bool:
    """Whether the warning is still to be shown. Marks it as shown."""
    if not native.is_missing or TOLD in os.environ:
        return False
    os.environ[TOLD] = "1"
    return True


def _origin() -> str | None:
    from importlib.metadata import distributions  # slow to import, and seldom needed

    return next((found.read_text("direct_url.json") for found in distributions(name="quorate")), None)
