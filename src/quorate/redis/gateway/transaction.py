"""MULTI and EXEC: queues commands, selects those to send to the cluster, and assembles the reply."""

from __future__ import annotations

from typing import Final

from quorate.redis.engine.errors import NO_PERMISSION_FOR_CHANNEL, NO_PERMISSION_FOR_KEY, CommandError
from quorate.redis.gateway import replies
from quorate.redis.gateway.commands import SESSION_COMMANDS
from quorate.redis.gateway.listening import with_receiver_count
from quorate.redis.gateway.roster import Roster
from quorate.redis.gateway.scanner import Command
from quorate.redis.gateway.session import Queue, Session
from quorate.redis.gateway.tools.completion import COMPLETED, finish_item

ABORTED: Final = replies.error(b"EXECABORT Transaction discarded because of previous errors.")
WITHOUT_MULTI: Final = replies.error(b"ERR EXEC without MULTI")

_ANSWERED_HERE: Final = frozenset({*SESSION_COMMANDS, *COMPLETED})
"""Commands whose replies the gateway gives, or completes."""
_SHIPPED_TOO: Final = frozenset({b"select"})
"""Session commands in a transaction that are also sent to the replicas: SELECT affects the commands after it."""
SHORT_REPLIES: Final = frozenset(
    b"""append dbsize decr decrby del exists expire expireat getbit hdel hexists hincrby hlen hmset hset hsetnx incr
    incrby linsert llen lpush lpushx lrem lset ltrim mset msetnx persist pexpire pexpireat pfadd pfcount psetex
    pttl publish rename renamenx rpush rpushx sadd scard select set setbit setex setnx sismember smove srem
    strlen time ttl type unlink xack xadd xdel xlen xtrim zadd zcard zcount zincrby zinterstore zrank zrem
    zremrangebyrank zremrangebyscore zscore zunionstore delex delifeq hsetex msetex""".split()
)
"""Commands that reply with a number, a status or an id, unless they have the option GET."""
_SMALL_BYTES: Final = 64 << 10
_RULES_CHANGED: Final = (
    b"NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This command is "
    b"no longer allowed for the following reason: "
)
_REASONS: Final = {
    CommandError(NO_PERMISSION_FOR_KEY).reply: b"no permission to touch the specified keys",
    CommandError(NO_PERMISSION_FOR_CHANNEL).reply: b"no permission to access one of the channels used as arguments",
}


def enqueue(queue: Queue, command: Command, bytes_max: int) -> bytes:
    """Queue *command* for EXEC. Return QUEUED, or an error if the transaction would exceed *bytes_max*."""
    if queue.size + len(command.raw) > bytes_max:
        queue.is_broken = True
        return replies.error(b"ERR quorate: the transaction is too large, the limit is %d bytes" % bytes_max)
    queue.commands.append(command)
    queue.size += len(command.raw)
    return replies.QUEUED


def judge_again(session: Session, roster: Roster, queue: Queue) -> None:
    """Refuse queued commands that the user's ACL no longer allows. As in Redis, the rest are executed."""
    if session.user.rules is None:
        return
    for place, command in enumerate(queue.commands):
        if refusal := roster.refusal(session, command.arguments()):
            reason = _REASONS.get(refusal, b"no permission to execute the command or subcommand")
            queue.commands[place] = command._replace(refusal=_RULES_CHANGED + reason)
            roster.journal.note_refusal(session, command.raw, refusal)


def commands_to_ship(queue: Queue) -> bytes:
    """Return the queued commands that must be sent to the replicas, as concatenated RESP."""
    return b"".join(command.raw for command in queue.commands if _is_shipped(command))


def may_have_large_reply(queue: Queue) -> bool:
    """Whether the reply to EXEC may be too large for one message.

    Only a few such operations run at a time (`large`), so common transactions with short replies must not qualify.
    """
    return queue.size > _SMALL_BYTES or not all(map(_has_short_reply, queue.commands))


def _has_short_reply(command: Command) -> bool:
    if command.name == b"set":
        return b"GET" not in map(bytes.upper, command.arguments()[3:])
    return command.name in SHORT_REPLIES


def finish_transaction(session: Session, roster: Roster, queue: Queue, result: bytes) -> bytes:
    """Build the reply to EXEC by merging the replicas' *result* with the replies to the queued session commands.

    Each PUBLISH reply is replaced by the number of receivers at this gateway.

    A session command takes effect now, or not at all if a watched key has changed. The protocol that a queued HELLO
    asks for applies from the next command on.
    """
    audiences = roster.listening()
    is_mixed = bool(audiences) or any(command.name in _ANSWERED_HERE or command.refusal for command in queue.commands)
    results = replies.split_array(result) if is_mixed else None
    if results is None:
        return session.audible(result)
    remaining = iter(results)
    pieces = [session.audible(replies.array_header(len(queue.commands)))]
    for command in queue.commands:
        item = next(remaining) if _is_shipped(command) else b""
        if command.refusal:
            item = replies.error(command.refusal)
        elif known := SESSION_COMMANDS.get(command.name):
            item = known.answer(session, roster, command.arguments())
        elif command.name in COMPLETED:
            item = finish_item(session, roster, command.arguments(), item)
        elif audiences:
            item = with_receiver_count(command.raw, item, audiences)
        pieces.append(session.audible(item))
    return b"".join(pieces)


def _is_shipped(command: Command) -> bool:
    return not command.refusal and (command.name not in SESSION_COMMANDS or command.name in _SHIPPED_TOO)
