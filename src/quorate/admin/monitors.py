"""Registers monitor keys, which may only query status, in the replicas' folders (`quorate client add --monitor`)."""

from __future__ import annotations

import shutil
from contextlib import suppress
from pathlib import Path
from typing import Final

from quorate.auth.files import read_text
from quorate.auth.keyfile import PassphraseSource
from quorate.auth.keys import KeyPair
from quorate.config import ClientEntry, ClusterConfiguration
from quorate.errors import ConfigurationError
from quorate.folders.folder import CLIENT_FOLDER, client_folder_of, identify, load_client, replica_folders
from quorate.host.writing import replace_file
from quorate.runtime.health.monitors import MONITORS_FILE, line_for

LINE_FILE: Final = "monitor"
"""The file in a monitor's folder that holds its entry for the replicas' `MONITORS_FILE`."""


def load_requester(folder: Path, passphrase_of: PassphraseSource) -> tuple[KeyPair, ClusterConfiguration]:
    """Load a client's key and configuration. Raises ConfigurationError for a monitor's folder, because replicas ignore
    a monitor's requests and the command would hang."""
    if (client_folder_of(folder) / LINE_FILE).is_file():
        raise ConfigurationError(
            f"{folder} is a monitor's folder, and this command needs a client's: `quorate client add` makes one"
        )
    return load_client(folder, passphrase_of)


def admit(directory: Path, entry: ClientEntry, own_folder: Path) -> list[str]:
    """Add a monitor's key to the local replica folders. Return instructions, as lines, for the remote replicas."""
    line = line_for(entry.public_key, entry.name)
    _append(own_folder / LINE_FILE, line)
    here = _present(replica_folders(directory))
    for folder in here:
        _append(folder / MONITORS_FILE, line)
    where = f"It is in the replicas' folders in {directory} now. " if here else ""
    return [
        f"{entry.name} may ask for the status of each replica "
        f"whose folder has this line in its file `{MONITORS_FILE}`:",
        f"  {line}",
        f"{where}Add it on each replica's machine; no restart is needed. To shut the monitor out, remove it.",
    ]


def copy_monitors(source: Path, newcomer: Path) -> None:
    """Copy the monitors file to the new replica folder *newcomer* from *source*, a replica's or cluster's folder."""
    directory = source.parent if source.name == CLIENT_FOLDER else source
    for folder in _present(replica_folders(directory) if (directory / CLIENT_FOLDER).is_dir() else [source]):
        with suppress(OSError):  # most replicas have no monitors
            shutil.copyfile(folder / MONITORS_FILE, newcomer / MONITORS_FILE)
            return


def _present(folders: list[Path]) -> list[Path]:
    return [folder for folder in folders if identify(folder).is_present]


def _append(path: Path, line: str) -> None:
    try:
        text = read_text(path, "remove it", errors="surrogateescape") if path.exists() else ""
        if line not in text.splitlines():
            text += ("\n" if text and not text.endswith("\n") else "") + f"{line}\n"
            replace_file(path, text.encode(errors="surrogateescape"), None)
    except OSError as error:
        raise ConfigurationError(f"{path} cannot be written: {error.strerror}; add this line to it: {line}") from error
