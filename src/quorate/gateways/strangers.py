"""Whom a gateway admits if it has no password or token: only programs of its own user, on its own machine."""

from __future__ import annotations

import os
from collections.abc import Sequence
from typing import Any

from quorate.host import system
from quorate.text.address import Address, is_loopback


def is_own_user(peer: Sequence[Any] | None, local: Sequence[Any] | None) -> bool:
    """Whether the TCP connection between two socket addresses comes over loopback from this process's user.

    If that cannot be looked up, the answer is no. Root is no exception, since proxies such as Docker's run as root.
    """
    if not (peer and local and is_loopback(peer[0])):
        return False
    return system.owner_of_socket(Address(*peer[:2]), Address(*local[:2])) == os.geteuid()


def describe_refusal(secret: str, remedy: str) -> str:
    """Tell a stranger why it is refused. *secret* is the word for what the gateway lacks."""
    return f"this gateway has no {secret}, so it serves only connections that it can trace to its own user. {remedy}"
