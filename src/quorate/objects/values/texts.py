"""Immutable values that are rebuilt from their text: addresses, networks, paths, patterns, and pydantic's URLs and
secrets. They share one form, whose parts are the name of the class and the text.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable
from contextlib import suppress
from functools import cache, lru_cache
from importlib import import_module
from pathlib import PosixPath, PurePosixPath
from typing import Any, Final

from quorate import features
from quorate.objects.call_context import has_feature

MASK: Final = "**********"
"""What stands for a secret."""
_OF_IPADDRESS: Final = [f"IPv{version}{kind}" for version in (4, 6) for kind in ("Address", "Interface", "Network")]
_MAKERS: Final[dict[str, Callable[..., Any]]] = {
    **{name: getattr(ipaddress, name) for name in _OF_IPADDRESS},
    "PosixPath": PosixPath,
    "PurePosixPath": PurePosixPath,
    "Pattern": re.compile,
}
_OF_PYDANTIC: Final = re.compile(r"[A-Z][A-Za-z]*(Url|Dsn)|SecretStr|SecretBytes")


class _Foreign(str):
    """A value of pydantic's in a process that lacks pydantic. It is passed on and stored as it came."""

    parts: tuple[Any, ...]


def is_text_class(cls: type) -> bool:
    """Whether instances of exactly this class have the form."""
    if cls.__name__ in _MAKERS:
        return cls is re.Pattern or cls is _MAKERS[cls.__name__]
    return cls is _Foreign or (cls.__module__.startswith("pydantic.") and bool(_OF_PYDANTIC.fullmatch(cls.__name__)))


def has_text_form(value: Any) -> bool:
    """Whether a value has the form, in the current state format."""
    return is_text_class(type(value)) and has_feature(features.TEXT_VALUES)


def text_of(value: Any) -> Any:
    """The text that people and JSON see. A secret is masked."""
    if isinstance(value, re.Pattern):
        return value.pattern
    if type(value).__name__ == "SecretBytes" and has_feature(features.PLAIN_RECORDS):  # without `b''` around it
        return MASK if value.get_secret_value() else ""
    # Python 3.13 has changed how it writes an IPv4 address inside an IPv6 address.
    mapped = getattr(getattr(value, "network_address", value), "ipv4_mapped", None)
    return str(value) if mapped is None else re.sub("^[^%/]*", f"::ffff:{mapped}", str(value))


def text_parts(value: Any) -> tuple[Any, ...]:
    """Split a value for encoding."""
    if type(value) is _Foreign:
        return value.parts
    if isinstance(value, re.Pattern):
        return "Pattern", value.pattern, value.flags
    name = type(value).__name__
    if name.endswith(("Url", "Dsn")) and has_feature(features.PLAIN_RECORDS) and not _keeps_text(name, str(value)):
        raise TypeError(f"this `{name}` would not be read back as it is: make it with its class, or keep it as text")
    return name, value.get_secret_value() if hasattr(value, "get_secret_value") else text_of(value)


@lru_cache(maxsize=256)
def _keeps_text(name: str, text: str) -> bool:
    with suppress(ValueError):
        return str(_url_adapter(name).validate_python(text)) == text
    return False


@cache
def _url_adapter(name: str) -> Any:
    """A URL's own constructor would add a slash to `https://id.example`."""
    pydantic = import_module("pydantic")
    return pydantic.TypeAdapter(getattr(pydantic, name), config={"url_preserve_empty_path": True})


def from_text(name: str, text: str | bytes, *flags: int) -> Any:
    """Rebuild a value from its parts. Raises ValueError, or what its class raises."""
    if type(text) not in (str, bytes) or not has_feature(features.TEXT_VALUES):
        raise ValueError
    if name in _MAKERS:
        return _MAKERS[name](text, *flags)
    if flags or not _OF_PYDANTIC.fullmatch(name):
        raise ValueError
    try:
        if name.endswith(("Url", "Dsn")) and has_feature(features.PLAIN_RECORDS):
            return _url_adapter(name).validate_python(text)
        return getattr(import_module("pydantic"), name)(text)
    except ImportError:
        foreign = _Foreign(MASK if name.startswith("Secret") else text)
        foreign.parts = name, text
        return foreign


def parser_of(cls: type) -> Callable[[str], Any] | None:
    """The function that reads the JSON string of a standard class, or None. A `Path` is a `PosixPath` everywhere."""
    name = {"Path": "PosixPath", "PurePath": "PurePosixPath"}.get(cls.__name__, cls.__name__)
    return _MAKERS.get(name) if cls.__module__.partition(".")[0] in ("ipaddress", "pathlib", "re") else None
