"""The Redis gateway: any Redis client, RESP2 or RESP3, uses the replicated Redis service.

A command goes to the cluster as the bytes that came, and its reply comes back as bytes that enough replicas vouch for.
A pipeline that only reads is not ordered, where that is not needed (`read_only_path`, RO-1 to RO-8).
PING too: a PONG means that the cluster answers. What concerns the connection alone is answered here and known nowhere
else: AUTH, CLIENT, DISCARD, HELLO, MULTI, PUBSUB, QUIT, RESET, SELECT, UNWATCH, who subscribed to what, who waits for a
key, and the queue between MULTI and EXEC.

Where it differs from redis-server 7.0.15, besides the commands that the service does not have:

- When the cluster does not answer, a command gets `-TIMEOUT outcome unknown: ...`: it may have been executed, or may
  yet be, once. Any other failure is `-ERR quorate: ...`. A pipeline that was shipped as one operation fails as one:
  each of its commands gets the error. After a WATCH that failed, EXEC is refused.
- AUTH chooses as which client of the cluster commands are executed. What such a
  client may not do is refused when it is executed, with NOPERM, not when MULTI queues it. ACL SETUSER makes users with
  rules of this gateway.
- CLIENT: SETINFO and NO-TOUCH of Redis 7.2 are known. It concerns this gateway's clients, and LIST leaves out what
  a gateway does not measure. Who tracks keys may be told of the same change twice.
- What is asked about the server (`tools`) is answered for this gateway. The user `default` is the administrator.
- SUBSCRIBE and UNSUBSCRIBE are refused inside of MULTI. PUBLISH and PUBSUB count the subscribers of this gateway.
- A HELLO inside of MULTI changes the protocol behind the reply to EXEC, not in the middle of it.
- An argument may have 64 MB by default, where Redis has 512 MB. Commands and replies that are too large for one message
  travel in pieces (`redis.gateway.large`).
- After CLIENT REPLY OFF, QUIT and a protocol error close the connection at once; an empty line does not use up a
  CLIENT REPLY SKIP.
- A client that ends its side of the connection still gets the replies to what it sent.
"""

from quorate.redis.gateway.limits import GatewayLimits, ScanLimits
from quorate.redis.gateway.roster import ClusterFacts
from quorate.redis.gateway.server import RespServer, serve_redis
from quorate.redis.gateway.users import User

__all__ = ["ClusterFacts", "GatewayLimits", "RespServer", "ScanLimits", "User", "serve_redis"]
