"""Commands that run Lua scripts. A script runs atomically, within one operation."""

from __future__ import annotations

from collections.abc import Collection
from hashlib import sha1

from quorate import features
from quorate.redis.engine.command import NO_KEYS, Call, Command, Kind
from quorate.redis.engine.errors import (
    NOT_AN_INTEGER,
    CommandError,
    NoSpace,
    no_permission_for,
    unknown_subcommand,
    wrong_arity,
)
from quorate.redis.engine.numbers import parse_integer
from quorate.redis.engine.reply import OK, array, bulk, integer, lines
from quorate.redis.engine.scripts.script_runs import Script, check_script, run_script

_A_HASHED_BYTE = 2
_KEEPING = 200_000
"""Costs of hashing one byte of a script, and of adding a script to the cache."""
_NO_SCRIPT = "NOSCRIPT No matching script. Please use EVAL."
_FLAGS = {b"allow-cross-slot-keys", b"allow-oom", b"allow-stale", b"no-cluster", b"no-writes"}
_HELP = (
    b"SCRIPT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    b"EXISTS <sha1> [<sha1> ...]",
    b"    Return information about the existence of the scripts in the script cache.",
    b"FLUSH [ASYNC|SYNC]",
    b"    Flush the Lua scripts cache.",
    b"KILL",
    b"    Kill the currently executing Lua script. Here none needs that: a script ends after a number of steps.",
    b"LOAD <script>",
    b"    Load a script into the scripts cache without executing it.",
    b"HELP",
    b"    Prints this help.",
)


def eval_(call: Call, arguments: list[bytes]) -> bytes:
    """EVAL script numkeys [key [key ...]] [arg [arg ...]]"""
    return _run(call, arguments, arguments[1], may_write=True, is_new=True)


def eval_ro(call: Call, arguments: list[bytes]) -> bytes:
    """EVAL_RO script numkeys [key [key ...]] [arg [arg ...]]"""
    return _run(call, arguments, arguments[1], may_write=False, is_new=False)


def evalsha(call: Call, arguments: list[bytes]) -> bytes:
    """EVALSHA sha1 numkeys [key [key ...]] [arg [arg ...]]"""
    return _run(call, arguments, call.keyspace.scripts.get(arguments[1]), may_write=True, is_new=False)


def evalsha_ro(call: Call, arguments: list[bytes]) -> bytes:
    """EVALSHA_RO sha1 numkeys [key [key ...]] [arg [arg ...]]"""
    return _run(call, arguments, call.keyspace.scripts.get(arguments[1]), may_write=False, is_new=False)


def script(call: Call, arguments: list[bytes]) -> bytes:
    """SCRIPT EXISTS | FLUSH | HELP | KILL | LOAD"""
    subcommand, rest = arguments[1].lower(), arguments[2:]
    match subcommand:
        case b"exists" if rest:
            return array(integer(call.keyspace.scripts.get(digest) is not None) for digest in rest)
        case b"flush":
            if len(rest) > 1 or (rest and rest[0].lower() not in (b"async", b"sync")):
                raise CommandError("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
            # the script cache is shared by all clients
            if call.prefixes and call.keyspace.clock.state_format >= features.SCRIPT_PERMISSIONS:
                raise no_permission_for("script|flush")
            call.keyspace.scripts.clear()
            return OK
        case b"load" if len(rest) == 1:
            problem = check_script(call, Script(split_head(rest[0])[0], _digest_of(call, rest[0])))
            return problem or bulk(
                _keep(call, rest[0], is_loaded=call.keyspace.clock.state_format >= features.PINNED_SCRIPTS)
            )
        case b"kill" if not rest:
            raise CommandError("NOTBUSY No scripts in execution right now.")
        case b"debug":
            raise CommandError("ERR quorate: a script runs at all replicas, and cannot be debugged there")
        case b"help" if not rest:
            return lines(_HELP)
        case b"exists" | b"load" | b"kill" | b"help":
            raise wrong_arity(f"script|{subcommand.decode()}")
    raise unknown_subcommand("script", arguments[1])


def _run(call: Call, arguments: list[bytes], source: bytes | None, *, may_write: bool, is_new: bool) -> bytes:
    keys, rest = keys_and_arguments(arguments, NOT_AN_INTEGER)
    if source is None:
        raise CommandError(_NO_SCRIPT)
    body, flags = split_head(source)
    digest = _digest_of(call, source) if source is arguments[1] else arguments[1].lower()
    call.work.spend(len(source))
    may_write = may_write and b"no-writes" not in flags
    if source.startswith(b"#!"):
        check_memory(call, flags)
    script = Script(body, digest)
    reply = run_script(call, script, (keys, rest), may_write)
    if is_new and call.keyspace.scripts.get(digest) is None and _has_compiled(call, script, reply):
        _keep(call, source)
    return reply


def _has_compiled(call: Call, script: Script, reply: bytes) -> bool:
    if call.keyspace.clock.state_format < features.TYPED_REFUSALS:
        # Released replicas also drop a valid script that returns this text, and the kept scripts are replicated state.
        return not reply.startswith(b"-ERR Error compiling script")
    return not check_script(call, script)  # cached, and already paid for


def _digest_of(call: Call, source: bytes) -> bytes:
    call.work.spend(_A_HASHED_BYTE * len(source))
    return sha1(source).hexdigest().encode()


def _keep(call: Call, source: bytes, *, is_loaded: bool = False) -> bytes:
    call.work.owe(_KEEPING)
    return call.keyspace.scripts.add(source, is_loaded=is_loaded)


def keys_and_arguments(arguments: list[bytes], not_a_number: str) -> tuple[list[bytes], list[bytes]]:
    """Split a script command's arguments into KEYS and ARGV, according to `numkeys`."""
    count = parse_integer(arguments[2])
    if count is None:
        raise CommandError(not_a_number)
    if count > len(arguments) - 3:
        raise CommandError("ERR Number of keys can't be greater than number of args")
    if count < 0:
        raise CommandError("ERR Number of keys can't be negative")
    return arguments[3 : 3 + count], arguments[3 + count :]


def check_memory(call: Call, flags: Collection[bytes]) -> None:
    """Raise CommandError if there is no memory left for a script or function with these flags."""
    watcher = call.keyspace.clock.watcher
    if watcher is None or not watcher.is_full:
        return
    if b"allow-oom" in flags:
        watcher.is_full = False
    elif b"no-writes" not in flags:
        raise NoSpace(watcher.why_full)


def split_head(source: bytes) -> tuple[bytes, set[bytes]]:
    """Parse an optional `#!lua flags=...` line. Return the rest of the script, and the flags."""
    if not source.startswith(b"#!"):
        return source, set()
    head, line_end, body = source.partition(b"\n")
    if not line_end:
        raise CommandError("ERR Invalid script shebang")
    engine, *options = head.split()
    if engine != b"#!lua":
        raise CommandError(b"ERR Unexpected engine in script shebang: " + engine)
    flags: set[bytes] = set()
    for option in options:
        name, _, value = option.partition(b"=")
        if name != b"flags":
            raise CommandError(b"ERR Unknown lua shebang option: " + option)
        flags |= set(filter(None, value.split(b",")))
    for flag in sorted(flags - _FLAGS):
        raise CommandError(b"ERR Unexpected flag in script shebang: " + flag)
    return line_end + body, flags


COMMANDS: list[Command] = [
    Command("eval", eval_, -3, Kind.WRITE, NO_KEYS, 2),
    Command("eval_ro", eval_ro, -3, Kind.READ | Kind.UNSTEADY, NO_KEYS, 2),
    Command("evalsha", evalsha, -3, Kind.WRITE, NO_KEYS, 2),
    Command("evalsha_ro", evalsha_ro, -3, Kind.READ | Kind.UNSTEADY, NO_KEYS, 2),
    Command("script", script, -2, Kind.WRITE, NO_KEYS, 2),
]
