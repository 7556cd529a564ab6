"""The file with a gateway's password or token, and where a gateway may listen without one."""

from __future__ import annotations

import asyncio
import logging
import os
import re
import shlex
from collections.abc import Callable
from pathlib import Path
from typing import Final

from quorate.auth.files import read_text
from quorate.auth.keyfile import refuse_open_file
from quorate.errors import ConfigurationError
from quorate.folders.folder import CLIENT_FOLDER, CLUSTER_FILE
from quorate.services.registry import PASSWORD_FILE
from quorate.text.address import Address, is_loopback

PASSWORD_SECONDS: Final = 2.0
"""Polling interval for password and certificate files."""


def password_path(folder: Path, name: str = PASSWORD_FILE) -> Path:
    """The file with the password of a client. *folder* is that of the client or of the whole cluster."""
    inside = folder if (folder / CLUSTER_FILE).exists() else folder / CLIENT_FOLDER
    return inside / name


def how_to_make(folder: Path, name: str = PASSWORD_FILE) -> str:
    """The instruction for making the file with a password or token. It also works for root, who is refused too."""
    path = shlex.quote(str(password_path(folder, name).absolute()))
    command = f"(umask 077; openssl rand -hex 16 > {path} && chown {os.geteuid()} {path})"
    return f"As the gateway's user or root, run: {command}"


def check_exposure(address: Address, folder: Path, name: str, *, has_tls: bool, allow_plaintext: bool) -> None:
    """Refuse an address beyond loopback, unless the gateway has the secret *name*, and TLS or leave to do without."""
    if is_loopback(address.host):
        return
    if read_password(folder, name) is None:
        raise ConfigurationError(
            f"other machines may reach {address}, so the gateway needs the file {name}. {how_to_make(folder, name)}"
        )
    if not (has_tls or allow_plaintext):
        raise ConfigurationError(
            f"at {address}, the secret in {name} and all data would cross the network unencrypted: start the gateway "
            "with `quorate gateway` and its --tls-cert and --tls-key, or accept that with --allow-plaintext"
        )


def read_password(folder: Path, name: str = PASSWORD_FILE) -> bytes | None:
    """Return the first line of the password file in a client's folder, or None if there is no such file."""
    path = password_path(folder, name)
    try:
        content = read_text(path, "remove it", errors="surrogateescape").encode(errors="surrogateescape")
    except FileNotFoundError:
        return None
    except OSError as error:
        raise ConfigurationError(f"{path} cannot be read: {error.strerror}") from error
    refuse_open_file(path)
    password, *others = content.splitlines() or [b""]
    if (fault := _fault_of_password(password, has_more_lines=any(map(bytes.strip, others)))) is not None:
        raise ConfigurationError(f"{path} {fault}")
    return password


def _fault_of_password(line: bytes, *, has_more_lines: bool) -> str | None:
    """Return why the first line of a password file is probably not what its author meant, with the remedy."""
    text = line.decode(errors="replace")
    if not line:
        return "has an empty first line: write the password there, or remove the file"
    if text != text.strip():
        return "has white space around the password in its first line: remove that"
    if text.startswith(("#", ";", "//")) and (has_more_lines or " " in text):
        return "begins with a comment: the password must be in the first line"
    if re.search(r"\s#\s", text):
        return "has a comment after the password: move that to the second line"
    return None


async def follow_password(
    user: bytes, folder: Path, file: str, known: bytes | None, change: Callable[[bytes], None], seconds: float
) -> None:
    """Poll a password file, and call *change* with each new password.

    If the file is gone or cannot be used, nothing changes. Otherwise a mistake would take the password away.
    """
    log, shown, complaint = logging.getLogger("quorate"), user.decode(errors="backslashreplace"), ""
    while True:
        await asyncio.sleep(seconds)
        try:
            if (password := read_password(folder, file)) != known:
                if password is None:
                    raise ConfigurationError(f"{password_path(folder, file)} is gone")
                change(known := password)
                log.warning("password-changed", extra={"fields": {"user": shown}})
            complaint = ""
        except ConfigurationError as error:
            if complaint != str(error):
                log.warning("password-kept", extra={"fields": {"user": shown, "reason": str(error)}})
            complaint = str(error)
