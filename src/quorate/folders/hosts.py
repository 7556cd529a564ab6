"""Syntax check for host names and addresses."""

from __future__ import annotations

import ipaddress
import re
import socket


def is_host(text: str) -> bool:
    """Whether *text* is a valid IP address or host name. It is not resolved, as it may resolve only on other machines.

    A host must be safe to print for approval, and must not look like an option to commands such as `ssh`.
    """
    try:
        if ":" in text:
            return re.fullmatch(r"[\w.-]*", ipaddress.IPv6Address(text).scope_id or "") is not None
        if re.fullmatch(r"[0-9.]+", text):
            socket.inet_aton(text)
        return text.isprintable() and text[:1] != "-" and re.fullmatch(rb"[\w.-]+", text.encode("idna")) is not None
    except (ValueError, OSError):
        return False
