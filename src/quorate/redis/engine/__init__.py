"""A deterministic, replicated Redis: most commands of redis-server 7.4, with the replies and errors of 7.0.

What differs from a redis-server, on purpose:

- Time is the agreed time, which stands still within a batch. An expired key or field is gone for every command at
  once; Redis goes on counting it in DBSIZE or HLEN, and hides it from most others, until it removes it.
- Randomness comes from the agreed seed: the same at all replicas, and not secret.
- The order of KEYS and SCAN is that of the keys' hashes, the order in a hash is that of insertion, however large it is.
  ZSCAN gives a sorted set whole, and so do HSCAN and SSCAN up to 512 elements.
- `limits` bounds strings, replies and repeated random elements, below what Redis allows.
- OBJECT ENCODING follows from the value alone, OBJECT IDLETIME is 0, REFCOUNT is 1; COMMAND INFO has no ACL categories.
- The memory that counts for `maxmemory` is an estimate from the contents, and reads do not count for LRU or LFU.
- INCRBYFLOAT computes with the long double of x86 on every machine. The score -0 is stored as 0, as in Redis's small
  sorted sets.
- A range by BYLEX of members with different scores, which Redis leaves unspecified, may differ here.
- Commands that wait, such as BLPOP, never wait here: the gateway does, and sends them again.
- A HyperLogLog is always stored in the dense encoding of 12 KiB.
"""

from quorate.redis.engine.operation import (
    Pipeline,
    Transaction,
    Versions,
    Watched,
    decode_operation,
    decode_versions,
    encode_command,
    encode_operation,
)
from quorate.redis.engine.service import RedisService

__all__ = [
    "Pipeline",
    "RedisService",
    "Transaction",
    "Versions",
    "Watched",
    "decode_operation",
    "decode_versions",
    "encode_command",
    "encode_operation",
]
