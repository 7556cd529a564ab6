"""Reads commands from the manual, so that the check runs what users are told to run."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]


def block(page: str, containing: str) -> str:
    """Return the first code block of a page that has this text. A console block loses its prompts and output."""
    for language, text in re.findall(r"```(\w+)\n(.*?)```", (ROOT / "docs" / f"{page}.md").read_text(), re.DOTALL):
        if containing in text:
            return "\n".join(re.findall(r"^[$#] (.*?)(?: +# .*)?$", text, re.M)) if language == "console" else text
    raise LookupError(f"docs/{page}.md has no example with {containing!r}")


def line(page: str, containing: str) -> str:
    """Return the first command of a page that has this text."""
    return next(one for one in block(page, containing).splitlines() if containing in one)
