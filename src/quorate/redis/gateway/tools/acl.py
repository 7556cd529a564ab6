"""ACL: the gateway's users and their permissions.

Some users are cluster clients, whose permissions are fixed and enforced by the replicas (docs/operations/clients.md).
Users created by SETUSER exist only until this gateway stops, and it enforces their `rules`.
"""

from __future__ import annotations

import re
import secrets
from collections.abc import Callable
from hashlib import sha256
from typing import Final, NamedTuple

from quorate.redis.engine.catalogue import COMMANDS, command_for
from quorate.redis.engine.command import Kind, subcommand_of
from quorate.redis.engine.errors import NOT_AN_INTEGER, CommandError, no_permission_for
from quorate.redis.engine.numbers import parse_integer
from quorate.redis.engine.permission import check_command
from quorate.redis.gateway import replies
from quorate.redis.gateway.client_control import end_sessions
from quorate.redis.gateway.roster import Roster
from quorate.redis.gateway.session import Session
from quorate.redis.gateway.tools.access_log import ENTRIES_MAX
from quorate.redis.gateway.tools.command_facts import CATEGORIES, known_facts
from quorate.redis.gateway.tools.rules import Rules
from quorate.redis.gateway.users import DEFAULT, USERS_MAX, User

_PASSWORD_BITS: Final = 256
_PASSWORD_BITS_MAX: Final = 4096
_BITS_A_DIGIT: Final = 4
_ARITIES: Final = {
    b"cat": -2,
    b"deluser": -3,
    b"dryrun": -4,
    b"genpass": -2,
    b"getuser": 3,
    b"help": 2,
    b"list": 2,
    b"load": 2,
    b"log": -2,
    b"save": 2,
    b"setuser": -3,
    b"users": 2,
    b"whoami": 2,
}
_FOR_EVERYBODY: Final = frozenset({b"cat", b"genpass", b"help", b"whoami"})
_HELP: Final = (
    b"ACL <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    b"CAT [<category>]",
    b"    List all commands that belong to <category>, or all command categories",
    b"    when no category is specified.",
    b"DELUSER <username> [<username> ...]",
    b"    Delete a list of users.",
    b"DRYRUN <username> <command> [<arg> ...]",
    b"    Returns whether the user can execute the given command without executing the command.",
    b"GETUSER <username>",
    b"    Get the user's details.",
    b"GENPASS [<bits>]",
    b"    Generate a secure 256-bit user password. The optional `bits` argument can",
    b"    be used to specify a different size.",
    b"LIST",
    b"    Show users details in config file format.",
    b"LOG [<count> | RESET]",
    b"    Show the ACL log entries.",
    b"SETUSER <username> <attribute> [<attribute> ...]",
    b"    Create or modify a user with the specified attributes.",
    b"USERS",
    b"    List all the registered usernames.",
    b"WHOAMI",
    b"    Return the current connection username.",
    b"HELP",
    b"    Prints this help.",
)
_NO_FILE: Final = "ERR quorate: there is no ACL file: each client's folder has its password in the file redis.password"
_OF_CLUSTER: Final = (
    b"ERR quorate: '%b' is a client of the cluster, which ACL cannot change: see `quorate client --help`. Its password "
    b"stands in redis.password in its folder"
)


def answer_acl(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    """The reply to ACL. Raises CommandError."""
    subcommand = subcommand_of(arguments, _ARITIES)
    if subcommand not in _FOR_EVERYBODY and not roster.is_administrator(session):
        raise no_permission_for("acl|" + subcommand.decode())
    return _SUBCOMMANDS[subcommand](session, roster, arguments[2:])


def _whoami(session: Session, roster: Roster, words: list[bytes]) -> bytes:
    return replies.bulk(session.user.name)


def _users(session: Session, roster: Roster, words: list[bytes]) -> bytes:
    return replies.array([replies.bulk(user.name) for user in roster.users])


def _list(session: Session, roster: Roster, words: list[bytes]) -> bytes:
    lines = []
    for user in roster.users:
        shown = _shown(user)
        passwords = (b"#" + digest for digest in shown.passwords)
        channels = shown.channels if shown.channels == (b"&*",) else (b"resetchannels", *shown.channels)
        parts = (*shown.flags, *passwords, *shown.keys, *channels, *shown.commands)
        lines.append(b" ".join((b"user", user.name, *parts)))
    return replies.array([replies.bulk(line) for line in lines])


class _UserDescription(NamedTuple):
    """A user's attributes, as ACL LIST and GETUSER show them."""

    flags: tuple[bytes, ...]
    passwords: tuple[bytes, ...]
    commands: tuple[bytes, ...]
    keys: tuple[bytes, ...]
    channels: tuple[bytes, ...]


def _shown(user: User) -> _UserDescription:
    rules = user.rules
    if rules is not None:
        flags = (b"on" if rules.is_on else b"off", *(() if rules.needs_password else (b"nopass",)))
        channels = tuple(b"&" + pattern for pattern in rules.channels)
        return _UserDescription(
            flags, tuple(sorted(rules.digests)), rules.wording, tuple(map(bytes, rules.keys)), channels
        )
    passwords = () if user.password is None else (sha256(user.password).hexdigest().encode(),)
    flags = (b"on",) if passwords else (b"on", b"nopass")
    commands = (b"+@all", b"-@write") if user.may_only_read else (b"+@all",)
    return _UserDescription(flags, passwords, commands, _patterns(user, b"~"), _patterns(user, b"&"))


def _getuser(session: Session, roster: Roster, words: list[bytes]) -> bytes:
    user = roster.users.get(words[0])
    if user is None:
        return replies.null(session.protocol)
    shown = _shown(user)
    facts = {
        b"flags": replies.strings(shown.flags, session.protocol),
        b"passwords": replies.array([replies.bulk(digest) for digest in shown.passwords]),
        b"commands": replies.bulk(b" ".join(shown.commands)),
        b"keys": replies.bulk(b" ".join(shown.keys)),
        b"channels": replies.bulk(b" ".join(shown.channels)),
        b"selectors": replies.array([]),
    }
    return replies.mapping(facts, session.protocol)


def _patterns(user: User, mark: bytes) -> tuple[bytes, ...]:
    """The keys or channels that a client of the cluster may use, as patterns."""
    escaped = (re.sub(rb"([*?\[\]\\])", rb"\\\1", prefix) for prefix in user.prefixes)
    return tuple(mark + prefix + b"*" for prefix in escaped) or (mark + b"*",)


def _cat(session: Session, roster: Roster, words: list[bytes]) -> bytes:
    if not words:
        return replies.array([replies.bulk(category.encode()) for category in CATEGORIES])
    category = words[0].lower().decode(errors="replace")
    if category not in CATEGORIES or len(words) > 1:
        raise CommandError(b"ERR Unknown category '%b'" % words[0])
    names = [name.encode() for name, facts in known_facts().items() if category in facts.categories]
    return replies.array([replies.bulk(name) for name in names])


def _genpass(session: Session, roster: Roster, words: list[bytes]) -> bytes:
    bits = parse_integer(words[0]) if words else _PASSWORD_BITS
    if bits is None:
        raise CommandError(NOT_AN_INTEGER)
    if not 1 <= bits <= _PASSWORD_BITS_MAX:
        raise CommandError(
            "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096"
        )
    digits = -(-bits // _BITS_A_DIGIT)
    return replies.bulk(secrets.token_hex(digits)[:digits].encode())


def _log(session: Session, roster: Roster, words: list[bytes]) -> bytes:
    if words and words[0].upper() == b"RESET":
        roster.journal.access_log.clear()
        return replies.OK
    count = parse_integer(words[0]) if words else ENTRIES_MAX
    if count is None:
        raise CommandError(NOT_AN_INTEGER)
    return roster.journal.access_log.describe(max(count, 0), session.protocol)


def _dryrun(session: Session, roster: Roster, words: list[bytes]) -> bytes:
    """ACL DRYRUN: reply OK if the user may run the command, or else with the reason why not."""
    user = roster.users.get(words[0])
    if user is None:
        raise CommandError(b"ERR User '%b' not found" % words[0])
    name = words[1].lower().decode(errors="replace")
    if name not in known_facts():
        raise CommandError(b"ERR Command '%b' not found" % words[1])
    if user.rules is not None:
        if name in COMMANDS:
            command_for(words[1:])
        refusal = user.rules.refusal(words[1:])
        return replies.OK if refusal is None else _without_code(refusal)
    if name not in COMMANDS:
        return replies.OK
    command = command_for(words[1:])
    if user.may_only_read and Kind.WRITE in command.kind:
        return replies.bulk(b"This user has no permissions to run the '%b' command" % name.encode())
    try:
        check_command(command, words[1:], user.prefixes)
    except CommandError as error:
        return _without_code(error)
    return replies.OK


def _without_code(refusal: CommandError) -> bytes:
    """Convert a NOPERM error to the bulk string that ACL DRYRUN returns."""
    return replies.bulk(b"T" + refusal.text.removeprefix(b"NOPERM t"))


def _setuser(session: Session, roster: Roster, words: list[bytes]) -> bytes:
    name, users = words[0], roster.users
    user = users.get(name)
    if user is not None and user.rules is None:
        raise CommandError(_OF_CLUSTER % name)
    if set(name) & set(b" \0") or not name:
        raise CommandError("ERR Usernames can't contain spaces or null characters")
    if user is None and sum(each.rules is not None for each in users) >= USERS_MAX:
        raise CommandError(f"ERR quorate: a gateway has at most {USERS_MAX} such users")
    rules = Rules() if user is None or user.rules is None else user.rules
    users.set_rules(name, rules.changed(words[1:]))
    end_sessions(roster.unauthorised_sessions(name), session, roster)
    for other in list(roster.sessions.values()):
        if other.user.name == name:
            roster.peers[other.number].apply_rules()
    return replies.OK


def _deluser(session: Session, roster: Roster, words: list[bytes]) -> bytes:
    """ACL DELUSER. The connections of a removed user are closed."""
    if DEFAULT in words:
        raise CommandError("ERR The 'default' user cannot be removed")
    found = [user for name in dict.fromkeys(words) if (user := roster.users.get(name)) is not None]
    for user in found:
        if user.rules is None:
            raise CommandError(_OF_CLUSTER % user.name)
    for user in found:
        roster.users.remove(user.name)
        own = [each for each in roster.sessions.values() if each.user.name == user.name]
        end_sessions(own + roster.unauthorised_sessions(user.name), session, roster)
    return replies.integer(len(found))


def _refuse_file(session: Session, roster: Roster, words: list[bytes]) -> bytes:
    raise CommandError(_NO_FILE)


def _help(session: Session, roster: Roster, words: list[bytes]) -> bytes:
    return replies.lines(_HELP)


_SUBCOMMANDS: Final[dict[bytes, Callable[[Session, Roster, list[bytes]], bytes]]] = {
    b"cat": _cat,
    b"deluser": _deluser,
    b"dryrun": _dryrun,
    b"genpass": _genpass,
    b"getuser": _getuser,
    b"help": _help,
    b"list": _list,
    b"load": _refuse_file,
    b"log": _log,
    b"save": _refuse_file,
    b"setuser": _setuser,
    b"users": _users,
    b"whoami": _whoami,
}
