"""FUNCTION, FCALL and FCALL_RO: named scripts, stored in replicated libraries.

Each call first runs the library's code, so its local variables are reset on every call, at every replica.
"""

from __future__ import annotations

import re
from hashlib import sha1
from typing import Any, Final

import hiredis

from quorate.redis.engine.command import NO_KEYS, Call, Command, Handler, Kind
from quorate.redis.engine.commands.dumping import WRONG_CHECKSUM
from quorate.redis.engine.commands.scripting import check_memory, keys_and_arguments
from quorate.redis.engine.errors import CommandError, unknown_subcommand
from quorate.redis.engine.glob import paid_matcher
from quorate.redis.engine.libraries import BYTES_MAX, LIBRARIES_MAX, TOO_MANY, Function, Library, already_exists
from quorate.redis.engine.reply import OK, array, bulk, integer, lines
from quorate.redis.engine.scripts.script_runs import Script, run_script
from quorate.redis.rdb import MalformedData, TooLarge, WrongChecksum, dump_libraries, restore_libraries

_NAME: Final = re.compile(rb"[A-Za-z0-9_]+\Z").match
_A_BYTE: Final = 4
"""Cost per byte of reading a library and looking up its bytecode."""
_HELP: Final = (
    b"FUNCTION <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    b"LOAD [REPLACE] <FUNCTION CODE>",
    b"    Create a new library with the given library name and code.",
    b"DELETE <LIBRARY NAME>",
    b"    Delete the given library.",
    b"LIST [LIBRARYNAME PATTERN] [WITHCODE]",
    b"    Return the libraries and their functions, with their code if WITHCODE is given.",
    b"STATS",
    b"    Return how many libraries and functions there are.",
    b"KILL",
    b"    Kill the current running function. Here none needs that: a function ends after a number of steps.",
    b"FLUSH [ASYNC|SYNC]",
    b"    Delete all the libraries.",
    b"DUMP",
    b"    Return the libraries as a payload for FUNCTION RESTORE.",
    b"RESTORE <PAYLOAD> [FLUSH|APPEND|REPLACE]",
    b"    Add the libraries of a payload: in place of all others, only if their names are new, or in place of those",
    b"    with the same names.",
    b"HELP",
    b"    Prints this help.",
)


def _fcall(is_reading: bool) -> Handler:
    def fcall(call: Call, arguments: list[bytes]) -> bytes:
        """Call a function: name numkeys [key [key ...]] [arg [arg ...]]"""
        found = call.keyspace.libraries.find(arguments[1])
        if found is None:
            raise CommandError("ERR Function not found")
        keys, rest = keys_and_arguments(arguments, "ERR Bad number of keys provided")
        may_write = b"no-writes" not in found.function.flags
        if may_write and is_reading:
            raise CommandError("ERR Can not execute a script with write flag using *_ro command.")
        check_memory(call, found.function.flags)
        code = found.library.code
        call.work.spend(body_at := code.index(b"\n"))
        script = _as_script(call, code[body_at:], found.function.name)
        return run_script(call, script, (keys, rest), may_write)

    return fcall


def _as_script(call: Call, body: bytes, function: bytes) -> Script:
    call.work.spend(_A_BYTE * len(body))
    return Script(body, b"library " + sha1(body).digest(), function)


def _split_head(call: Call, code: bytes) -> tuple[bytes, bytes]:
    """Parse a library's shebang line. Return the library name and the remaining code."""
    if not code.startswith(b"#!"):
        raise CommandError("ERR Missing library metadata")
    head, line_end, body = code.partition(b"\n")
    if not line_end:
        raise CommandError("ERR Invalid library metadata")
    words = head.split() if call.is_counted else head.split(b" ")  # older formats: spaces only, and no quoting
    engine, options = words[0].removeprefix(b"#!"), words[1:]
    if engine.lower() != b"lua":
        raise CommandError(b"ERR Engine '%b' not found" % engine)
    names = []
    for option in filter(None, options):
        if option[:5].lower() != b"name=":
            raise CommandError(b"ERR Invalid metadata value given: " + option)
        name = option[5:]
        is_quoted = call.is_counted and len(name) > 1 and name[0] == name[-1] and name[0] in b"\"'"
        names.append(name[1:-1] if is_quoted else name)
    if not names:
        raise CommandError("ERR Library name was not given")
    if len(names) > 1:
        raise CommandError("ERR Invalid metadata value, name argument was given multiple times")
    if _NAME(names[0]) is None:
        raise CommandError(
            "ERR Library names can only contain letters, numbers, or underscores(_) and must be at least one "
            "character long"
        )
    return names[0], line_end + body


def _read_library(call: Call, code: bytes) -> Library:
    """Run a library's code to collect its functions. Raises CommandError if it is invalid."""
    name, body = _split_head(call, code)
    reply = run_script(call, _as_script(call, body, b""), None, may_write=False)
    reader = hiredis.Reader()
    reader.feed(reply)
    functions: Any = reader.gets()
    if isinstance(functions, hiredis.ReplyError):
        raise CommandError(str(functions))
    if not functions:
        raise CommandError("ERR No functions registered")
    return Library(name, code, [Function(name, description, flags) for name, description, *flags in functions])


def _load(call: Call, arguments: list[bytes]) -> bytes:
    """FUNCTION LOAD [REPLACE] code"""
    *options, code = arguments[2:]
    for option in options:
        if option.upper() != b"REPLACE":
            raise CommandError(b"ERR Unknown option given: " + option)
    name = _split_head(call, code)[0]
    if not options and call.keyspace.libraries.get(name) is not None:
        raise already_exists(name)
    call.keyspace.libraries.put([_read_library(call, code)], b"REPLACE")
    return bulk(name)


def _delete(call: Call, arguments: list[bytes]) -> bytes:
    """FUNCTION DELETE library"""
    if not call.keyspace.libraries.delete(arguments[2]):
        raise CommandError("ERR Library not found")
    return OK


def _flush(call: Call, arguments: list[bytes]) -> bytes:
    """FUNCTION FLUSH [ASYNC | SYNC]"""
    if len(arguments) > 3:
        raise _wrong_number(arguments[1])
    if len(arguments) == 3 and arguments[2].upper() not in (b"ASYNC", b"SYNC"):
        raise CommandError("ERR FUNCTION FLUSH only supports SYNC|ASYNC option")
    call.keyspace.libraries.clear()
    return OK


def _dump(call: Call, arguments: list[bytes]) -> bytes:
    """FUNCTION DUMP"""
    return bulk(dump_libraries(library.code for library in call.keyspace.libraries.all()))


def _restore(call: Call, arguments: list[bytes]) -> bytes:
    """FUNCTION RESTORE payload [FLUSH | APPEND | REPLACE]"""
    _, subcommand, payload, *options = arguments
    if len(options) > 1:
        raise _wrong_number(subcommand)
    policy = options[0].upper() if options else b"APPEND"
    if policy not in (b"APPEND", b"FLUSH", b"REPLACE"):
        raise CommandError("ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.")
    try:
        codes = restore_libraries(payload, BYTES_MAX)
    except WrongChecksum:
        raise CommandError(WRONG_CHECKSUM) from None
    except TooLarge:
        raise CommandError(TOO_MANY) from None
    except MalformedData as error:
        raise CommandError(f"ERR {error}") from None
    if len(codes) > LIBRARIES_MAX:
        raise CommandError(TOO_MANY)
    call.keyspace.libraries.put([_read_library(call, code) for code in codes], policy)
    return OK


def _wrong_number(subcommand: bytes) -> CommandError:
    return CommandError(
        b"ERR unknown subcommand or wrong number of arguments for '%b'. Try FUNCTION HELP." % subcommand
    )


def _list(call: Call, arguments: list[bytes]) -> bytes:
    """FUNCTION LIST [LIBRARYNAME pattern] [WITHCODE]"""
    matches, with_code = None, False
    options = iter(arguments[2:])
    for option in options:
        if option.upper() == b"WITHCODE" and not with_code:
            with_code = True
        elif option.upper() == b"LIBRARYNAME" and matches is None:
            pattern = next(options, None)
            if pattern is None:
                raise CommandError("ERR library name argument was not given")
            matches = paid_matcher(pattern.lower(), call.work)
        else:
            raise CommandError(b"ERR Unknown argument " + option)
    libraries = [each for each in call.keyspace.libraries.all() if matches is None or matches(each.name.lower())]
    return array(_describe(call, library, with_code) for library in libraries)


def _describe(call: Call, library: Library, with_code: bool) -> bytes:
    functions = array(_describe_function(call, function) for function in library.functions)
    parts = [bulk(b"library_name"), bulk(library.name), bulk(b"engine"), bulk(b"LUA"), bulk(b"functions"), functions]
    if with_code:
        parts += [bulk(b"library_code"), bulk(library.code)]
    return call.dialect.map_of_replies(parts)


def _describe_function(call: Call, function: Function) -> bytes:
    description = call.dialect.null if function.description is None else bulk(function.description)
    flags = call.dialect.set_of_replies([b"+%b\r\n" % flag for flag in function.flags])
    parts = [bulk(b"name"), bulk(function.name), bulk(b"description"), description, bulk(b"flags"), flags]
    return call.dialect.map_of_replies(parts)


def _stats(call: Call, arguments: list[bytes]) -> bytes:
    """FUNCTION STATS"""
    as_map = call.dialect.map_of_replies
    libraries = call.keyspace.libraries.all()
    functions = sum(len(library.functions) for library in libraries)
    counts = [bulk(b"libraries_count"), integer(len(libraries)), bulk(b"functions_count"), integer(functions)]
    engines = as_map([bulk(b"LUA"), as_map(counts)])
    return as_map([bulk(b"running_script"), call.dialect.null, bulk(b"engines"), engines])


def _kill(call: Call, arguments: list[bytes]) -> bytes:
    """FUNCTION KILL: no function is ever running when it is executed."""
    raise CommandError("NOTBUSY No scripts in execution right now.")


def _help(call: Call, arguments: list[bytes]) -> bytes:
    """FUNCTION HELP"""
    return lines(_HELP)


def _function(call: Call, arguments: list[bytes]) -> bytes:
    """FUNCTION DELETE | DUMP | FLUSH | HELP | KILL | LIST | LOAD | RESTORE | STATS"""
    raise unknown_subcommand("function", arguments[1])


_SUBCOMMANDS: Final[dict[str, tuple[Handler, int, Kind]]] = {
    "delete": (_delete, 3, Kind.WRITE),
    "dump": (_dump, 2, Kind.READ),
    "flush": (_flush, -2, Kind.WRITE),
    "help": (_help, 2, Kind.READ),
    "kill": (_kill, 2, Kind.READ),
    "list": (_list, -2, Kind.READ),
    "load": (_load, -3, Kind.WRITE),
    "restore": (_restore, -3, Kind.WRITE),
    "stats": (_stats, 2, Kind.READ),
}
_rows: Final = {
    name.encode(): Command(f"function|{name}", handler, arity, kind, NO_KEYS, 2)
    for name, (handler, arity, kind) in _SUBCOMMANDS.items()
}

COMMANDS: list[Command] = [
    Command("fcall", _fcall(is_reading=False), -3, Kind.WRITE, NO_KEYS, 2),
    Command("fcall_ro", _fcall(is_reading=True), -3, Kind.READ | Kind.UNSTEADY, NO_KEYS, 2),
    Command("function", _function, -2, Kind.READ, NO_KEYS, 2, _rows),
]
