"""Reports of a batch's execution at one replica. Clients request them with INSPECT after a divergence."""

from __future__ import annotations

from typing import Annotated, Final

from msgspec import Meta, Struct

TEXT_MAX: Final = 200
_Text = Annotated[str, Meta(max_length=TEXT_MAX)]
_ASKS_FOR_BATCH: Final = 1 << 62
_NUMBER_MASK: Final = (1 << 20) - 1
"""Sequence number mask, wide enough for one window."""


class Output(Struct, frozen=True, array_like=True):
    """A value that a call has stored or returned."""

    digest: _Text
    field: _Text = ""
    """The field or key that was written; empty for the call's result."""
    value: _Text = ""


class CallReport(Struct, frozen=True, array_like=True):
    """The report of one operation or timer."""

    title: _Text
    outputs: list[Output] | None = None
    """Stored and returned values, if recorded."""


class BatchReport(Struct, frozen=True):
    """The calls of a batch, in their order."""

    calls: list[CallReport]


def nonce_for_batch(nonce: int, sequence_number: int) -> int:
    """Embed a query for a batch in an INSPECT's nonce, because older replicas would refuse an additional field."""
    return _ASKS_FOR_BATCH | (nonce & ~_NUMBER_MASK) | (sequence_number & _NUMBER_MASK)


def asks_for_batch(nonce: int) -> bool:
    """Whether an INSPECT's nonce asks for a batch report. Ordinary nonces have only 62 bits."""
    return nonce >= _ASKS_FOR_BATCH
