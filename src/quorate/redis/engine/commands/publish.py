"""PUBLISH and SPUBLISH: send a message to a channel's subscribers."""

from __future__ import annotations

from typing import Final

from quorate.redis.engine.command import NO_KEYS, ONE_KEY, Call, Command, Handler, Kind
from quorate.redis.engine.errors import NO_PERMISSION_FOR_CHANNEL, CommandError, ReplyTooLarge
from quorate.redis.engine.reply import ZERO

_OVERHEAD: Final = 64
"""Upper bound on the encoded size of a message, excluding its channel and text."""


def _publish(is_sharded: bool) -> Handler:
    def publish(call: Call, arguments: list[bytes]) -> bytes:
        """Send a message to whoever subscribed to the channel. Replies with 0: no replica knows who did."""
        _, channel, text = arguments
        if call.prefixes and not channel.startswith(call.prefixes):
            raise CommandError(NO_PERMISSION_FOR_CHANNEL)
        if len(channel) + len(text) + _OVERHEAD > call.limits.largest_reply:
            raise ReplyTooLarge
        call.keyspace.publications.add(is_sharded, channel, text)
        return ZERO

    return publish


COMMANDS: list[Command] = [
    Command("publish", _publish(is_sharded=False), 3, Kind.WRITE, NO_KEYS, 2),
    Command("spublish", _publish(is_sharded=True), 3, Kind.WRITE, ONE_KEY, 2),
]
