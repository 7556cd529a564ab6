"""The compiled rules in the place of Python's, for tests that compare both."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from quorate.core.ports import Opened
from quorate.core.replica import Replica
from support.needs import needs_native


def compiled_rules() -> type[Replica]:
    """Replicas that check and take in frames as real ones do, with their own keys."""
    from quorate.native.replica import CompiledReplica

    class Compiled(CompiledReplica):
        def __init__(self, *arguments: Any, **named: Any) -> None:
            super().__init__(*arguments, keyring=arguments[3], **named)

        def receive(self, opened: Opened, now: int, wall: int) -> None:
            """Everything comes as if by the link of whom it names."""
            message: Any = opened.message
            peer, key = getattr(message, "replica", None), getattr(message, "client", b"")
            if not self.take(opened.frame, peer, key, now, wall):
                super().receive(opened, now, wall)

    return Compiled


BOTH_RULES = pytest.mark.parametrize(
    "rules",
    [
        pytest.param(Replica, id="python"),
        pytest.param(compiled_rules(), id="compiled", marks=needs_native),
    ],
)
"""Runs a test with each core."""


def maker(rules: type[Replica]) -> Callable[..., Replica]:
    """What makes replicas with these rules. Where everything is signed, they are Python's."""

    def make(replica_id: int, configuration: Any, *rest: Any, **named: Any) -> Replica:
        is_signed = configuration.settings.replica_authentication == "signature"
        return (Replica if is_signed else rules)(replica_id, configuration, *rest, **named)

    return make
