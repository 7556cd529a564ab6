"""Identifies the running source code by a digest, which keeps the results of different versions apart."""

from __future__ import annotations

import subprocess
from functools import cache
from hashlib import sha256
from pathlib import Path
from typing import Final

import quorate

ROOT: Final = Path(quorate.__file__).parent


@cache
def sources_digest() -> str:
    """A digest of every Python file of this package. It is computed once in a process, so files that change later are
    not counted."""
    digest = sha256()
    for path in sorted(ROOT.rglob("*.py")):
        name, content = path.relative_to(ROOT).as_posix().encode(), path.read_bytes()
        digest.update(b"%d %b %d " % (len(name), name, len(content)) + content)
    return digest.hexdigest()[:16]


@cache
def sources_version() -> str:
    """Return the version, plus the Git commit and dirty state if available."""
    try:
        commit = _git("log", "-1", "--format=%h", "--", ".")
        changed = " with changes" if _git("status", "--porcelain", "--", ".") else ""
    except (OSError, subprocess.SubprocessError):
        commit = changed = ""
    return f"{quorate.__version__}{' at ' + commit + changed if commit else ''}"


def _git(*arguments: str) -> str:
    done = subprocess.run(
        ["git", *arguments], cwd=ROOT, capture_output=True, text=True, timeout=10, check=True, stdin=subprocess.DEVNULL
    )
    return done.stdout.strip()
