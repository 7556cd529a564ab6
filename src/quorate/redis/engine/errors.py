"""Command errors, with the exact messages of redis-server 7.0."""

from __future__ import annotations

from quorate import features


class CommandError(Exception):
    """A command failed without changing anything. `text` is the error reply, starting with a code such as ERR."""

    def __init__(self, text: str | bytes) -> None:
        super().__init__(text)
        self.text = text.encode() if isinstance(text, str) else text

    @property
    def reply(self) -> bytes:
        """The error as a RESP reply, which is one line."""
        return b"-" + self.text.replace(b"\r", b" ").replace(b"\n", b" ") + b"\r\n"


class ReplyTooLarge(CommandError):
    """A command's reply exceeds the size limit. Unlike other errors it ends a script or a transaction, which is
    undone."""

    def __init__(self) -> None:
        super().__init__(REPLY_TOO_LARGE)


class NoSpace(CommandError):
    """A command is refused because `maxmemory` is reached, or the disks are nearly full."""


class OutOfHeadroom(NoSpace):
    """A command would add more than the replicas can take. It ends a script, which is undone."""


def out_of_room(state_format: int) -> str:
    """Return the error of a command for which the replicas lack room."""
    return OUT_OF_ROOM if state_format >= features.MEMORY_IN_ERRORS else OUT_OF_DISK


class NeedsOrder(Exception):
    """Raised when a read cannot be answered without ordering, for example because it depends on the agreed time."""


WRONG_TYPE = "WRONGTYPE Operation against a key holding the wrong kind of value"
SYNTAX = "ERR syntax error"
NOT_AN_INTEGER = "ERR value is not an integer or out of range"
NOT_A_FLOAT = "ERR value is not a valid float"
OUT_OF_RANGE = "ERR value is out of range"
MUST_BE_POSITIVE = "ERR value is out of range, must be positive"
NO_SUCH_KEY = "ERR no such key"
INDEX_OUT_OF_RANGE = "ERR index out of range"
OVERFLOW = "ERR increment or decrement would overflow"
NAN_OR_INFINITY = "ERR increment would produce NaN or Infinity"
SAME_OBJECT = "ERR source and destination objects are the same"
DATABASE_OUT_OF_RANGE = "ERR DB index is out of range"
STRING_TOO_LONG = "ERR string exceeds maximum allowed size (proto-max-bulk-len)"
OUT_OF_DISK = "OOM command not allowed when the replicas' disks lack room: write less, delete keys, or enlarge them"
OUT_OF_ROOM = "OOM command not allowed when the replicas' disks or memory lack room: delete keys, or enlarge them"
PROTOCOL_ERROR = "ERR Protocol error: an operation holds RESP arrays of bulk strings, whole ones, and nothing else"
REPLY_TOO_LARGE = "ERR the replies of one operation exceed the limit of this service, ask for less at once"
REPLY_HAS_NO_ROOM = "ERR the command was executed, but its reply exceeds the limit of this service"
NO_PERMISSION_FOR_KEY = "NOPERM this user has no permissions to access one of the keys used as arguments"
NO_PERMISSION_FOR_CHANNEL = "NOPERM this user has no permissions to access one of the channels used as arguments"
ARGUMENT_TOO_LARGE = "ERR an argument exceeds the maximum size of this service"


def string_too_long(limit: int) -> CommandError:
    """Return the error for a string longer than *limit*."""
    return CommandError(f"{STRING_TOO_LONG}: the limit is {limit} bytes, and CONFIG SET proto-max-bulk-len changes it")


def wrong_arity(name: str) -> CommandError:
    """Return the error for a wrong number of arguments."""
    return CommandError(f"ERR wrong number of arguments for '{name}' command")


def no_permission_for(name: str) -> CommandError:
    """Return the NOPERM error for the command *name*."""
    return CommandError(f"NOPERM this user has no permissions to run the '{name}' command")


def unknown_command(arguments: list[bytes]) -> CommandError:
    """Return the error for an unknown command. Like Redis, it quotes up to 128 bytes of the name and of the
    arguments."""
    quoted = b""
    for argument in arguments[1:]:
        if len(quoted) >= 128:
            break
        quoted += b"'%b' " % argument.split(b"\0")[0][: 128 - len(quoted)]
    name = arguments[0].split(b"\0")[0][:128]
    return CommandError(b"ERR unknown command '%b', with args beginning with: %b" % (name, quoted))


def unknown_subcommand(name: str, subcommand: bytes) -> CommandError:
    """Return the error for an unknown subcommand."""
    shown = subcommand.split(b"\0")[0][:128]
    return CommandError(b"ERR unknown subcommand '%b'. Try %b HELP." % (shown, name.upper().encode()))
