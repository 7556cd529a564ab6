"""Answers STEP-DOWN, by which an administrator moves the primary (VC-10)."""

from __future__ import annotations

import msgspec

from quorate.auth.authenticator import ReplicaAuthenticator
from quorate.core.replica import Replica
from quorate.messages.protocol import Inspection, StepDown
from quorate.runtime.node import Node
from quorate.runtime.ports import Link


def answer_step_down(
    replica: Replica, authenticator: ReplicaAuthenticator, node: Node, link: Link, message: StepDown
) -> None:
    """Step down in this turn if the client may ask for it, and tell it the refusal or None."""
    if (refusal := replica.refusal_to_step_down(message)) is None:
        node.step_down()
    answer = Inspection(message.nonce, msgspec.json.encode(refusal), authenticator.replica_id)
    link.send(authenticator.seal_inspection(answer, message.client))
