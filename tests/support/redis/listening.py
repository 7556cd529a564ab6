"""Hears the keyspace notifications of a real server and of the service."""

from __future__ import annotations

import hiredis

from quorate.redis.engine import encode_operation
from quorate.redis.engine.operation import Messages, decode_heard
from support.redis.subjects import Oracle, Subject, command


class Listener:
    """A connection to redis-server that hears all notifications."""

    def __init__(self, port: int, asking: Oracle) -> None:
        self._asking = asking
        self._connection = Oracle(port)
        self._reader = hiredis.Reader()
        self._connection._socket.sendall(command("PSUBSCRIBE", "__key*", "end"))
        self._next(), self._next()

    def _next(self) -> list[bytes]:
        while (reply := self._reader.gets()) is False:
            self._reader.feed(self._connection._socket.recv(1 << 16))
        found: list[bytes] = reply
        return found

    def heard(self) -> list[tuple[bytes, bytes]]:
        """The channels and texts since the last call."""
        self._asking.ask("PUBLISH", "end", "")
        messages = []
        while (message := self._next())[2] != b"end":
            messages.append((message[2], message[3]))
        return messages

    def close(self) -> None:
        self._connection.close()


class Follower:
    """Fetches the messages of a service, as gateways do."""

    def __init__(self, subject: Subject) -> None:
        self._subject = subject
        self._position = 0

    def heard(self) -> list[tuple[bytes, bytes]]:
        """The channels and texts since the last call."""
        question = encode_operation(Messages(self._position))
        answer = self._subject.service.query(question, self._subject.context())
        assert answer is not None
        heard = decode_heard(answer)
        assert not heard.are_missing
        self._position = heard.position
        return [(message.channel, message.text) for message in heard.messages]
