"""State on disk that may be larger than memory: a copy-on-write Merkle tree of rows and blocks.

The disk maps a path and a digest to a node. A checkpoint adds the nodes that changed, and is only the digest of a
root. Nothing is overwritten, so a crash can interrupt nothing. Every node is checked against its digest when it is
read. The engine that keeps the nodes is no part of any digest.
"""

from quorate.store.store import Store

__all__ = ["Store"]
