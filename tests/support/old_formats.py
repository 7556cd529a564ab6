"""Runs the folders that earlier releases wrote."""

from __future__ import annotations

import re
from collections import defaultdict
from pathlib import Path
from typing import Any

from quorate.local.addresses import free_ports


def quorate(helpers: Any, *words: str | Path) -> str:
    """What a command prints that has to succeed."""
    completed = helpers.quorate(*map(str, words), seconds=120.0)
    assert completed.returncode == 0, completed.stdout + completed.stderr
    return str(completed.stdout)


def move_to_free_ports(cluster: Path) -> None:
    """The ports in the archive may be taken on this machine: give each replica another one, in every member's file."""
    new_ports: dict[str, str] = defaultdict(lambda: str(free_ports(1)[0]))
    for file in cluster.glob("*/*.toml"):
        text = re.sub(r"(?<=^port = )\d+$", lambda found: new_ports[found[0]], file.read_text(), flags=re.MULTILINE)
        file.write_text(text)
