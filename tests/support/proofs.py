"""Receipts, evidence and chains of configurations, made with known keys and without a cluster."""

from msgspec.structs import replace

from quorate.auth.newcomer import authenticator_of
from quorate.config import Member, stated_settings
from quorate.messages.codec import encode
from quorate.messages.members import Membership, Transition, encode_members
from quorate.messages.protocol import (
    CheckpointClaim,
    NewConfiguration,
    PreparedClaim,
    PrePreparedClaim,
    Request,
    ViewChange,
)
from quorate.proofs.evidence import Evidence
from quorate.proofs.receipt import Claim, Receipt, Signed, digests_of, statement
from support.core.group import key_pair

KEYS = {key_pair(number).public_key.hex(): key_pair(number) for number in range(1, 13)}
TIME = 1_800_000_000_000_000


def key_of(configuration, replica):
    return KEYS[configuration.replicas[replica].public_key]


def with_members(configuration, *numbers):
    """The next configuration, whose replicas have the keys with these numbers."""
    replicas = tuple(Member("127.0.0.1", 7000 + one, key_pair(one).public_key.hex()) for one in numbers)
    settings = stated_settings(configuration.settings)
    membership = Membership(configuration.number + 1, configuration.identity(), replicas, settings, 0)
    transition = Transition(encode_members(membership), configuration.border + 256, bytes(32))
    signers = [authenticator_of(KEYS[one.public_key], configuration) for one in configuration.replicas]
    frames = tuple(one.seal(NewConfiguration(transition.digest(), one.replica_id, 0)) for one in signers)
    return configuration.after(replace(transition, certificate=frames))


def receipt_of(configuration, operation=b"add 5", result=b"5", signers=(0, 1, 2), sequence_number=7):
    """The file."""
    payload = encode(Request(key_pair(200).public_key, 1024, 9, (operation,)))
    request, reply = digests_of(payload, result)
    said = statement(configuration.voting_domain(), request, sequence_number, TIME, reply)
    signatures = tuple(Signed(one, key_of(configuration, one).sign(said)) for one in signers)
    return Receipt(configuration, Claim(payload, result, sequence_number, TIME, signatures)).to_bytes()


START = CheckpointClaim(0, bytes(32))


def sealed(configuration, message, attachments=()):
    """The frame, with the key of the replica that the message names."""
    return authenticator_of(key_of(configuration, message.replica), configuration).seal(message, attachments)


def view_change(replica, view=1, prepared=(), epoch=0):
    """Each of the *prepared* numbers has a digest of its own."""
    claims = [(number, bytes([number]) * 32, 0) for number in prepared]
    in_p, in_q = (tuple(kind(*claim) for claim in claims) for kind in (PreparedClaim, PrePreparedClaim))
    return ViewChange(view, 0, (START,), in_p, in_q, replica, epoch)


def evidence_of(configuration, *messages):
    """The file, whatever the messages prove."""
    frames = tuple(one if isinstance(one, bytes) else sealed(configuration, one) for one in messages)
    return Evidence(configuration, None, frames).to_bytes()
