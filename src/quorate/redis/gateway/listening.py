"""Pub/sub subscriptions: the SUBSCRIBE family of commands, and message delivery.

The replicas do not know who subscribes. They keep the newest messages, and `feed` fetches these for each user of the
gateway.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from typing import Final, NamedTuple, Protocol

from quorate.redis.engine.errors import unknown_subcommand, wrong_arity
from quorate.redis.engine.glob import matcher
from quorate.redis.engine.operation import Forgotten, Message
from quorate.redis.gateway import replies
from quorate.redis.gateway.scanner import name_of_command, split_commands

CHANNEL: Final = b""
PATTERN: Final = b"p"
SHARDED: Final = b"s"

SUBSCRIBING: Final = {b"subscribe": CHANNEL, b"psubscribe": PATTERN, b"ssubscribe": SHARDED}
UNSUBSCRIBING: Final = {b"unsubscribe": CHANNEL, b"punsubscribe": PATTERN, b"sunsubscribe": SHARDED}
WHILE_LISTENING: Final = frozenset({*SUBSCRIBING, *UNSUBSCRIBING, b"ping", b"quit", b"reset"})
"""The only commands allowed in RESP2 subscriber mode, where other replies would look like published messages."""
_wildcard: Final = re.compile(rb"[*?\[\\]")
_HELP: Final = (
    b"PUBSUB <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    b"CHANNELS [<pattern>]",
    b"    Return the channels that clients of this gateway subscribed to (default: all).",
    b"NUMPAT",
    b"    Return the number of patterns that clients of this gateway subscribed to.",
    b"NUMSUB [<channel> ...]",
    b"    Return how many clients of this gateway subscribed to the channels, without patterns.",
    b"SHARDCHANNELS [<pattern>]",
    b"    As CHANNELS, for SSUBSCRIBE.",
    b"SHARDNUMSUB [<shardchannel> ...]",
    b"    As NUMSUB, for SSUBSCRIBE.",
    b"HELP",
    b"    Prints this help.",
)


class Topic(NamedTuple):
    """A channel, pattern or shard channel to subscribe to."""

    kind: bytes
    """CHANNEL, PATTERN or SHARDED: the prefix of the command and message names, such as the `p` of `pmessage`."""
    name: bytes

    @property
    def command(self) -> list[bytes]:
        """The command that subscribes to this topic."""
        return [self.kind + b"subscribe", self.name]

    def may_begin_with(self, start: bytes) -> bool:
        """Whether the topic can match a channel with the prefix *start*."""
        literal, *rest = _wildcard.split(self.name, 1) if self.kind == PATTERN else [self.name]
        return literal.startswith(start) or (bool(rest) and start.startswith(literal))


class Subscriber(Protocol):
    """The session interface that subscriptions use."""

    number: int
    topics: dict[Topic, Audience]

    @property
    def protocol(self) -> int:
        """2 for RESP2, 3 for RESP3."""


class Audience:
    """The subscriptions of one user's connections."""

    def __init__(self) -> None:
        self._listeners: dict[Topic, dict[int, tuple[Subscriber, int]]] = {}
        """Maps topic and session number to the session and the number of the last message before it subscribed."""
        self._patterns: dict[bytes, Callable[[bytes], object]] = {}
        """A channel matcher for each subscribed pattern."""

    def __bool__(self) -> bool:
        return bool(self._listeners)

    @property
    def topics(self) -> list[Topic]:
        """All topics that have subscribers."""
        return list(self._listeners)

    def add(self, topic: Topic, session: Subscriber, position: int) -> None:
        """Subscribe a session to the topic's messages after number *position*."""
        self._listeners.setdefault(topic, {}).setdefault(session.number, (session, position))
        session.topics.setdefault(topic, self)
        if topic.kind == PATTERN:
            self._patterns[topic.name] = matcher(topic.name)

    def remove(self, topic: Topic, session: Subscriber) -> None:
        """Unsubscribe a session from a topic."""
        session.topics.pop(topic, None)
        listeners = self._listeners.get(topic, {})
        listeners.pop(session.number, None)
        if not listeners and self._listeners.pop(topic, None) is not None and topic.kind == PATTERN:
            del self._patterns[topic.name]

    def position(self) -> int:
        """Return the lowest message number at which any current subscription started."""
        return min(position for listeners in self._listeners.values() for _, position in listeners.values())

    def sessions(self) -> dict[int, Subscriber]:
        """All subscribers by number."""
        return {number: session for each in self._listeners.values() for number, (session, _) in each.items()}

    def who_missed(self, forgotten: Iterable[Forgotten]) -> set[int]:
        """Return the ids of the sessions that may have missed messages which the replicas dropped (*forgotten*)."""
        found: set[int] = set()
        for each in forgotten:
            if each.is_whole:
                topics = self._topics_of(False, each.name) + self._topics_of(True, each.name)
            else:
                topics = [topic for topic in self._listeners if topic.may_begin_with(each.name)]
            for topic in topics:
                found.update(number for number, (_, since) in self._listeners[topic].items() if since < each.number)
        return found

    def count(self, topic: Topic) -> int:
        """Return the number of subscribers to a topic."""
        return len(self._listeners.get(topic, ()))

    def receivers(self, is_sharded: bool, channel: bytes) -> int:
        """Return the number of subscriptions that match a channel."""
        return sum(map(self.count, self._topics_of(is_sharded, channel)))

    def deliveries(self, message: Message) -> Iterator[tuple[int, bytes]]:
        """Yield (session number, encoded push) for each subscription that receives *message*."""
        for topic in self._topics_of(message.is_sharded, message.channel):
            name = topic.kind + b"message"
            pattern = [topic.name] if topic.kind == PATTERN else []
            words = [replies.bulk(word) for word in (name, *pattern, message.channel, message.text)]
            for number, (session, position) in self._listeners[topic].items():
                if message.number > position:
                    yield number, replies.push(words, session.protocol)

    def _topics_of(self, is_sharded: bool, channel: bytes) -> list[Topic]:
        """Return the subscribed topics that match a channel."""
        topic = Topic(SHARDED if is_sharded else CHANNEL, channel)
        topics = [topic] if topic in self._listeners else []
        if is_sharded:
            return topics
        return topics + [Topic(PATTERN, pattern) for pattern, matches in self._patterns.items() if matches(channel)]


def subscribe(session: Subscriber, audience: Audience, name: bytes, topics: Iterable[bytes], position: int) -> bytes:
    """Subscribe to *topics*, and return one confirmation for each."""
    confirmations = []
    for topic in topics:
        audience.add(Topic(SUBSCRIBING[name], topic), session, position)
        confirmations.append(_confirmation(session, name, topic))
    return b"".join(confirmations)


def unsubscribe(session: Subscriber, name: bytes, topics: list[bytes]) -> bytes:
    """Unsubscribe from *topics*, or from all of this kind if none are given. Return the confirmations."""
    kind = UNSUBSCRIBING[name]
    chosen = topics or [topic.name for topic in session.topics if topic.kind == kind]
    confirmations = []
    for chosen_name in chosen:
        topic = Topic(kind, chosen_name)
        if topic in session.topics:
            session.topics[topic].remove(topic, session)
        confirmations.append(_confirmation(session, name, chosen_name))
    return b"".join(confirmations) or _confirmation(session, name, None)


def _confirmation(session: Subscriber, name: bytes, topic: bytes | None) -> bytes:
    is_sharded = name in (b"ssubscribe", b"sunsubscribe")
    count = sum((each.kind == SHARDED) == is_sharded for each in session.topics)
    shown = replies.null(session.protocol) if topic is None else replies.bulk(topic)
    return replies.push([replies.bulk(name), shown, replies.integer(count)], session.protocol)


def answer_pubsub(audiences: list[Audience], arguments: list[bytes]) -> bytes:
    """The reply to PUBSUB, about the subscribers of this gateway."""
    subcommand, names = arguments[1].lower(), arguments[2:]
    kind = SHARDED if subcommand.startswith(b"shard") else CHANNEL
    match subcommand:
        case b"channels" | b"shardchannels" if len(names) <= 1:
            matches = matcher(names[0]) if names else bool
            channels = {topic.name: None for each in audiences for topic in each.topics if topic.kind == kind}
            return replies.array([replies.bulk(channel) for channel in channels if not names or matches(channel)])
        case b"numsub" | b"shardnumsub":
            counts = [sum(each.count(Topic(kind, name)) for each in audiences) for name in names]
            pairs = zip(names, counts, strict=True)
            return replies.array(
                [part for name, count in pairs for part in (replies.bulk(name), replies.integer(count))]
            )
        case b"numpat" if not names:
            patterns = {topic for each in audiences for topic in each.topics if topic.kind == PATTERN}
            return replies.integer(len(patterns))
        case b"help" if not names:
            return replies.lines(_HELP)
        case b"numpat" | b"help":
            return wrong_arity("pubsub|" + subcommand.decode()).reply
        case b"channels" | b"shardchannels":
            problem = b"ERR unknown subcommand or wrong number of arguments for '%b'. Try PUBSUB HELP."
            return replies.error(problem % arguments[1])
    return unknown_subcommand("pubsub", arguments[1]).reply


def with_receivers(commands: bytes, result: bytes, audiences: list[Audience]) -> bytes:
    """Return *result* with each PUBLISH reply replaced by the number of receivers at this gateway."""
    if b"publish" not in commands.lower():
        return result
    pieces = []
    start = 0
    for command in split_commands(commands):
        end = replies.end_of_reply(result, start)
        pieces.append(with_receiver_count(command, result[start:end], audiences))
        start = end
    return b"".join(pieces)


def with_receiver_count(command: bytes, reply: bytes, audiences: list[Audience]) -> bytes:
    """Return the number of receivers at this gateway for PUBLISH or SPUBLISH, and otherwise *reply* unchanged."""
    name = name_of_command(command)
    if name not in ("publish", "spublish") or not reply.startswith(b":"):
        return reply
    _, channel, _ = map(replies.text_of, replies.split_array(command) or ())
    return replies.integer(sum(each.receivers(name == "spublish", channel) for each in audiences))


def pong(arguments: list[bytes]) -> bytes:
    """Return the PING reply for RESP2 subscriber mode."""
    if len(arguments) > 2:
        return wrong_arity("ping").reply
    return replies.array([replies.bulk(b"pong"), replies.bulk(b"".join(arguments[1:]))])


def not_while_listening(name: bytes) -> bytes:
    """The error for a command that is not in `WHILE_LISTENING`."""
    return replies.error(
        b"ERR Can't execute '%b': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this "
        b"context" % name
    )
