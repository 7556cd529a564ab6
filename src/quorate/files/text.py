"""Parses and formats the volume and quota commands of `quorate invoke`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from quorate.errors import ConfigurationError
from quorate.files.protocol import operations, results
from quorate.files.protocol.calls import Call, decode_answer, decode_call, encode_call
from quorate.files.protocol.errors import Errno, Refused
from quorate.files.protocol.operations import FOUND, GetRoot
from quorate.text.units import SIZE_UNITS, parse_size

_USAGE: Final = (
    "the file service takes `volumes`, `df [VOLUME [UID]]`, `volume VOLUME BYTES FILES` and "
    "`quota VOLUME UID BYTES FILES`; a number may end in K, M, G or T, and a quota may be `none`"
)
_REASONS: Final = {
    Errno.EPERM: "only an administrator may do that",
    Errno.EACCES: "this client may not use that volume",
    Errno.ENOENT: "there is no such volume",
    Errno.EINVAL: "a number is too large, or a volume's name has other signs than letters, digits and _.:-",
}


def encode(words: Sequence[bytes]) -> bytes:
    """Encode command-line words as a call. Raises ConfigurationError."""
    match words:
        case [b"volumes"]:
            call = Call(operations.ListVolumes())
        case [b"df"]:
            call = Call(operations.GetSpace(FOUND), after=(GetRoot(),))
        case [b"df", volume]:
            call = Call(operations.GetSpace(FOUND), after=(GetRoot(volume),))
        case [b"df", volume, uid]:
            call = Call(operations.GetSpace(FOUND, _number(uid)), after=(GetRoot(volume),))
        case [b"volume", volume, size, files]:
            call = Call(operations.SetVolume(volume, _number(size), _number(files)))
        case [b"quota", volume, uid, size, files]:
            call = Call(operations.SetQuota(FOUND, _number(uid), _limit(size), _limit(files)), after=(GetRoot(volume),))
        case _:
            raise ConfigurationError(_USAGE)
    return encode_call(call)


def show_operation(operation: bytes) -> str:
    """A call as text."""
    return repr(decode_call(operation) or operation)


def for_people(answer: bytes) -> str:
    """An answer as text."""
    try:
        result = decode_answer(answer)
    except Refused as refusal:
        name = refusal.errno.name
        return f"{name}: {_REASONS[refusal.errno]}" if refusal.errno in _REASONS else name
    match result:
        case results.Space(bytes_used, bytes_max, files_used, files_max):
            return f"{bytes_used} of {bytes_max} bytes, {files_used} of {files_max} files"
        case results.Names(names):
            return "\n".join(name.decode(errors="backslashreplace") for name in names)
    return repr(result)


def for_programs(answer: bytes) -> bytes:
    """Return the text of `for_people` as bytes, for a pipe."""
    return for_people(answer).encode()


def parse_number(word: bytes) -> int | None:
    """The value of a word such as `100G` or `1.5 GiB`; None if it is malformed or too large."""
    try:
        number = parse_size(word.decode())
    except ValueError:
        return None
    return number if number < 2**63 else None


def format_size(size: int) -> str:
    """Bytes in the units of `parse_number`, such as `1.5 GiB`."""
    unit = max((unit for unit, factor in SIZE_UNITS.items() if factor <= size), key=SIZE_UNITS.__getitem__, default="")
    return f"{size / SIZE_UNITS[unit]:,.1f} {unit}iB" if unit else f"{size} B"


def _number(word: bytes) -> int:
    if (number := parse_number(word)) is None:
        raise ConfigurationError(_USAGE)
    return number


def _limit(word: bytes) -> int | None:
    return None if word == b"none" else _number(word)
