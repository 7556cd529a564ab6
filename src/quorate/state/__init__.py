"""State with checkpoints: a table in hashed partitions, copy-on-write checkpoints, and a Merkle tree over them."""

from typing import TYPE_CHECKING, Final

from quorate import native
from quorate.state.codec import Codec, ImmutableCodec, PlainCodec
from quorate.state.forest import Forest
from quorate.state.tree import Shape

if TYPE_CHECKING or not native.is_used:
    from quorate.state.table import Table
else:
    from quorate_native import Table

    from quorate.state.native_help import document

    document(Table)

HASHED_A_CALL: Final = 4000 if native.is_used else 1000
"""Number of keys hashed per call of `digest`: under a millisecond for most tables, so operations wait little."""

__all__ = ["HASHED_A_CALL", "Codec", "Forest", "ImmutableCodec", "PlainCodec", "Shape", "Table"]
