"""`quorate client add --monitor`: tells the replicas' folders of a key that may only ask how they are."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from quorate.cli.output import say
from quorate.config import ClientEntry
from quorate.errors import ConfigurationError
from quorate.folder import ClusterFolder
from quorate.runtime.monitors import MONITORS_FILE, line_for

LINE_FILE: Final = "monitor"
"""In a monitor's own folder: its line for the replicas' files."""


def refuse_monitor(folder: Path, user: str) -> None:
    """Replicas ignore the requests of a monitor, so a *user* of its folder would wait for ever."""
    if (folder / LINE_FILE).is_file():
        raise ConfigurationError(
            f"{folder} is a monitor's folder, and {user} needs a client's: `quorate client add` makes one"
        )


def admit(cluster: ClusterFolder, entry: ClientEntry, own_folder: Path) -> None:
    """Add the monitor to the replicas' folders that are here, and say how to add it to the others."""
    line = line_for(entry.public_key, entry.name)
    _append(own_folder / LINE_FILE, line)
    here = [folder for folder in cluster.replicas() if folder.is_dir()]
    for folder in here:
        _append(folder / MONITORS_FILE, line)
    say(
        f"{entry.name} may ask for the status of each replica whose folder has this line in its file `{MONITORS_FILE}`:"
    )
    say(f"  {line}")
    where = f"It is in the replicas' folders in {cluster.path} now. " if here else ""
    say(f"{where}Add it on each replica's machine; no restart is needed. To shut the monitor out, remove it.")


def _append(path: Path, line: str) -> None:
    try:
        with path.open("a+", encoding="utf-8", errors="replace") as file:
            file.seek(0)
            text = file.read()
            if line not in text.splitlines():
                file.write(("\n" if text and not text.endswith("\n") else "") + f"{line}\n")
    except OSError as error:
        raise ConfigurationError(f"{path} cannot be written: {error.strerror}; add this line to it: {line}") from error
