"""CONFIG: the gateway's local settings, as opposed to the replicated ones.

A change to them applies only to this gateway, until it stops.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from quorate.redis.engine.glob import matcher
from quorate.redis.engine.numbers import parse_integer
from quorate.redis.engine.operation import DATABASES
from quorate.redis.engine.settings import setting_failure
from quorate.redis.gateway import replies

_LARGE: Final = 2**31 - 1


class _Number(NamedTuple):
    default: int
    least: int
    most: int


_NUMBERS: Final = {
    b"latency-monitor-threshold": _Number(0, 0, _LARGE),
    b"maxclients": _Number(10_000, 1, _LARGE),
    b"slowlog-log-slower-than": _Number(100_000, -1, _LARGE),
    b"slowlog-max-len": _Number(128, 0, 100_000),
    b"timeout": _Number(0, 0, _LARGE),
}
"""The gateway's numeric settings that CONFIG SET can change, each with its default and range.

The slow log threshold is 100 ms instead of Redis's 10 ms, because even a normal reply takes milliseconds.
"""

_OF_ENCODINGS: Final = {
    b"hash-max-listpack-entries": b"512",
    b"hash-max-listpack-value": b"64",
    b"set-max-intset-entries": b"512",
    b"zset-max-listpack-entries": b"128",
    b"zset-max-listpack-value": b"64",
}
"""The thresholds at which OBJECT ENCODING reports a different encoding."""
_FIXED: Final = {
    b"aclfile": "users are clients of the cluster: run `quorate client add`, and start the gateway with --client",
    b"appendfsync": "the replicas store data as `durability` in cluster.toml says",
    b"appendonly": "the replicas store data as `durability` in cluster.toml says",
    b"bind": "start the gateway with another --listen",
    b"cluster-enabled": "towards clients the cluster is one server",
    b"databases": "there are always 16",
    b"dir": "the replicas store data in their own folders",
    b"dbfilename": "the replicas store data in their own folders",
    b"port": "start the gateway with another --listen",
    b"masterauth": "the replicas know each other's keys",
    b"requirepass": "it would not outlast a restart: write it into redis.password in the gateway's folder",
    b"save": "the replicas store data as `durability` in cluster.toml says",
    **dict.fromkeys(_OF_ENCODINGS, "it has no effect here"),
    b"tls-port": "start the gateway with --tls-cert and --tls-key",
}
"""Settings that CONFIG SET rejects, each with an alternative."""
_STEADY: Final = {
    b"appendfsync": b"everysec",
    b"appendonly": b"no",
    b"databases": b"%d" % DATABASES,
    b"save": b"",
    **_OF_ENCODINGS,
}
"""Constant settings. CONFIG SET accepts these same values as a no-op."""


class GatewaySettings:
    """The current values of a gateway's local settings."""

    def __init__(self, clients_max: int = _NUMBERS[b"maxclients"].default) -> None:
        self.numbers = {name: number.default for name, number in _NUMBERS.items()} | {b"maxclients": clients_max}
        self.facts = dict(_STEADY)
        """Read-only values for CONFIG GET, such as the port."""
        self.when_changed: Callable[[], None] = lambda: None
        """Called after a change, to apply it."""
        self.was_set = asyncio.Event()
        """An event that is set after each successful CONFIG SET, whether of a local or a replicated setting."""

    def matching(self, patterns: list[bytes]) -> dict[bytes, bytes]:
        """The settings that one of the patterns matches."""
        matches = [matcher(pattern.lower()) for pattern in patterns]
        known = {name: b"%d" % value for name, value in self.numbers.items()} | self.facts
        return {name: value for name, value in sorted(known.items()) if any(match(name) for match in matches)}

    def take(self, pairs: list[tuple[bytes, bytes]]) -> tuple[dict[bytes, int], list[tuple[bytes, bytes]]]:
        """Split CONFIG SET pairs into validated local values and pairs for the replicas.

        Changes nothing. Raises CommandError.
        """
        own: dict[bytes, int] = {}
        others: list[tuple[bytes, bytes]] = []
        for spelled, text in pairs:
            name = spelled.lower()
            if name in own or name in dict(others):
                raise setting_failure(name, "duplicate parameter")
            if name in _NUMBERS:
                own[name] = _checked(name, text)
            elif name in _FIXED:
                if self.facts.get(name) != text:
                    raise setting_failure(name, f"quorate: {_FIXED[name]}")
            else:
                others.append((name, text))
        return own, others

    def change(self, values: Mapping[bytes, int]) -> None:
        """Store and apply new values."""
        self.numbers.update(values)
        self.when_changed()
        self.was_set.set()


def with_settings(reply: bytes, own: Mapping[bytes, bytes], protocol: int) -> bytes:
    """Merge the gateway's *own* settings into the replicas' CONFIG GET reply. The gateway's values take precedence."""
    if reply.startswith(b"-"):
        return reply
    words = [replies.text_of(part) for part in replies.split_map(reply)]
    settings = {**dict(zip(words[::2], words[1::2], strict=True)), **own}
    return replies.mapping({name: replies.bulk(value) for name, value in settings.items()}, protocol)


def _checked(name: bytes, text: bytes) -> int:
    _, least, most = _NUMBERS[name]
    value = parse_integer(text)
    if value is None:
        raise setting_failure(name, "argument couldn't be parsed into an integer")
    if not least <= value <= most:
        raise setting_failure(name, f"argument must be between {least} and {most} inclusive")
    return value
