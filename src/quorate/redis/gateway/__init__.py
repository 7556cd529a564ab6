"""The Redis gateway: gives any RESP2 or RESP3 client access to the replicated Redis service.

Commands are forwarded as raw bytes, and a reply is returned once enough replicas agree on it. Read-only pipelines skip
ordering where possible (`read_only_path`, RO-1 to RO-8). PING is forwarded too, so a PONG means that the cluster
responds. Connection state exists only in the gateway: AUTH, CLIENT, DISCARD, HELLO, MULTI, PUBSUB, QUIT, RESET, SELECT,
UNWATCH, subscriptions, blocked clients, and the queue between MULTI and EXEC.

Differences from redis-server 7.0.15, apart from unsupported commands:

- If the cluster does not respond, a command gets `-TIMEOUT outcome unknown: ...`: it may have been executed, or may
  still be, at most once. Any other failure is `-ERR quorate: ...`. If a pipeline was sent as one operation, all its
  commands get the error. EXEC is refused after a failed WATCH.
- AUTH selects the cluster client that executes the commands. Its permissions are checked at execution (NOPERM), not
  when MULTI queues a command. ACL SETUSER creates users that are local to this gateway.
- CLIENT also accepts SETINFO and NO-TOUCH of Redis 7.2. It covers only this gateway's clients, and LIST omits the
  fields that a gateway does not measure. A tracking client may get the same invalidation twice.
- Introspection commands (`tools`) describe this gateway. The user `default` is the administrator.
- SUBSCRIBE and UNSUBSCRIBE are refused inside MULTI. PUBLISH and PUBSUB count only this gateway's subscribers.
- A HELLO inside MULTI changes the protocol after the reply to EXEC, not in the middle of it.
- Arguments are limited to 64 MB by default, instead of 512 MB. Commands and replies that are too large for one message
  are sent in pieces (`redis.gateway.large`).
- After CLIENT REPLY OFF, QUIT and a protocol error close the connection at once. An empty line does not consume a
  CLIENT REPLY SKIP.
- A client that half-closes the connection still gets its outstanding replies.
"""

from quorate.redis.gateway.limits import GatewayLimits, ScanLimits
from quorate.redis.gateway.roster import ClusterFacts
from quorate.redis.gateway.server import RespServer, serve_redis
from quorate.redis.gateway.users import User

__all__ = ["ClusterFacts", "GatewayLimits", "RespServer", "ScanLimits", "User", "serve_redis"]
