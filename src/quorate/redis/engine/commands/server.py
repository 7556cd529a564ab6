"""Server commands. Replies must match at all replicas, so they contain no per-process information."""

from __future__ import annotations

from quorate import features
from quorate.contract.tracking import UNTRACKED
from quorate.redis.engine.command import NO_KEYS, Call, Command, Kind
from quorate.redis.engine.commands.keys import database_argument
from quorate.redis.engine.errors import SYNTAX, CommandError, unknown_subcommand, wrong_arity
from quorate.redis.engine.glob import paid_matcher
from quorate.redis.engine.operation import DATABASES
from quorate.redis.engine.reply import EMPTY_ARRAY, OK, ZERO, array, bulk, bulks, integer
from quorate.redis.engine.settings import MEMORY, POLICY, parse_settings

REDIS_VERSION, OLD_REDIS_VERSION = "7.4.7", "7.0.15"
"""The Redis version that clients are told, from state format 6 on and before. Scripts have it from the Lua files."""

_LONGEST_ARGUMENT = b"proto-max-bulk-len"
_SETTINGS = {
    b"appendfsync": b"everysec",
    b"appendonly": b"no",
    b"databases": b"%d" % DATABASES,
    b"maxmemory": b"0",
    b"maxmemory-policy": b"noeviction",
    b"notify-keyspace-events": b"",
    _LONGEST_ARGUMENT: b"",
    b"save": b"",
    b"timeout": b"0",
}


def ping(call: Call, arguments: list[bytes]) -> bytes:
    """PING [message]"""
    if len(arguments) > 2:
        raise wrong_arity("ping")
    return bulk(arguments[1]) if len(arguments) == 2 else b"+PONG\r\n"


def echo(call: Call, arguments: list[bytes]) -> bytes:
    """ECHO message"""
    return bulk(arguments[1])


def select(call: Call, arguments: list[bytes]) -> bytes:
    """SELECT index: for the rest of the operation. The gateway remembers it for the connection."""
    call.database = database_argument(call, arguments[1])
    return OK


def time(call: Call, arguments: list[bytes]) -> bytes:
    """TIME: the agreed time."""
    seconds, microseconds = divmod(call.microseconds, 1_000_000)
    return bulks([b"%d" % seconds, b"%d" % microseconds])


def dbsize(call: Call, arguments: list[bytes]) -> bytes:
    """DBSIZE"""
    call.database.settle()
    return integer(call.database.count()[0])


def flushdb(call: Call, arguments: list[bytes]) -> bytes:
    """FLUSHDB [ASYNC | SYNC]"""
    _check_flush(call, arguments, f"FLUSHDB {call.keyspace.databases.index(call.database)}")
    call.database.clear()
    return OK


def flushall(call: Call, arguments: list[bytes]) -> bytes:
    """FLUSHALL [ASYNC | SYNC]"""
    _check_flush(call, arguments, "FLUSHALL")
    for database in call.keyspace.databases:
        database.clear()
    return OK


def _check_flush(call: Call, arguments: list[bytes], action: str) -> None:
    call.keyspace.denied_scripts.check_erasing(call.client, "FLUSHALL or FLUSHDB")
    if len(arguments) > 2 or (len(arguments) == 2 and arguments[1].upper() not in (b"ASYNC", b"SYNC")):
        raise CommandError(SYNTAX)
    call.keyspace.denied_scripts.use_permit(call.client, action, call.microseconds)


def config(call: Call, arguments: list[bytes]) -> bytes:
    """CONFIG GET parameter [parameter ...]: a few settings that clients ask for; none can be changed."""
    subcommand = arguments[1].lower()
    if subcommand == b"help":
        newer = [] if call.keyspace.clock.state_format < features.CONFIG_SET else [b"CONFIG SET <directive> <value>"]
        return bulks([b"CONFIG GET <pattern>", *newer])
    if subcommand != b"get":
        raise unknown_subcommand("config", arguments[1])
    if len(arguments) < 3:
        raise wrong_arity("config|get")
    patterns = [paid_matcher(pattern.lower(), call.work) for pattern in arguments[2:]]
    settings = _SETTINGS | {_LONGEST_ARGUMENT: b"%d" % call.limits.longest_argument}
    if call.keyspace.clock.state_format >= features.CONFIG_SET:
        settings |= call.keyspace.settings.texts()
    names = [name for name in settings if any(matches(name) for matches in patterns)]
    return call.dialect.map([part for name in names for part in (name, settings[name])])


def config_set(call: Call, arguments: list[bytes]) -> bytes:
    """CONFIG SET parameter value [parameter value ...]: a setting that all replicas share."""
    if call.keyspace.clock.state_format < features.CONFIG_SET:
        raise unknown_subcommand("config", arguments[1])
    if len(arguments) < 4:
        raise wrong_arity("config|set")
    if len(arguments) % 2:
        raise CommandError(SYNTAX)
    settings = parse_settings(arguments[2:])
    if b"maxmemory" in settings or b"maxmemory-policy" in settings:  # these can evict every key
        call.keyspace.denied_scripts.check_erasing(call.client)
    action = b" ".join([b"CONFIG SET", *map(b"=".join, sorted(settings.items()))]).decode(errors="replace")
    call.keyspace.denied_scripts.use_permit(call.client, action, call.microseconds)
    call.keyspace.change_settings(settings)
    return OK


def info(call: Call, arguments: list[bytes]) -> bytes:
    """INFO [section ...]"""
    asked = {argument.lower() for argument in arguments[1:]} or {b"default"}
    everything = asked & {b"default", b"all", b"everything"}
    sections = {b"server": _server, b"persistence": _persistence, b"replication": _replication, b"keyspace": _keyspace}
    if call.keyspace.clock.state_format >= features.EXTENDED_COMMANDS:
        sections |= {b"cluster": _cluster, b"memory": _memory}
    if call.keyspace.clock.state_format >= features.REMOVAL_STATISTICS:
        sections[b"stats"] = _stats
    chosen = [describe(call) for name, describe in sections.items() if everything or name in asked]
    return call.dialect.text("\r\n".join(chosen).encode())


def role(call: Call, arguments: list[bytes]) -> bytes:
    """ROLE: towards clients the cluster is one server, which accepts writes."""
    return array((bulk(b"master"), ZERO, EMPTY_ARRAY))


def _section(title: str, **facts: object) -> str:
    return f"# {title}\r\n" + "".join(f"{name}:{fact}\r\n" for name, fact in facts.items())


def _server(call: Call) -> str:
    newer = {} if call.keyspace.clock.state_format < features.EXTENDED_COMMANDS else {"arch_bits": 64}
    version = OLD_REDIS_VERSION if call.keyspace.clock.state_format < features.REDIS_7_4 else REDIS_VERSION
    return _section("Server", redis_version=version, redis_mode="standalone", server_name="quorate", **newer)


def _cluster(call: Call) -> str:
    # This refers to Redis Cluster, for which clients use a different protocol.
    return _section("Cluster", cluster_enabled=0)


def _memory(call: Call) -> str:
    call.keyspace.tracker.read(UNTRACKED)
    used, settings = call.keyspace.memory.estimate(), call.keyspace.settings
    limit = int(settings.get(MEMORY))
    return _section(
        "Memory",
        used_memory=used,
        used_memory_human=readable(used),
        maxmemory=limit,
        maxmemory_human=readable(limit),
        maxmemory_policy=settings.get(POLICY).decode(),
    )


def _stats(call: Call) -> str:
    ended = call.keyspace.ended
    newer = {} if call.keyspace.clock.state_format < features.REDIS_7_4 else {"expired_subkeys": ended(b"hexpired")}
    return _section("Stats", expired_keys=ended(b"expired"), evicted_keys=ended(b"evicted"), **newer)


def readable(size: int) -> str:
    """Format a byte count like the `*_human` fields of INFO."""
    for power, unit in ((40, "T"), (30, "G"), (20, "M"), (10, "K")):
        if size >> power:
            return f"{size / (1 << power):.2f}{unit}"
    return f"{size}B"


def _persistence(call: Call) -> str:
    # Clients wait until a server has finished loading.
    return _section("Persistence", loading=0)


def _replication(call: Call) -> str:
    return _section("Replication", role="master", connected_slaves=0)


def _keyspace(call: Call) -> str:
    facts = {}
    for number, database in enumerate(call.keyspace.databases):
        database.settle()
        keys, expiring = database.count()
        if keys:
            facts[f"db{number}"] = f"keys={keys},expires={expiring},avg_ttl=0"
            if call.keyspace.clock.state_format >= features.REDIS_7_4:
                facts[f"db{number}"] += f",subexpiry={len(database.expiring.deadlines)}"
    return _section("Keyspace", **facts)


COMMANDS: list[Command] = [
    Command(
        *("config", config, -2, Kind.READ, NO_KEYS),
        subcommands={b"set": Command("config|set", config_set, -2, Kind.WRITE, NO_KEYS)},
    ),
    Command("dbsize", dbsize, 1, Kind.READ, NO_KEYS),
    Command("echo", echo, 2, Kind.READ, NO_KEYS),
    Command("flushall", flushall, -1, Kind.WRITE, NO_KEYS),
    Command("flushdb", flushdb, -1, Kind.WRITE, NO_KEYS),
    Command("info", info, -1, Kind.READ, NO_KEYS),
    Command("ping", ping, -1, Kind.READ, NO_KEYS),
    Command("role", role, 1, Kind.READ, NO_KEYS, 2),
    Command("select", select, 2, Kind.READ, NO_KEYS),
    Command("time", time, 1, Kind.READ | Kind.UNSTEADY, NO_KEYS),
]
