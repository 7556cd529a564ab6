"""The file of a private key, plain or encrypted with a passphrase.

A plain file has the seed in hexadecimal digits. An encrypted one is TOML: the version; how the passphrase becomes a
key (Argon2id, with its costs and its salt); and the encrypted seed (libsodium's secretbox: XSalsa20 and Poly1305). A
file that others than its owner may open is refused.
"""

from __future__ import annotations

import os
import stat
import tomllib
from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import Annotated, Final, Literal

import msgspec
import nacl.exceptions
import nacl.pwhash.argon2id
import nacl.secret
import tomli_w
from msgspec import Meta, Struct

from quorate.auth.files import read_text
from quorate.auth.keys import SEED_BYTES
from quorate.errors import ConfigurationError

PASSPHRASE_VARIABLE: Final = "QUORATE_PASSPHRASE"
PASSPHRASE_FILE_VARIABLE: Final = "QUORATE_PASSPHRASE_FILE"
PassphraseSource = Callable[[Path], str]
"""Returns the passphrase of a key file, or raises ConfigurationError."""

_FORMAT: Final = 1
_OPERATIONS: Final = 3
_MEMORY_BYTES: Final = 64 << 20
"""The costs of Argon2id that RFC 9106 advises where memory is scarce: three passes over 64 MiB."""
_HEADER: Final = "# A private key of Quorate, encrypted. Without its passphrase it is lost.\n"


class _EncryptedKey(Struct, frozen=True, forbid_unknown_fields=True):
    """The contents of an encrypted key file. The costs are bounded, so that a file cannot make its reader work
    without end."""

    kdf: Literal["argon2id"]
    operations: Annotated[int, Meta(ge=1, le=64)]
    memory_bytes: Annotated[int, Meta(ge=8192, le=1 << 30)]
    salt: Annotated[str, Meta(pattern=rf"^[0-9a-f]{{{2 * nacl.pwhash.argon2id.SALTBYTES}}}\Z")]
    cipher: Literal["secretbox"]
    box: Annotated[str, Meta(pattern=r"^([0-9a-f]{2})+\Z")]
    format: int = _FORMAT


def new_salt() -> bytes:
    """Generate an Argon2id salt. Key files with the same passphrase may share it, to save key derivations."""
    return os.urandom(nacl.pwhash.argon2id.SALTBYTES)


def render_key(seed: bytes, passphrase: str | None, salt: bytes) -> str:
    """The text of a file for *seed*. It is encrypted if there is a passphrase."""
    if passphrase is None:
        return seed.hex() + "\n"
    box = nacl.secret.SecretBox(_derive(_trimmed(passphrase), salt, _OPERATIONS, _MEMORY_BYTES)).encrypt(seed)
    content = _EncryptedKey("argon2id", _OPERATIONS, _MEMORY_BYTES, salt.hex(), "secretbox", bytes(box).hex())
    return _HEADER + tomli_w.dumps({"format": content.format} | msgspec.structs.asdict(content))


def read_seed(path: Path, passphrase_of: PassphraseSource | None = None) -> bytes:
    """Read the seed from a key file. The passphrase, if needed, comes from *passphrase_of* or else the environment."""
    text = _read_text(path)
    refuse_open_file(path)
    if not _is_encrypted(text):
        try:
            return _checked(bytes.fromhex(text.strip()))
        except ValueError:
            raise ConfigurationError(
                f"{path} does not hold {2 * SEED_BYTES} hexadecimal digits; restore its copy"
            ) from None
    content = _parse(path, text)
    passphrase = (passphrase_of or passphrase_of_environment)(path)
    for text in dict.fromkeys((_trimmed(passphrase), passphrase)):  # until 0.6, keys were encrypted with the raw text
        try:
            key = _derive(text, bytes.fromhex(content.salt), content.operations, content.memory_bytes)
        except nacl.exceptions.RuntimeError:
            raise ConfigurationError(
                f"{path} cannot be opened: making the key of a passphrase takes {content.memory_bytes >> 20} MiB of "
                "memory, which cannot be had; free some, or raise the limit of this process"
            ) from None
        with suppress(nacl.exceptions.CryptoError, ValueError):
            return _checked(nacl.secret.SecretBox(key).decrypt(bytes.fromhex(content.box)))
    raise ConfigurationError(
        f"{path} does not open with this passphrase: give the one that it was encrypted with; if that is the one, "
        "the file is damaged: restore its copy"
    )


def _trimmed(passphrase: str) -> str:
    """Drop what editors add unseen: a byte order mark, and white space at both ends."""
    return passphrase.removeprefix("\N{BYTE ORDER MARK}").strip()


def is_encrypted(path: Path) -> bool:
    """Whether a key file needs a passphrase."""
    return _is_encrypted(_read_text(path))


def refuse_open_file(path: Path) -> None:
    """Raise ConfigurationError if a secret file is accessible to its group or to others.

    Root may share a read-only file with a group, as systemd does for credentials and Kubernetes for Secrets."""
    try:
        status = path.stat()
    except OSError as error:
        raise ConfigurationError(f"{path} cannot be read: {error.strerror}; restore its copy") from error
    is_credential = status.st_uid == 0 and stat.S_IMODE(status.st_mode) == 0o440
    if stat.S_ISREG(status.st_mode) and status.st_mode & 0o077 and not is_credential:
        raise ConfigurationError(f"{path} is accessible to other users; run: chmod 600 {path}")


def given_passphrase() -> str | None:
    """Return the passphrase from `QUORATE_PASSPHRASE_FILE` or `QUORATE_PASSPHRASE`, or None if neither is set."""
    file = os.environ.get(PASSPHRASE_FILE_VARIABLE)
    return read_passphrase(Path(file)) if file else os.environ.get(PASSPHRASE_VARIABLE) or None


def passphrase_of_environment(path: Path) -> str:
    """Return the passphrase for *path* from the environment. Raises ConfigurationError if there is none."""
    passphrase = given_passphrase()
    if passphrase is not None:
        return passphrase
    raise ConfigurationError(
        f"{path} is encrypted: give its passphrase with --passphrase-file, or in the environment with "
        f"{PASSPHRASE_FILE_VARIABLE} (a file's name) or {PASSPHRASE_VARIABLE}"
    )


def read_passphrase(path: Path) -> str:
    """Read a passphrase from a file, without the trailing newline. A byte order mark stays, for older keys."""
    try:
        passphrase = read_text(path, "name another file", encoding="utf-8").rstrip("\r\n")
        refuse_open_file(path)
    except OSError as error:
        raise ConfigurationError(f"{path} cannot be read: {error.strerror}; name a file with the passphrase") from None
    if not _trimmed(passphrase):
        raise ConfigurationError(f"{path} is empty; write the passphrase into it")
    return passphrase


def _read_text(path: Path) -> str:
    try:
        return read_text(path, "restore its copy")
    except FileNotFoundError:
        raise ConfigurationError(
            f"{path} does not exist; restore its copy: a key that is lost cannot be made again"
        ) from None
    except OSError as error:
        raise ConfigurationError(f"{path} cannot be read: {error.strerror}") from error


def _is_encrypted(text: str) -> bool:
    return "kdf" in text


def _parse(path: Path, text: str) -> _EncryptedKey:
    try:
        content = tomllib.loads(text)
        written = content.get("format")
        if isinstance(written, int) and written > _FORMAT:
            raise ConfigurationError(
                f"{path} has format {written}; this version of Quorate reads format {_FORMAT}: use a newer version"
            )
        return msgspec.convert(content, _EncryptedKey)
    except (ValueError, RecursionError, msgspec.ValidationError):
        # The error omits the content, which may be part of a key.
        raise ConfigurationError(f"{path} is not a key file; restore its copy") from None


def _checked(seed: bytes) -> bytes:
    if len(seed) != SEED_BYTES:
        raise ValueError("a seed of another length")
    return seed


@lru_cache(maxsize=4)
def _derive(passphrase: str, salt: bytes, operations: int, memory_bytes: int) -> bytes:
    """Derive the encryption key from a passphrase. Cached, as it is slow and a command reads several key files."""
    return nacl.pwhash.argon2id.kdf(
        nacl.secret.SecretBox.KEY_SIZE, passphrase.encode(), salt, opslimit=operations, memlimit=memory_bytes
    )
