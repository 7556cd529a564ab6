"""Targets: the files of proofs. Whatever one holds, it proves what the true one does, or is refused in one line."""

from __future__ import annotations

import json
from collections.abc import Iterator

from fuzz.backups import edited
from fuzz.source import Source
from quorate.auth.fingerprint import fingerprint
from quorate.errors import InvalidProof
from quorate.messages.codec import Envelope, encode, encode_envelope
from quorate.messages.protocol import NewView
from quorate.proofs import verification
from quorate.proofs.evidence import verify as verify_evidence
from quorate.proofs.readable import describe_exchange
from support.core.group import configuration_of
from support.proofs import START, evidence_of, key_of, receipt_of, sealed, view_change, with_members

FIRST = configuration_of(4)
LATER = with_members(FIRST, 1, 2, 3, 5)
ANCHORS = (FIRST, LATER, fingerprint(FIRST))
RECEIPT = receipt_of(LATER)
INNER = tuple(sealed(LATER, view_change(replica, prepared=(1,))) for replica in range(3))
WRONG = NewView(1, INNER, START, (), 1, 0)
EVIDENCE = evidence_of(LATER, WRONG)
VALUES = (None, True, -1, 0, 3, 2**63, 1.5, "", "AAAA", "\x1b[2J", "\ud800", "00" * 32, [], [[]], {}, ["AAAA"])
MESSAGE_MAX = 600


def with_other_value(content: bytes, source: Source) -> bytes:
    """It stays JSON: one value at any depth is replaced."""
    whole = inner = json.loads(content)
    while True:
        key = source.choose(list(inner) if isinstance(inner, dict) else range(len(inner)))
        if not (isinstance(inner[key], dict | list) and inner[key] and source.below(4)):
            inner[key] = source.choose(VALUES)
            return json.dumps(whole).encode()
        inner = inner[key]


def variants(content: bytes, data: bytes) -> Iterator[bytes]:
    yield from (data, edited(content, Source(data)), with_other_value(content, Source(data)))


def assert_one_line(error: InvalidProof) -> None:
    assert str(error).isprintable()
    assert len(str(error)) < MESSAGE_MAX


def receipt(data: bytes) -> None:
    """A quorum signs any operation, so these bytes are shown as one too."""
    anchor = Source(data[::-1]).choose(ANCHORS)
    for content in variants(RECEIPT, data):
        try:
            proved = verification.verify(content, anchor)
        except InvalidProof as error:
            assert_one_line(error)
        else:
            assert proved == verification.verify(RECEIPT, anchor)
    for service in ("redis", "objects", "quorate.files", "counter"):
        call, result, _ = describe_exchange(service, data, data)
        assert (call + result).isprintable()


def evidence(data: bytes) -> None:
    """Replica 1 has lied, and may also sign what it likes. No other key is ever accused."""
    anchor = Source(data[::-1]).choose(ANCHORS)
    payload = edited(encode(WRONG), Source(data))
    frame = encode_envelope(Envelope(payload, key_of(LATER, 1).sign(LATER.voting_domain() + payload)))
    for content in (*variants(EVIDENCE, data), evidence_of(LATER, frame), evidence_of(LATER, INNER[0], frame)):
        try:
            assert verify_evidence(content, anchor).key == LATER.replicas[1].public_key
        except InvalidProof as error:
            assert_one_line(error)
