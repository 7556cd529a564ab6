"""B22: a replica that changes one field of its messages a little (ByzzFuzz's small-scope mutations)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import msgspec
from msgspec.structs import fields, replace

from quorate.core.effects import Broadcast, Effect, Send, SendReply
from quorate.errors import MalformedMessage
from quorate.lab.adversary.traitor import Strategy, Tools, attachments_of
from quorate.messages.codec import decode, encode
from quorate.messages.protocol import Message


class Mutate(Strategy):
    """Changes one field of a message: a number by one, a field to an earlier value, a digest to another one; or it
    shortens or doubles a list."""

    row = "B22"

    def __init__(self, tools: Tools) -> None:
        super().__init__(tools)
        self._share = tools.choose((0.05, 0.3, 1.0), eager=1.0)
        self._earlier: dict[tuple[str, str], Any] = {}
        """An earlier value of each field."""

    def says(self, effect: Effect, now: int) -> Sequence[Effect]:
        """Sometimes mutate one field of an outgoing message."""
        if not isinstance(effect, Broadcast | Send | SendReply):
            return (effect,)
        if getattr(effect.message, "replica", None) != self.tools.replica_id:
            return (effect,)
        if self.tools.random.random() >= self._share:
            return (effect,)
        tries = (self._mutated(effect.message) for _ in range(20))  # a drawn change may be none
        is_eager = self.tools.conspiracy.is_eager
        message = next((each for each in tries if not is_eager or each not in (None, effect.message)), None)
        if message is None:
            return (effect,)
        attachments = attachments_of(effect.frame)
        if isinstance(effect, Broadcast):
            return (self.tools.broadcast(message, attachments),)
        if isinstance(effect, Send):
            return (self.tools.send(effect.receiver, message, attachments),)
        return (effect._replace(frame=self.tools.authenticator.seal(message)),)

    def _mutated(self, message: Message) -> Message | None:
        """Return *message* with one random field mutated, or None if the result cannot be encoded and decoded."""
        if not (names := [f.name for f in fields(message) if f.name not in ("replica", "client")]):
            return None
        name = self.tools.random.choice(names)
        value = getattr(message, name)
        key = (type(message).__name__, name)
        other = self._other(value, self._earlier.get(key, value))
        self._earlier[key] = value
        changed = replace(message, **{name: other})
        try:
            decode(encode(changed))
        except (MalformedMessage, msgspec.MsgspecError, OverflowError, TypeError):
            return None
        return changed

    def _other(self, value: Any, earlier: Any) -> Any:
        random = self.tools.random
        if isinstance(value, bool):
            return not value
        if isinstance(value, int):
            return random.choice((value + 1, max(0, value - 1), earlier, 0))
        if isinstance(value, bytes):
            return random.choice((earlier, random.randbytes(len(value))))
        if isinstance(value, tuple):
            return random.choice((value[1:], value[:-1], value + value[:1], tuple(reversed(value)), earlier))
        return earlier
