"""The file format of receipts and evidence: versioned JSON that includes the signing configuration."""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import Final, TypeVar

import msgspec
from msgspec import Struct

from quorate.auth.fingerprint import public_part
from quorate.config import ClusterConfiguration
from quorate.errors import ConfigurationError, InvalidProof, MalformedMessage
from quorate.host.writing import replace_file
from quorate.messages.members import CHAIN_BYTES_MAX
from quorate.text.wording import printable

VERSION: Final = 1
FILE_BYTES_MAX: Final = 128 << 20
_CLUSTER_BYTES_MAX: Final = 4 * CHAIN_BYTES_MAX
_REASON_MAX: Final = 200
_ERRORS: Final = (msgspec.DecodeError, RecursionError, UnicodeError, ConfigurationError, MalformedMessage)
_Body = TypeVar("_Body")

Source = bytes | str | os.PathLike[str]
"""The contents of a file, or its path."""


class _Header(Struct):
    format: str
    version: int
    cluster: msgspec.Raw = msgspec.Raw(b"null")


def encode_file(kind: str, configuration: ClusterConfiguration, body: Struct) -> bytes:
    """Serialize a proof. *kind* is "receipt" or "evidence"."""
    cluster = msgspec.json.decode(public_part(configuration).as_json()) | {"founded_with": configuration.founded_with}
    fields = {"format": f"quorate-{kind}", "version": VERSION, **msgspec.structs.asdict(body), "cluster": cluster}
    return msgspec.json.format(msgspec.json.encode(fields)) + b"\n"


def decode_file(kind: str, data: bytes, body: type[_Body]) -> tuple[ClusterConfiguration, _Body]:
    """Parse a proof file into its configuration and body, without verifying them. Raises InvalidProof."""
    if len(data) > FILE_BYTES_MAX:
        raise _too_large(kind)
    try:
        data = data.decode(json.detect_encoding(data)).encode()  # an editor or a shell may have re-encoded it
        header = msgspec.json.decode(data, type=_Header)
        _check_header(kind, header)
        configuration = msgspec.json.decode(header.cluster, type=ClusterConfiguration)
        if sum(map(len, configuration.chain)) > CHAIN_BYTES_MAX:
            raise InvalidProof(f"the {kind} is damaged: its chain is longer than any cluster's")
        return configuration, msgspec.json.decode(data, type=body)
    except _ERRORS as error:
        reason = printable(str(error)[:_REASON_MAX])
        raise InvalidProof(f"the file is damaged, or no {kind} ({reason}): ask its sender for another copy") from None


def _check_header(kind: str, header: _Header) -> None:
    if header.format != f"quorate-{kind}":
        raise InvalidProof(f"the file is no {kind}: its format is {header.format[:40]!r}")
    if header.version != VERSION:
        raise InvalidProof(
            f"the {kind} has version {str(header.version)[:20]}, and this release of Quorate reads version {VERSION}: "
            "install a newer one"
        )
    if len(header.cluster) > _CLUSTER_BYTES_MAX:
        raise InvalidProof(f"the {kind} is damaged: the description of its cluster is larger than any")


def read_file(kind: str, source: Source) -> bytes:
    """Read at most `FILE_BYTES_MAX` + 1 bytes of a proof file. Raises ConfigurationError and InvalidProof."""
    if isinstance(source, bytes):
        return source
    try:
        with Path(source).open("rb") as file:
            if os.fstat(file.fileno()).st_size > FILE_BYTES_MAX:
                raise _too_large(kind)
            return file.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        raise ConfigurationError(f"{os.fspath(source)} cannot be read: {error.strerror}") from None


def write_file(path: str | os.PathLike[str], data: bytes) -> None:
    """Write or replace a file. It is on disk when this returns. Raises OSError."""
    replace_file(Path(path), data, 0o600)


def _too_large(kind: str) -> InvalidProof:
    return InvalidProof(f"the file is no {kind}: it has more than {FILE_BYTES_MAX >> 20} MiB")
