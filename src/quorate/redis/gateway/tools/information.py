"""INFO: combines the replicas' fields with the gateway's own, using the sections and names of Redis.

Unknown values are omitted. An example is the number of key misses, since any replica may answer a read.
"""

from __future__ import annotations

import os
import resource
import secrets
import time
from collections import Counter
from collections.abc import Callable, Mapping
from typing import Final

from quorate.host import system
from quorate.redis.engine.commands.server import readable
from quorate.redis.gateway import replies
from quorate.redis.gateway.listening import CHANNEL, PATTERN
from quorate.redis.gateway.roster import Roster

_ORDER: Final = (
    *(b"Server", b"Clients", b"Memory", b"Persistence", b"Stats", b"Replication", b"CPU", b"Quorate"),
    *(b"Commandstats", b"Errorstats", b"Latencystats", b"Cluster", b"Keyspace"),
)
_ONLY_IN_ALL: Final = frozenset({b"commandstats", b"latencystats"})
_EVERYTHING: Final = frozenset({b"all", b"everything"})
_PERCENTILES: Final = (50.0, 99.0, 99.9)

Facts = Mapping[bytes, object]


def with_gateway_facts(reply: bytes, roster: Roster, asked: list[bytes], protocol: int) -> bytes:
    """Add the gateway's own fields to the replicas' INFO reply."""
    if reply.startswith(b"-"):
        return reply
    text = replies.text_of(reply) if reply.startswith(b"$") else reply[reply.index(b":") + 1 : -2]
    sections = _sections_in(text)
    _add_peak(sections.get(b"Memory", []), roster)
    names = {name.lower() for name in asked} or {b"default"}
    for title, describe in _DESCRIPTIONS.items():
        is_common = b"default" in names and title.lower() not in _ONLY_IN_ALL
        if title.lower() in names or is_common or names & _EVERYTHING:
            lines = [b"%b:%b" % (name, _written(fact)) for name, fact in describe(roster).items()]
            sections[title] = sections.get(title, []) + lines
    titles = [title for title in _ORDER if title in sections] + [title for title in sections if title not in _ORDER]
    shown = [b"# %b\r\n" % title + b"".join(line + b"\r\n" for line in sections[title]) for title in titles]
    return replies.verbatim(b"\r\n".join(shown), protocol)


def _sections_in(text: bytes) -> dict[bytes, list[bytes]]:
    """Parse INFO text into the lines of each section, keyed by title."""
    sections: dict[bytes, list[bytes]] = {}
    lines: list[bytes] = []
    for line in text.split(b"\r\n"):
        if line.startswith(b"# "):
            lines = sections.setdefault(line[2:], [])
        elif line:
            lines.append(line)
    return sections


def _add_peak(lines: list[bytes], roster: Roster) -> None:
    """Add the peak fields to the Memory section, if it has `used_memory`."""
    used = dict(line.split(b":", 1) for line in lines).get(b"used_memory")
    if used is not None:
        peak = roster.memory_peak = max(roster.memory_peak, int(used))
        lines.append(b"used_memory_peak:%d" % peak)
        lines.append(b"used_memory_peak_human:" + readable(peak).encode())
        lines.append(b"used_memory_peak_perc:%.2f%%" % (100 * int(used) / peak if peak else 100))


def _written(fact: object) -> bytes:
    return fact if isinstance(fact, bytes) else str(fact).encode()


def _server(roster: Roster) -> Facts:
    uptime = int(roster.clock() - roster.opened_at)
    system = os.uname()
    return {
        b"os": f"{system.sysname} {system.release} {system.machine}",
        b"process_id": os.getpid(),
        b"run_id": _RUN_ID,
        b"tcp_port": max(roster.settings.facts.get(name, b"0") for name in (b"port", b"tls-port")),
        b"server_time_usec": time.time_ns() // 1000,
        b"uptime_in_seconds": uptime,
        b"uptime_in_days": uptime // 86_400,
    }


def _clients(roster: Roster) -> Facts:
    sessions = roster.sessions.values()
    return {
        b"connected_clients": len(sessions),
        b"maxclients": roster.settings.numbers[b"maxclients"],
        b"blocked_clients": sum(peer.is_blocked for peer in roster.peers.values()),
        b"tracking_clients": sum(session.tracking is not None for session in sessions),
        b"pubsub_clients": sum(bool(session.topics) for session in sessions),
    }


def _memory(roster: Roster) -> Facts:
    return {b"gateway_memory_peak": system.peak_memory()}


def _persistence(roster: Roster) -> Facts:
    is_stored = roster.cluster.is_stored
    return {
        **({b"rdb_changes_since_last_save": 0} if is_stored else {}),
        b"rdb_bgsave_in_progress": 0,
        b"rdb_last_save_time": roster.last_save(),
        b"rdb_last_bgsave_status": b"ok",
        b"aof_enabled": int(is_stored),
        b"aof_rewrite_in_progress": 0,
    }


def _stats(roster: Roster) -> Facts:
    statistics = roster.journal.statistics
    topics = Counter(topic.kind for audience in roster.audiences.values() for topic in set(audience.topics))
    return {
        b"total_connections_received": statistics.connections,
        b"total_commands_processed": statistics.commands,
        b"native_commands_processed": statistics.native_commands,
        b"instantaneous_ops_per_sec": statistics.commands_a_second(),
        b"rejected_connections": statistics.refused_connections,
        b"pubsub_channels": topics[CHANNEL],
        b"pubsub_patterns": topics[PATTERN],
        b"tracking_total_keys": sum(tracker.key_count for tracker in roster.trackers.values()),
        b"total_error_replies": sum(statistics.errors.values()),
    }


def _cpu(roster: Roster) -> Facts:
    usage = resource.getrusage(resource.RUSAGE_SELF)
    return {b"used_cpu_sys": f"{usage.ru_stime:.6f}", b"used_cpu_user": f"{usage.ru_utime:.6f}"}


def _quorate(roster: Roster) -> Facts:
    cluster = roster.cluster
    return {b"replicas": cluster.replicas, b"tolerated_faults": cluster.faults, b"durability": cluster.durability}


def _commandstats(roster: Roster) -> Facts:
    return {
        b"cmdstat_" + name: f"calls={usage.calls},usec={usage.seconds * 1e6:.0f},"
        f"usec_per_call={usage.seconds * 1e6 / usage.calls:.2f},rejected_calls=0,failed_calls={usage.failures}"
        for name, usage in sorted(roster.journal.statistics.usage.items())
        if usage.calls
    }


def _errorstats(roster: Roster) -> Facts:
    return {b"errorstat_" + code: f"count={count}" for code, count in roster.journal.statistics.errors.items()}


def _latencystats(roster: Roster) -> Facts:
    facts = {}
    for name, usage in sorted(roster.journal.statistics.usage.items()):
        if usage.calls:
            bars = usage.histogram()
            values = (
                next(most for most, count in bars.items() if count >= usage.calls * percentile / 100)
                for percentile in _PERCENTILES
            )
            pairs = zip(_PERCENTILES, values, strict=True)
            facts[b"latency_percentiles_usec_" + name] = ",".join(f"p{place:g}={value:.3f}" for place, value in pairs)
    return facts


_RUN_ID: Final = secrets.token_hex(20)
_DESCRIPTIONS: Final[dict[bytes, Callable[[Roster], Facts]]] = {
    b"Server": _server,
    b"Clients": _clients,
    b"Memory": _memory,
    b"Persistence": _persistence,
    b"Stats": _stats,
    b"CPU": _cpu,
    b"Quorate": _quorate,
    b"Commandstats": _commandstats,
    b"Errorstats": _errorstats,
    b"Latencystats": _latencystats,
}
